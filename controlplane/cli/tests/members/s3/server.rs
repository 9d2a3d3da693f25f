//! SeaweedFS as the S3 server, with credentials and TLS.

use std::{
    fs,
    io::{Read, Write},
    net::{TcpListener, TcpStream},
    path::PathBuf,
    process::{Command, Stdio},
    sync::mpsc,
    thread,
};

use keelstone_env::Env;
use keelstone_offsite::{Authorities, Bucket, CredentialSource, Object, S3Bucket, S3Options};
use tokio::runtime::Runtime;

use crate::{
    common::{Running, eventually, free_address},
    masters::Cluster,
};

pub const URL: &str = "s3://backups/cluster";
pub const ACCESS_KEY: &str = "keelstone";
pub const SECRET: &str = "a/secret+with=signs";
/// The ports of its parts; the last two speak S3.
const PORT_FLAGS: [&str; 9] = [
    "master.port",
    "master.port.grpc",
    "volume.port",
    "volume.port.grpc",
    "filer.port",
    "filer.port.grpc",
    "s3.port.grpc",
    "s3.port",
    "s3.port.https",
];

pub struct S3Server {
    dir: PathBuf,
    pki: PathBuf,
    addresses: [String; 9],
    running: Option<Running>,
    runtime: Runtime,
    bucket: S3Bucket,
}

impl S3Server {
    /// It serves with the certificate of the first master. The cluster gets a recovery key and a file of credentials.
    pub fn beside(cluster: &Cluster) -> Self {
        Self::with_data_in(cluster, cluster.path("s3"))
    }

    /// As [`S3Server::beside`], with the objects in the new folder `dir`.
    pub fn with_data_in(cluster: &Cluster, dir: PathBuf) -> Self {
        let links = fs::read_to_string("/proc/net/route").unwrap();
        assert_eq!(
            links.lines().skip(1).count(),
            0,
            "this runs only in a network without a way out: use its make target"
        );
        let addresses = PORT_FLAGS.map(|_| free_address());
        let identity = serde_json::json!({
            "name": "backup",
            "credentials": [{"accessKey": ACCESS_KEY, "secretKey": SECRET}],
            "actions": ["Admin", "Read", "Write", "List"],
        });
        fs::create_dir(&dir).unwrap();
        fs::write(dir.join("s3.json"), serde_json::json!({"identities": [identity]}).to_string()).unwrap();
        fs::write(cluster.path("pki/recovery.key"), Env::os().random().uuid() + "\n").unwrap();
        write_credentials(cluster, SECRET);
        let options = S3Options {
            endpoint: Some(format!("http://{}", addresses[7])),
            region: "us-east-1".into(),
            credentials: CredentialSource::Fixed {
                access_key_id: ACCESS_KEY.into(),
                secret_access_key: SECRET.into(),
                session_token: None,
            },
            authorities: Authorities::Pem(String::new()),
        };
        let (runtime, bucket) = (Runtime::new().unwrap(), S3Bucket::new(&Env::os(), "backups", options).unwrap());
        let mut server = Self { dir, pki: cluster.path("pki"), addresses, running: None, runtime, bucket };
        server.start();
        server
    }

    pub fn start(&mut self) {
        let mut weed = Command::new("weed");
        weed.args(["server", "-dir=.", "-ip=127.0.0.1", "-master.peers=none", "-master.volumeSizeLimitMB=1024"]);
        weed.args(["-volume.max=100", "-s3", "-s3.port.iceberg=0", "-s3.config=s3.json"]);
        weed.args(["-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock"]);
        weed.arg("-s3.cert.file").arg(self.pki.join("m1.crt")).arg("-s3.key.file").arg(self.pki.join("m1.key"));
        weed.args(PORT_FLAGS.iter().zip(&self.addresses).map(|(flag, address)| format!("-{flag}={}", port(address))));
        self.running = Some(Running::spawn(weed.current_dir(&self.dir).stdout(Stdio::null()).stderr(Stdio::null())));
        // The first object makes the bucket.
        eventually("SeaweedFS serves", || self.runtime.block_on(self.bucket.put("ready", vec![0].into())).is_ok());
    }

    pub fn kill(&mut self) {
        self.running = None;
        // No flag moves these sockets.
        for (flag, address) in PORT_FLAGS.iter().zip(&self.addresses) {
            if let Some(part) = flag.strip_suffix(".port.grpc") {
                let _ = fs::remove_file(format!("/tmp/seaweedfs-{part}-grpc-{}.sock", port(address)));
            }
        }
    }

    pub fn http(&self) -> String {
        format!("http://{}", self.addresses[7])
    }

    pub fn https(&self) -> String {
        format!("https://{}", self.addresses[8])
    }

    /// An endpoint that passes `bytes` of one connection on to the server and then stalls, which it reports.
    pub fn stalling_after(&self, bytes: u64) -> (String, mpsc::Receiver<TcpStream>) {
        let (listener, server) = (TcpListener::bind("127.0.0.1:0").unwrap(), self.addresses[7].clone());
        let (endpoint, (stalled, stalls)) = (format!("http://{}", listener.local_addr().unwrap()), mpsc::channel());
        thread::spawn(move || {
            for client in listener.incoming().map(Result::unwrap) {
                let mut server = TcpStream::connect(&server).unwrap();
                let (mut answers, mut asker) = (server.try_clone().unwrap(), client.try_clone().unwrap());
                thread::spawn(move || std::io::copy(&mut answers, &mut asker));
                if std::io::copy(&mut (&client).take(bytes), &mut server).is_ok_and(|passed| passed == bytes) {
                    return server.flush().map(|()| stalled.send(server));
                }
            }
            unreachable!("a listener has no last connection")
        });
        (endpoint, stalls)
    }

    pub fn list(&self, prefix: &str) -> Vec<Object> {
        self.runtime.block_on(self.bucket.list(prefix)).unwrap()
    }

    pub fn get(&self, key: &str) -> Vec<u8> {
        self.runtime.block_on(self.bucket.get(key, usize::MAX)).unwrap().into()
    }

    pub fn put(&self, key: &str, content: &[u8]) {
        self.runtime.block_on(self.bucket.put(key, content.to_vec().into())).unwrap();
    }

    pub fn delete(&self, key: &str) {
        self.runtime.block_on(self.bucket.delete(key)).unwrap();
    }
}

impl Drop for S3Server {
    fn drop(&mut self) {
        self.kill();
    }
}

pub fn write_credentials(cluster: &Cluster, secret: &str) {
    let text = format!("[default]\naws_access_key_id = {ACCESS_KEY}\naws_secret_access_key = {secret}\n");
    Env::os().disk().write_atomically(&cluster.path("s3.credentials"), text.as_bytes()).unwrap();
}

fn port(address: &str) -> &str {
    address.rsplit(':').next().unwrap()
}
