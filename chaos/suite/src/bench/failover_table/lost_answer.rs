//! A rollout after a write of unknown outcome: a Deployment's first pod is created, but the controller gets no answer.
//! The Deployment is scaled up at once; measured is the time from the first pod to the second.
//!
//! Keelstone's masters lose the answers by a perturbation plan; kube-controller-manager gets a proxy that loses them.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use http::Method;
use keelstone_chaos_bed::constants::{client_address, host_address};
use keelstone_chaos_cluster::constants::API_PORT;
use keelstone_env::{ClientTls, Env, TlsConnector};
use serde_json::json;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
};

use super::run::Run;
use crate::{
    constants::REQUEST_MAX,
    failure::{Failure, Outcome},
    http_client::Connection,
    machines::{
        Machines,
        watch::Watch,
        workload::{PROBE, collection, create, create_namespace, deployment, deployments, name_of, replicas_of},
    },
};

pub const NEXT_POD: &str = "next pod created";
const PLAN: &str = "rules:
- users: ['system:kube-controller-manager', 'system:serviceaccount:kube-system:*']
  resources: [pods]
  verbs: [create]
  effect: fail-after-commit
";
const PROXY_PORT: u16 = 8080;
const PROXY_BUFFER_BYTES: usize = 16 << 10;

pub async fn measure(run: &Run<'_>) -> Outcome<()> {
    let (mut layout, plan) = (run.layout()?, run.work.join("perturbation.yaml"));
    std::fs::write(&plan, PLAN)?;
    layout.master_flags.push(format!("--perturbation={}", plan.display()));
    let listener = TcpListener::bind(("0.0.0.0", PROXY_PORT)).await?;
    if let Some(kubernetes) = &mut layout.kubernetes {
        kubernetes.controllers_proxy = Some(format!("http://{}:{PROXY_PORT}", client_address(0)));
    }
    let machines = run.start(layout).await?;
    let (api, dropped) = (&machines.balancer, Arc::new(AtomicUsize::new(0)));
    tokio::spawn(proxy(listener, administrator(&machines)?, dropped.clone()));
    create_namespace(api, PROBE).await?;
    let lost_answers = async || Ok::<_, Failure>(dropped.load(Ordering::Relaxed) + timeouts(&machines).await?);
    for round in 1..=run.rounds {
        machines.come_to_rest().await;
        let (name, lost_before) = (format!("rollout-{round}"), lost_answers().await?);
        let mut pods = Watch::open(api, replicas_of(&name)).await?;
        create(api, &deployments(), &deployment(&name, 1)).await?;
        let (first, created) = pods.until("the first pod", |_| true).await?;
        let (path, patch) = (format!("{}/{name}", deployments()), json!({"spec": {"replicas": 2}}));
        Connection::new(api)
            .send(Method::PATCH, &path, Some(&patch), REQUEST_MAX)
            .await
            .success()
            .map_err(Failure::Broken)?;
        let (_, next) = pods.until("the second pod", |pod| name_of(pod) != name_of(&first)).await?;
        if lost_answers().await? == lost_before {
            return Err(Failure::broken("no answer to a creation was lost"));
        }
        run.times(round, "an answer lost", created, &[(NEXT_POD, next)])?;
    }
    Ok(())
}

/// The requests for pods that the masters have answered with 504.
async fn timeouts(machines: &Machines) -> Outcome<usize> {
    let mut count = 0;
    for master in &machines.masters {
        let metrics = Connection::new(&machines.endpoint(master)).get("/metrics", REQUEST_MAX).await;
        let metrics = metrics.success().map_err(Failure::Broken)?;
        let is_wanted = |line: &&str| {
            ["apiserver_request_total{", "code=\"504\"", "\"pods\""].iter().all(|part| line.contains(part))
        };
        let lines = metrics.as_str().unwrap_or_default().lines().filter(is_wanted);
        count += lines.filter_map(|line| line.rsplit(' ').next()?.parse::<usize>().ok()).sum::<usize>();
    }
    Ok(count)
}

fn administrator(machines: &Machines) -> Outcome<Arc<dyn TlsConnector>> {
    let read = |file: &str| std::fs::read_to_string(machines.pki.join(file));
    let identity = Some((read("admin.crt")?, read("admin.key")?));
    Ok(Env::os().tls().client(&ClientTls { ca: read("ca.crt")?, identity, alpn: vec!["http/1.1".into()] })?)
}

/// Forwards plain HTTP/1.1 to the first master as an administrator.
async fn proxy(listener: TcpListener, tls: Arc<dyn TlsConnector>, dropped: Arc<AtomicUsize>) {
    while let Ok((client, _)) = listener.accept().await {
        tokio::spawn(forward(client, tls.clone(), dropped.clone()));
    }
}

/// Closes the connection in place of the answer to the creation of a pod.
async fn forward(mut client: TcpStream, tls: Arc<dyn TlsConnector>, dropped: Arc<AtomicUsize>) -> std::io::Result<()> {
    client.set_nodelay(true)?;
    let address = format!("{}:{API_PORT}", host_address(0));
    let mut server = keelstone_chaos_store::dial(&address, client_address(0), Some(tls)).await?;
    let (creation, mut is_creation) = (format!("POST {}", collection("pods")), false);
    let (mut request, mut answer) = (vec![0; PROXY_BUFFER_BYTES], vec![0; PROXY_BUFFER_BYTES]);
    loop {
        tokio::select! {
            biased;
            read = client.read(&mut request) => {
                let bytes = &request[..read?];
                if bytes.is_empty() {
                    return Ok(());
                }
                is_creation |= bytes.starts_with(creation.as_bytes());
                server.write_all(bytes).await?;
                server.flush().await?;
            }
            read = server.read(&mut answer) => {
                let bytes = &answer[..read?];
                if bytes.is_empty() || is_creation {
                    dropped.fetch_add(is_creation.into(), Ordering::Relaxed);
                    return Ok(());
                }
                client.write_all(bytes).await?;
            }
        }
    }
}
