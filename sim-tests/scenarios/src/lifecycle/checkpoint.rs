//! What must hold after each step, once its faults have ended: the advice of `keelstone status` leads to a healthy
//! cluster, which has all writes, and whose nodes do what the API says.

use std::time::Duration;

use keelstone_agent::runtime::ContainerPhase;
use keelstone_checkers::{
    Violation, converged, epochs,
    restored::{self, Moment, State},
    truthful::{self, Answer, Trouble},
};
use keelstone_client::{
    Client, ClientResult, DeleteOptions, DynamicObject, ListOptions, Object, TcpOptions, TcpTransport,
};
use keelstone_lifecycle::{Role, config::KEYS, layout::ENCRYPTION, plan::API_PORT};
use keelstone_machinery::gvk::GroupVersionResource;
use keelstone_status::{ClusterStatus, Health, Problem, Reason};
use serde_json::Value;
use tokio::time::sleep;

use super::{
    COMMANDS,
    machine::Machine,
    now,
    operator::{Checked, Operator},
    user::{self, DEPLOYMENTS, POLICIES, PORTS_FROM, SERVICES, WEB},
};
use crate::{constants::LIVENESS_TIME_MAX, node_network::resolve};

/// The operator acts on a problem that has lasted so long.
const REACTION_TIME: Duration = Duration::from_secs(2);
/// And does the same for the same problem only after so long.
const ADVICE_TIME: Duration = Duration::from_secs(20);
const STATUS_INTERVAL: Duration = Duration::from_secs(1);
/// How often the status is asked while something is known to be wrong.
const QUESTIONS: usize = 3;

impl Operator {
    pub async fn checkpoint(&mut self) -> Checked {
        self.end_faults().await;
        self.silence_user().await;
        self.follow_advice().await?;
        self.await_settings().await?;
        self.eventually(LIVENESS_TIME_MAX, async || self.check_upgrade().await).await?;
        let found = self.read_objects().await?;
        {
            let ledger = self.ledger.borrow();
            let (era, moment) = (&ledger.eras[ledger.era()], Moment { complete_until: now(), nothing_after: now() });
            let lost =
                |violation: Violation| Violation::new(keelstone_checkers::durability::INVARIANT, violation.story);
            restored::check(&era.base, &era.writes, moment, &found).map_err(lost)?;
            epochs::check(&ledger.acknowledged)?;
        }
        self.eventually(LIVENESS_TIME_MAX, async || self.look_at_nodes().await).await?;
        self.check_history().await?;
        self.try_stolen().await?;
        self.ledger.borrow_mut().is_resting = false;
        Ok(())
    }

    /// The user's objects. A Secret that cannot be decrypted fails the list.
    pub async fn read_objects(&self) -> Checked<State> {
        self.eventually(LIVENESS_TIME_MAX, async || self.ask(user::read).await).await
    }

    /// Calls the API as `kubectl` does, with a new connection.
    pub async fn ask<T>(&self, call: impl AsyncFnOnce(&Client) -> ClientResult<T>) -> Checked<T> {
        let failed = |why: String| Violation::new(COMMANDS, format!("kubectl: {why}"));
        call(&self.fleet.client().map_err(failed)?).await.map_err(|error| failed(error.to_string()))
    }

    /// `keelstone status`, with a kubeconfig that names these masters.
    pub async fn status(&self, masters: &[Machine]) -> Result<ClusterStatus, String> {
        let (env, tls) = (self.site.env(), self.fleet.admin()?);
        let server =
            |master: &Machine| TcpTransport::new(&env, TcpOptions::new(vec![master.at(API_PORT)]).tls(tls.clone()));
        let servers: Vec<_> =
            masters.iter().map(server).collect::<Result<_, _>>().map_err(|error| error.to_string())?;
        let status = keelstone_monitor::ask(&servers).await;
        tracing::info!(status = ?status.as_ref().map(|status| (status.health, &status.observer, &status.problems)), "status");
        status
    }

    /// Checks that the status shows a trouble. `lasts` says afterwards whether it was there all the time.
    pub async fn expect_trouble(&self, masters: &[Machine], mut trouble: Trouble, lasts: impl Fn() -> bool) -> Checked {
        sleep((trouble.from + trouble.lag_max).saturating_sub(now())).await;
        let mut answers = Vec::new();
        for _ in 0..QUESTIONS {
            let asked = now();
            let health = match self.status(masters).await.map(|status| status.health) {
                Ok(Health::Healthy) => truthful::Health::Healthy,
                Ok(Health::Degraded) => truthful::Health::Degraded,
                _ => truthful::Health::Unavailable,
            };
            answers.push(Answer { asked, answered: now(), health });
        }
        trouble.until = if lasts() { now() } else { trouble.from };
        (0..truthful::check(&[trouble], &answers)?).for_each(|_| self.site.shared.saw("troubles_shown"));
        Ok(())
    }

    /// Does what `keelstone status` advises until it says that the cluster is healthy.
    pub async fn follow_advice(&mut self) -> Checked {
        // For each problem, when the operator next acts on it.
        let mut due = std::collections::BTreeMap::new();
        let mut waited = Duration::ZERO;
        loop {
            let asked = now();
            let status = self.status(&self.fleet.with(Role::Master)).await;
            let problems = match &status {
                Ok(status) if status.health == Health::Healthy => return Ok(()),
                Ok(status) => status.problems.clone(),
                // "Check that a master runs."
                Err(_) => {
                    self.fleet.with(Role::Master).iter().for_each(Machine::start);
                    Vec::new()
                }
            };
            if waited > LIVENESS_TIME_MAX {
                let logs =
                    self.fleet.all().into_iter().map(|(m, _)| (m.name().to_owned(), m.state().last_exit.clone()));
                let story = format!("{:?}; last exits: {:?}", status.map(|_| problems), Vec::from_iter(logs));
                return Err(Violation::new(truthful::ADVICE, story));
            }
            sleep(STATUS_INTERVAL).await;
            waited += now() - asked;
            for problem in problems {
                let due = due.entry((problem.reason, problem.master.clone())).or_insert(now() + REACTION_TIME);
                if *due <= now() {
                    self.act_on(&problem).await?;
                    *due = now() + ADVICE_TIME;
                }
            }
        }
    }

    async fn act_on(&mut self, problem: &Problem) -> Checked {
        let (says, machines) = (|words: &str| problem.advice.contains(words), self.fleet.machines.clone());
        let named = machines.values().find(|machine| machine.name() == problem.master);
        if says("Configure all") && KEYS.iter().any(|(key, _)| problem.message.contains(&format!("--{key} is"))) {
            return Err(Violation::new(truthful::ADVICE, format!("the masters need no help with {problem:?}")));
        }
        if says("df -h") {
            machines
                .values()
                .for_each(|machine| machine.host.disk.change_faults(|faults| faults.capacity_bytes = None));
        }
        match (problem.reason, named) {
            (_, Some(master)) if says("date -u") && !master.has_right_clock() => master.set_clock(),
            (Reason::MasterLost, Some(master))
                if says("missed a rotation") && self.memory.rolled_back.remove(master.name()) =>
            {
                self.remove(master.name()).await?;
                self.join(master, Role::Master).await?;
            }
            (Reason::MasterLost, Some(master))
                if self.fleet.role_of(master.name()).is_some() && master.process().is_none() =>
            {
                master.start();
            }
            (Reason::SettingsDiffer | Reason::MasterNotReady, Some(master))
                if says("Configure all") || says("missing key") =>
            {
                master.state_mut().has_wrong_setting = false;
                if let Some(file) = &self.memory.encryption {
                    let written = master.pki(Role::Master).write(ENCRYPTION, file);
                    written.map_err(|error| Violation::new(COMMANDS, error.to_string()))?;
                }
                master.restart();
            }
            (Reason::NodesNotRecorded, _) => {
                for machine in machines.values().filter(|machine| problem.message.contains(machine.name())) {
                    match self.fleet.role_of(machine.name()) {
                        Some(role) => self.join(machine, role).await?,
                        None => self.delete_node(machine.name()).await,
                    }
                }
            }
            _ => return Ok(()),
        }
        self.site.shared.saw("advice_followed");
        Ok(())
    }

    /// If this fails, the status gives its advice again.
    async fn delete_node(&self, name: &str) {
        let nodes = GroupVersionResource::new("", "v1", "nodes");
        let _ = self.ask(async |client| client.dynamic(&nodes).delete(name, &DeleteOptions::default()).await).await;
    }

    /// As `kubectl logs` does. A worker behind NAT is reached through its tunnel.
    async fn reach_from_all_masters(&self, worker: &Machine) -> Checked {
        for master in self.fleet.with(Role::Master) {
            let failed = |why: String| {
                Violation::new(converged::INVARIANT, format!("{} cannot call {}: {why}", master.name(), worker.name()))
            };
            let client = self.fleet.client_of(vec![master.at(API_PORT)]).map_err(failed)?;
            let request = http::Request::get(format!("/api/v1/nodes/{}/proxy/healthz", worker.name()));
            let request = request.body(Default::default()).map_err(|error| failed(error.to_string()))?;
            client.bytes(request).await.map_err(|error| failed(error.to_string()))?;
        }
        Ok(())
    }

    async fn look_at_nodes(&self) -> Checked {
        let (api, registered) = self.ask(api_state).await?;
        let mut nodes = Vec::new();
        for worker in self.fleet.with(Role::Worker) {
            if !registered.contains(&(worker.name().to_owned(), worker.address().to_string())) {
                let story = format!("{} at {} is not among the Nodes {registered:?}", worker.name(), worker.address());
                return Err(Violation::new(converged::INVARIANT, story));
            }
            self.reach_from_all_masters(&worker).await?;
            let name = format!("{WEB}.default.svc.cluster.local");
            let resolved = resolve(&self.site.env(), &worker.address().to_string(), &name).await;
            let resolved = resolved.unwrap_or_else(|error| vec![error.to_string()]);
            nodes.push(converged::Node { resolved: resolved.into_iter().collect(), ..node_state(&worker) });
        }
        converged::check(&api, &nodes)
    }
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

fn port(value: &Value) -> u16 {
    value.as_u64().and_then(|port| port.try_into().ok()).unwrap_or_default()
}

fn service(object: &DynamicObject) -> converged::Service {
    let spec = &object.0["spec"];
    converged::Service { address: text(&spec["clusterIP"]), target_port: port(&spec["ports"][0]["targetPort"]) }
}

/// Also returns the name and address of each Node.
async fn api_state(client: &Client) -> ClientResult<(converged::Api, Vec<(String, String)>)> {
    let list = async |resource: &str| {
        client.dynamic(&GroupVersionResource::new("", "v1", resource)).list(&ListOptions::default()).await
    };
    let pod = |pod: &DynamicObject| {
        let mut conditions = pod.0["status"]["conditions"].as_array().into_iter().flatten();
        converged::Pod {
            uid: pod.uid().to_owned(),
            node: text(&pod.0["spec"]["nodeName"]),
            address: text(&pod.0["status"]["podIP"]),
            is_ready: !pod.is_terminating() && conditions.any(|one| one["type"] == "Ready" && one["status"] == "True"),
        }
    };
    let (deployment, policy) = (DEPLOYMENTS.api(client).get_opt(WEB).await?, POLICIES.api(client).get_opt(WEB).await?);
    let api = converged::Api {
        replicas: deployment.map_or(0, |deployment| port(&deployment.0["spec"]["replicas"]).into()),
        pods: list("pods").await?.items.iter().map(pod).collect(),
        service: SERVICES.api(client).get_opt(WEB).await?.as_ref().map(service),
        policy_port: policy.map(|policy| port(&policy.0["spec"]["ingress"][0]["ports"][0]["port"])),
    };
    let node = |node: &DynamicObject| (node.name().to_owned(), text(&node.0["status"]["addresses"][0]["address"]));
    Ok((api, list("nodes").await?.items.iter().map(node).collect()))
}

fn node_state(worker: &Machine) -> converged::Node {
    let state = worker.state();
    // These containers never end on their own, so the time does not matter.
    let sandboxes = state.containers.sandboxes(0).into_iter();
    let running =
        sandboxes.filter(|sandbox| sandbox.containers.iter().any(|one| matches!(one.phase, ContainerPhase::Running)));
    converged::Node {
        name: worker.name().to_owned(),
        pods: running.map(|sandbox| (sandbox.pod.uid, sandbox.ip)).collect(),
        endpoints: state.kernel.endpoints().into_iter().filter(|(_, port)| *port >= PORTS_FROM).collect(),
        policy_ports: state.kernel.policy_ports().into_iter().collect(),
        resolved: Default::default(),
        cached: state.services.as_ref().and_then(|cache| cache.get_in("default", WEB)).as_deref().map(service),
    }
}
