//! The simulated world: an [`keelstone_env::Env`] for every host, on turmoil. Disks, wall clocks, randomness and TLS
//! serve the world on madsim too (`sim-tests/interleavings`, `--cfg madsim`), which has hosts and a network of its own.
//!
//! The faults that it can inflict on a host (the fault model is written where faults are chosen, in
//! `sim-tests/scenarios`):
//! - network: links cut, one-way, held, reordered, slow (turmoil), connections reset ([`Connections`]), a limited rate
//!   ([`LinkSpeed`]).
//! - process: crash at any await point; memory is gone, the disk stays.
//! - disk: lost unsynced data, torn writes, [`DiskFaults`], and slow syncs ([`SyncTime`]).
//! - time: tokio's virtual clock, which may run fast ([`Host::keep_time`]); wall clocks ([`SimClock`]).
//!
//! One seed per OS process: task ids and tokio's seeds outlive a simulation in the same process.

#[cfg(not(tokio_unstable))]
compile_error!("build with --cfg tokio_unstable (see .cargo/config.toml; a RUSTFLAGS variable overrides it)");

mod clock;
#[cfg(not(madsim))]
mod connections;
#[cfg(not(madsim))]
mod determinism;
mod disk;
mod event_hash;
#[cfg(not(madsim))]
mod host;
#[cfg(not(madsim))]
mod lan;
#[cfg(not(madsim))]
mod link;
#[cfg(not(madsim))]
mod net;
mod random;
#[cfg(not(madsim))]
mod sync_time;
mod tls;
#[cfg(not(madsim))]
mod x509_tls;

pub use clock::{EPOCH_UNIX_S, SimClock};
#[cfg(not(madsim))]
pub use connections::Connections;
#[cfg(not(madsim))]
pub use determinism::Determinism;
pub use disk::{Damage, DiskFaults, DiskImage, FolderCopy, PowerCut, SimDisk, Strikes};
pub use event_hash::EventHash;
#[cfg(not(madsim))]
pub use host::{Host, OFFLOAD_DELAY_US_MAX};
#[cfg(not(madsim))]
pub use lan::{Lan, Presence};
#[cfg(not(madsim))]
pub use link::LinkSpeed;
pub use random::SeededRandom;
#[cfg(not(madsim))]
pub use sync_time::SyncTime;
pub use tls::{SimTls, simulated_certificate};
