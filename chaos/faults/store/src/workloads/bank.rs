//! Accounts with a constant sum, and transfers between them by transactions.

use async_trait::async_trait;
use keelstone_chaos_bed::{Failure, Outcome};
use keelstone_checkers::{
    Event, Violation,
    bank::{Call, Operation, check, check_log},
};
use keelstone_etcd_api::mvccpb::KeyValue;
use keelstone_workloads::{
    bank::{AMOUNT_MAX, PREFIX, accounts, balances, open, transfer},
    requests::{prefix, revision, text},
};
use rand::Rng;

use super::{Actor, Workload, ending, typed};
use crate::{
    cluster::Cluster,
    etcd_client::Reply,
    record::{Class, Line},
    retry::Retry,
};

#[derive(Debug)]
pub struct Bank;

#[async_trait]
impl Workload for Bank {
    fn name(&self) -> &'static str {
        "bank"
    }

    async fn prepare(&self, cluster: &Cluster) -> Outcome<()> {
        let name = cluster.names().into_iter().next().unwrap_or_default();
        let (mut client, retry) = (cluster.client(&name, 0)?, Retry::begin());
        while let Reply::Failed(error) | Reply::Unknown(error) = client.txn(open()).await {
            let complaint = format!("the accounts cannot be made: {error}");
            retry.again(&complaint).await.map_err(|_| Failure::impossible(complaint.as_str()))?;
        }
        Ok(())
    }

    async fn turn(&self, actor: &mut Actor) {
        let Some(accounts) = read(actor).await else { return };
        if actor.rng.random_bool(0.7) {
            move_money(actor, &accounts).await;
        }
    }

    async fn finish(&self, actor: &mut Actor) -> Outcome<()> {
        let retry = Retry::begin();
        while read(actor).await.is_none() {
            retry.again("the accounts cannot be read").await?;
        }
        Ok(())
    }

    fn check(&self, lines: &[&Line], log: &[Event]) -> Result<(), Violation> {
        let operations = typed::<Operation>(lines, &["read", "transfer"])?;
        check(&accounts(), &operations)?;
        let own: Vec<Event> = log.iter().filter(|event| event.key.starts_with(PREFIX)).cloned().collect();
        check_log(&accounts(), &operations, &own)
    }
}

async fn read(actor: &mut Actor) -> Option<Vec<KeyValue>> {
    let start_us = actor.now_us();
    let reply = actor.client.range(prefix(PREFIX)).await;
    let class = reply.class();
    let answer = reply.ok().unwrap_or_default();
    let call = Call::Read { balances: balances(&answer.kvs), revision: revision(&answer.header) };
    record(actor, start_us, "read", class, call);
    (class == Class::Ok).then_some(answer.kvs)
}

async fn move_money(actor: &mut Actor, accounts: &[KeyValue]) {
    let from = &accounts[actor.rng.random_range(0..accounts.len())];
    let to = &accounts[actor.rng.random_range(0..accounts.len())];
    let amount = actor.rng.random_range(1..=AMOUNT_MAX);
    let Some(request) = transfer(from, to, amount) else { return };
    let start_us = actor.now_us();
    let reply = actor.client.txn(request).await;
    let (class, at) = match &reply {
        Reply::Ok(answer) if !answer.succeeded => (Class::Failed, 0),
        Reply::Ok(answer) => (Class::Ok, revision(&answer.header)),
        other => (other.class(), 0),
    };
    let call = Call::Transfer { from: text(&from.key), to: text(&to.key), amount, revision: at };
    record(actor, start_us, "transfer", class, call);
}

fn record(actor: &Actor, start_us: u64, kind: &str, class: Class, call: Call) {
    let operation = Operation { client: actor.number, start_us, end_us: actor.now_us(), call, ending: ending(class) };
    actor.record(start_us, kind, class, kind == "transfer", &operation);
}
