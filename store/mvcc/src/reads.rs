use keelstone_etcd_api::pb::{self, request_op::Request};

use crate::Op;

/// The reads that a command may need for its answer, whichever branches it takes.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Reads {
    /// The ranges that it reads, and the ranges whose previous key-values it reads.
    pub ranges: Vec<pb::RangeRequest>,
    /// The command compares all keys of a range.
    compares_ranges: bool,
}

impl Reads {
    pub fn of(op: &Op) -> Self {
        let mut reads = Self::default();
        match op {
            Op::Put(request) => reads.put(request),
            Op::DeleteRange(request) => reads.delete_range(request),
            Op::Txn(request) => reads.txn(request),
            _ => {}
        }
        reads
    }

    pub fn of_txn(request: &pb::TxnRequest) -> Self {
        let mut reads = Self::default();
        reads.txn(request);
        reads
    }

    /// Whether whole ranges are scanned, which may take long, and not only single keys.
    pub fn are_long(&self) -> bool {
        self.compares_ranges || self.ranges.iter().any(|range| !range.range_end.is_empty())
    }

    /// Whether all that is read may be stale. A request that only compares did not say so.
    pub fn are_serializable(&self) -> bool {
        !self.ranges.is_empty() && self.ranges.iter().all(|range| range.serializable)
    }

    fn put(&mut self, request: &pb::PutRequest) {
        if request.prev_kv {
            self.ranges.push(pb::RangeRequest { key: request.key.clone(), ..Default::default() });
        }
    }

    fn delete_range(&mut self, request: &pb::DeleteRangeRequest) {
        if request.prev_kv {
            let (key, range_end) = (request.key.clone(), request.range_end.clone());
            self.ranges.push(pb::RangeRequest { key, range_end, ..Default::default() });
        }
    }

    fn txn(&mut self, request: &pb::TxnRequest) {
        self.compares_ranges |= request.compare.iter().any(|compare| !compare.range_end.is_empty());
        for op in request.success.iter().chain(&request.failure) {
            match &op.request {
                Some(Request::RequestRange(request)) => self.ranges.push(request.clone()),
                Some(Request::RequestPut(request)) => self.put(request),
                Some(Request::RequestDeleteRange(request)) => self.delete_range(request),
                Some(Request::RequestTxn(request)) => self.txn(request),
                None => {}
            }
        }
    }
}

/// Whether a txn may put or delete anything.
pub fn txn_writes(request: &pb::TxnRequest) -> bool {
    request.success.iter().chain(&request.failure).any(|op| match &op.request {
        Some(Request::RequestPut(_) | Request::RequestDeleteRange(_)) => true,
        Some(Request::RequestTxn(request)) => txn_writes(request),
        Some(Request::RequestRange(_)) | None => false,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(key: &str, range_end: &str, serializable: bool) -> pb::RangeRequest {
        let (key, range_end) = (key.to_owned().into(), range_end.to_owned().into());
        pb::RangeRequest { key, range_end, serializable, ..Default::default() }
    }

    fn txn(success: Vec<Request>, failure: Vec<Request>) -> pb::TxnRequest {
        let ops = |requests: Vec<Request>| {
            requests.into_iter().map(|request| pb::RequestOp { request: Some(request) }).collect()
        };
        pb::TxnRequest { compare: Vec::new(), success: ops(success), failure: ops(failure) }
    }

    #[test]
    fn a_txn_may_do_what_any_branch_does() {
        let get = |serializable| Request::RequestRange(range("a", "", serializable));
        let delete = pb::DeleteRangeRequest { key: "b".into(), range_end: "c".into(), prev_kv: true };
        let nested = |inner| txn(vec![get(true)], vec![Request::RequestTxn(inner)]);

        let reading = nested(txn(vec![], vec![get(true)]));
        assert!(!txn_writes(&reading) && Reads::of_txn(&reading).are_serializable());
        assert!(!Reads::of_txn(&nested(txn(vec![get(false)], vec![]))).are_serializable());
        assert!(!Reads::of_txn(&txn(vec![], vec![])).are_serializable(), "nobody asked for stale compares");

        let writing = nested(txn(vec![], vec![Request::RequestDeleteRange(delete.clone())]));
        let reads = Reads::of(&Op::Txn(writing.clone()));
        assert!(txn_writes(&writing) && reads.are_long());
        assert_eq!(reads.ranges, [range("a", "", true), range("b", "c", false)]);
        assert_eq!(Reads::of(&Op::DeleteRange(delete)).ranges, [range("b", "c", false)]);
        assert_eq!(Reads::of(&Op::Put(pb::PutRequest::default())), Reads::default());
    }

    #[test]
    fn comparing_a_range_is_long() {
        let compare = pb::Compare { key: "a".into(), range_end: "b".into(), ..Default::default() };
        let request = pb::TxnRequest { compare: vec![compare], ..Default::default() };
        assert!(Reads::of_txn(&request).are_long());
    }
}
