//! The rules that depend on a pod's operating system, and the options of containers on Windows, which Linux nodes pass over.

use std::sync::LazyLock;

use keelstone_machinery::field::Causes;
use regex::Regex;
use serde_json::Value;

use crate::check::{self, Child};
use crate::json::{at, flag, has, is_empty, text};
use crate::pod_spec::containers;

const CREDENTIAL_SPEC_BYTES_MAX: usize = 64 * 1024;
const DOMAIN_BYTES_MAX: usize = 255;
const USER_BYTES_MAX: usize = 104;
const NOT_IN_USER_NAMES: &str = r#""/\:;|=,+*?<>@[]"#;
const HOST_PROCESS: &str = "securityContext.windowsOptions.hostProcess";

/// What only Linux has, in the security context of a pod and of a container.
const LINUX_OF_BOTH: [&str; 5] = ["appArmorProfile", "seLinuxOptions", "seccompProfile", "runAsUser", "runAsGroup"];
const LINUX_OF_PODS: [&str; 6] = [
    "fsGroup",
    "fsGroupChangePolicy",
    "sysctls",
    "supplementalGroups",
    "supplementalGroupsPolicy",
    "seLinuxChangePolicy",
];
const LINUX_OF_CONTAINERS: [&str; 5] =
    ["capabilities", "readOnlyRootFilesystem", "privileged", "allowPrivilegeEscalation", "procMount"];

/// The name of a Windows domain, for NetBIOS or for DNS.
static DOMAIN: LazyLock<Regex> = LazyLock::new(|| {
    let (net_bios, label) = (r#"[^\\/:*?"<>|.][^\\/:*?"<>|]{0,14}"#, "[[:alnum:]]([[:alnum:]-]{0,61}[[:alnum:]])?");
    Regex::new(&format!(r"^({net_bios}|{label}(\.{label})*)$")).expect("a constant pattern")
});

pub fn check(spec: &Value, path: &str, causes: &mut Causes) {
    let owners = || [(path.to_owned(), spec)].into_iter().chain(containers(spec, path));
    for (path, owner) in owners().filter(|(_, owner)| has(owner, "securityContext.windowsOptions")) {
        let path = path.child("securityContext.windowsOptions");
        check_options(at(owner, "securityContext.windowsOptions"), &path, causes);
        if text(spec, "os.name") == "linux" {
            check::forbidden(causes, &path, "windows options cannot be set for a linux pod");
        }
    }
    check_host_process(spec, path, causes);
    match text(spec, "os.name") {
        _ if !has(spec, "os") => {}
        "" => check::required(causes, &path.child("os.name"), ""),
        "windows" => check_windows(spec, path, causes),
        name => check::one_of(causes, &path.child("os"), name, &["linux", "windows"]),
    }
}

fn check_windows(spec: &Value, path: &str, causes: &mut Causes) {
    let mut refuse = |path: String| check::forbidden(causes, &path, "cannot be set for a windows pod");
    let mut in_context = |owner: &Value, path: &str, own: &[&str]| {
        let is_set = |value: &Value| !value.is_null() && !value.as_array().is_some_and(Vec::is_empty);
        for field in LINUX_OF_BOTH.iter().chain(own).filter(|field| is_set(&owner["securityContext"][field])) {
            refuse(format!("{path}.securityContext.{field}"));
        }
    };
    in_context(spec, path, &LINUX_OF_PODS);
    containers(spec, path).for_each(|(path, container)| in_context(container, &path, &LINUX_OF_CONTAINERS));
    let given = ["hostUsers", "shareProcessNamespace"].into_iter().filter(|field| has(spec, field));
    for field in given.chain(["hostPID", "hostIPC"].into_iter().filter(|field| flag(spec, field))) {
        refuse(path.child(field));
    }
}

/// Processes of the host are all containers of a pod or none, and use the host's network.
fn check_host_process(spec: &Value, path: &str, causes: &mut Causes) {
    let of_pod = at(spec, HOST_PROCESS).as_bool();
    let (mut any, mut all) = (false, true);
    for (path, container) in containers(spec, path) {
        let own = at(container, HOST_PROCESS).as_bool();
        if let Some((own, of_pod)) = own.zip(of_pod).filter(|(own, of_pod)| own != of_pod) {
            let detail = format!("pod hostProcess value must be identical if both are specified, was {of_pod}");
            check::invalid(causes, &format!("{path}.{HOST_PROCESS}"), &own.into(), &detail);
        }
        let is_of_host = own.or(of_pod) == Some(true);
        (any, all) = (any || is_of_host, all && is_of_host);
    }
    if any && !all {
        let detail = "If pod contains any hostProcess containers then all containers must be HostProcess containers";
        check::invalid(causes, path, &"".into(), detail);
    }
    if any && !flag(spec, "hostNetwork") {
        let detail = "hostNetwork must be true if pod contains any hostProcess containers";
        check::invalid(causes, &path.child("hostNetwork"), &false.into(), detail);
    }
}

fn check_options(options: &Value, path: &str, causes: &mut Causes) {
    if let Some(name) = options["gmsaCredentialSpecName"].as_str() {
        check::dns_subdomain(causes, &path.child("gmsaCredentialSpecName"), name);
    }
    let mut refuse = |field: &str, fault: &str| {
        check::invalid(causes, &path.child(field), &options[field], &format!("{field} {fault}"));
    };
    for field in ["gmsaCredentialSpec", "runAsUserName"].iter().filter(|field| options[field] == "") {
        refuse(field, "cannot be an empty string");
    }
    if text(options, "gmsaCredentialSpec").len() > CREDENTIAL_SPEC_BYTES_MAX {
        refuse("gmsaCredentialSpec", &format!("size must be under {} KiB", CREDENTIAL_SPEC_BYTES_MAX / 1024));
    }
    if let Some(fault) = user_fault(text(options, "runAsUserName")).filter(|_| !is_empty(options, "runAsUserName")) {
        refuse("runAsUserName", &fault);
    }
}

/// What is wrong with `user` or `domain\user`.
fn user_fault(name: &str) -> Option<String> {
    let (domain, user) = name.split_once('\\').map_or((None, name), |(domain, user)| (Some(domain), user));
    Some(if name.contains(|c: char| c.is_ascii_control()) {
        "cannot contain control characters".into()
    } else if domain.is_some_and(|domain| domain.len() > DOMAIN_BYTES_MAX || !DOMAIN.is_match(domain)) {
        format!("must have a NetBIOS or DNS name of at most {DOMAIN_BYTES_MAX} characters as its domain")
    } else if user.len() > USER_BYTES_MAX || user.chars().all(|c| c == '.' || c == ' ') {
        format!("must have a user of at most {USER_BYTES_MAX} characters, which are not only periods or spaces")
    } else if user.contains(|c| NOT_IN_USER_NAMES.contains(c)) {
        format!("cannot have any of these characters in its user: {NOT_IN_USER_NAMES}")
    } else {
        return None;
    })
}
