//! Our answers beside those of a real kube-apiserver, which are recorded in `tests/recorded/*.http` (`make record`).
//!
//! A case begins with `=== what it is`, then comes the request: comments, method and URL, headers, an empty line, the body.
//! Then comes the answer, which only the recorder writes. To add a case, write the request and record. Each file keeps to
//! namespaces and names of its own, as one server answers them all. Some headers are for this test:
//!
//! - `Save: NAME /pointer` keeps a text of the answer, for which `${NAME}` later stands.
//! - `Until: 200` sends the request again until this is the answer: for what the server does beside.
//! - `Differs: /pointer` names a part of the answer that is not ours; the comment above says why. A difference that is
//!   none any more fails as well.

mod alike;
mod plain;
mod script;
mod servers;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    time::Duration,
};

use self::{
    script::{Answer, Case, Script},
    servers::{KubeApiserver, Server},
};
use crate::support::TestServer;

/// How long a request with `Until` is sent again, and how often.
const TRIES_MAX: usize = 300;
const TRY_AFTER: Duration = Duration::from_millis(100);

/// The files whose names hold the text in `RECORDED`, or all.
fn files() -> Vec<PathBuf> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/recorded");
    let part = std::env::var("RECORDED").unwrap_or_default();
    let all = folder.read_dir().unwrap().map(|entry| entry.unwrap().path());
    let is_asked =
        |path: &PathBuf| path.extension().is_some_and(|end| end == "http") && path.to_string_lossy().contains(&part);
    let mut files: Vec<_> = all.filter(is_asked).collect();
    files.sort();
    assert!(!files.is_empty(), "no file has {part:?} in its name");
    files
}

#[allow(clippy::disallowed_methods, reason = "tests read their own cases")]
fn read(path: &Path) -> Script {
    Script::parse(&std::fs::read_to_string(path).unwrap())
}

/// Sends the case's request, and again until the answer is the one that it waits for.
async fn ask(server: &Server, case: &Case, saved: &mut BTreeMap<String, String>, script: &str) -> Answer {
    let asked = case.asked(saved);
    for _ in 0..TRIES_MAX {
        let (code, headers, body) = server.send(&asked).await;
        if asked.until.is_some_and(|wanted| wanted != code) {
            tokio::time::sleep(TRY_AFTER).await;
            continue;
        }
        let answer = Answer::read(code, &headers, &body);
        for (name, pointer) in &asked.saves {
            let value = answer.body.iter().find_map(|document| document.pointer(pointer)?.as_str());
            saved.insert(name.clone(), value.unwrap_or_default().to_owned());
        }
        return plain::answer(answer, script);
    }
    panic!("{}: never answered with {:?}", case.title, asked.until);
}

/// The faults in our answer to a case: places, and how they differ.
fn compare(case: &Case, ours: &Answer, theirs: &Answer) -> Vec<(String, String)> {
    let (found, named) = (alike::differences(ours, theirs), case.differs());
    let is_in = |at: &str, name: &str| at.starts_with(name);
    let mended = named.iter().filter(|name| !found.iter().any(|(at, _)| is_in(at, name)));
    let mut out: Vec<_> =
        mended.map(|name| ((*name).to_owned(), " is the same, and need not be named".into())).collect();
    out.extend(found.iter().filter(|(at, _)| !named.iter().any(|name| is_in(at, name))).cloned());
    out
}

/// The faults that are known: a file's name, a case and a place each. The list may only shrink. `RECORDED_KNOWN=1` writes it
/// anew.
fn known() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/recorded/known.txt")
}

#[tokio::test(start_paused = true)]
#[allow(clippy::disallowed_methods, reason = "tests read their own cases")]
async fn answers_are_those_of_kube_apiserver() {
    let server = Server::Ours(TestServer::start().await);
    let (mut found, mut names) = (BTreeMap::new(), Vec::new());
    for path in files() {
        let script = read(&path);
        let (text, mut saved) = (script.requests(), BTreeMap::new());
        names.push(path.file_stem().unwrap().to_string_lossy().into_owned());
        for case in &script.cases {
            let name = format!("{} / {}", names.last().unwrap(), case.title);
            let theirs = case.answer.as_ref().unwrap_or_else(|| panic!("{name}: no answer is recorded"));
            let ours = ask(&server, case, &mut saved, &text).await;
            found.extend(compare(case, &ours, theirs).into_iter().map(|(at, how)| (format!("{name}: {at}"), how)));
        }
    }
    if std::env::var("RECORDED_KNOWN").is_ok() {
        std::fs::write(known(), found.keys().map(|line| format!("{line}\n")).collect::<String>()).unwrap();
    }
    let known = std::fs::read_to_string(known()).unwrap();
    let is_asked = |line: &&str| names.iter().any(|name| line.starts_with(&format!("{name} / ")));
    let known: BTreeSet<&str> = known.lines().filter(is_asked).collect();
    let new: Vec<String> =
        found.iter().filter(|(at, _)| !known.contains(at.as_str())).map(|(at, how)| format!("{at}{how}")).collect();
    assert!(new.is_empty(), "{} differences\n{}", new.len(), new.join("\n"));
    let mended: Vec<&&str> = known.iter().filter(|line| !found.contains_key(**line)).collect();
    assert!(mended.is_empty(), "these are mended, and can leave known.txt: {mended:#?}");
}

#[tokio::test]
#[ignore = "writes the answers of the kube-apiserver that `make record` starts"]
#[allow(clippy::disallowed_methods, reason = "writes what tests read")]
async fn record() {
    let server = Server::Real(KubeApiserver::from_environment());
    for path in files() {
        let mut script = read(&path);
        let (text, mut saved) = (script.requests(), BTreeMap::new());
        for case in &mut script.cases {
            case.answer = Some(ask(&server, case, &mut saved, &text).await);
        }
        std::fs::write(&path, script.to_string()).unwrap();
    }
}
