//! A master's certificates and tokens, as curl and OpenSSL see them.

mod rotation;

use std::{
    fs,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use base64::{
    Engine,
    engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD},
};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::common::{Running, eventually, free_address, ok, run};

const DEFAULT: &str = "/api/v1/namespaces/default";
const FIRST_ISSUER: &str = "https://kubernetes.default.svc.cluster.local";

/// A cluster of one master. Programs run in its folder, where `pki` has all keys and `m1/pki` the master's.
struct Cluster {
    dir: TempDir,
    api: String,
    store: String,
    peer: String,
}

impl Cluster {
    fn new() -> Option<Self> {
        if let Some(missing) =
            ["curl", "openssl"].iter().find(|name| Command::new(name).arg("--help").output().is_err())
        {
            keelstone_skip::test(format!("{missing} is not installed"));
            return None;
        }
        let dir = TempDir::new().unwrap();
        ok(&["machines", "--dir", dir.path().to_str().unwrap(), "--master", "m1=127.0.0.1"]);
        Some(Self { dir, api: free_address(), store: free_address(), peer: free_address() })
    }

    fn path(&self, name: impl AsRef<Path>) -> PathBuf {
        self.dir.path().join(name)
    }

    /// `@` in a flag stands for the folder.
    fn with_flags<T>(&self, more: &str, start: impl FnOnce(&[&str]) -> T) -> T {
        let Self { api, store, peer, .. } = self;
        let all = format!(
            "server --name m1 --data-dir @/data --pki-dir @/m1/pki --listen {api} --listen-store-client {store} \
             --initial-cluster m1={peer} --leader-elect-lease-s 4 --leader-elect-retry-s 1 {more}"
        );
        let all: Vec<_> =
            all.split_whitespace().map(|flag| flag.replace('@', self.dir.path().to_str().unwrap())).collect();
        start(&all.iter().map(String::as_str).collect::<Vec<_>>())
    }

    fn start(&self, more: &str) -> Running {
        let running = self.with_flags(more, Running::start);
        eventually("the master is ready", || self.curl(&[], "/readyz") == "ok");
        running
    }

    /// The output of a command that must succeed.
    fn openssl(&self, arguments: &str) -> String {
        let mut openssl = Command::new("openssl");
        let done = openssl.current_dir(&self.dir).args(arguments.split(' ')).stdin(Stdio::null()).output().unwrap();
        assert!(done.status.success(), "{arguments}: {}", String::from_utf8_lossy(&done.stderr));
        String::from_utf8(done.stdout).unwrap()
    }

    fn curl(&self, arguments: &[&str], path: &str) -> String {
        let mut curl = Command::new("curl");
        curl.current_dir(&self.dir).args(["-s", "--noproxy", "*", "--max-time", "10", "--cacert", "pki/ca.crt"]);
        String::from_utf8(curl.args(arguments).arg(format!("https://{}{path}", self.api)).output().unwrap().stdout)
            .unwrap()
    }

    /// A request of the administrator; null is no body.
    fn ask(&self, method: &str, path: &str, body: &Value) -> Value {
        let text = body.to_string();
        let mut arguments = vec!["--cert", "pki/admin.crt", "--key", "pki/admin.key", "-X", method];
        if !body.is_null() {
            arguments.extend(["-H", "Content-Type: application/json", "-d", &text]);
        }
        serde_json::from_str(&self.curl(&arguments, path)).unwrap_or_default()
    }

    /// The user that these arguments of curl authenticate, or the code of the refusal.
    fn who(&self, credentials: &[&str]) -> Value {
        // Over HTTP/2 curl 7.88 drops an answer that comes before its request's body is sent.
        let arguments = [credentials, &["--http1.1", "-H", "Content-Type: application/json", "-d", "{}"]].concat();
        let said = self.curl(&arguments, "/apis/authentication.k8s.io/v1/selfsubjectreviews");
        let said: Value = serde_json::from_str(&said).unwrap_or_default();
        said.pointer("/status/userInfo/username").unwrap_or(&said["code"]).clone()
    }

    fn bearer(&self, token: &str) -> Value {
        self.who(&["-H", &format!("Authorization: Bearer {token}")])
    }

    /// Makes `ann.key`, and has the controllers sign `ann.crt`.
    fn issue_to_ann(&self) {
        self.openssl(
            "req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout ann.key -subj /CN=ann -out ann.csr",
        );
        let requests = "/apis/certificates.k8s.io/v1/certificatesigningrequests";
        let request = STANDARD.encode(fs::read(self.path("ann.csr")).unwrap());
        let spec =
            json!({"request": request, "signerName": "kubernetes.io/kube-apiserver-client", "usages": ["client auth"]});
        let mut request = self.ask("POST", requests, &json!({"metadata": {"name": "ann"}, "spec": spec}));
        request["status"] = json!({"conditions": [{"type": "Approved", "status": "True"}]});
        self.ask("PUT", &format!("{requests}/ann/approval"), &request);
        eventually("the request is signed", || {
            request = self.ask("GET", &format!("{requests}/ann"), &Value::Null);
            request["status"]["certificate"].is_string()
        });
        fs::write(self.path("ann.crt"), STANDARD.decode(request["status"]["certificate"].as_str().unwrap()).unwrap())
            .unwrap();
    }

    /// A token as a node asks for it for the pod `p`.
    fn pod_token(&self) -> String {
        let spec =
            json!({"expirationSeconds": 3607, "boundObjectRef": {"apiVersion": "v1", "kind": "Pod", "name": "p"}});
        let answer = self.ask("POST", &format!("{DEFAULT}/serviceaccounts/robot/token"), &json!({"spec": spec}));
        answer["status"]["token"].as_str().unwrap_or_else(|| panic!("{answer}")).to_owned()
    }
}

/// A token's header (0) or claims (1).
fn part(token: &str, at: usize) -> Value {
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(token.split('.').nth(at).unwrap()).unwrap()).unwrap()
}

fn lifetime_s(token: &str) -> i64 {
    let claims = part(token, 1);
    claims["exp"].as_i64().unwrap() - claims["iat"].as_i64().unwrap()
}

#[test]
fn strict_verifiers_accept_the_certificates_that_are_issued() {
    let Some(cluster) = Cluster::new() else { return };
    for (authority, name) in
        [("ca", "m1"), ("ca", "admin"), ("store-ca", "m1-store"), ("front-proxy-ca", "front-proxy-client")]
    {
        cluster.openssl(&format!("verify -x509_strict -CAfile pki/{authority}.crt pki/{name}.crt"));
    }
    let _master = cluster.start("");
    cluster.issue_to_ann();
    cluster.openssl("verify -x509_strict -CAfile pki/ca.crt ann.crt");

    // Signed by hand, as many guides do it.
    cluster.openssl("x509 -req -in ann.csr -CA pki/ca.crt -CAkey pki/ca.key -set_serial 1 -out hand.crt");
    assert_eq!(cluster.who(&["--cert", "hand.crt", "--key", "ann.key"]), "ann");
    assert_eq!(cluster.who(&["--cert", "pki/m1-store.crt", "--key", "pki/m1-store.key"]), 401);
}

#[test]
fn all_ports_take_new_certificates_and_authorities_without_a_restart() {
    let (Some(old), Some(new)) = (Cluster::new(), Cluster::new()) else { return };
    let new = Cluster { api: old.api.clone(), ..new };
    let _master = old.start("");
    for file in fs::read_dir(new.path("m1/pki")).unwrap().flatten() {
        fs::rename(file.path(), old.path("m1/pki").join(file.file_name())).unwrap();
    }
    eventually("the new administrator is let in", || new.ask("GET", DEFAULT, &Value::Null)["kind"] == "Namespace");
    let [certificate, key] = ["pki/admin.crt", "pki/admin.key"].map(|name| old.path(name).display().to_string());
    assert_eq!(new.who(&["--cert", &certificate, "--key", &key]), 401);
    for address in [&old.store, &old.peer] {
        // With TLS 1.2 a client learns within its handshake whether it is refused.
        let connects = |client: &Cluster| {
            let mut openssl = Command::new("openssl");
            openssl.current_dir(&client.dir).args(["s_client", "-tls1_2", "-verify_return_error", "-connect", address]);
            openssl
                .args(["-cert", "pki/m1-store.crt", "-key", "pki/m1-store.key", "-CAfile"])
                .arg(new.path("pki/store-ca.crt"));
            openssl.stdin(Stdio::null()).output().unwrap().status.success()
        };
        eventually("the store's port has the new files", || connects(&new));
        assert!(!connects(&old), "{address}");
    }
    let authority = fs::read_to_string(new.path("pki/front-proxy-ca.crt")).unwrap();
    eventually("aggregated API servers are told", || {
        let path = "/api/v1/namespaces/kube-system/configmaps/extension-apiserver-authentication";
        let told = new.ask("GET", path, &Value::Null);
        told["data"]["requestheader-client-ca-file"].as_str().is_some_and(|all| all.contains(authority.trim()))
    });
}

#[test]
fn the_token_key_and_the_issuer_change_and_old_tokens_last_until_their_key_goes() {
    let Some(cluster) = Cluster::new() else { return };
    let robot = "system:serviceaccount:default:robot";
    let master = cluster.start("");
    cluster.ask("POST", &format!("{DEFAULT}/serviceaccounts"), &json!({"metadata": {"name": "robot"}}));
    let spec = json!({"serviceAccountName": "robot", "containers": [{"name": "c", "image": "i"}]});
    cluster.ask("POST", &format!("{DEFAULT}/pods"), &json!({"metadata": {"name": "p"}, "spec": spec}));
    let old = cluster.pod_token();
    assert_eq!((lifetime_s(&old), &part(&old, 1)["iss"]), (365 * 24 * 3600, &json!(FIRST_ISSUER)));
    drop(master);

    cluster.openssl("genrsa -out rsa.key 2048");
    fs::write(cluster.path("tokens.csv"), "secret,bob,7,\"dev,ops\"\n").unwrap();
    let renewed = "--service-account-signing-key-file @/rsa.key --service-account-issuer https://id.example";
    let master = cluster.start(&format!(
        "{renewed} --service-account-issuer {FIRST_ISSUER} --service-account-key-file @/pki/sa.pub \
         --service-account-jwks-uri https://id.example/keys --service-account-extend-token-expiration=false \
         --token-auth-file @/tokens.csv"
    ));
    let new = cluster.pod_token();
    assert_eq!([&*old, &new, "secret"].map(|token| cluster.bearer(token)), [robot, robot, "bob"]);
    assert_eq!((lifetime_s(&new), &part(&new, 0)["alg"]), (3607, &json!("RS256")));
    let discovery = cluster.ask("GET", "/.well-known/openid-configuration", &Value::Null);
    assert_eq!([&discovery["issuer"], &discovery["jwks_uri"]], ["https://id.example", "https://id.example/keys"]);
    assert_eq!(discovery["id_token_signing_alg_values_supported"], json!(["ES256", "RS256"]));
    drop(master);

    let _master = cluster.start(&format!("{renewed} --api-audiences api,{FIRST_ISSUER}"));
    assert_eq!([&old, &new].map(|token| cluster.bearer(token)), [json!(401), json!(robot)]);
    assert_eq!(part(&cluster.pod_token(), 1)["aud"], json!(["api", FIRST_ISSUER]));
}

#[test]
fn a_wrong_flag_of_tokens_starts_no_store() {
    let Some(cluster) = Cluster::new() else { return };
    for (flags, expected) in [
        ("--service-account-signing-key-file @/pki/sa.pub", "sa.pub: the service account key cannot be used"),
        ("--service-account-key-file @/pki/encryption.yaml", "encryption.yaml: the service account key cannot be used"),
        ("--service-account-issuer a --service-account-issuer a", "lists a twice"),
        ("--service-account-jwks-uri http://id.example", "not a URL like https://"),
        ("--token-auth-file @/pki/sa.pub", "sa.pub: token file line 1"),
    ] {
        let output = cluster.with_flags(flags, run);
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(2) && said.contains(expected) && !cluster.path("data").exists(), "{said}");
    }
}
