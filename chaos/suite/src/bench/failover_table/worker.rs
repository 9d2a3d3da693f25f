//! A worker dies silently (its link goes down, then its agent is killed): the time until its pod leaves a Service's endpoints, and
//! until the address of the load balancer that it announced answers again. Both systems have Keelstone's node agents.

use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tokio::{
    io::AsyncReadExt,
    net::TcpStream,
    time::{sleep, timeout},
};

use super::{run::Run, scenario::System};
use crate::{
    constants::REQUEST_MAX,
    failure::{Failure, Outcome},
    http_client::{Connection, Endpoint},
    machines::{
        Fault, RECOVERY_MAX,
        hedge::first_success,
        watch::Watch,
        workload::{PROBE, collection, create, create_namespace, deployment, deployments},
    },
    report::eventually,
    story::items,
};

pub const LEFT: &str = "endpoint not ready";
pub const ANSWERS: &str = "address answers again";
const ANNOUNCED: &str = "address assigned to another node";
const WORKERS: usize = 3;
/// The load balancer's address, in the test bed's network.
const ADDRESS: &str = "10.77.0.200";
const PORT: u16 = 8080;
/// Keelstone's controllers miss only a worker whose agent they have reached, and they try every 2 s.
const UPTIME_MIN: Duration = Duration::from_secs(3);
const CALL_INTERVAL: Duration = Duration::from_millis(50);
/// Less than the second after which TCP repeats a connection request.
const CALL_MAX: Duration = Duration::from_millis(500);

pub async fn measure(run: &Run<'_>) -> Outcome<()> {
    let mut layout = run.layout()?;
    layout.workers = WORKERS;
    layout.master_flags.push(format!("--load-balancer-range={ADDRESS}/32"));
    let mut machines = run.start(layout).await?;
    let (api, has_balancer) = (machines.balancer.clone(), run.system == System::Keelstone);
    create_service(&api).await?;
    let services = format!("{}?fieldSelector=metadata.name%3D{PROBE}", collection("services"));
    for round in 1..=run.rounds {
        all_endpoints_ready(&api).await?;
        if has_balancer {
            first_success("the load balancer answers", CALL_INTERVAL, |_| call()).await?;
        }
        sleep(UPTIME_MIN).await;
        machines.come_to_rest().await;
        let lock = run.lock_for_round().await?;
        let (mut slices, mut service) =
            (Watch::open(&api, slices()).await?, Watch::open(&api, services.clone()).await?);
        let victim = match has_balancer {
            true => service.listed.first().map(announcer).unwrap_or_default().to_owned(),
            false => machines.workers[round % WORKERS].clone(),
        };
        if !slices.listed.iter().flat_map(ready_nodes).any(|node| node == victim) {
            return Err(Failure::broken(format!("the worker {victim:?} has no ready endpoint before the fault")));
        }

        let died = machines.inject(Fault::LinkDown, &victim)?;
        machines.inject(Fault::Kill, &victim)?;
        let has_left = |slice: &Value| ready_nodes(slice).count() > 0 && ready_nodes(slice).all(|node| node != victim);
        let moves = async {
            match has_balancer {
                true => address_moves(&mut service, &victim).await,
                false => Ok(Vec::new()),
            }
        };
        let ((_, left), mut moments) = tokio::try_join!(slices.until("the endpoint is not ready", has_left), moves)?;
        drop(lock);

        moments.push((LEFT, left));
        run.times(round, &format!("{victim} died"), died, &moments)?;
        machines.reboot(&victim).await?;
    }
    Ok(())
}

async fn address_moves(service: &mut Watch, victim: &str) -> Outcome<Vec<(&'static str, Instant)>> {
    let moved =
        service.until("another node announces the address", |service| !["", victim].contains(&announcer(service)));
    let answers = first_success("the load balancer answers again", CALL_INTERVAL, |_| call());
    let ((_, announced), answered) = tokio::try_join!(moved, answers)?;
    Ok(vec![(ANNOUNCED, announced), (ANSWERS, answered)])
}

/// Creates a Service of type LoadBalancer with a pod on each worker.
async fn create_service(api: &Endpoint) -> Outcome<()> {
    create_namespace(api, PROBE).await?;
    let mut deployment = deployment(PROBE, WORKERS);
    let pod = &mut deployment["spec"]["template"]["spec"];
    pod["containers"][0]["command"] =
        json!(["/bin/busybox", "nc", "-ll", "-p", PORT.to_string(), "-e", "/bin/busybox", "echo"]);
    let term = json!({"labelSelector": {"matchLabels": {"app": PROBE}}, "topologyKey": "kubernetes.io/hostname"});
    pod["affinity"] = json!({"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}});
    create(api, &deployments(), &deployment).await?;
    let spec = json!({"type": "LoadBalancer", "selector": {"app": PROBE}, "ports": [{"port": PORT}]});
    let service = json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": PROBE}, "spec": spec});
    create(api, &collection("services"), &service).await
}

async fn all_endpoints_ready(api: &Endpoint) -> Outcome<()> {
    let ready = eventually("every worker has a ready endpoint", RECOVERY_MAX, || async {
        let list = Connection::new(api).get(&slices(), REQUEST_MAX).await.success()?;
        let nodes: Vec<&str> = items(&list).flat_map(ready_nodes).collect();
        (nodes.len() == WORKERS).then_some(()).ok_or(format!("{nodes:?} have"))
    });
    ready.await.map(drop)
}

fn slices() -> String {
    format!(
        "/apis/discovery.k8s.io/v1/namespaces/{PROBE}/endpointslices?labelSelector=kubernetes.io%2Fservice-name%3D{PROBE}"
    )
}

/// The nodes of an EndpointSlice's ready endpoints.
fn ready_nodes(slice: &Value) -> impl Iterator<Item = &str> {
    let endpoints = slice["endpoints"].as_array().into_iter().flatten();
    endpoints
        .filter(|endpoint| endpoint["conditions"]["ready"] == true)
        .filter_map(|endpoint| endpoint["nodeName"].as_str())
}

fn announcer(service: &Value) -> &str {
    service["metadata"]["annotations"]["keelstone.io/announced-by"].as_str().unwrap_or_default()
}

/// Succeeds if a pod answers at the load balancer's address.
async fn call() -> Result<(), String> {
    let answered = timeout(CALL_MAX, async { TcpStream::connect((ADDRESS, PORT)).await?.read_u8().await }).await;
    answered.map_err(|_| "no answer")?.map(drop).map_err(|error| error.to_string())
}
