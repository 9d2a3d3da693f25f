//! Calls that several workloads send.

use keelstone_checkers::Ending;
use keelstone_etcd_api::mvccpb;
use keelstone_store_client::{EtcdKv, GrpcKv, KvError};
use keelstone_workloads::requests::{get, op, revision, txn};

/// Several keys at one revision, in the order of `keys`.
pub async fn read_all(kv: &GrpcKv, keys: &[String]) -> Result<(Vec<Option<mvccpb::KeyValue>>, i64), KvError> {
    let reads = keys.iter().map(|key| op::range(get(key))).collect();
    let answer = kv.txn(txn(Vec::new(), reads)).await?;
    let found = op::ranges(&answer).map(|range| range.kvs.first().cloned()).collect();
    Ok((found, revision(&answer.header)))
}

/// How a write that failed with this error ended.
pub fn ending(error: &KvError) -> Ending {
    if error.outcome_unknown() { Ending::Unknown } else { Ending::Failed }
}
