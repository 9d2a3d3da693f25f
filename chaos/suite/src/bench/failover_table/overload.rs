//! Hollow nodes and their pods overload one master: how often its scheduler and controllers lose their Leases.

use std::{
    cell::Cell,
    time::{Duration, Instant},
};

use http::Method;
use keelstone_chaos_bed::Launch;
use tokio::time::{sleep, timeout};

use super::{run::Run, table::time};
use crate::{
    failure::{Failure, Outcome},
    http_client::{Connection, Endpoint},
    machines::{
        Machines, Process, RECOVERY_MAX,
        lease::{LEASES, holder},
        workload::{PROBE, collection, config_map, create, create_namespace, deployment, deployments},
    },
    report::eventually,
};

pub const CHANGES: &str = "changes of leader";
pub const NODES: &str = "nodes";
pub const SECONDS: &str = "seconds";
pub const SLOWEST: &str = "slowest write";
const MASTER: &str = "m1";
const PODS_PER_NODE: usize = 20;
const PODS_PER_DEPLOYMENT: usize = 1_000;
/// The pause between two writes that show how slow the master is, and between two checks for processes that have exited.
const PAUSE: Duration = Duration::from_millis(500);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(20);

pub async fn measure(run: &Run<'_>, nodes: usize, seconds: u64) -> Outcome<()> {
    run.record.add(&[(NODES, nodes as f64), (SECONDS, seconds as f64)])?;
    let mut layout = run.layout()?;
    layout.masters = 1;
    let mut machines = run.start(layout).await?;
    let api = machines.endpoint(MASTER);
    create_namespace(&api, PROBE).await?;
    for lease in LEASES {
        holder(&api, lease, |_| true).await?;
    }
    let arguments = vec![
        "hollow".into(),
        format!("--nodes={nodes}"),
        format!("--kubeconfig={}", machines.pki.join("admin.kubeconfig").display()),
        // No container of these pods ends, and the nodes share their processors with the master.
        "--observe-every-ms=60000".into(),
    ];
    let command = Launch { program: machines.layout.keelstone.clone(), arguments };
    let mut hollow = Process::start(None, &command, "hollow", &machines.logs)?;

    let (slowest, exits) = (Cell::new(Duration::ZERO), Cell::new(0));
    let (load, watch) = (load(&api, nodes, seconds), supervise(run, &mut machines, &exits, &slowest));
    tokio::select! {
        biased;
        ended = load => ended?,
        ended = watch => ended?,
        () = write_forever(&api, &slowest) => {}
    }
    if hollow.has_exited() {
        return Err(Failure::broken("the hollow nodes have exited"));
    }
    let (changes, slowest) = (exits.get() + later_terms(&machines)?, slowest.get().as_secs_f64() * 1e3);
    run.show(run.rounds, &format!("{changes} {CHANGES}; the slowest write took {}", time(slowest)));
    run.record.add(&[(CHANGES, changes as f64), (SLOWEST, slowest)])
}

/// Waits for the last node to register, then creates the Deployments; ends `seconds` after that node.
async fn load(api: &Endpoint, nodes: usize, seconds: u64) -> Outcome<()> {
    let last = format!("/api/v1/nodes/hollow-{}", nodes.saturating_sub(1));
    let exists = || async { Connection::new(api).get(&last, RECOVERY_MAX).await.success() };
    eventually("the last hollow node registers", RECOVERY_MAX, exists).await?;
    let create_all = async {
        for number in 0..(nodes * PODS_PER_NODE).div_ceil(PODS_PER_DEPLOYMENT) {
            create(api, &deployments(), &deployment(&format!("load-{number}"), PODS_PER_DEPLOYMENT)).await?;
        }
        std::future::pending().await
    };
    timeout(Duration::from_secs(seconds), create_all).await.unwrap_or(Ok(()))
}

/// Counts and restarts Kubernetes' programs, which exit when they lose their Lease, and shows progress.
async fn supervise(
    run: &Run<'_>,
    machines: &mut Machines,
    exits: &Cell<usize>,
    slowest: &Cell<Duration>,
) -> Outcome<()> {
    let (begun, mut next_progress) = (Instant::now(), PROGRESS_INTERVAL);
    loop {
        sleep(PAUSE).await;
        exits.set(exits.get() + machines.restart_exited(MASTER)?);
        if begun.elapsed() > next_progress {
            next_progress += PROGRESS_INTERVAL;
            let (changes, slowest) = (exits.get() + later_terms(machines)?, time(slowest.get().as_secs_f64() * 1e3));
            run.show(
                run.rounds,
                &format!("after {} s: {changes} {CHANGES}, slowest write {slowest}", begun.elapsed().as_secs()),
            );
        }
    }
}

async fn write_forever(api: &Endpoint, slowest: &Cell<Duration>) {
    let (mut connection, path, object) = (Connection::new(api), collection("configmaps"), config_map());
    loop {
        let sent = Instant::now();
        drop(connection.send(Method::POST, &path, Some(&object), RECOVERY_MAX).await);
        slowest.set(slowest.get().max(sent.elapsed()));
        sleep(PAUSE).await;
    }
}

/// How often a Keelstone master has lost a Lease or begun to lead again, whichever is more. Only its log tells: a single
/// master that takes its own Lease again leaves no transition in it.
fn later_terms(machines: &Machines) -> Outcome<usize> {
    if machines.layout.kubernetes.is_some() {
        return Ok(0);
    }
    let program = machines.layout.keelstone.file_name().unwrap_or_default().to_string_lossy();
    let log = std::fs::read_to_string(machines.logs.join(format!("{MASTER}-{program}.log")))?;
    let again = log.matches(": leading ").count().checked_sub(LEASES.len());
    let again = again.ok_or_else(|| Failure::broken("the master's log does not say that it leads"))?;
    Ok(again.max(log.matches(": leadership lost ").count()))
}
