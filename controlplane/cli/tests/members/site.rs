use std::{
    io::{Read, Write},
    net::TcpStream,
    path::{Path, PathBuf},
    time::Duration,
};

use crate::common::{Running, free_address, refuses, run};

/// Where a member lives.
pub struct MemberSite {
    pub name: String,
    pub data: PathBuf,
    pub client: String,
    pub peer: String,
}

impl MemberSite {
    pub fn new(dir: &Path, name: &str) -> Self {
        let (client, peer) = (free_address(), format!("http://{}", free_address()));
        Self { name: name.to_owned(), data: dir.join(name), client, peer }
    }

    pub fn data(&self) -> &str {
        self.data.to_str().unwrap()
    }

    pub fn start(&self, how: &[&str]) -> Running {
        self.start_with(&[], how)
    }

    /// With variables.
    pub fn start_with(&self, variables: &[(&str, &str)], how: &[&str]) -> Running {
        self.with_flags(how, |flags| Running::start_with(variables, flags))
    }

    /// The errors of a start that must be refused.
    pub fn refused(&self, how: &[&str]) -> String {
        self.with_flags(how, refuses)
    }

    fn with_flags<T>(&self, how: &[&str], start: impl FnOnce(&[&str]) -> T) -> T {
        let client = format!("http://{}", self.client);
        let member = ["store", "--name", &self.name, "--data-dir", self.data()];
        let clients = ["--listen-client-urls", &client, "--advertise-client-urls", &client];
        let peers = ["--listen-peer-urls", &self.peer, "--initial-advertise-peer-urls", &self.peer];
        start(&[&member[..], &clients[..], &peers[..], how].concat())
    }

    /// The first member of a cluster.
    pub fn start_first(&self) -> Running {
        self.start(&["--initial-cluster", &format!("{}={}", self.name, self.peer)])
    }

    /// With the flags that adding it has printed.
    pub fn start_added(&self, said: &str) -> Running {
        self.start(&self.flags_in(said))
    }

    /// The flags that adding it has printed, but its name.
    pub fn flags_in<'a>(&self, said: &'a str) -> Vec<&'a str> {
        let flags = said.lines().nth(1).unwrap();
        assert!(flags.starts_with(&format!("--name {} --initial-cluster ", self.name)), "{said}");
        flags.split(' ').skip(2).collect()
    }

    /// A command for the cluster, through this member.
    pub fn member<'a>(&'a self, arguments: &[&'a str]) -> Vec<&'a str> {
        [&["store", "member", "--endpoints", &self.client], arguments].concat()
    }

    pub fn voters(&self) -> usize {
        self.listed(|columns| columns.get(2) == Some(&"voter"))
    }

    /// Members that have said, since they run, what they can do and where clients reach them.
    pub fn introduced(&self) -> usize {
        self.listed(|columns| columns.get(4).is_some_and(|urls| !urls.is_empty()))
    }

    fn listed(&self, counts: impl Fn(&[&str]) -> bool) -> usize {
        let output = run(&self.member(&["list"]));
        let lines = String::from_utf8_lossy(&output.stdout);
        lines.lines().filter(|line| counts(&line.split('\t').collect::<Vec<_>>())).count()
    }

    /// Puts through the JSON gateway; true once it was acknowledged.
    pub fn puts(&self, key: &str) -> bool {
        self.put(key).contains("revision")
    }

    /// The answer to a put.
    pub fn put(&self, key: &str) -> String {
        self.post("kv/put", &format!(r#"{{"key":"{}","value":"eA=="}}"#, base64(key)))
    }

    /// Gives space back: the database is written anew.
    pub fn defragments(&self) -> bool {
        self.post("maintenance/defragment", "{}").contains("200 OK")
    }

    pub fn has(&self, key: &str) -> bool {
        self.post("kv/range", &format!(r#"{{"key":"{}"}}"#, base64(key))).contains(r#""count":"1""#)
    }

    /// As [`MemberSite::has`], by a serializable read.
    pub fn has_itself(&self, key: &str) -> bool {
        let request = format!(r#"{{"key":"{}","serializable":true}}"#, base64(key));
        self.post("kv/range", &request).contains(r#""count":"1""#)
    }

    fn post(&self, method: &str, body: &str) -> String {
        let length = body.len();
        self.ask(
            &format!("POST /v3/{method} HTTP/1.1\r\ncontent-type: application/json\r\ncontent-length: {length}"),
            body,
        )
    }

    /// Status and body of a page.
    pub fn page(&self, path: &str) -> String {
        self.ask(&format!("GET {path} HTTP/1.1"), "")
    }

    /// An answer as it came; nothing if there was none.
    fn ask(&self, head: &str, body: &str) -> String {
        let answer = || -> std::io::Result<String> {
            let mut stream = TcpStream::connect(&self.client)?;
            stream.set_read_timeout(Some(Duration::from_secs(15)))?;
            write!(stream, "{head}\r\nhost: store\r\nconnection: close\r\n\r\n{body}")?;
            let mut text = String::new();
            stream.read_to_string(&mut text)?;
            Ok(text)
        };
        answer().unwrap_or_default()
    }
}

fn base64(text: &str) -> String {
    use base64::Engine;
    base64::engine::general_purpose::STANDARD.encode(text)
}
