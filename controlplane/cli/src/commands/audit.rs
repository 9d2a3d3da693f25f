//! The flags of the audit log, which are those of kube-apiserver.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use clap::Args;
use keelstone_apiserver::audit::{AuditConfig, AuditWebhookConfig, Batches, Files, Format, Mode, Policy};

use super::{duration, heading, read};
use crate::failure::Failure;

const MEGABYTE: u64 = 1024 * 1024;

#[derive(Args)]
pub struct AuditArguments {
    /// An audit.k8s.io/v1 Policy: which requests the audit log records, and in how much detail
    /// (docs/guides/audit-log.md).
    #[arg(long)]
    audit_policy_file: Option<PathBuf>,
    /// The audit log file; '-' is standard output.
    #[arg(long)]
    audit_log_path: Option<PathBuf>,
    /// The size in megabytes at which the audit log is rotated; 0: never.
    #[arg(long, default_value_t = 100)]
    audit_log_maxsize: u64,
    /// The number of rotated audit logs to keep; 0: all.
    #[arg(long, default_value_t = 100)]
    audit_log_maxbackup: usize,
    /// The number of days to keep rotated audit logs; 0: forever.
    #[arg(long, default_value_t = 366)]
    audit_log_maxage: u64,
    /// Compresses rotated audit logs with gzip.
    #[arg(long, num_args = 0..=1, default_missing_value = "true", default_value_t = false)]
    audit_log_compress: bool,
    /// The format of the audit log.
    #[arg(long, default_value = "json", value_parser = ["json", "legacy"])]
    audit_log_format: String,
    /// Whether a request waits until its audit event is written (blocking), also fails if that fails (blocking-strict),
    /// or does not wait (batch).
    #[arg(long, default_value = "blocking", value_parser = ["batch", "blocking", "blocking-strict"])]
    audit_log_mode: String,
    /// The number of events that are buffered for the audit log.
    #[arg(long, default_value_t = 10_000)]
    audit_log_batch_buffer_size: usize,
    /// Truncates events that are too large: omits their request and response, or else drops the event.
    #[arg(long, num_args = 0..=1, default_missing_value = "true", default_value_t = false)]
    audit_log_truncate_enabled: bool,
    /// The maximum size of a logged event in bytes, with truncation enabled.
    #[arg(long, default_value_t = 102_400)]
    audit_log_truncate_max_event_size: usize,
    /// The API version of the logged events.
    #[arg(long, default_value = "audit.k8s.io/v1", value_parser = ["audit.k8s.io/v1"])]
    audit_log_version: String,
    /// The kubeconfig of a webhook that receives audit events.
    #[arg(long, help_heading = heading::AUDIT_WEBHOOK)]
    audit_webhook_config_file: Option<PathBuf>,
    /// Whether a request waits for the webhook. The values are those of --audit-log-mode.
    #[arg(long, default_value = "batch", value_parser = ["batch", "blocking", "blocking-strict"])]
    #[arg(help_heading = heading::AUDIT_WEBHOOK)]
    audit_webhook_mode: String,
    /// The delay before the first retry of a failed request to the webhook; later delays grow.
    #[arg(long, default_value = "10s", value_parser = duration, help_heading = heading::AUDIT_WEBHOOK)]
    audit_webhook_initial_backoff: Duration,
    /// The number of events that are buffered for the webhook.
    #[arg(long, default_value_t = 10_000, help_heading = heading::AUDIT_WEBHOOK)]
    audit_webhook_batch_buffer_size: usize,
    /// The maximum number of events in a batch.
    #[arg(long, default_value_t = 400, help_heading = heading::AUDIT_WEBHOOK)]
    audit_webhook_batch_max_size: usize,
    /// How long a batch that is not full waits before it is sent.
    #[arg(long, default_value = "30s", value_parser = duration, help_heading = heading::AUDIT_WEBHOOK)]
    audit_webhook_batch_max_wait: Duration,
    /// Rate-limits the batches.
    #[arg(long, num_args = 0..=1, default_missing_value = "true", default_value_t = true, action = clap::ArgAction::Set)]
    #[arg(help_heading = heading::AUDIT_WEBHOOK)]
    audit_webhook_batch_throttle_enable: bool,
    /// The rate limit, in batches per second.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..))]
    #[arg(help_heading = heading::AUDIT_WEBHOOK)]
    audit_webhook_batch_throttle_qps: u32,
    /// The burst of the rate limit, in batches.
    #[arg(long, default_value_t = 15, help_heading = heading::AUDIT_WEBHOOK)]
    audit_webhook_batch_throttle_burst: u32,
    /// Truncates events that are too large: omits their request and response, or else drops the event.
    #[arg(long, num_args = 0..=1, default_missing_value = "true", default_value_t = false)]
    #[arg(help_heading = heading::AUDIT_WEBHOOK)]
    audit_webhook_truncate_enabled: bool,
    /// The maximum size of a sent event in bytes, with truncation enabled.
    #[arg(long, default_value_t = 102_400, help_heading = heading::AUDIT_WEBHOOK)]
    audit_webhook_truncate_max_event_size: usize,
    /// The API version of the sent events.
    #[arg(long, default_value = "audit.k8s.io/v1", value_parser = ["audit.k8s.io/v1"])]
    #[arg(help_heading = heading::AUDIT_WEBHOOK)]
    audit_webhook_version: String,
    /// The policy if no file is named.
    #[arg(skip)]
    default_policy: Option<&'static str>,
}

fn mode(name: &str) -> Mode {
    match name {
        "batch" => Mode::Batch,
        "blocking-strict" => Mode::BlockingStrict,
        _ => Mode::Blocking,
    }
}

impl AuditArguments {
    /// Turns the log on, with this policy and in this file unless flags name others.
    pub fn turn_on(&mut self, policy: &'static str, file: &Path) {
        self.default_policy = Some(policy);
        self.audit_log_path.get_or_insert_with(|| file.to_owned());
    }

    fn policy(&self) -> Result<Option<Policy>, Failure> {
        let Some(path) = &self.audit_policy_file else {
            return self.default_policy.map(Policy::parse).transpose().map_err(Failure::Usage);
        };
        let wrong = |wrong| Failure::Usage(format!("{}: {wrong}", path.display()));
        Policy::parse(&read(path)?).map(Some).map_err(wrong)
    }

    /// As with Kubernetes, a webhook needs a policy and its own file.
    pub fn webhook(&self) -> Result<Option<AuditWebhookConfig>, Failure> {
        let (Some(policy), Some(connection)) = (self.policy()?, &self.audit_webhook_config_file) else {
            if self.audit_webhook_config_file.is_some() {
                tracing::warn!("the audit webhook is disabled: --audit-policy-file is not set");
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
                tracing::warn!("the audit log is disabled: --audit-policy-file is not set");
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
