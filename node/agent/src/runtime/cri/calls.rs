//! Calls to the runtime: their time-outs, their metrics, and what its errors mean.

use std::{future::Future, time::Duration};

use tonic::{Code, Response, Status};

use super::{CriRuntime, RuntimeError, pb};
use crate::constants::{CRI_CALL_S_MAX, CRI_QUICK_CALL_S_MAX};

pub(super) const QUICK_CALL: Duration = Duration::from_secs(CRI_QUICK_CALL_S_MAX);
pub(super) const CALL: Duration = Duration::from_secs(CRI_CALL_S_MAX);

impl CriRuntime {
    /// Awaits a CRI call with the time-out `limit`.
    pub(super) async fn call<T>(
        &self,
        operation: &'static str,
        limit: Duration,
        answer: impl Future<Output = Result<Response<T>, Status>>,
    ) -> Result<T, RuntimeError> {
        let answer = async {
            match tokio::time::timeout(limit, answer).await {
                Ok(Ok(response)) => Ok(response.into_inner()),
                Ok(Err(status)) => Err(error(&status)),
                Err(_) => Err(RuntimeError::Unavailable(format!("no answer within {} s", limit.as_secs()))),
            }
        };
        self.counted(operation, answer).await
    }

    /// Counts a CRI call under the kubelet's name for the operation.
    pub(super) async fn counted<T, E>(
        &self,
        operation: &'static str,
        call: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        let begun = self.env.now();
        let answer = call.await;
        self.calls.record(operation, self.env.now() - begun, answer.is_err());
        answer
    }
}

pub(super) fn error(status: &Status) -> RuntimeError {
    let said = status.message().to_owned();
    // With a cause, it was made on this side: there was no answer.
    if let Some(cause) = std::error::Error::source(status) {
        let mut causes = vec![said, cause.to_string()];
        let mut next = cause.source();
        while let Some(cause) = next {
            causes.push(cause.to_string());
            next = cause.source();
        }
        causes.dedup();
        return RuntimeError::Unavailable(causes.join(": "));
    }
    match status.code() {
        Code::NotFound => RuntimeError::NotFound(said),
        Code::Unavailable | Code::DeadlineExceeded => RuntimeError::Unavailable(said),
        // containerd has no code for it. It answers so until it has read its sandboxes.
        Code::Unknown if said.ends_with("not initialized yet") => {
            RuntimeError::Unavailable(RuntimeError::STARTING.into())
        }
        _ => RuntimeError::Failed(said),
    }
}

/// A sandbox or container that is not there need not be ended.
pub(super) fn gone_is_fine<T: Default>(result: Result<T, RuntimeError>) -> Result<T, RuntimeError> {
    match result {
        Err(RuntimeError::NotFound(_)) => Ok(T::default()),
        other => other,
    }
}

/// Treats any failure of a list as "unavailable": some runtimes return errors of their own while they start.
pub(super) fn listed<T>(answer: Result<T, RuntimeError>) -> Result<T, RuntimeError> {
    answer.map_err(|error| match error {
        RuntimeError::Failed(said) => RuntimeError::Unavailable(said),
        error => error,
    })
}

/// Fails with the first of the runtime's conditions that keeps the node from being ready.
pub(super) fn ready(conditions: &[pb::RuntimeCondition]) -> Result<(), RuntimeError> {
    let Some(unmet) = conditions.iter().find(|c| !c.status && c.r#type.ends_with("Ready")) else { return Ok(()) };
    let pb::RuntimeCondition { r#type: kind, reason, message, .. } = unmet;
    Err(match kind.as_str() {
        "NetworkReady" => RuntimeError::Failed(format!(
            "{}: {kind}=false reason:{reason} message:{message}",
            RuntimeError::NO_NETWORK
        )),
        _ => RuntimeError::Unavailable(format!("{kind} is false: {message}")),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_runtime_without_a_cni_plugin_is_not_called_down() {
        let unmet = |kind: &str| {
            let (reason, message) = ("NetworkPluginNotReady".into(), "no plugin".into());
            ready(&[pb::RuntimeCondition { r#type: kind.into(), status: false, reason, message }])
        };
        assert_eq!(
            unmet("NetworkReady").unwrap_err().node_message(),
            "container runtime network not ready: NetworkReady=false reason:NetworkPluginNotReady message:no plugin"
        );
        assert!(unmet("RuntimeReady").unwrap_err().node_message().starts_with("container runtime is down: "));
        assert!(unmet("ContainerdHasNoDeprecationWarnings").is_ok());
    }

    #[test]
    fn a_starting_containerd_is_told_from_one_that_fails_or_is_down() {
        let starting = error(&Status::unknown("server is not initialized yet"));
        assert!(starting.is_starting() && matches!(starting, RuntimeError::Unavailable(_)));
        assert!(listed::<()>(Err(starting)).unwrap_err().is_starting());
        for other in [Status::unknown("cni plugin not initialized"), Status::unavailable("connection refused")] {
            assert!(!error(&other).is_starting(), "{other}");
        }
    }
}
