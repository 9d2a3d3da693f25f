//! The flags of `up` for a cluster that exists. Each is applied or refused.

use std::path::Path;

use keelstone_status::shell_word;

use super::{
    commands::UpArguments,
    known, ports,
    process::Processes,
    rootless::FORWARDER,
    spec::{ClusterSpec, Timings},
};
use crate::Error;

/// Refuses the flags that differ from what the first `up` has fixed.
pub fn check(arguments: &UpArguments, dir: &Path, spec: &ClusterSpec) -> Result<(), Error> {
    let differs = |asked: Option<usize>, actual: usize| asked.is_some_and(|asked| asked != actual);
    let (masters, workers) = (spec.masters.len(), spec.workers.len());
    let fixed = [
        (differs(arguments.masters, masters), format!("--masters {masters}")),
        (differs(arguments.workers, workers), format!("--workers {workers}")),
        (!["auto", &spec.runtime].contains(&arguments.runtime.as_str()), format!("--runtime {}", spec.runtime)),
        (arguments.default_timings && spec.timings != Timings::DEFAULT, "short timings".into()),
    ];
    let fixed: Vec<String> = fixed.into_iter().filter_map(|(is_changed, what)| is_changed.then_some(what)).collect();
    if fixed.is_empty() {
        return Ok(());
    }
    Err(Error::Usage(format!(
        "the cluster was created with {}, which cannot be changed; use another --dir, or run `keelstone delete {}`",
        fixed.join(" and "),
        shell_word(&dir.to_string_lossy())
    )))
}

/// Moves the load balancer to the port that was asked for. Port 0 keeps the old one if that is free.
pub fn move_balancer(asked: Option<u16>, spec: &mut ClusterSpec, processes: &Processes) -> Result<(), Error> {
    let port = asked.filter(|port| *port != 0).unwrap_or(spec.balancer_port);
    let listener = if spec.has_user_namespace { FORWARDER } else { "balancer" };
    if port == spec.balancer_port && processes.running(listener).is_some() {
        return Ok(());
    }
    spec.balancer_port = match ports::check(spec.host, port) {
        Ok(()) => port,
        Err(_) if asked == Some(0) => ports::reserve(&known::ports())?.start,
        Err(error) => return Err(port_refusal(port, &error)),
    };
    processes.stop(&["balancer".into(), listener.into()]);
    Ok(())
}

pub fn port_refusal(port: u16, error: &std::io::Error) -> Error {
    Error::Usage(format!("cannot use port {port} ({error}); choose another with --port, or 0 for any free port"))
}
