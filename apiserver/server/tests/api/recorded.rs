//! Our responses compared with those of a real kube-apiserver, which are recorded in `tests/recorded` (`make record`).
//!
//! `keelstone_parity::script` describes the files. To add a case, write the request and record. The files in `programs` may
//! use the conversion webhook, and most come from `make parity`.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::{Path, PathBuf},
};

use async_trait::async_trait;
use bytes::Bytes;
use http::{Request, Response};
use keelstone_env::Env;
use keelstone_parity::{
    alike,
    script::{Answer, Case, Script},
    server::{Remote, Server, Session},
    webhook::Webhook,
};

use crate::support::{TestServer, admin};

#[async_trait]
impl Server for TestServer {
    async fn send(&self, request: Request<Bytes>) -> io::Result<Response<Vec<u8>>> {
        let (code, headers, body) = TestServer::send(self, admin(), request).await;
        let mut response = Response::builder().status(code).body(body.to_vec()).unwrap();
        *response.headers_mut() = headers;
        Ok(response)
    }
}

fn recorded(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/recorded").join(name)
}

/// The files of a directory whose paths hold the text in `RECORDED`, or all.
fn files(directory: &str) -> Vec<PathBuf> {
    let part = std::env::var("RECORDED").unwrap_or_default();
    let all = recorded(directory).read_dir().unwrap().map(|entry| entry.unwrap().path());
    let is_asked =
        |path: &PathBuf| path.extension().is_some_and(|end| end == "http") && path.to_string_lossy().contains(&part);
    let mut files: Vec<_> = all.filter(is_asked).collect();
    files.sort();
    assert!(!files.is_empty() || !part.is_empty(), "no files in {directory:?}");
    files
}

fn name_of(path: &Path) -> String {
    path.file_stem().unwrap().to_string_lossy().into_owned()
}

#[allow(clippy::disallowed_methods, reason = "tests read their own cases")]
fn read(path: &Path) -> Script {
    Script::parse(&std::fs::read_to_string(path).unwrap())
}

/// The faults in our response to a case: places, and how they differ.
fn compare(case: &Case, ours: &Answer, theirs: &Answer) -> Vec<(String, String)> {
    let (found, named) = (alike::differences(ours, theirs), case.differs());
    let same = named.iter().filter(|name| !found.iter().any(|difference| difference.at.starts_with(**name)));
    let same = same.map(|name| ((*name).to_owned(), "it is the same, and need not be named".into()));
    let unnamed = found.iter().filter(|difference| !named.iter().any(|name| difference.at.starts_with(name)));
    same.chain(unnamed.map(|difference| (difference.at.clone(), difference.to_string()))).collect()
}

/// The faults in our responses to a file, each by the file's name, the case and the place.
async fn replay(path: &Path, script: &Script, mut session: Session<'_>) -> BTreeMap<String, String> {
    let mut found = BTreeMap::new();
    for case in &script.cases {
        let name = format!("{} / {}", name_of(path), case.title);
        let Some(ours) = session.ask(case).await.unwrap() else { continue };
        let theirs = case.answer.as_ref().unwrap_or_else(|| panic!("{name}: no response is recorded"));
        found.extend(compare(case, &ours, theirs).into_iter().map(|(at, how)| (format!("{name}: {at}"), how)));
    }
    found
}

fn assert_none<'a>(found: impl Iterator<Item = (&'a String, &'a String)>) {
    let found: Vec<String> = found.map(|(at, how)| format!("{at}\n  {how}")).collect();
    assert!(found.is_empty(), "{} differences\n{}", found.len(), found.join("\n"));
}

/// `known.txt` lists the known faults, and may only shrink. `RECORDED_KNOWN=1` rewrites it.
#[tokio::test(start_paused = true)]
#[allow(clippy::disallowed_methods, reason = "tests read their own cases")]
async fn answers_are_those_of_kube_apiserver() {
    let (server, files, mut found) = (TestServer::start_lagging().await, files(""), BTreeMap::new());
    for path in &files {
        let script = read(path);
        found.extend(replay(path, &script, Session::new(&server, &script)).await);
    }
    if std::env::var("RECORDED_KNOWN").is_ok() {
        std::fs::write(recorded("known.txt"), found.keys().map(|line| format!("{line}\n")).collect::<String>())
            .unwrap();
    }
    let known = std::fs::read_to_string(recorded("known.txt")).unwrap();
    let is_asked = |line: &&str| files.iter().any(|path| line.starts_with(&format!("{} / ", name_of(path))));
    let known: BTreeSet<&str> = known.lines().filter(is_asked).collect();
    assert_none(found.iter().filter(|(at, _)| !known.contains(at.as_str())));
    let fixed: Vec<&&str> = known.iter().filter(|line| !found.contains_key(**line)).collect();
    assert!(fixed.is_empty(), "these are fixed, and can leave known.txt: {fixed:#?}");
}

/// In real time, because the webhook is on a real socket.
#[tokio::test]
async fn programs_get_the_answers_of_kube_apiserver() {
    let server = TestServer::start_with(|config| config.bootstraps_node_services = false).await;
    let webhook = Webhook::start(&Env::os()).await.unwrap();
    for path in files("programs") {
        let script = read(&path);
        assert_none(replay(&path, &script, Session::new(&server, &script).with_webhook(&webhook)).await.iter());
    }
}

#[test]
fn the_docs_list_every_intended_difference() {
    let words = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
    let docs = words(include_str!("../../../../docs/reference/api.md"));
    keelstone_parity::intended::sentences().for_each(|sentence| assert!(docs.contains(sentence), "{sentence}"));
}

#[tokio::test]
#[ignore = "writes the responses of the kube-apiserver that `make record` starts"]
#[allow(clippy::disallowed_methods, reason = "writes what tests read")]
async fn record() {
    let variable = |name| std::env::var(name).unwrap_or_else(|_| panic!("{name} is missing: use `make record`"));
    let port = variable("KUBE_APISERVER").rsplit_once(':').unwrap().1.parse().unwrap();
    let server = Remote::new(Env::os(), port, &variable("KUBE_APISERVER_TOKEN"));
    let webhook = Webhook::start(&Env::os()).await.unwrap();
    let (cases, programs) = (files(""), files("programs"));
    assert!(cases.len() + programs.len() > 0, "no file has the text of RECORDED in its name");
    for path in cases.iter().chain(&programs) {
        let mut script = read(path);
        let mut session = Session::new(&server, &script).with_webhook(&webhook);
        for case in &mut script.cases {
            let answer = session.ask(case).await.unwrap();
            case.answer = if programs.contains(path) { answer.map(alike::without_wording) } else { answer };
        }
        std::fs::write(path, script.to_string()).unwrap();
    }
}
