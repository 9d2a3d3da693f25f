//! Encryption through a KMS plugin that is built on Kubernetes' own module, beside a kube-apiserver with the same plugin.

use std::{
    fs,
    process::{Command, Stdio},
};

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::{Value, json};

use crate::{
    common::{Running, eventually, free_address},
    curl::{as_bearer, as_client, curl, post},
    masters::{Cluster, words},
    site::MemberSite,
};

const SECRETS: &str = "/api/v1/namespaces/default/secrets";
const PASSWORD: &str = "aHVudGVyMg==";

/// A server's address, and curl's flags for it.
struct Server(String, Vec<String>);

impl Server {
    fn get(&self, path: &str) -> (u16, String) {
        curl(&format!("{}{path}", self.0), &self.1)
    }

    fn post(&self, path: &str, object: &Value) -> (u16, Value) {
        post(&format!("{}{path}", self.0), &self.1, object)
    }

    fn creates(&self, name: &str) -> bool {
        self.post(SECRETS, &json!({"metadata": {"name": name}, "data": {"password": PASSWORD}})).0 == 201
    }

    fn reads(&self, name: &str) -> bool {
        self.get(&format!("{SECRETS}/{name}")).1.contains(PASSWORD)
    }

    /// A Secret as this store has it.
    fn stored(&self, name: &str) -> Value {
        let key = STANDARD.encode(format!("/registry/core/secrets/default/{name}"));
        json!({"key": key, "value": self.post("/v3/kv/range", &json!({"key": key})).1["kvs"][0]["value"]})
    }

    fn has_key(&self, name: &str, key_id: &str) -> bool {
        let value = STANDARD.decode(self.stored(name)["value"].as_str().unwrap()).unwrap();
        let value = String::from_utf8_lossy(&value);
        assert!(value.starts_with("k8s:enc:kms:v2:test:") && !value.contains(PASSWORD), "{value}");
        value.contains(key_id)
    }
}

fn program(variable: &str) -> Command {
    let mut command = Command::new(std::env::var_os(variable).unwrap_or_else(|| panic!("{variable} names no program")));
    command.stdout(Stdio::null()).stderr(Stdio::null());
    command
}

/// With this prefix it keeps Secrets under Keelstone's keys, to which the ciphertexts are bound.
fn kube_apiserver(cluster: &Cluster, store: &MemberSite, encryption: &str) -> (Running, Server) {
    let (address, file) = (free_address(), |name: &str| cluster.path(name).display().to_string());
    fs::write(cluster.path("tokens"), "token,admin,1,system:masters\n").unwrap();
    let mut command = program("KUBE_APISERVER_PROGRAM");
    command.args([encryption, "--etcd-prefix=/registry/core", "--storage-media-type=application/json"]);
    command.args(["--bind-address=127.0.0.1", "--advertise-address=192.0.2.1", "--endpoint-reconciler-type=none"]);
    command.args(["--service-account-issuer=https://test", "--secure-port", address.rsplit_once(':').unwrap().1]);
    command.args(["--etcd-servers", &format!("http://{}", store.client), "--token-auth-file", &file("tokens")]);
    command.args(["--cert-dir", &file("kube"), "--service-account-key-file", &file("pki/admin.crt")]);
    command.args(["--service-account-signing-key-file", &file("pki/admin.key")]);
    (Running::spawn(&mut command), Server(format!("https://{address}"), as_bearer("token")))
}

#[test]
#[ignore = "needs Go, and waits for the plugin's checks: make e2e-hardening"]
fn secrets_are_stored_as_by_kube_apiserver_through_key_changes_and_outages() {
    let cluster = Cluster::of_one();
    let (socket, keys) = (cluster.path("kms.sock"), cluster.path("keys"));
    let start_plugin = || Running::spawn(program("KMS_PLUGIN").arg(&socket).arg(&keys));
    let kms = json!({"apiVersion": "v2", "name": "test", "endpoint": format!("unix://{}", socket.display())});
    let config = json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration",
        "resources": [{"resources": ["secrets"], "providers": [{"kms": kms}]}]});
    fs::write(cluster.path("encryption.json"), config.to_string()).unwrap();
    fs::write(&keys, "first-key").unwrap();
    let encryption = format!("--encryption-provider-config={}", cluster.path("encryption.json").display());
    let arguments = [cluster.arguments("m1"), vec![encryption.clone()]].concat();
    let own = |port, name, ca| {
        Server(format!("https://127.0.0.1:{}", cluster.port(0, port)), as_client(&cluster.path("pki"), name, ca))
    };
    let (ours, our_store) = (own("api_port", "admin", "ca"), own("store_client_port", "store-client", "store-ca"));
    cluster.kill(&["m1"]);
    let (plugin, master) = (start_plugin(), Running::start(&words(&arguments)));
    eventually("the master is ready", || ours.get("/readyz?verbose").1.contains("[+]kms-providers ok"));
    eventually("it writes", || ours.creates("ours"));
    assert!(our_store.has_key("ours", "first-key"));

    let site = MemberSite::new(&cluster.path(""), "theirs");
    let (member, their_store) = (site.start_first(), Server(format!("http://{}", site.client), Vec::new()));
    let (other, theirs) = kube_apiserver(&cluster, &site, &encryption);
    eventually("kube-apiserver answers", || theirs.get("/livez").0 != 0);
    eventually("kube-apiserver writes", || theirs.creates("theirs"));
    assert_eq!(their_store.post("/v3/kv/put", &our_store.stored("ours")).0, 200);
    assert_eq!(our_store.post("/v3/kv/put", &their_store.stored("theirs")).0, 200);
    assert!(theirs.reads("ours") && ours.reads("theirs"));
    drop((other, member));

    // The migration starts before the master has noticed the new key.
    fs::write(&keys, "second-key first-key").unwrap();
    let migrations = "/apis/storagemigration.k8s.io/v1/storageversionmigrations";
    let migration = json!({"metadata": {"name": "m"}, "spec": {"resource": {"group": "", "resource": "secrets"}}});
    assert_eq!(ours.post(migrations, &migration).0, 201);
    eventually("the migration succeeds", || {
        let status = cluster.get(0, &format!("{migrations}/m")).unwrap_or_default()["status"].take();
        status["conditions"].as_array().into_iter().flatten().any(|c| c["type"] == "Succeeded" && c["status"] == "True")
    });
    assert!(our_store.has_key("ours", "second-key") && our_store.has_key("theirs", "second-key"));

    fs::write(&keys, "second-key").unwrap();
    drop((plugin, master));
    fs::remove_file(&socket).unwrap();
    let _master = Running::start(&words(&arguments));
    eventually("the master misses its plugin", || ours.get("/readyz?verbose").1.contains("[-]kms-providers failed"));
    assert_eq!((ours.get(&format!("{SECRETS}/ours")).0, ours.get("/livez").0), (503, 200));
    assert!(!ours.creates("never"));
    let _plugin = start_plugin();
    eventually("it is ready again", || ours.get("/readyz").0 == 200);
    assert!(ours.reads("ours") && ours.reads("theirs") && ours.creates("last"));
}
