//! The answers to the CIS benchmark in docs/guides/hardening.md, checked on a master and a node without and with `--hardened`.

use std::{collections::BTreeMap, fs, os::unix::fs::MetadataExt, path::PathBuf};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::{
    common::{Running, eventually, fails, ok},
    curl::{as_bearer, as_client, curl, post},
    masters::{Cluster, words},
};

const GUIDE: &str = include_str!("../../../../docs/guides/hardening.md");
/// The sections of version 1.12, with the number of controls in each.
const SECTIONS: &str =
    "1.1:21 1.2:30 1.3:7 1.4:2 2:7 3.1:3 3.2:2 4.1:10 4.2:14 4.3:1 5.1:13 5.2:12 5.3:2 5.4:2 5.5:1 5.6:4";
const MET: &str = "met";
const HARDENED: &str = "met with `hardened`";
const OTHER_VERDICTS: [&str; 3] = ["not met", "not applicable", "operator"];
/// Marks the rows that a cluster of `keelstone up` cannot show, which has no containers here and lives for seconds.
const UNCHECKED: char = '†';
const DEFAULT: &str = "/api/v1/namespaces/default";

/// Lower limits than the defaults, which only thousands of Events would reach.
const ADMISSION: &str = "{apiVersion: apiserver.config.k8s.io/v1, kind: AdmissionConfiguration, plugins: [{\
    name: EventRateLimit, configuration: {apiVersion: eventratelimit.admission.k8s.io/v1alpha1, kind: Configuration, \
    limits: [{type: SourceAndObject, qps: 1, burst: 2}]}}]}";

struct Site(Cluster);

impl Site {
    fn url(&self, port: &str, path: &str) -> String {
        let spec: Value = serde_json::from_slice(&fs::read(self.0.path("cluster.json")).unwrap()).unwrap();
        let part = if port == "agent_port" { &spec["workers"][0] } else { &spec["masters"][0] };
        format!("https://{}:{}{path}", part["address"].as_str().unwrap(), part[port])
    }

    fn client(&self, name: &str) -> Vec<String> {
        as_client(&self.0.path("pki"), name, if name.contains("store") { "store-ca" } else { "ca" })
    }

    fn status(&self, port: &str, path: &str, flags: &[String]) -> u16 {
        curl(&self.url(port, path), flags).0
    }

    fn get(&self, path: &str) -> (u16, String) {
        curl(&self.url("api_port", path), &self.client("admin"))
    }

    fn create(&self, path: &str, object: &Value) -> (u16, Value) {
        post(&self.url("api_port", path), &self.client("admin"), object)
    }

    /// The answer to a dry run of a pod, with one more field in its spec or its container.
    fn pod(&self, of_spec: Value, of_container: Value) -> (u16, Value) {
        let mut spec = json!({"containers": [{"name": "c", "image": "a:1"}]});
        spec["containers"][0].as_object_mut().unwrap().extend(of_container.as_object().cloned().unwrap_or_default());
        spec.as_object_mut().unwrap().extend(of_spec.as_object().cloned().unwrap_or_default());
        self.create(&format!("{DEFAULT}/pods?dryRun=All"), &json!({"metadata": {"name": "p"}, "spec": spec}))
    }

    fn refuses_pod(&self, of_spec: Value, of_container: Value) -> bool {
        self.pod(of_spec, of_container).1.to_string().contains("violates PodSecurity")
    }

    fn flag(&self, name: &str) -> String {
        let page = self.get("/flagz").1;
        let value = page.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix([':', '=', ' ']));
        value.unwrap_or_else(|| panic!("no {name} in {page}")).trim().to_owned()
    }

    /// Whether these files belong to the user of the cluster, and have no permission beyond `mode`.
    fn are_closed(&self, files: &[&str], mode: u32) -> bool {
        let is_closed = |path: PathBuf| {
            let about = fs::metadata(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
            about.uid() == nix::unistd::geteuid().as_raw() && about.mode() & 0o777 & !mode == 0
        };
        files.iter().all(|file| is_closed(self.0.path(file)))
    }

    fn keys_are_closed(&self, kind: &str, mode: u32) -> bool {
        let names = fs::read_dir(self.0.path("pki")).unwrap().map(|entry| entry.unwrap().file_name());
        let files: Vec<String> = names.map(|name| format!("pki/{}", name.to_string_lossy())).collect();
        let files: Vec<&str> = words(&files).into_iter().filter(|file| file.ends_with(kind)).collect();
        !files.is_empty() && self.are_closed(&files, mode)
    }

    fn is_audited(&self) -> bool {
        self.get(&format!("{DEFAULT}/secrets/looked-for"));
        let log = fs::read_to_string(self.0.path("m1/audit/audit.log")).unwrap_or_default();
        log.lines().any(|line| line.contains("secrets/looked-for") && line.contains(r#""level":"Metadata""#))
    }

    fn keeps_audit(&self, flag: &str, least: u64) -> bool {
        self.is_audited() && self.flag(flag).parse::<u64>().unwrap() >= least
    }

    /// Whether a client of TLS 1.2 with only these ciphers, in OpenSSL's notation, gets an answer.
    fn serves_tls12(&self, port: &str, ciphers: &str) -> bool {
        let old = ["--tls-max", "1.2", "--ciphers", ciphers].map(str::to_owned).to_vec();
        let client = self.client(if port.starts_with("store") { "store-client" } else { "admin" });
        self.status(port, "/version", &[old, client].concat()) != 0
    }

    fn has_strong_ciphers(&self, port: &str) -> bool {
        !self.serves_tls12(port, "ALL:!kEECDH") && !self.serves_tls12(port, "ALL:!AESGCM:!CHACHA20")
    }

    fn a_token_ends_with_its_account(&self) -> bool {
        let accounts = format!("{DEFAULT}/serviceaccounts");
        self.create(&accounts, &json!({"metadata": {"name": "robot"}}));
        let token = self.create(&format!("{accounts}/robot/token"), &json!({"spec": {}})).1["status"]["token"].take();
        let status = || self.status("api_port", "/api", &as_bearer(token.as_str().unwrap()));
        let was_valid = status() == 200;
        self.0.ask(0, "DELETE", &format!("{accounts}/robot"), "");
        eventually("the token is refused", || status() == 401);
        was_valid
    }

    fn limits_events(&self) -> bool {
        let object = json!({"namespace": "default", "name": "a"});
        let event = json!({"metadata": {"generateName": "e"}, "involvedObject": object});
        // One connection, so that a slow machine still sends more than one a second.
        let mut flags = self.client("admin");
        flags.extend(vec![self.url("api_port", &format!("{DEFAULT}/events")); 30]);
        flags.extend(["--header", "content-type: application/json", "--data-raw", &event.to_string()].map(Into::into));
        curl(&self.url("api_port", &format!("{DEFAULT}/events")), &flags).1.contains("limit reached on type")
    }

    fn as_node(&self) -> Vec<String> {
        self.client("w1")
    }

    /// Starts the master and the node again, with more flags.
    fn restart(&self, arguments: &[Vec<String>; 2], flags: &[&str]) -> [Running; 2] {
        let running = arguments.each_ref().map(|own| Running::start(&[&words(own), flags].concat()));
        eventually("they serve", || self.get("/readyz").0 == 200 && self.get("/api/v1/nodes/w1/proxy/pods").0 == 200);
        running
    }
}

type Check = fn(&Site) -> bool;
const NONE: Value = Value::Null;

/// Each with the controls that it shows.
const CHECKS: &[(&str, Check)] = &[
    ("1.1.11", |site| site.are_closed(&["m1"], 0o700)),
    ("1.1.13 1.1.14", |site| site.are_closed(&["kubeconfig"], 0o600)),
    ("1.1.15 1.1.16 1.1.17 1.1.18 1.1.21", |site| site.keys_are_closed(".key", 0o600)),
    ("1.1.19 1.1.20", |site| site.are_closed(&["pki"], 0o700) && site.keys_are_closed(".crt", 0o644)),
    ("4.1.3 4.1.4 4.1.5 4.1.6", |site| site.keys_are_closed(".kubeconfig", 0o600)),
    ("4.1.7 4.1.8", |site| site.are_closed(&["pki/ca.crt"], 0o644)),
    ("1.2.2", |site| site.flag("token-auth-file").is_empty()),
    ("1.2.3", |site| {
        let spec = json!({"ports": [{"port": 80}], "externalIPs": ["192.0.2.1"]});
        site.create(&format!("{DEFAULT}/services?dryRun=All"), &json!({"metadata": {"name": "s"}, "spec": spec})).0
            == 403
    }),
    ("1.2.4 1.2.5", |site| {
        site.get("/api/v1/nodes/w1/proxy/pods").0 == 200 && site.flag("kubelet-insecure-tls") == "false"
    }),
    ("1.2.6 1.2.8", |site| site.status("api_port", "/api/v1/secrets", &site.client("scheduler")) == 403),
    ("1.2.7", |site| {
        let status = |path: &str| site.status("api_port", path, &site.as_node());
        (status("/api/v1/nodes/w1"), status(&format!("{DEFAULT}/secrets/of-others"))) == (200, 403)
    }),
    ("1.2.9", Site::limits_events),
    ("1.2.10", |_| {
        fails(&["server", "--enable-admission-plugins=AlwaysAdmit"]).contains("invalid value 'AlwaysAdmit'")
    }),
    ("1.2.11", |site| site.pod(NONE, NONE).1["spec"]["containers"][0]["imagePullPolicy"] == "Always"),
    ("1.2.12", |site| site.pod(json!({"serviceAccountName": "nobody"}), NONE).0 == 403),
    ("1.2.13", |site| site.create("/api/v1/namespaces/none/configmaps", &json!({"metadata": {"name": "a"}})).0 == 404),
    ("1.2.14", |site| {
        post(&site.url("api_port", "/api/v1/nodes"), &site.as_node(), &json!({"metadata": {"name": "other"}})).0 == 403
    }),
    ("1.2.15 1.3.2 1.4.1", |site| site.get("/debug/pprof/").0 == 404),
    ("1.2.16 3.2.1", Site::is_audited),
    ("1.2.17", |site| site.keeps_audit("audit-log-maxage", 30)),
    ("1.2.18", |site| site.keeps_audit("audit-log-maxbackup", 10)),
    ("1.2.19", |site| site.keeps_audit("audit-log-maxsize", 100)),
    ("1.2.21 1.2.22 1.3.4", Site::a_token_ends_with_its_account),
    ("1.2.24 1.2.25", |site| {
        site.get("/api/v1/secrets").0 == 200 && site.status("api_port", "/api/v1/secrets", &[]) == 403
    }),
    ("1.2.29", |site| site.has_strong_ciphers("api_port")),
    ("1.2.30", |site| site.flag("service-account-extend-token-expiration") == "false"),
    ("1.3.5", |site| site.get(&format!("{DEFAULT}/configmaps/kube-root-ca.crt")).1.contains("BEGIN CERTIFICATE")),
    ("2.1 2.2 2.3 2.7", |site| {
        let status = |flags: &[String]| site.status("store_client_port", "/version", flags);
        let of_api = as_client(&site.0.path("pki"), "admin", "store-ca");
        [status(&site.client("store-client")), status(&of_api), status(&[])] == [200, 0, 0]
    }),
    ("2.4 2.5 2.6", |site| {
        let status = |flags: &[String]| site.status("store_peer_port", "/version", flags);
        status(&site.client("m1-store")) != 0 && status(&[]) == 0
    }),
    ("4.2.2 4.2.3 4.2.9", |site| {
        let status = |flags: &[String]| site.status("agent_port", "/pods", flags);
        [status(&site.client("admin")), status(&site.client("scheduler")), status(&[])] == [200, 403, 401]
    }),
    ("4.2.12", |site| site.has_strong_ciphers("agent_port")),
    ("5.2.1 5.2.2", |site| site.refuses_pod(NONE, json!({"securityContext": {"privileged": true}}))),
    ("5.2.3", |site| site.refuses_pod(json!({"hostPID": true}), NONE)),
    ("5.2.4", |site| site.refuses_pod(json!({"hostIPC": true}), NONE)),
    ("5.2.5", |site| site.refuses_pod(json!({"hostNetwork": true}), NONE)),
    ("5.2.11", |site| site.refuses_pod(json!({"volumes": [{"name": "v", "hostPath": {"path": "/"}}]}), NONE)),
    ("5.2.12", |site| site.refuses_pod(NONE, json!({"ports": [{"containerPort": 80, "hostPort": 80}]}))),
];

/// The guide's verdicts, by control.
fn verdicts() -> BTreeMap<&'static str, &'static str> {
    let rows = GUIDE.lines().map(|line| line.split('|').map(str::trim).collect::<Vec<_>>());
    let rows = rows.filter(|cells| cells.len() > 4 && cells[1].starts_with(|c: char| c.is_ascii_digit()));
    rows.map(|cells| (cells[1], cells[3])).collect()
}

#[test]
fn every_control_has_a_verdict_and_every_claim_a_check() {
    let sections = SECTIONS.split(' ').map(|section| section.split_once(':').unwrap());
    let controls =
        sections.flat_map(|(name, count)| (1..=count.parse().unwrap()).map(move |n: u32| format!("{name}.{n}")));
    let mut verdicts = verdicts();
    for control in controls {
        let verdict = verdicts.remove(control.as_str()).unwrap_or_else(|| panic!("{control} has no row"));
        let is_claim = [MET, HARDENED].contains(&verdict.trim_end_matches(UNCHECKED));
        assert!(is_claim || OTHER_VERDICTS.contains(&verdict), "{control}: {verdict}");
        let is_checked = CHECKS.iter().any(|(controls, _)| controls.split(' ').any(|own| own == control));
        assert_eq!(is_checked, is_claim && !verdict.ends_with(UNCHECKED), "{control}");
    }
    assert_eq!(verdicts, BTreeMap::new());
}

#[test]
#[ignore = "starts a cluster three times: make e2e-hardening"]
fn the_controls_are_met_as_the_guide_says_and_tls_flags_hold_for_all_listeners() {
    let dir = TempDir::new().unwrap();
    ok(&["up", "--dir", dir.path().to_str().unwrap(), "--masters=1", "--workers=1", "--port=0", "--runtime=hollow"]);
    let (site, verdicts) = (Site(Cluster::running_in(dir)), verdicts());
    let check = |is_hardened: bool| {
        let is_wrong = |(controls, check): &&(&str, Check)| {
            let holds = check(&site);
            controls.split(' ').any(|control| holds != (is_hardened || verdicts[control] == MET))
        };
        let wrong: Vec<&str> = CHECKS.iter().filter(is_wrong).map(|(controls, _)| *controls).collect();
        assert!(wrong.is_empty(), "hardened: {is_hardened}: {wrong:?}");
    };
    let ports = ["api_port", "store_client_port", "agent_port"];
    check(false);

    let mut arguments = ["m1", "w1"].map(|name| site.0.arguments(name));
    fs::write(site.0.path("admission.yaml"), ADMISSION).unwrap();
    arguments[0].push(format!("--admission-control-config-file={}", site.0.path("admission.yaml").display()));
    site.0.kill(&["m1", "w1"]);
    let running = site.restart(&arguments, &["--hardened"]);
    check(true);
    assert_eq!(ports.map(|port| site.serves_tls12(port, "ALL")), [false; 3]);

    drop(running);
    let suite = "--tls-cipher-suites=TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384";
    let _running = site.restart(&arguments, &["--tls-min-version=VersionTLS12", suite, "--hardened"]);
    for port in ports {
        assert!(site.serves_tls12(port, "AES256") && !site.serves_tls12(port, "ALL:!AES256"), "{port}");
    }
}
