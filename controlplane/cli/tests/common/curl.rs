//! Requests by curl, a client that is not ours.

use std::{path::Path, process::Command};

use serde_json::Value;

/// The status, which is 0 without an answer, and the body. The server's certificate is not verified unless a flag says so.
pub fn curl(url: &str, flags: &[String]) -> (u16, String) {
    let mut command = Command::new("curl");
    command.args(["--silent", "--noproxy", "*", "--max-time", "30", "--write-out", "\n%{http_code}", url]).args(flags);
    command.args((!flags.iter().any(|flag| flag == "--cacert")).then_some("--insecure"));
    let output = String::from_utf8_lossy(&command.output().expect("curl is installed").stdout).into_owned();
    let (body, status) = output.rsplit_once('\n').unwrap();
    (status.parse().unwrap(), body.to_owned())
}

/// The flags of a client with the certificate `name` of a directory, which verifies the server with `ca`.
pub fn as_client(pki: &Path, name: &str, ca: &str) -> Vec<String> {
    let files =
        [("--cert", format!("{name}.crt")), ("--key", format!("{name}.key")), ("--cacert", format!("{ca}.crt"))];
    files.into_iter().flat_map(|(flag, file)| [flag.to_owned(), pki.join(file).display().to_string()]).collect()
}

pub fn as_bearer(token: &str) -> Vec<String> {
    vec!["--oauth2-bearer".into(), token.into()]
}

pub fn post(url: &str, flags: &[String], object: &Value) -> (u16, Value) {
    let body = ["--header".into(), "content-type: application/json".into(), "--data-raw".into(), object.to_string()];
    let (status, answer) = curl(url, &[flags, &body].concat());
    (status, serde_json::from_str(&answer).unwrap_or_default())
}
