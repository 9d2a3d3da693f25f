use std::time::Duration;

use keelstone_client::{Client, ObjectRef};

use super::Gate;
use crate::{
    constants::START_GRACE_S,
    warnings::{Warning, Warnings},
};

/// Records an event about the Node for as long as its policies are not enforced. Runs until it is dropped.
pub async fn report(client: Client, node: String, gate: Gate) {
    let mut warnings = Warnings::new(&client, super::COMPONENT, &node);
    // `kubectl describe node` finds events whose uid is the node's name, as a kubelet writes them.
    let (api_version, kind) = ("v1".to_owned(), "Node".to_owned());
    let object = ObjectRef { api_version, kind, name: node.clone(), uid: node.clone(), ..ObjectRef::default() };
    tokio::time::sleep(Duration::from_secs(START_GRACE_S)).await;
    loop {
        let problem = gate.problem();
        let warning = problem.clone().map(|problem| Warning {
            object: object.clone(),
            reason: "NetworkPolicyNotEnforced",
            message: problem.message,
        });
        warnings.set(&node, warning);
        gate.problem_other_than(problem).await;
    }
}
