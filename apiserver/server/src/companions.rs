/// The other components in the API server's process, as far as `/healthz` and `/metrics` report on them.
pub trait Companions: Send + Sync + 'static {
    /// The name of each component, and its error if it has one.
    fn checks(&self) -> Vec<(&'static str, Result<(), String>)>;

    /// In the Prometheus text form.
    fn metrics(&self) -> String;
}
