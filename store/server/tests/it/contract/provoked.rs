//! Every error of the contract is provoked: by a row, or by a test of a cluster that is not as healthy or as usual.

use std::{cell::RefCell, future::Future, path::Path};

use keelstone_env::Env;
use keelstone_etcd_api::ApiError;

tokio::task_local! {
    static NOTED: RefCell<Vec<ApiError>>;
}

/// A row was refused with this error, and should be.
pub fn note(error: ApiError) {
    NOTED.with(|noted| noted.borrow_mut().push(error));
}

/// Runs a row and adds what it notes to `errors`.
pub async fn gather<T>(errors: &mut Vec<ApiError>, row: impl Future<Output = T>) -> T {
    let noting = async {
        let done = row.await;
        (done, NOTED.with(RefCell::take))
    };
    let (done, noted) = NOTED.scope(RefCell::default(), noting).await;
    errors.extend(noted);
    done
}

/// Why no row provokes an error.
enum Because {
    /// This file has a test that does.
    Tested(&'static str),
    /// This store does not say it, for this reason.
    Unsaid(&'static str),
}

fn excuse(error: ApiError) -> Option<Because> {
    use Because::{Tested, Unsaid};
    Some(match error {
        ApiError::AuthOldRevision => Tested("store/server/tests/it/login.rs"),
        ApiError::TokenVerifyOnly => Tested("store/server/src/auth/jwt.rs"),
        ApiError::LockSessionExpired => Tested("store/server/tests/it/coordination.rs"),
        ApiError::NotSupportedForLearner | ApiError::NotEnoughStarted | ApiError::TooManyLearners => {
            Tested("store/server/tests/it/members.rs")
        }
        ApiError::NotCapable => Tested("store/raft/tests/cluster/membership.rs"),
        ApiError::MemberExists => Tested("store/raft/tests/cluster/main.rs"),
        ApiError::Unhealthy => Tested("store/raft/tests/cluster/membership.rs"),
        ApiError::Stopped => Tested("store/server/tests/it/watches.rs"),
        ApiError::NoLeader
        | ApiError::Timeout
        | ApiError::TimeoutConnectionLost
        | ApiError::TimeoutLeaderTransfer
        | ApiError::TimeoutWaitAppliedIndex => Tested("store/server/tests/it/availability.rs"),
        ApiError::ClusterIdMismatch => Unsaid("clients name no cluster; a member refuses another cluster's by itself"),
        ApiError::NoInflightDowngrade => Unsaid("to cancel none succeeds"),
        ApiError::DowngradeInProcess => Unsaid("a downgrade is never begun"),
        ApiError::LeaderChanged => Unsaid("the next leader is asked, or the outcome is unknown"),
        ApiError::TimeoutLeaderFail => Unsaid("what a leader that is gone has done is `connection lost`"),
        ApiError::WatchCanceled | ApiError::RequestCanceled => Unsaid("nobody listens who has cancelled"),
        ApiError::DeadlineExceeded => Unsaid("a client's own deadline ends its call at the client"),
        _ => return None,
    })
}

/// Errors that neither a row nor another test provokes, and excuses that are not true.
pub fn unaccounted(provoked: &[ApiError]) -> Vec<String> {
    let check = |error: ApiError| match (provoked.contains(&error), excuse(error)) {
        (true, None) => None,
        (true, Some(_)) => Some(format!("{error:?} is provoked by a row: it needs no excuse")),
        (false, None) => Some(format!("{error:?} is provoked by no row")),
        (false, Some(Because::Tested(file))) => {
            let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(file);
            let text = String::from_utf8(Env::os().disk().read(&path).unwrap()).unwrap();
            let is_named = text.contains(&format!("ApiError::{error:?}"));
            (!is_named).then(|| format!("{error:?} does not occur in {file}"))
        }
        (false, Some(Because::Unsaid(why))) => {
            println!("  never said: {error:?}: {why}");
            None
        }
    };
    ApiError::ALL.iter().copied().filter_map(check).collect()
}
