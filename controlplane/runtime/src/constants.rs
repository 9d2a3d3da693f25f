//! Bounds and periods of this crate.

/// Different keys that one work queue holds; more are dropped, and the controller resyncs everything once the
/// queue has drained.
pub const QUEUE_KEYS_MAX: usize = 200_000;
/// The first pause after a failed reconciliation, doubled for each further one (client-go's item limiter).
pub const RETRY_MS_MIN: u64 = 5;
/// The longest pause after failed reconciliations.
pub const RETRY_MS_MAX: u64 = 1_000_000;
/// How long an own write may stay unseen before the controller acts nevertheless (client-go's ExpectationsTimeout).
pub const EXPECTATION_S_MAX: u64 = 300;
/// A write that was given up may still be on its way to the store's log for this long.
pub const UNCERTAIN_MS_MAX: u64 = 3_000;
/// When a controller's cache is behind its own writes it retries after this long, if no event comes first.
pub const CATCH_UP_RETRY_MS: u64 = 500;
/// A longer delay of a key counts as this one (a year): clocks do not reach as far as users' numbers.
pub const DELAY_S_MAX: u64 = 31_536_000;
/// A key that has created objects in this number of reconciliations is looked up past the cache before the next one.
pub const CREATIONS_UNCONFIRMED_MAX: u32 = 2;
/// After this number in a row a key waits before it is worked on again, twice as long each time, ...
pub const CREATIONS_FREE_MAX: u32 = 10;
/// ... but no longer than this.
pub const CREATIONS_PAUSE_MS_MAX: u64 = 1_000;
/// A row ends when the key has created nothing for this long.
pub const CREATIONS_CALM_S: u64 = 60;
/// Keys whose creations are counted; beyond it the counts begin anew.
pub const CREATIONS_KEYS_MAX: usize = 50_000;
/// A leading part that has failed lets this number of retry periods pass before it stands for election again, so that
/// another candidate comes first; twice as many each further time, ...
pub const RESTART_RETRY_PERIODS: u32 = 3;
/// ... but no longer than this.
pub const RESTART_MS_MAX: u64 = 60_000;
/// A part that has gone on for this long since it failed is healthy again.
pub const RESTART_CALM_S: u64 = 300;
/// The controllers that count pods handle the pods' changes within this time together.
pub const GATHER_MS: u64 = 100;
/// The objects or keys that one loop of a controller handles before it yields to the other controllers.
pub const UNYIELDING_STEPS_MAX: usize = 128;
