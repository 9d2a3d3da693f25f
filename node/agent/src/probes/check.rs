//! One question to a container.

use std::{borrow::Cow, io, time::Duration};

use k8s_openapi::{
    api::core::v1::{Container, Probe},
    apimachinery::pkg::util::intstr::IntOrString,
};
use keelstone_env::Env;
use tokio::time::timeout;

use super::{
    grpc,
    http::{self, Answer},
    prober::Target,
};
use crate::{
    constants::VARIABLES_BYTES_MAX,
    expand::expand,
    runtime::{Runtime, RuntimeError},
};

/// The result of a probe.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    Good,
    /// Good, with something to tell.
    Warning(String),
    Bad(String),
    /// Nobody answered the question: it says nothing about the container.
    Unknown(String),
}

/// Runs a probe once.
pub async fn check(env: &Env, runtime: &dyn Runtime, target: &Target, probe: &Probe, limit: Duration) -> Outcome {
    let Target { container, container_id, address, .. } = target;
    if let Some(exec) = &probe.exec {
        let Some(command) = expanded(container, exec.command.as_deref().unwrap_or_default()) else {
            return Outcome::Unknown(format!(
                "with its variables the command has more than {VARIABLES_BYTES_MAX} bytes"
            ));
        };
        return match runtime.exec(container_id, &command, limit).await {
            Ok(output) if output.exit_code == 0 => Outcome::Good,
            Ok(output) => Outcome::Bad(String::from_utf8_lossy(&output.output).into_owned()),
            Err(error @ RuntimeError::TimedOut(_)) => Outcome::Bad(error.to_string()),
            Err(error) => Outcome::Unknown(error.to_string()),
        };
    }
    if !runtime.has_network() {
        return Outcome::Good;
    }
    if let Some(action) = &probe.http_get {
        return match http::get(env, container, action, address, "probe", limit).await {
            Ok(Answer { code: 200..=299, .. }) => Outcome::Good,
            Ok(Answer { code: 300..=399, body, .. }) => {
                Outcome::Warning(format!("Probe terminated redirects, Response body: {body}"))
            }
            Ok(Answer { code, .. }) => Outcome::Bad(format!("HTTP probe failed with statuscode: {code}")),
            Err(http::Error::NoPort(said)) => Outcome::Unknown(said),
            Err(http::Error::Failed(said)) => Outcome::Bad(said),
        };
    }
    if let Some(action) = &probe.grpc {
        return match grpc::ask(env, address, action, limit).await {
            Ok(()) => Outcome::Good,
            Err(said) => Outcome::Bad(said),
        };
    }
    if let Some(tcp) = &probe.tcp_socket {
        let host = tcp.host.clone().filter(|h| !h.is_empty()).unwrap_or_else(|| address.clone());
        let port = match port_of(container, &tcp.port) {
            Ok(port) => port,
            Err(said) => return Outcome::Unknown(said),
        };
        return match timeout(limit, env.net().connect(&host, port)).await {
            Ok(Ok(_)) => Outcome::Good,
            Ok(Err(error)) => Outcome::Bad(not_connected(&host, port, Some(&error))),
            Err(_) => Outcome::Bad(not_connected(&host, port, None)),
        };
    }
    Outcome::Unknown(format!("missing probe handler for {}", container.name))
}

/// A probe's command with the variables that the container's spec names; one with `valueFrom` counts as empty, as for the
/// kubelet. `None` if it is too long.
fn expanded(container: &Container, command: &[String]) -> Option<Vec<String>> {
    let value = |name: &str| {
        let variable = container.env.iter().flatten().rev().find(|variable| variable.name == name)?;
        Some(Cow::from(variable.value.as_deref().unwrap_or_default()))
    };
    let mut left = VARIABLES_BYTES_MAX;
    command.iter().map(|word| expand(word, left, value).inspect(|word| left -= word.len())).collect()
}

/// Why there is no connection, in the words that people search for. Without an error it took too long.
pub fn not_connected(host: &str, port: u16, error: Option<&io::Error>) -> String {
    let host = if host.contains(':') { format!("[{host}]") } else { host.to_owned() };
    let why = match error {
        None => "i/o timeout".to_owned(),
        Some(error) if error.kind() == io::ErrorKind::TimedOut => "i/o timeout".to_owned(),
        Some(error) if error.kind() == io::ErrorKind::ConnectionRefused => "connect: connection refused".to_owned(),
        Some(error) => error.to_string(),
    };
    format!("dial tcp {host}:{port}: {why}")
}

/// A port by number, or by its name in the container's list.
///
/// # Errors
/// If there is no such port.
pub fn port_of(container: &Container, port: &IntOrString) -> Result<u16, String> {
    let number = match port {
        IntOrString::Int(number) => Some(*number),
        IntOrString::String(name) => {
            let named = container.ports.iter().flatten().find(|p| p.name.as_deref() == Some(name));
            named.map(|p| p.container_port).or_else(|| name.parse().ok())
        }
    };
    match number.and_then(|n| u16::try_from(n).ok()).filter(|n| *n > 0) {
        Some(port) => Ok(port),
        None => Err(match port {
            IntOrString::Int(number) => format!("invalid port number: {number}"),
            IntOrString::String(name) => format!("couldn't find port: \"{name}\" in container {}", container.name),
        }),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_command_gets_the_containers_variables_within_the_bound() {
        let env =
            json!([{"name": "PORT", "value": "80"}, {"name": "HALF", "value": "x".repeat(VARIABLES_BYTES_MAX / 2)}]);
        let container = serde_json::from_value(json!({"name": "c", "env": env})).unwrap();
        let of = |words: &[&str]| expanded(&container, &words.iter().map(|&word| word.into()).collect::<Vec<_>>());
        assert_eq!(of(&["-p$(PORT)", "$(hostname)"]).unwrap(), ["-p80", "$(hostname)"]);
        assert!(of(&["$(HALF)", "$(HALF)"]).is_some());
        assert_eq!(of(&["$(HALF)", "$(HALF)", "x"]), None);
    }
}
