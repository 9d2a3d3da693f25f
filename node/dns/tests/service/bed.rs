use std::{
    future::Future,
    net::SocketAddr,
    path::{Path, PathBuf},
    time::Duration,
};

use keelstone_dns::{DnsConfig, Entries, Resolvers};
use keelstone_env::Env;
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    process::Command,
    task::JoinHandle,
};

use crate::fake::FakeApi;

const LONGEST: Duration = Duration::from_secs(20);

/// A running service with its API.
pub struct Bed {
    pub api: FakeApi,
    at: SocketAddr,
    http: SocketAddr,
    state: PathBuf,
    task: JoinHandle<()>,
}

impl Drop for Bed {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// A port of loopback that nobody has, for packets and connections.
pub fn free_port() -> SocketAddr {
    loop {
        let address = SocketAddr::from(([127, 0, 0, 1], crate::ports::free_ports(1)[0]));
        if std::net::UdpSocket::bind(address).is_ok() {
            return address;
        }
    }
}

/// Waits until something is so.
#[track_caller]
pub fn eventually<F: Future<Output = bool>>(is_so: impl FnMut() -> F) -> impl Future<Output = ()> {
    let caller = std::panic::Location::caller();
    async move {
        let held = keelstone_env::eventually(LONGEST, Duration::from_millis(50), is_so).await;
        assert!(held, "{caller}: it has not come to be in {LONGEST:?}");
    }
}

impl Bed {
    pub async fn start(folder: &Path, resolvers: Vec<SocketAddr>) -> Self {
        Self::start_with_entries(folder, resolvers, Entries::default()).await
    }

    pub async fn start_with_entries(folder: &Path, resolvers: Vec<SocketAddr>, entries: Entries) -> Self {
        let bed = Self::serve(folder, resolvers, FakeApi::new(), entries).await;
        eventually(|| async { bed.http("/ready").await == "200" }).await;
        bed
    }

    pub async fn start_with(folder: &Path, resolvers: Vec<SocketAddr>, prepare: impl FnOnce(&FakeApi)) -> Self {
        let api = FakeApi::new();
        prepare(&api);
        Self::serve(folder, resolvers, api, Entries::default()).await
    }

    /// The same service in another process's place.
    pub async fn restart(self, folder: &Path) -> Self {
        self.task.abort();
        Self::serve(folder, vec![], self.api.clone(), Entries::default()).await
    }

    async fn serve(folder: &Path, resolvers: Vec<SocketAddr>, api: FakeApi, entries: Entries) -> Self {
        let (at, http, state) = (free_port(), free_port(), folder.join("dns/state"));
        let config = DnsConfig {
            domain: "cluster.local".into(),
            addresses: vec![],
            listen: vec![at],
            ranges: vec!["10.96.0.0/16".into()],
            resolvers: Resolvers::These(resolvers),
            state: Some(state.clone()),
            http: vec![http],
        };
        let client = api.client();
        let task = tokio::spawn(async move {
            keelstone_dns::run_with_entries(Env::os(), client, config, entries, std::net::UdpSocket::bind)
                .await
                .unwrap();
        });
        let bed = Self { api, at, http, state, task };
        eventually(|| async { TcpStream::connect(bed.http).await.is_ok() }).await;
        bed
    }

    pub fn service(&self, name: &str, spec: Value) {
        self.api.put("services", json!({"metadata": {"namespace": "shop", "name": name}, "spec": spec}));
    }

    /// The answers alone, one a line.
    pub async fn dig(&self, arguments: &str) -> String {
        self.dig_printing("+short", arguments).await
    }

    /// `NOERROR`, `NXDOMAIN` ...
    pub async fn status(&self, arguments: &str) -> String {
        let printed = self.dig_printing("+comments", arguments).await;
        let (_, status) = printed.split_once("status: ").unwrap_or_else(|| panic!("{printed}"));
        status.split(',').next().unwrap_or_default().to_owned()
    }

    async fn dig_printing(&self, what: &str, arguments: &str) -> String {
        let port = self.at.port().to_string();
        let mut dig = Command::new("dig");
        dig.args(["-r", "@127.0.0.1", "-p", &port, "+tries=1", "+time=8", what]);
        let output = dig.args(arguments.split_whitespace()).output().await.expect("no dig: run `make deps`");
        String::from_utf8(output.stdout).unwrap()
    }

    /// The status of a GET.
    pub async fn http(&self, path: &str) -> String {
        let text = self.http_text(path).await;
        text.split_whitespace().nth(1).unwrap_or_default().to_owned()
    }

    pub async fn http_text(&self, path: &str) -> String {
        let mut stream = TcpStream::connect(self.http).await.unwrap();
        let request = format!("GET {path} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut text = String::new();
        stream.read_to_string(&mut text).await.unwrap();
        text
    }

    /// Waits until the saved state holds a text.
    pub async fn state_has(&self, text: &str) {
        for _ in 0..200 {
            if std::fs::read_to_string(&self.state).is_ok_and(|state| state.contains(text)) {
                return;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        panic!("{text} was not saved");
    }

    /// Sends all questions before it reads; the number of answers.
    pub async fn by_one_connection(&self, names: &[String]) -> usize {
        let mut stream = TcpStream::connect(self.at).await.unwrap();
        let mut all = Vec::new();
        for name in names {
            let mut question = vec![0, 1, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
            for label in name.split('.') {
                question.push(label.len() as u8);
                question.extend(label.as_bytes());
            }
            question.extend([0, 0, 1, 0, 1]);
            all.extend((question.len() as u16).to_be_bytes());
            all.extend(question);
        }
        stream.write_all(&all).await.unwrap();
        stream.shutdown().await.unwrap();
        let mut answers = 0;
        while let Ok(length) = stream.read_u16().await {
            let mut answer = vec![0; length.into()];
            stream.read_exact(&mut answer).await.unwrap();
            assert_eq!(answer[7], 1, "one address");
            answers += 1;
        }
        answers
    }

    pub async fn half_a_question(&self) -> TcpStream {
        let mut stream = TcpStream::connect(self.at).await.unwrap();
        stream.write_all(&[0, 40, 0, 1, 1]).await.unwrap();
        stream
    }
}
