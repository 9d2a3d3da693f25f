//! The outcome of a txn at one moment of the store: the branches that it takes and, if it only reads, its answer.
//! [`crate::apply`] carries out the txns that write.

use std::cmp::Ordering;

use bytes::Bytes;
use keelstone_etcd_api::{
    ApiError,
    pb::{
        self,
        compare::{CompareResult, CompareTarget, TargetUnion},
        request_op::Request,
        response_op::Response,
    },
};

use crate::{
    MvccError, RangeBounds,
    auth::{Caller, check_read_txn},
    index::{Index, Version},
    read::{self, Admit, ReadError, header},
    view::View,
};

/// The branch that a txn takes.
pub struct Branch {
    succeeded: bool,
    pub steps: Vec<Step>,
}

pub enum Step {
    One(Operation),
    Txn(Branch),
}

pub enum Operation {
    Range(pb::RangeRequest),
    Put(pb::PutRequest),
    DeleteRange(pb::DeleteRangeRequest),
}

/// Decides all compares, those of nested txns too, on the state of `index`.
pub fn choose(index: Index<'_>, request: pb::TxnRequest) -> Result<Branch, ReadError> {
    let mut succeeded = true;
    for compare in &request.compare {
        if !holds(index, compare)? {
            succeeded = false;
            break;
        }
    }
    let ops = if succeeded { request.success } else { request.failure };
    let steps = ops
        .into_iter()
        .map(|op| match op.request {
            Some(Request::RequestRange(request)) => Ok(Step::One(Operation::Range(request))),
            Some(Request::RequestPut(request)) => Ok(Step::One(Operation::Put(request))),
            Some(Request::RequestDeleteRange(request)) => Ok(Step::One(Operation::DeleteRange(request))),
            Some(Request::RequestTxn(request)) => choose(index, request).map(Step::Txn),
            None => Err(ApiError::KeyNotFound.into()),
        })
        .collect::<Result<_, ReadError>>()?;
    Ok(Branch { succeeded, steps })
}

/// Whether the revisions that a branch reads can be read.
pub fn check_ranges(view: &View, branch: &Branch) -> Result<(), ApiError> {
    branch.steps.iter().try_for_each(|step| match step {
        Step::One(Operation::Range(request)) => read::check_revision(view.compacted, view.revision, request.revision),
        Step::Txn(branch) => check_ranges(view, branch),
        Step::One(_) => Ok(()),
    })
}

/// Puts the answer of a branch together from the answers that `carry_out` gives to its operations, in their order.
pub fn run<E>(
    branch: Branch,
    carry_out: &mut dyn FnMut(Operation) -> Result<Response, E>,
) -> Result<pb::TxnResponse, E> {
    let mut responses = Vec::with_capacity(branch.steps.len());
    for step in branch.steps {
        let response = match step {
            Step::One(operation) => carry_out(operation)?,
            Step::Txn(branch) => Response::ResponseTxn(run(branch, carry_out)?),
        };
        responses.push(pb::ResponseOp { response: Some(response) });
    }
    // Only the outermost header has a revision, as in etcd.
    Ok(pb::TxnResponse { header: Some(header(0)), succeeded: branch.succeeded, responses })
}

/// Answers a txn that only reads, as its entry in the log would have been answered.
///
/// # Errors
/// `not capable` for one that writes.
pub fn read(
    view: &View,
    request: pb::TxnRequest,
    caller: Option<&Caller>,
    admit: Admit<'_>,
) -> Result<pb::TxnResponse, ReadError> {
    if view.is_corrupt() {
        return Err(ApiError::Corrupt.into());
    }
    check_read_txn(&view.auth, caller, &request)?;
    let branch = choose(view.index(), request)?;
    check_ranges(view, &branch)?;
    let mut response = run(branch, &mut |operation| match operation {
        Operation::Range(request) => {
            read::range(view.index(), view.compacted, &request, admit).map(Response::ResponseRange)
        }
        Operation::Put(_) | Operation::DeleteRange(_) => Err(ApiError::NotCapable.into()),
    })?;
    response.header = Some(header(view.revision));
    Ok(response)
}

/// Whether a compare holds for every key of its range. A range without keys compares as a key that was never
/// written, but no value equals, precedes or follows a missing one.
fn holds(index: Index<'_>, compare: &pb::Compare) -> Result<bool, MvccError> {
    let targets_value = compare.target == CompareTarget::Value as i32;
    let (mut any, mut all) = (false, true);
    let mut compare_key = |key: Bytes, version: Version| -> Result<bool, MvccError> {
        let order = if targets_value {
            compare_value(index, compare, &key, version)?
        } else {
            compare_number(compare, version)
        };
        (any, all) = (true, matches(compare, order));
        Ok(all)
    };
    match RangeBounds::new(&compare.key, &compare.range_end) {
        RangeBounds::Key(key) => {
            if let Some(version) = index.live(&key)? {
                compare_key(key, version)?;
            }
        }
        bounds => index.each_current(&bounds, usize::MAX, compare_key)?,
    }
    Ok(if any { all } else { !targets_value && matches(compare, compare_number(compare, Version::default())) })
}

fn compare_value(index: Index<'_>, compare: &pb::Compare, key: &[u8], version: Version) -> Result<Ordering, MvccError> {
    let kv = read::kv(index, key, version)?;
    Ok(match &compare.target_union {
        Some(TargetUnion::Value(value)) => kv.value.cmp(value),
        _ => kv.value[..].cmp(&[]),
    })
}

fn compare_number(compare: &pb::Compare, version: Version) -> Ordering {
    let wanted = match (CompareTarget::try_from(compare.target), &compare.target_union) {
        (Ok(CompareTarget::Version), Some(TargetUnion::Version(wanted)))
        | (Ok(CompareTarget::Create), Some(TargetUnion::CreateRevision(wanted)))
        | (Ok(CompareTarget::Mod), Some(TargetUnion::ModRevision(wanted)))
        | (Ok(CompareTarget::Lease), Some(TargetUnion::Lease(wanted))) => *wanted,
        _ => 0,
    };
    let found = match CompareTarget::try_from(compare.target) {
        Ok(CompareTarget::Version) => version.version,
        Ok(CompareTarget::Create) => version.create,
        Ok(CompareTarget::Mod) => version.at.main,
        Ok(CompareTarget::Lease) => version.lease,
        // An unknown target compares as equal.
        Ok(CompareTarget::Value) | Err(_) => wanted,
    };
    found.cmp(&wanted)
}

fn matches(compare: &pb::Compare, order: Ordering) -> bool {
    match CompareResult::try_from(compare.result) {
        Ok(CompareResult::Equal) => order.is_eq(),
        Ok(CompareResult::NotEqual) => order.is_ne(),
        Ok(CompareResult::Greater) => order.is_gt(),
        Ok(CompareResult::Less) => order.is_lt(),
        Err(_) => true,
    }
}
