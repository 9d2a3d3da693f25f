//! `/statusz` and `/flagz`: text for people, or an object of `config.k8s.io` for a client that asks for it by its kind.

use std::time::{Duration, UNIX_EPOCH};

use http::{Response, StatusCode};
use keelstone_machinery::{
    meta,
    status::{ApiResult, ApiStatus},
};
use serde_json::{Value, json};

use crate::{
    body::Body,
    constants::{VERSION_MAJOR, VERSION_MINOR},
    negotiate::{self, Encoding},
    respond::{self, Style},
    state::State,
};

const GROUP: &str = "config.k8s.io";
const COMPONENT: &str = "kube-apiserver";

/// `paths` are those that tell more of the server's state.
///
/// # Errors
/// 406 if the client accepts neither form.
pub fn statusz(state: &State, paths: &[&str], accept: &str) -> ApiResult<Response<Body>> {
    let started = meta::now_rfc3339(UNIX_EPOCH + Duration::from_secs(state.started_unix_s.try_into().unwrap_or(0)));
    let up_s = (state.env.unix_time_s() - state.started_unix_s).max(0);
    let (binary, emulation) = (state.config.build.git_version(), format!("{VERSION_MAJOR}.{VERSION_MINOR}"));
    let text = format!(
        "Started: {started}\nUp: {up_s} s\nBinary version: {binary}\nEmulation version: {emulation}\nPaths: {}\n",
        paths.join(" ")
    );
    let object = json!({
        "startTime": started, "uptimeSeconds": up_s, "goVersion": "", "binaryVersion": binary,
        "emulationVersion": emulation, "paths": paths,
    });
    answer("Statusz", object, &text, accept)
}

/// # Errors
/// 404 if the program has not told its flags, 406 if the client accepts neither form.
pub fn flagz(state: &State, accept: &str) -> ApiResult<Response<Body>> {
    let flags = state.flags.get().ok_or_else(ApiStatus::no_such_path)?;
    let lines: Vec<String> = flags.iter().map(|(name, value)| format!("{name}={value}\n")).collect();
    answer("Flagz", json!({"flags": flags}), &lines.concat(), accept)
}

fn answer(kind: &str, mut object: Value, text: &str, accept: &str) -> ApiResult<Response<Body>> {
    for clause in negotiate::clauses(if accept.trim().is_empty() { "*/*" } else { accept }) {
        let version = clause.parameter("v");
        let names_kind = clause.parameter("as") == kind
            && clause.parameter("g") == GROUP
            && ["v1alpha1", "v1beta1"].contains(&version);
        let encoding = match clause.media_type {
            "application/json" if names_kind => Encoding::Json,
            "application/yaml" if names_kind => Encoding::Yaml,
            "text/plain" | "text/*" | "*/*" => {
                return Ok(respond::text(StatusCode::OK, format!("{COMPONENT} {}\n\n{text}", kind.to_lowercase())));
            }
            _ => continue,
        };
        object["apiVersion"] = format!("{GROUP}/{version}").into();
        object["kind"] = kind.into();
        object["metadata"] = json!({"name": COMPONENT});
        return Ok(respond::object(StatusCode::OK, &object, Style { encoding, pretty: false }));
    }
    Err(ApiStatus::not_acceptable(&["text/plain", &format!("application/json;as={kind};g={GROUP};v=v1beta1")]))
}
