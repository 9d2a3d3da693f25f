//! The bounds of authentication, authorization and admission.

use std::time::Duration;

/// Longer tokens are refused unread.
pub const TOKEN_BYTES_MAX: usize = 16 * 1024;
/// A service account token's lifetime in seconds when the request names none.
pub const TOKEN_S_DEFAULT: i64 = 3600;
/// The shortest lifetime in seconds that may be asked for.
pub const TOKEN_S_MIN: i64 = 600;
/// The longest lifetime in seconds that may be asked for.
pub const TOKEN_S_MAX: i64 = 1 << 32;
/// How far, in seconds, the clocks of two masters may differ before a fresh token is refused.
pub const CLOCK_LEEWAY_S: i64 = 60;
/// The lifetime in seconds of the token that is projected into pods: an hour and a little more.
pub const POD_TOKEN_S: i64 = 3607;
/// The lifetime in seconds that such a token is signed for, so that programs which read it only once keep working: a year.
pub const POD_TOKEN_EXTENDED_S: i64 = 365 * 24 * 3600;
/// How long a pod stays on a node that is not ready or not reachable, in seconds, unless it says otherwise.
pub const TOLERATION_S_DEFAULT: i64 = 300;
/// How often, 100 ms apart, admission polls for the service account `default` of a new namespace.
pub const DEFAULT_ACCOUNT_TRIES_MAX: u32 = 10;
pub const DEFAULT_ACCOUNT_WAIT_MS: u64 = 100;
/// Warnings that admission gives to one request.
pub const WARNINGS_PER_REQUEST_MAX: usize = 64;
/// The most pods that are checked when the policy of their namespace becomes stricter, and the time-out of that.
pub const EXISTING_PODS_MAX: usize = 3000;
pub const EXISTING_PODS_MS_MAX: u64 = 1000;
/// The pods that are checked before the task yields.
pub const EXISTING_PODS_AT_ONCE: usize = 100;
/// Rules in one answer to a SelfSubjectRulesReview.
pub const REVIEW_RULES_MAX: usize = 10_000;
/// The value of an audit annotation that a policy makes.
pub const AUDIT_VALUE_BYTES_MAX: usize = 10 * 1024;
/// Failed validations of one request that the audit event tells.
pub const AUDIT_FAILURES_MAX: usize = 50;
/// Issuers of tokens that one configuration names.
pub const JWT_ISSUERS_MAX: usize = 64;
/// The keys of an issuer are fetched again after so many seconds, and when a token fits none of them, but not sooner than after
/// the shorter time.
pub const JWT_KEYS_S_MAX: i64 = 300;
pub const JWT_KEYS_S_MIN: i64 = 10;
/// How far an issuer's clock may be ahead.
pub const JWT_NOT_BEFORE_LEEWAY_S: i64 = 300;
/// Answers of one webhook that are kept, and the longest question whose answer is.
pub const KEPT_ANSWERS_MAX: usize = 8192;
pub const KEPT_QUESTION_BYTES_MAX: usize = 10_000;
/// The longest time that a webhook may have for its answer whether a request is allowed.
pub const AUTHORIZATION_WEBHOOK_TIMEOUT_MAX: Duration = Duration::from_secs(30);
/// Conditions of one webhook.
pub const MATCH_CONDITIONS_MAX: usize = 64;

/// The buckets of one limit of EventRateLimit unless its `cacheSize` is set. With one more, the fullest is forgotten.
pub(crate) const EVENT_BUCKETS_DEFAULT: usize = 4_096;
/// A larger `cacheSize` is refused.
pub(crate) const EVENT_BUCKETS_MAX: usize = 1 << 20;
/// Comparing the tolerations of a pod and its RuntimeClass takes quadratic time. Above this, redundant ones stay.
pub(crate) const MERGED_TOLERATIONS_MAX: usize = 256;
