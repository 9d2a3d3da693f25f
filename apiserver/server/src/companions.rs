/// The other components in the API server's process, as far as `/healthz` and `/metrics` report on them.
pub trait Companions: Send + Sync + 'static {
    /// The name of each component, and its error if it has one.
    fn checks(&self) -> Vec<(&'static str, Result<(), String>)>;

    /// In the Prometheus text form.
    fn metrics(&self) -> String;
}

/// All masters and the store, as the master of this API server sees them.
#[async_trait::async_trait]
pub trait ControlPlane: Send + Sync + 'static {
    /// The body of `/statusz/cluster`.
    async fn status(&self) -> serde_json::Value;

    /// The health of the store's other members.
    async fn other_members(&self) -> Vec<Result<(), String>>;

    /// The body of `/metrics/store`.
    fn store_metrics(&self) -> String;
}
