use async_trait::async_trait;
use keelstone_machinery::status::ApiResult;
use serde_json::Value;

/// The operation as admission sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    Create,
    Update,
    Delete,
    Connect,
}

/// Admission, implemented by the server for one request. Called inside the compare-and-set loop, so perhaps
/// several times, each time with the state that the write would be based on.
#[async_trait]
pub trait WriteHook: Send + Sync {
    /// Authorizes `create` when an update or an apply finds no object and would create it: the request was
    /// authorized only for its own verb.
    async fn may_create(&self) -> ApiResult<()> {
        Ok(())
    }

    /// Called before the first attempt at deleting an object. One request may delete many objects.
    fn begin_deletion(&self) {}

    /// Called before each attempt at an update or a deletion. The attempts before it were based on an outdated object.
    fn begin_attempt(&self) {}

    /// Called when a patch or an applied configuration has been merged without a conflict.
    fn merged(&self) {}

    /// Mutating admission. Runs after the request was merged into the current state, and before the strategy
    /// and the validation.
    async fn mutate(&self, operation: Operation, object: &mut Value, old: Option<&Value>) -> ApiResult<()>;

    /// Called with each name that is generated for a new object, after [`Self::mutate`]: for what is kept under the name,
    /// such as an allocation. A second call means that the name before was taken.
    async fn name_generated(&self, _object: &mut Value) -> ApiResult<()> {
        Ok(())
    }

    /// Takes the warnings for the client. Each attempt at a write gives its own.
    fn warn(&self, _warnings: Vec<String>) {}

    /// Validating admission. Runs last before the write. `object` is `None` for a deletion.
    async fn validate(&self, operation: Operation, object: Option<&Value>, old: Option<&Value>) -> ApiResult<()>;

    /// Called once after a write that was carried out with a state other than before (never for dry runs); for
    /// what has to follow it, such as giving back an allocation.
    async fn written(&self, _operation: Operation, _object: Option<&Value>, _old: Option<&Value>) {}
}

/// Admits everything: for the server's own writes and for tests.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoHook;

#[async_trait]
impl WriteHook for NoHook {
    async fn mutate(&self, _: Operation, _: &mut Value, _: Option<&Value>) -> ApiResult<()> {
        Ok(())
    }

    async fn validate(&self, _: Operation, _: Option<&Value>, _: Option<&Value>) -> ApiResult<()> {
        Ok(())
    }
}
