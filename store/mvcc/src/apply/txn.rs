//! Txns: all compares, nested ones too, are decided on the state before; then everything that could fail is
//! checked; then the chosen branches run and make one revision.

use keelstone_etcd_api::pb::{self, response_op::Response};

use super::{ApplyError, command, working::Working};
use crate::{
    read::{self, header},
    txn::{self, Branch, Operation, Step},
};

pub fn apply(working: &mut Working, request: pb::TxnRequest) -> Result<pb::TxnResponse, ApplyError> {
    let branch = txn::choose(working.index(), request)?;
    check(working, &branch)?;
    let mut response = txn::run(branch, &mut |operation| carry_out(working, operation))?;
    working.commit();
    response.header = Some(header(working.view.revision));
    Ok(response)
}

/// Checks the conditions that could make an operation fail, in the order of the operations.
fn check(working: &Working, branch: &Branch) -> Result<(), ApplyError> {
    let view = &working.view;
    branch.steps.iter().try_for_each(|step| match step {
        Step::One(Operation::Put(request)) => command::check_put(working, request),
        Step::One(Operation::Range(request)) => {
            Ok(read::check_revision(view.compacted, view.revision, request.revision)?)
        }
        Step::One(Operation::DeleteRange(_)) => Ok(()),
        Step::Txn(branch) => check(working, branch),
    })
}

fn carry_out(working: &mut Working, operation: Operation) -> Result<Response, ApplyError> {
    Ok(match operation {
        Operation::Range(request) => Response::ResponseRange(working.range(&request)?),
        Operation::Put(request) => Response::ResponsePut(command::put(working, request)?),
        Operation::DeleteRange(request) => Response::ResponseDeleteRange(command::delete_range(working, &request)?),
    })
}
