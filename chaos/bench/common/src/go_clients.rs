//! Load from the Go program in `go-clients`. Users' libraries cost more than our generators, and share the servers' cores.

use std::{
    io::{BufRead, BufReader},
    path::Path,
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use crate::{
    Failure, Outcome, io,
    load::{Sample, Servers},
};

/// Has `program` send `count` requests to `target`, and blocks until it has ended.
pub fn run(
    program: &Path,
    servers: &impl Servers,
    request: &str,
    target: &str,
    clients: usize,
    count: u64,
) -> Outcome<Sample> {
    let what = format!("{} {request}", program.display());
    let mut command = Command::new(program);
    command.args([request, target, &clients.to_string(), &count.to_string()]).stdout(Stdio::piped());
    let mut child = io(&what, command.spawn())?;
    let mut lines =
        child.stdout.take().into_iter().flat_map(|output| BufReader::new(output).lines().map_while(Result::ok));
    lines.next();
    let (begun, cpu_before, mut sample) = (Instant::now(), servers.cpu_time(), Sample::default());
    lines.filter_map(|us| us.parse().ok()).for_each(|us| sample.latencies.add(Duration::from_micros(us)));
    let (took, cpu) = (begun.elapsed(), servers.cpu_time().saturating_sub(cpu_before));
    match io(&what, child.wait())?.success() {
        true => Ok(Sample { took, cpu, resident_bytes: servers.resident_bytes(), ..sample }),
        false => Err(Failure::Failed(format!("{what} failed; its message stands above"))),
    }
}
