//! Each key's way from a master's file to the command lines of masters and workers. The simulation's life cycles carry the
//! keys through the record.

use std::collections::BTreeMap;

use keelstone_lifecycle::pki::Pki;
use tempfile::TempDir;

use super::*;

const PROVIDERS: &str = "{apiVersion: kubelet.config.k8s.io/v1, kind: CredentialProviderConfig, providers: [{name: sa.key, \
    apiVersion: credentialprovider.kubelet.k8s.io/v1, matchImages: [a.example], defaultCacheDuration: 1h}]}";
const ADMISSION: &str = "{apiVersion: apiserver.config.k8s.io/v1, kind: AdmissionConfiguration, plugins: []}";
const SUITE: &str = "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384";
const BOTH: &str = "server agent";

/// Each key with the commands that get it, a value, that value as their flag has it, and a bad value.
const CASES: [(&str, &str, &str, &str, &str); 23] = [
    ("admission-control-config-file", "server", "DIR/admission.yaml", "DIR/admission.yaml", "DIR/providers.yaml"),
    ("controllers", "server", "['*', -job-controller]", "*,-job-controller", "[jbo]"),
    ("default-toleration-s", "server", "60", "60", "-1"),
    ("dns-hosts", "agent", "{db.corp: 10.1.2.3}", "db.corp=10.1.2.3", "{db.corp: here}"),
    ("dns-rewrites", "agent", "{a.corp: b.corp}", "a.corp=b.corp", "[a.corp]"),
    ("dns-stub-domains", "agent", "{corp: '10.1.2.3:53'}", "corp=10.1.2.3:53", "{corp: ns.corp}"),
    ("enable-admission-plugins", "server", "[AlwaysPullImages]", "AlwaysPullImages", "[AlwaysAdmit]"),
    ("hardened", BOTH, "true", "true", "very"),
    ("history-retention", "server", "2h", "2h", "long"),
    ("image-credential-provider-bin-dir", "agent", "DIR", "DIR", "[/a, /b]"),
    ("image-credential-provider-config", "agent", "DIR/providers.yaml", "DIR/providers.yaml", "DIR/missing.yaml"),
    // The agent starts a unit for it.
    (INGRESS, "", "true", "", "nginx"),
    ("load-balancer-class", "server", "corp.example/lb", "corp.example/lb", "[a, b]"),
    ("load-balancer-range", "server", "[10.0.0.64/27, 10.0.1.0/28]", "10.0.0.64/27,10.0.1.0/28", "10.0.0.64/33"),
    ("manifests-dir", "server", "/etc/manifests", "/etc/manifests", "manifests"),
    ("pod-max-pids", "agent", "100", "100", "-2"),
    ("pod-network-encryption", BOTH, "true", "true", "wireguard"),
    ("pod-network-vxlan", BOTH, "true", "true", "always"),
    ("quota-backend-bytes", "server", "16Gi", "16Gi", "16"),
    (
        "registry-mirrors",
        "agent",
        "{docker.io: 'https://m.corp'}",
        "docker.io=https://m.corp",
        "{docker.io: 'ftp://m'}",
    ),
    ("seccomp-default", "agent", "true", "true", "strict"),
    ("tls-cipher-suites", BOTH, SUITE, SUITE, "[AES]"),
    ("tls-min-version", BOTH, "VersionTLS13", "VersionTLS13", "1.3"),
];

/// A master and a worker, with the files that the values name.
struct Site(TempDir);

impl Site {
    fn new() -> Self {
        let dir = TempDir::new().unwrap();
        let pki = Pki::open(&Env::os(), dir.path()).unwrap();
        for (name, text) in [("providers.yaml", PROVIDERS), ("admission.yaml", ADMISSION), ("config.yaml", "")] {
            pki.write(name, text).unwrap();
        }
        Self(dir)
    }

    fn with_dir(&self, text: &str) -> String {
        text.replace("DIR", self.0.path().to_str().unwrap())
    }

    fn reader(&self, role: Role, flags: &str) -> Reader {
        let required = match role {
            Role::Master => "--data-dir=DIR --pki-dir=DIR --initial-cluster=a=192.0.2.1:2380",
            Role::Worker => "--address=192.0.2.2 --kubeconfig=k --root-dir=DIR",
        };
        let line = self.with_dir(&format!("--name=a {required} {flags} --config=DIR/config.yaml"));
        Reader::of(&Flags::expand(command_of(role), &Vec::from_iter(line.split_whitespace().map(str::to_owned))))
    }

    /// The values of each command's flags, once a master has accepted this key and a worker has too.
    fn submit(&self, key: &str, value: &str) -> Result<BTreeMap<&'static str, BTreeMap<String, String>>, String> {
        // The flags of credential providers need each other.
        let is_partner = |other: &str| other != key && [key, other].iter().all(|one| one.starts_with("image-"));
        let partners = CASES.iter().filter(|case| is_partner(case.0)).map(|case| (case.0, case.2));
        let lines: Vec<String> =
            partners.chain([(key, value)]).map(|(key, value)| format!("  {key}: {value}")).collect();
        let [master, worker] = [Role::Master, Role::Worker].map(|role| self.reader(role, "--pod-routes"));
        let mut config = ClusterConfig::default();
        config.flags = master.parse(self.with_dir(&format!("cluster:\n{}", lines.join("\n"))).as_bytes())?;
        master.check(&config)?;
        worker.check_agent(&config)?;
        let values = |(role, reader): (Role, Reader)| {
            let command = command_of(role);
            (command, Flags::expand_with(command, &reader.given, config.flags_of(role)).values(command))
        };
        Ok([(Role::Master, master), (Role::Worker, worker)].map(values).into())
    }
}

#[test]
fn each_key_reaches_the_flag_of_the_commands_that_use_it() {
    assert!(CASES.iter().map(|case| case.0).eq(KEYS.iter().map(|(key, _)| *key)));
    let site = Site::new();
    let defaults = site.submit(INGRESS, "false").unwrap();
    for (key, commands, value, expected, _) in CASES {
        for (command, values) in site.submit(key, value).unwrap_or_else(|why| panic!("{key}: {why}")) {
            let default = defaults[command].get(key).cloned();
            let expected = commands.contains(command).then(|| site.with_dir(expected));
            assert!(expected.is_none() || expected != default, "{key} has its default");
            assert_eq!(values.get(key), expected.or(default).as_ref(), "{command} --{key}");
        }
    }
}

#[test]
fn a_bad_value_of_each_key_is_refused_with_the_key() {
    let site = Site::new();
    for (key, bad) in CASES.iter().map(|case| (case.0, case.4)).chain([(FINALIZE_UPGRADE, "next")]) {
        let refusal = site.submit(key, bad).err().unwrap_or_default();
        assert!(refusal.contains(&format!("cluster.{key}")), "{key}: {bad} gives {refusal:?}");
    }
}

#[test]
fn neither_command_takes_encryption_without_its_own_pod_routes() {
    let (site, mut config) = (Site::new(), ClusterConfig::default());
    config.flags.insert("pod-network-encryption".into(), vec!["--pod-network-encryption".into()]);
    for checked in [site.reader(Role::Master, "").check(&config), site.reader(Role::Worker, "").check_agent(&config)] {
        let refusal = checked.unwrap_err();
        assert!(refusal.contains("needs --pod-routes") && refusal.contains("cluster.pod-network-encryption"));
    }
}

#[test]
fn the_reference_lists_each_key() {
    let page = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/configuration.md");
    let page = std::fs::read_to_string(page).unwrap();
    for key in keys().chain(FIXED.map(|(key, _)| key)) {
        assert!(page.contains(&format!("`{key}`")), "{key}");
    }
}
