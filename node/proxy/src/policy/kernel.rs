use std::sync::Arc;

use keelstone_env::Env;

use super::{
    Cause, Gate, frame,
    ports::{LocalPod, Ports},
};
use crate::{
    family::Family,
    nft::PacketFilter,
    tables::{Changed, Plan, Tables},
};

/// All that policies need of the kernel. The gate learns of each failure.
pub struct Kernel {
    pub tables: Tables,
    ports: Ports,
    /// The pods of this node as they were last planned; `None` before the first plan.
    pods: Option<Vec<LocalPod>>,
    filter: Arc<dyn PacketFilter>,
    gate: Gate,
}

impl Kernel {
    pub fn new(env: &Env, filter: Arc<dyn PacketFilter>, gate: Gate) -> Self {
        let mut tables = Tables::new(env, &filter, frame::frame);
        Family::ALL.into_iter().for_each(|family| tables.serve(family));
        Self { tables, ports: Ports::default(), pods: None, filter, gate }
    }

    /// Writes what has changed.
    pub async fn write(&mut self, plan: &dyn Plan, changed: &Changed, pods: Vec<LocalPod>) {
        self.tables.write(plan, changed).await;
        self.gate.set_problem(Cause::PacketFilter, self.tables.error());
        if self.pods.as_ref() != Some(&pods) {
            self.pods = Some(pods);
            self.keep_bridges().await;
        }
    }

    /// Checks that nobody has deleted a table or changed a setting.
    pub async fn check(&mut self) {
        self.tables.check_presence().await;
        self.keep_bridges().await;
    }

    async fn keep_bridges(&mut self) {
        let mut error = self.filter.filter_bridged_traffic().await.err().map(|error| error.to_string());
        // Pods that are not on a bridge need no such setting.
        if error.is_some() && self.filter.bridge_ports(&[]).await.is_ok_and(|ports| ports.is_empty()) {
            error = None;
        }
        self.gate.set_problem(Cause::BridgeNetfilter, error.as_deref());
        if let Some(pods) = &self.pods {
            let error = self.ports.keep(&*self.filter, pods).await.err().map(|error| error.to_string());
            self.gate.set_problem(Cause::BridgePorts, error.as_deref());
        }
    }
}
