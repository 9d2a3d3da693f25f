//! A master and an agent whose key files are replaced while they run.

use std::{
    io::{BufRead, BufReader},
    sync::Mutex,
    thread,
    time::Duration,
};

use super::*;

const ROBOT: &str = "system:serviceaccount:default:robot";
const AUTHORITIES: [&str; 3] = ["ca", "store-ca", "front-proxy-ca"];

impl Cluster {
    fn text(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap()
    }

    fn replace(&self, name: &str, text: &str) {
        fs::write(self.path("next"), text).unwrap();
        fs::rename(self.path("next"), self.path(name)).unwrap();
    }

    /// Has the master, the agent and curl trust the authorities and token keys of these.
    fn trust(&self, issuers: &[&Self]) {
        let bundle = |name: &str| issuers.iter().map(|one| one.text(&format!("pki/{name}"))).collect::<String>();
        for name in AUTHORITIES.map(|name| format!("{name}.crt")).iter().map(String::as_str).chain(["sa.pub"]) {
            self.replace(&format!("m1/pki/{name}"), &bundle(name));
        }
        self.replace("pki/ca.crt", &bundle("ca.crt"));
        self.replace("node-ca.crt", &bundle("ca.crt"));
    }

    /// A certificate of the node `w1` with its key.
    fn node_pem(&self) -> String {
        self.openssl(
            "req -x509 -CA pki/ca.crt -CAkey pki/ca.key -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes \
             -subj /O=system:nodes/CN=system:node:w1 -addext subjectAltName=IP:127.0.0.1 \
             -addext basicConstraints=CA:FALSE -keyout w1.key -out w1.crt",
        );
        self.text("w1.crt") + &self.text("w1.key")
    }

    fn write_kubeconfig(&self) {
        let cluster = json!({"server": format!("https://{}", self.api), "certificate-authority": "node-ca.crt"});
        let config = json!({
            "current-context": "c", "contexts": [{"name": "c", "context": {"cluster": "c", "user": "u"}}],
            "clusters": [{"name": "c", "cluster": cluster}],
            "users": [{"name": "u", "user": {"client-certificate": "node.pem", "client-key": "node.pem"}}],
        });
        self.replace("node.kubeconfig", &config.to_string());
    }

    /// A revocation list of `authority` with one certificate.
    fn revocation(&self, authority: &str, name: &str) -> String {
        self.replace("index", "");
        self.replace("ca.cnf", "[ca]\ndefault_ca=own\n[own]\ndatabase=index\ndefault_md=sha256\n");
        let ca = format!("ca -config ca.cnf -cert pki/{authority}.crt -keyfile pki/{authority}.key");
        self.openssl(&format!("{ca} -revoke pki/{name}.crt"));
        self.openssl(&format!("{ca} -gencrl -crldays 1"))
    }

    /// Whether a port with a certificate of this cluster's `authority` takes the client's certificate `name`.
    fn is_let_in(&self, address: &str, authority: &str, name: &str) -> bool {
        // With TLS 1.2 a client learns within its handshake whether it is refused.
        let line = format!(
            "s_client -tls1_2 -verify_return_error -connect {address} -CAfile pki/{authority}.crt \
             -cert pki/{name}.crt -key pki/{name}.key"
        );
        let mut openssl = Command::new("openssl");
        openssl.current_dir(&self.dir).args(line.split(' ')).stdin(Stdio::null()).output().unwrap().status.success()
    }

    fn get(&self, path: &str) -> Value {
        self.ask("GET", path, &Value::Null)
    }

    fn secret(&self, key: &str) -> String {
        let secret = self.get(&format!("{DEFAULT}/secrets/robot"));
        String::from_utf8(STANDARD.decode(secret["data"][key].as_str().unwrap_or_default()).unwrap()).unwrap()
    }

    fn await_heartbeat(&self) {
        let renewed = || {
            self.get("/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/w1")["spec"]["renewTime"].clone()
        };
        let before = renewed();
        eventually("the agent renews its lease", || renewed() != before);
    }

    fn start_agent(&self, address: &str) -> Running {
        let (port, dir) = (address.rsplit_once(':').unwrap().1, self.dir.path().display());
        let line = format!(
            "agent --name w1 --address 127.0.0.1 --port {port} --runtime hollow --node-lease-renew-s 1 \
             --kubeconfig {dir}/node.kubeconfig --root-dir {dir}/w1"
        );
        Running::start(&line.split(' ').collect::<Vec<_>>())
    }
}

/// The three steps of a rotation. `token` is that of a client which reads its Secret again after the second.
fn rotate(live: &Cluster, old: &Cluster, new: &Cluster, token: &Mutex<String>) {
    let first = live.secret("token");
    let is_published = || {
        let root = live.get(&format!("{DEFAULT}/configmaps/kube-root-ca.crt"));
        root["data"]["ca.crt"] == live.text("pki/ca.crt") && live.secret("ca.crt") == live.text("pki/ca.crt")
    };
    let key_count = || live.get("/openid/v1/jwks")["keys"].as_array().map(Vec::len);

    live.trust(&[old, new]);
    let [certificate, key] = ["pki/admin.crt", "pki/admin.key"].map(|name| new.path(name).display().to_string());
    eventually("both are trusted", || {
        is_published() && key_count() == Some(2) && live.who(&["--cert", &certificate, "--key", &key]).is_string()
    });
    assert_eq!(live.secret("token"), first);

    let signs_requests = |signer: &Cluster| {
        live.issue_to_ann();
        live.ask("DELETE", "/apis/certificates.k8s.io/v1/certificatesigningrequests/ann", &Value::Null);
        signer.openssl(&format!("verify -CAfile pki/ca.crt {}", live.path("ann.crt").display()));
    };
    live.trust(&[new, old]);
    eventually("the first certificate is no longer that of ca.key", is_published);
    signs_requests(old);
    let files = fs::read_dir(new.path("m1/pki")).unwrap().map(|file| file.unwrap().file_name().into_string().unwrap());
    // sa.key comes last, so that a new token shows that the controllers have all.
    for name in files.filter(|name| !name.ends_with("ca.crt") && !name.starts_with("sa.")).chain(["sa.key".into()]) {
        live.replace(&format!("m1/pki/{name}"), &new.text(&format!("m1/pki/{name}")));
    }
    for name in ["pki/admin.crt", "pki/admin.key"] {
        live.replace(name, &new.text(name));
    }
    live.replace("node.pem", &new.node_pem());
    eventually("the Secret's token is signed anew", || is_published() && live.secret("token") != first);
    let second = live.secret("token");
    assert_eq!([&first, &second].map(|token| live.bearer(token)), [ROBOT, ROBOT]);
    eventually("the new key signs first", || live.get("/openid/v1/jwks")["keys"][0]["kid"] == part(&second, 0)["kid"]);
    signs_requests(new);
    eventually("the master shows its new certificate", || new.is_let_in(&live.api, "ca", "admin"));
    token.lock().unwrap().clone_from(&second);

    live.trust(&[new]);
    let told = || live.get("/api/v1/namespaces/kube-system/configmaps/extension-apiserver-authentication");
    eventually("the old ones are dropped", || {
        is_published() && key_count() == Some(1) && told()["data"]["client-ca-file"] == new.text("pki/ca.crt")
    });
    assert_eq!((live.bearer(&first), live.secret("token")), (json!(401), second));
}

#[test]
fn authorities_and_the_token_key_are_rotated_and_certificates_revoked_without_a_restart() {
    let (Some(mut live), Some(old), Some(mut new)) = (Cluster::new(), Cluster::new(), Cluster::new()) else { return };
    for folder in ["pki", "m1/pki"] {
        for file in fs::read_dir(old.path(folder)).unwrap().flatten() {
            fs::copy(file.path(), live.path(folder).join(file.file_name())).unwrap();
        }
    }
    live.trust(&[&old]);
    live.replace("node.pem", &old.node_pem());
    live.write_kubeconfig();
    let (dead_master, agent) = (free_address(), free_address());
    let master = live.start(&format!("--masters {dead_master}"));
    let _agent = live.start_agent(&agent);
    live.ask("POST", &format!("{DEFAULT}/serviceaccounts"), &json!({"metadata": {"name": "robot"}}));
    let metadata = json!({"name": "robot", "annotations": {"kubernetes.io/service-account.name": "robot"}});
    let secret = json!({"metadata": metadata, "type": "kubernetes.io/service-account-token"});
    live.ask("POST", &format!("{DEFAULT}/secrets"), &secret);
    eventually("the Secret has a token", || !live.secret("token").is_empty());

    let token = Mutex::new(live.secret("token"));
    thread::scope(|scope| {
        let rotation = scope.spawn(|| rotate(&live, &old, &new, &token));
        while !rotation.is_finished() {
            let user = live.bearer(&token.lock().unwrap());
            assert_eq!(user, ROBOT, "no request fails");
            thread::sleep(Duration::from_millis(50));
        }
    });

    // The agent's connection is as old as its first certificate. A master elsewhere needs the new files.
    live.await_heartbeat();
    drop(master);
    live.api = free_address();
    new.api.clone_from(&live.api);
    let _master = live.start("");
    live.write_kubeconfig();
    live.await_heartbeat();

    let ports =
        [(&agent, "ca", "admin"), (&live.store, "store-ca", "store-client"), (&live.peer, "store-ca", "store-client")];
    let let_in = || ports.map(|(address, authority, name)| new.is_let_in(address, authority, name));
    eventually("all ports have the new files", || let_in() == [true; 3]);
    let mut watch = Command::new("curl");
    watch.current_dir(&new.dir).args(["-sN", "--noproxy", "*", "--max-time", "60", "--cacert", "pki/ca.crt"]);
    watch.args(["--cert", "pki/admin.crt", "--key", "pki/admin.key"]).stdout(Stdio::piped());
    let mut watch = watch.arg(format!("https://{}{DEFAULT}/secrets?watch=true", live.api)).spawn().unwrap();
    let mut events = BufReader::new(watch.stdout.take().unwrap()).lines();
    assert!(events.next().unwrap().unwrap().contains("ADDED"));

    // The authority of the first list has the same name as that of the second, and is no longer trusted.
    let lists = old.revocation("ca", "m1") + &new.revocation("ca", "admin");
    live.replace("m1/pki/ca.crl", &lists);
    live.replace("node-ca.crl", &lists);
    live.replace("m1/pki/store-ca.crl", &new.revocation("store-ca", "store-client"));
    eventually("the open watch ends", || watch.try_wait().unwrap().is_some());
    assert_ne!(watch.wait().unwrap().code(), Some(28), "that is curl's own time-out");
    assert_eq!(new.who(&["--cert", "pki/admin.crt", "--key", "pki/admin.key"]), 401);
    eventually("all ports refuse", || let_in() == [false; 3]);
    assert_eq!(new.who(&["--cert", "w1.crt", "--key", "w1.key"]), "system:node:w1");
    assert!(new.is_let_in(&live.peer, "store-ca", "m1-store"));
}
