use std::time::Duration;

use keelstone_client::Client;

use super::Gate;
use crate::{
    constants::START_GRACE_S,
    warnings::{Warning, Warnings, node_reference},
};

/// Records an event about the Node for as long as its policies are not enforced. Runs until it is dropped.
pub async fn report(client: Client, node: String, gate: Gate) {
    let mut warnings = Warnings::new(&client, super::COMPONENT, &node);
    let object = node_reference(&node);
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
