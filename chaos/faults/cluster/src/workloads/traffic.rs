//! A client that calls a Service at the node port of every worker. Each pod answers with its uid: only pods of the Service may
//! answer, and once the faults have ended every worker leads to all of its ready pods and to no other.

use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, Instant},
};

use async_trait::async_trait;
use http::Method;
use keelstone_chaos_bed::{Failure, Outcome, constants::host_address};
use keelstone_chaos_store::{
    Class, Cluster, Line,
    workloads::{Actor, Workload, typed},
};
use keelstone_checkers::{Event, Violation, objects::uid, routes::INVARIANT};
use rand::Rng;
use serde_json::json;
use tokio::{
    io::AsyncReadExt,
    net::TcpStream,
    time::{sleep, timeout},
};

use super::{OBSERVER, deployment, make, make_namespace, ready, stored, template};
use crate::{
    api::Api,
    constants::{CONVERGE_MAX, POLL},
};

/// Of the namespace, the Deployment and the Service.
const NAME: &str = "traffic";
const REPLICAS: usize = 2;
const NODE_PORT: u16 = 30_080;
const SCRIPT: &str = "exec /bin/busybox nc -ll -p 8080 -e /bin/busybox echo $POD_UID";
const PAUSE: Duration = Duration::from_millis(200);
const ANSWER_MAX: Duration = Duration::from_secs(1);
/// This number of calls at one worker nearly always reach all pods.
const CALLS: usize = 10;

#[derive(Debug)]
pub struct Traffic {
    api: Arc<Api>,
    workers: usize,
}

impl Traffic {
    pub fn new(api: Arc<Api>, workers: usize) -> Self {
        Self { api, workers }
    }

    /// The uid of the pod that answers at this worker.
    async fn call(&self, worker: usize) -> Option<String> {
        let (address, mut answer) = (host_address(self.api.masters().len() + worker), String::new());
        let read = async { TcpStream::connect((address, NODE_PORT)).await?.read_to_string(&mut answer).await };
        timeout(ANSWER_MAX, read).await.ok()?.ok()?;
        answer.strip_suffix('\n').map(str::to_owned)
    }

    async fn is_served(&self) -> Result<(), String> {
        let pods = self.api.ask(OBSERVER, Method::GET, &format!("/api/v1/namespaces/{NAME}/pods"), None).await?;
        let ready: BTreeSet<String> = ready(&pods).into_iter().map(|pod| uid(pod).to_owned()).collect();
        for worker in 0..self.workers {
            let mut answered = BTreeSet::new();
            for _ in 0..CALLS {
                answered.insert(self.call(worker).await.ok_or(format!("no pod answers at w{}", worker + 1))?);
            }
            if ready.len() != REPLICAS || answered != ready {
                return Err(format!("{answered:?} answer at w{}, and {ready:?} are ready", worker + 1));
            }
        }
        Ok(())
    }

    async fn until_served(&self) -> Result<(), String> {
        let begun = Instant::now();
        loop {
            match self.is_served().await {
                Err(_) if begun.elapsed() < CONVERGE_MAX => sleep(POLL).await,
                served => return served,
            }
        }
    }
}

#[async_trait]
impl Workload for Traffic {
    fn name(&self) -> &'static str {
        NAME
    }

    fn clients(&self, _hosts: u32) -> u32 {
        1
    }

    async fn prepare(&self, _cluster: &Cluster) -> Outcome<()> {
        make_namespace(&self.api, NAME).await?;
        let mut pods = deployment(NAME, NAME, REPLICAS as u64);
        pods["spec"]["template"] = template(NAME, NAME, SCRIPT);
        make(&self.api, &format!("/apis/apps/v1/namespaces/{NAME}/deployments"), &pods).await?;
        let spec =
            json!({"type": "NodePort", "selector": {"app": NAME}, "ports": [{"port": 8080, "nodePort": NODE_PORT}]});
        make(
            &self.api,
            &format!("/api/v1/namespaces/{NAME}/services"),
            &json!({"metadata": {"name": NAME}, "spec": spec}),
        )
        .await?;
        self.until_served().await.map_err(|said| Failure::impossible(format!("the Service: {said}")))
    }

    async fn turn(&self, actor: &mut Actor) {
        sleep(PAUSE).await;
        let (start_us, worker) = (actor.now_us(), actor.rng.random_range(0..self.workers));
        let answer = self.call(worker).await;
        actor.record(start_us, "call", if answer.is_some() { Class::Ok } else { Class::Failed }, false, &answer);
    }

    async fn finish(&self, actor: &mut Actor) -> Outcome<()> {
        let start_us = actor.now_us();
        actor.record(start_us, "unserved", Class::Info, false, &self.until_served().await.err());
        Ok(())
    }

    fn check(&self, lines: &[&Line], log: &[Event]) -> Result<(), Violation> {
        let prefix = format!("/registry/core/pods/{NAME}/");
        let pods = log.iter().filter(|event| event.key.starts_with(&prefix)).filter_map(stored);
        let own: BTreeSet<String> = pods.map(|pod| uid(&pod).to_owned()).collect();
        if let Some(stranger) =
            typed::<Option<String>>(lines, &["call"])?.into_iter().flatten().find(|pod| !own.contains(pod))
        {
            return Err(Violation::new(INVARIANT, format!("{stranger} answered, which is no pod of the Service")));
        }
        match typed::<Option<String>>(lines, &["unserved"])?.into_iter().flatten().next() {
            Some(said) => Err(Violation::new(INVARIANT, format!("after the faults {said}"))),
            None => Ok(()),
        }
    }
}
