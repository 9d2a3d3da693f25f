//! The program's log.

use tracing::Subscriber;
use tracing_subscriber::{
    EnvFilter,
    fmt::{
        SubscriberBuilder,
        format::{DefaultFields, Format},
    },
};

/// `KEELSTONE_LOG` overrides `level`.
pub fn builder(level: &str) -> SubscriberBuilder<DefaultFields, Format, EnvFilter> {
    let filter =
        EnvFilter::try_from_env("KEELSTONE_LOG").unwrap_or_else(|_| EnvFilter::new(format!("{level},openraft=off")));
    // The library reports a failed write with `eprintln!`, which panics if standard error is on the same full disk.
    tracing_subscriber::fmt().with_env_filter(filter).with_ansi(false).log_internal_errors(false)
}

pub fn to_stderr() -> impl Subscriber + Send + Sync {
    builder("info").with_writer(std::io::stderr).finish()
}
