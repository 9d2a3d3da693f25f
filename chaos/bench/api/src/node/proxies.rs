//! The service proxy beside kube-proxy in nftables mode: connections to a few Services say what the kernel's rules are.

use std::{
    net::{Ipv4Addr, SocketAddr},
    path::Path,
    process::Command,
    time::{Duration, Instant},
};

use http::Method;
use keelstone_bench::{Failure, Outcome, io, process::Process, report::Table, usage};
use serde_json::Value;
use tokio::{
    io::AsyncReadExt,
    net::{TcpListener, TcpStream},
    time::{sleep, timeout},
};

use super::{ADDRESS, Contestant, MIB, NODE, POD_CIDR, Plan, objects};
use crate::{
    client::{Client, JSON, MERGE_PATCH},
    constants::{REST, START_TIME_MAX},
    control_plane::ControlPlane,
};

/// A connection that takes longer met no rule.
const CONNECT_TIME_MAX: Duration = Duration::from_millis(50);
/// Between two changes; kube-proxy writes its rules once a second at most.
const CHANGE_REST: Duration = Duration::from_millis(1_500);

/// Two endpoints of this node; each tells every client its number.
pub struct Listeners {
    pub ports: [u16; 2],
}

impl Listeners {
    pub async fn open() -> Outcome<Self> {
        let mut ports = [0; 2];
        for (number, port) in (0_u8..).zip(&mut ports) {
            let listener = io("an endpoint", TcpListener::bind((ADDRESS, 0)).await)?;
            *port = io("an endpoint", listener.local_addr())?.port();
            tokio::task::spawn_local(async move {
                while let Ok((mut client, _)) = listener.accept().await {
                    // A client that is gone asks again.
                    let _ = tokio::io::AsyncWriteExt::write_all(&mut client, &[number]).await;
                }
            });
        }
        Ok(Self { ports })
    }
}

#[derive(Default)]
struct Measurements {
    complete: Duration,
    start_cpu: Duration,
    /// From the request that changes an endpoint until a connection reaches the new one.
    changed: Vec<Duration>,
    change_cpu: Duration,
    resident_bytes: u64,
}

pub async fn compare(
    contestants: &[Contestant],
    plane: &ControlPlane,
    listeners: &Listeners,
    plan: &Plan,
    dir: &Path,
    table: &mut Table,
) -> Outcome<()> {
    let client = Client::open(&plane.access).await?;
    let mut probes = Vec::new();
    for number in objects::probes(plan.services) {
        let path = format!("{}/{}", objects::collection("v1", "services"), objects::name(number));
        let service: Value = serde_json::from_slice(&client.get(&path, JSON).await?).unwrap_or_default();
        let address = service["spec"]["clusterIP"].as_str().and_then(|address| address.parse::<Ipv4Addr>().ok());
        let address = address.ok_or_else(|| Failure::Failed(format!("{path} has no address")))?;
        probes.push((number, SocketAddr::from((address, 80))));
    }
    let mut all = Vec::new();
    for contestant in contestants {
        eprintln!("{}:", contestant.name);
        all.push(measure(contestant, &client, &probes, listeners, plan, dir).await?);
        super::run("nft flush ruleset")?;
    }
    let ms = |time: Duration| time.as_secs_f64() * 1e3;
    let mut add = |name: &str, unit: &str, figure: &dyn Fn(&Measurements) -> f64| {
        table.add_figure(format!("proxy: {name}"), unit, &all.iter().map(figure).collect::<Vec<_>>());
    };
    add("from the start until all Services are served", "s", &|measured| measured.complete.as_secs_f64());
    add("CPU time of the start", "s", &|measured| measured.start_cpu.as_secs_f64());
    add("one endpoint changes, median until traffic follows", "ms", &|measured| {
        ms(measured.changed[measured.changed.len() / 2])
    });
    add("the longest", "ms", &|measured| measured.changed.last().map_or(0.0, |time| ms(*time)));
    add("CPU time of a change", "ms", &|measured| ms(measured.change_cpu) / measured.changed.len() as f64);
    add("memory", "MiB", &|measured| measured.resident_bytes as f64 / MIB);
    Ok(())
}

fn command(contestant: &Contestant, kubeconfig: &Path) -> Command {
    let mut command = Command::new(&contestant.program);
    if contestant.is_ours {
        command.args(["proxy", "--name", NODE, "--address", &ADDRESS.to_string()]);
    } else {
        command.args(["--proxy-mode=nftables", "--hostname-override", NODE]);
        // The machine's own limits stay.
        command.args(["--conntrack-max-per-core=0", "--conntrack-min=0", "--conntrack-tcp-timeout-established=0s"]);
        command.args(["--conntrack-tcp-timeout-close-wait=0s"]);
    }
    command.args(["--cluster-cidr", POD_CIDR]).arg("--kubeconfig").arg(kubeconfig);
    command
}

async fn measure(
    contestant: &Contestant,
    client: &Client,
    probes: &[(u64, SocketAddr)],
    listeners: &Listeners,
    plan: &Plan,
    dir: &Path,
) -> Outcome<Measurements> {
    let mut measured = Measurements::default();
    let command = command(contestant, &dir.join("kubeconfig"));
    let begin = Instant::now();
    let process = Process::start(command, &dir.join(format!("{}-proxy.log", contestant.name)))?;
    for (_, address) in probes {
        reached(*address, 0, begin).await?;
    }
    measured.complete = begin.elapsed();
    measured.start_cpu = usage::cpu_time(process.pid());
    sleep(REST).await;
    let before = usage::cpu_time(process.pid());
    for change in 0..plan.changes {
        let (number, address) = probes[change as usize % probes.len()];
        let round = usize::from((change as usize / probes.len()).is_multiple_of(2));
        let begin = Instant::now();
        point(client, number, listeners.ports[round]).await?;
        reached(address, round as u8, begin).await?;
        measured.changed.push(begin.elapsed());
        sleep(CHANGE_REST).await;
    }
    measured.change_cpu = usage::cpu_time(process.pid()).saturating_sub(before);
    measured.resident_bytes = usage::resident_bytes(process.pid());
    measured.changed.sort_unstable();
    drop(process);
    for (number, _) in probes {
        point(client, *number, listeners.ports[0]).await?;
    }
    Ok(measured)
}

/// Moves a Service's endpoint to another port.
async fn point(client: &Client, number: u64, port: u16) -> Outcome<()> {
    let path = format!("{}/{}", objects::collection(objects::SLICES, "endpointslices"), objects::name(number));
    let ports = serde_json::json!({"ports": [{"name": "http", "port": port, "protocol": "TCP"}]});
    client.send(Method::PATCH, &path, MERGE_PATCH, ports.to_string()).await.map(drop)
}

/// Waits until a Service's address leads to the endpoint that tells `number`.
async fn reached(address: SocketAddr, number: u8, begin: Instant) -> Outcome<()> {
    while begin.elapsed() < START_TIME_MAX {
        let told = async {
            let mut told = [u8::MAX];
            TcpStream::connect(address).await?.read_exact(&mut told).await?;
            std::io::Result::Ok(told[0])
        };
        if matches!(timeout(CONNECT_TIME_MAX, told).await, Ok(Ok(told)) if told == number) {
            return Ok(());
        }
        sleep(Duration::from_millis(1)).await;
    }
    Err(Failure::Failed(format!("{address} leads nowhere after {START_TIME_MAX:?}")))
}
