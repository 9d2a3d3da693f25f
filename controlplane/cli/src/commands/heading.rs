//! The headings of long lists of flags in `--help`.
//!
//! A `next_help_heading` also applies to the fields after it, so each later field names its own heading.

pub const ADMISSION: &str = "Admission";
pub const API: &str = "API addresses";
pub const AUDIT_LOG: &str = "Audit log";
pub const AUDIT_WEBHOOK: &str = "Audit webhook";
pub const AUTHENTICATION: &str = "Authentication";
pub const AUTHORIZATION: &str = "Authorization";
pub const BACKUP: &str = "Backup";
pub const CONTROLLERS: &str = "Scheduler and controllers";
pub const DNS: &str = "DNS entries";
pub const IMAGES: &str = "Images";
pub const NETWORK: &str = "Networking";
pub const NODE: &str = "Node registration and status";
pub const PODS: &str = "Pods";
pub const RESOURCES: &str = "Resources and eviction";
pub const REVISIONS: &str = "Revisions";
pub const RUNTIME: &str = "Container runtime";
pub const S3: &str = "Backups in S3";
pub const SECURITY: &str = "Hardening";
pub const STORE: &str = "Store";
pub const TESTING: &str = "Testing";
pub const TOKENS: &str = "Service account tokens";
