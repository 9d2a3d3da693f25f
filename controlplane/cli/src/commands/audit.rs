//! The flags of the audit log, which are those of kube-apiserver.

use std::{path::PathBuf, time::Duration};

use clap::Args;
use keelstone_apiserver::audit::{AuditConfig, AuditWebhookConfig, Batches, Files, Format, Mode, Policy};

use super::{duration, read};
use crate::Failure;

const MEGABYTE: u64 = 1024 * 1024;

#[derive(Args)]
pub struct AuditArguments {
    /// An audit.k8s.io/v1 Policy: which requests the audit log records, and in how much detail
    /// (docs/guides/audit-log.md).
    #[arg(long)]
    audit_policy_file: Option<PathBuf>,
    /// The audit log; '-' is the standard output.
    #[arg(long)]
    audit_log_path: Option<PathBuf>,
    /// The size in megabytes at which a new file begins; 0: never.
    #[arg(long, default_value_t = 100)]
    audit_log_maxsize: u64,
    /// The number of old files that stay; 0: all.
    #[arg(long, default_value_t = 100)]
    audit_log_maxbackup: usize,
    /// The days for which old files stay; 0: for ever.
    #[arg(long, default_value_t = 366)]
    audit_log_maxage: u64,
    /// Compresses old files with gzip.
    #[arg(long, num_args = 0..=1, default_missing_value = "true", default_value_t = false)]
    audit_log_compress: bool,
    /// The form of the lines: JSON, or the one-line texts of old.
    #[arg(long, default_value = "json", value_parser = ["json", "legacy"])]
    audit_log_format: String,
    /// Whether a request waits for its audit lines: it does (blocking), it does and is refused without them
    /// (blocking-strict), or it does not (batch).
    #[arg(long, default_value = "blocking", value_parser = ["batch", "blocking", "blocking-strict"])]
    audit_log_mode: String,
    /// The number of lines that may wait to be written.
    #[arg(long, default_value_t = 10_000)]
    audit_log_batch_buffer_size: usize,
    /// Leaves the objects out of lines that are too long, and then the line.
    #[arg(long, num_args = 0..=1, default_missing_value = "true", default_value_t = false)]
    audit_log_truncate_enabled: bool,
    /// The length in bytes from which a line is too long.
    #[arg(long, default_value_t = 102_400)]
    audit_log_truncate_max_event_size: usize,
    /// The version in which events are written.
    #[arg(long, default_value = "audit.k8s.io/v1", value_parser = ["audit.k8s.io/v1"])]
    audit_log_version: String,
    /// A kubeconfig that leads to a webhook, which gets the audit events.
    #[arg(long)]
    audit_webhook_config_file: Option<PathBuf>,
    /// Whether a request waits for the webhook: as --audit-log-mode.
    #[arg(long, default_value = "batch", value_parser = ["batch", "blocking", "blocking-strict"])]
    audit_webhook_mode: String,
    /// The pause after events could not be sent; the next ones are longer.
    #[arg(long, default_value = "10s", value_parser = duration)]
    audit_webhook_initial_backoff: Duration,
    /// The number of events that may wait to be sent.
    #[arg(long, default_value_t = 10_000)]
    audit_webhook_batch_buffer_size: usize,
    /// The number of events that are sent at once.
    #[arg(long, default_value_t = 400)]
    audit_webhook_batch_max_size: usize,
    /// How long an event waits for others.
    #[arg(long, default_value = "30s", value_parser = duration)]
    audit_webhook_batch_max_wait: Duration,
    /// Bounds how often events are sent.
    #[arg(long, num_args = 0..=1, default_missing_value = "true", default_value_t = true, action = clap::ArgAction::Set)]
    audit_webhook_batch_throttle_enable: bool,
    /// How often a second.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..))]
    audit_webhook_batch_throttle_qps: u32,
    /// How often at once after a rest.
    #[arg(long, default_value_t = 15)]
    audit_webhook_batch_throttle_burst: u32,
    /// Leaves the objects out of events that are too long, and then the event.
    #[arg(long, num_args = 0..=1, default_missing_value = "true", default_value_t = false)]
    audit_webhook_truncate_enabled: bool,
    /// The length in bytes from which an event is too long.
    #[arg(long, default_value_t = 102_400)]
    audit_webhook_truncate_max_event_size: usize,
    /// The version in which events are sent.
    #[arg(long, default_value = "audit.k8s.io/v1", value_parser = ["audit.k8s.io/v1"])]
    audit_webhook_version: String,
}

fn mode(name: &str) -> Mode {
    match name {
        "batch" => Mode::Batch,
        "blocking-strict" => Mode::BlockingStrict,
        _ => Mode::Blocking,
    }
}

impl AuditArguments {
    fn policy(&self) -> Result<Option<Policy>, Failure> {
        let Some(path) = &self.audit_policy_file else { return Ok(None) };
        let wrong = |wrong| Failure::Usage(format!("{}: {wrong}", path.display()));
        Policy::parse(&read(path)?).map(Some).map_err(wrong)
    }

    /// As with Kubernetes, a webhook needs a policy and its own file.
    pub fn webhook(&self) -> Result<Option<AuditWebhookConfig>, Failure> {
        let (Some(policy), Some(connection)) = (self.policy()?, &self.audit_webhook_config_file) else {
            if self.audit_webhook_config_file.is_some() {
                tracing::warn!("the audit webhook gets nothing: --audit-policy-file names no policy");
            }
            return Ok(None);
        };
        let interval = Duration::from_secs(1) / self.audit_webhook_batch_throttle_qps;
        let rate = (interval, self.audit_webhook_batch_throttle_burst);
        Ok(Some(AuditWebhookConfig {
            policy,
            connection: connection.clone(),
            mode: mode(&self.audit_webhook_mode),
            batches: Batches {
                waiting_max: self.audit_webhook_batch_buffer_size,
                events_max: self.audit_webhook_batch_max_size,
                wait_max: self.audit_webhook_batch_max_wait,
                rate: self.audit_webhook_batch_throttle_enable.then_some(rate),
                pause: self.audit_webhook_initial_backoff,
            },
            event_bytes_max: self.audit_webhook_truncate_enabled.then_some(self.audit_webhook_truncate_max_event_size),
        }))
    }

    /// As with Kubernetes, a log needs a policy and a path.
    pub fn config(&self) -> Result<Option<AuditConfig>, Failure> {
        let (Some(policy), Some(path)) = (self.policy()?, &self.audit_log_path) else {
            if self.audit_log_path.is_some() {
                tracing::warn!("the audit log stays empty: --audit-policy-file names no policy");
            }
            return Ok(None);
        };
        Ok(Some(AuditConfig {
            policy,
            files: Files {
                path: path.clone(),
                bytes_max: self.audit_log_maxsize * MEGABYTE,
                kept_max: self.audit_log_maxbackup,
                days_max: self.audit_log_maxage,
                compress: self.audit_log_compress,
            },
            format: if self.audit_log_format == "legacy" { Format::Legacy } else { Format::Json },
            mode: mode(&self.audit_log_mode),
            waiting_max: self.audit_log_batch_buffer_size,
            line_bytes_max: self.audit_log_truncate_enabled.then_some(self.audit_log_truncate_max_event_size),
        }))
    }
}
