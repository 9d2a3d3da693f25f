//! The workloads of clients on the store. A workload is one file: clients that act and record, and the invariants of
//! their observations. To add one, write the file and add it to [`all`].

mod append;
mod bank;
mod calls;
mod elections;
mod leases;
mod locks;
mod looks;
mod mutexes;
mod past;
mod registers;
mod retained;
mod sets;
mod users;
mod watches;

use std::{sync::Arc, time::Duration};

use keelstone_checkers::{Event, Outcome, Violation};
use keelstone_env::{ChannelOptions, Env, Random};
use keelstone_etcd_api::pb::{self, AuthenticateRequest, auth_client::AuthClient};
use keelstone_store_client::{GrpcKv, GrpcKvOptions, KvError, User};
use keelstone_world::SeededRandom;
pub use leases::keep_alive;
pub use looks::Looks;
use tokio::task::JoinHandle;
use tonic::{Request, transport::Channel};

use crate::{
    constants::{LULL_PERIOD, STORE_CLIENT_PORT},
    effort::Effort,
    plan::{Knobs, Plan},
    simulation::Shared,
};

/// Every key is in `FIRST_KEY..`, which etcd spells with an end of the same bytes.
pub const FIRST_KEY: &str = "\0";

pub trait Workload {
    fn name(&self) -> &'static str;

    /// Whether it has something to do with these settings.
    fn suits(&self, _knobs: &Knobs) -> bool {
        true
    }

    /// Starts the clients; the load has ended when all tasks have.
    fn start(&self, clients: &Clients) -> Vec<JoinHandle<()>>;

    /// The operations on single keys, for other people's checkers.
    fn history(&self) -> keelstone_checkers::History {
        Default::default()
    }

    /// Checks the invariants that must hold whatever happened, without a log.
    ///
    /// # Errors
    /// The invariant that does not hold.
    fn check(&self) -> Result<(), Violation>;

    /// Once the faults are over and all rest: what has not been told of yet, of all up to this revision. Asked again until
    /// it is nothing, or time is up.
    fn unsettled(&self, _clients: &Clients, _revision: i64) -> Option<String> {
        None
    }

    /// Checks the invariants that must hold of the log that was read at the end.
    ///
    /// # Errors
    /// The invariant that does not hold.
    fn check_log(&self, _log: &[Event]) -> Result<(), Violation> {
        Ok(())
    }
}

/// Every workload; the first one says the most and always runs.
pub fn all() -> Vec<Box<dyn Workload>> {
    vec![
        Box::<registers::Registers>::default(),
        Box::<watches::Watches>::default(),
        Box::<append::Append>::default(),
        Box::<sets::Sets>::default(),
        Box::<bank::Bank>::default(),
        Box::<leases::Leases>::default(),
        Box::<locks::Locks>::default(),
        Box::<past::Past>::default(),
        Box::<mutexes::Mutexes>::default(),
        Box::<elections::Elections>::default(),
        Box::<users::Users>::default(),
        Box::<retained::Retained>::default(),
    ]
}

/// The context that the clients of all workloads share.
#[derive(Clone)]
pub struct Clients {
    pub plan: Arc<Plan>,
    pub env: Env,
    pub names: Vec<String>,
    pub shared: Shared,
    pub effort: Effort,
    pub looks: Looks,
}

/// A read of everything.
pub fn all_keys() -> pb::RangeRequest {
    pb::RangeRequest { key: FIRST_KEY.into(), range_end: FIRST_KEY.into(), ..Default::default() }
}

impl Clients {
    /// A client of all members that begins with the one of this index.
    pub fn kv(&self, first: u64) -> GrpcKv {
        self.kv_as(self.user(), first)
    }

    /// The same for a user of its own.
    pub fn kv_as(&self, user: Option<User>, first: u64) -> GrpcKv {
        let mut endpoints: Vec<String> = self.names.iter().map(|name| format!("{name}:{STORE_CLIENT_PORT}")).collect();
        endpoints.rotate_left(first as usize % self.names.len());
        self.connect(user, endpoints)
    }

    /// A client of this member alone.
    pub fn kv_of(&self, name: &str) -> GrpcKv {
        self.connect(self.user(), vec![format!("{name}:{STORE_CLIENT_PORT}")])
    }

    /// Clients are as patient as the hardware needs.
    fn connect(&self, user: Option<User>, endpoints: Vec<String>) -> GrpcKv {
        let mut options = GrpcKvOptions { user, ..GrpcKvOptions::new(endpoints) };
        options.request_timeout += self.plan.knobs.hardware.write_time();
        GrpcKv::new(&self.env, options).expect("valid endpoints")
    }

    /// The user that the clients act as, where the store has users.
    fn user(&self) -> Option<User> {
        self.plan.workloads.iter().any(|name| name == users::NAME).then(users::root)
    }

    /// A request for a service that [`GrpcKv`] does not have, with a token where the store has users.
    pub async fn signed<T>(&self, channel: &Channel, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if let Some(User { name, password }) = self.user() {
            let answer = AuthClient::new(channel.clone()).authenticate(AuthenticateRequest { name, password }).await;
            // Without one the request is refused, unless users do not count yet.
            if let Some(token) = answer.ok().and_then(|answer| answer.into_inner().token.parse().ok()) {
                request.metadata_mut().insert("token", token);
            }
        }
        request
    }

    /// A connection to this member, for services that [`GrpcKv`] does not have.
    pub fn channel(&self, name: &str) -> Channel {
        let address = format!("{name}:{STORE_CLIENT_PORT}");
        keelstone_env::channel(&self.env, &address, ChannelOptions::default()).expect("a valid address")
    }

    /// Randomness for one purpose.
    pub fn random(&self, name: &str) -> SeededRandom {
        SeededRandom::derive(self.plan.seed, name)
    }

    /// Pauses before the next operation.
    pub async fn think(&self, random: &SeededRandom, ms_max: u64) {
        tokio::time::sleep(Duration::from_millis(random.below(ms_max) * self.plan.knobs.think_factor)).await;
        if let Some(left) = self.lull_left() {
            tokio::time::sleep(left).await;
        }
    }

    /// All clients rest.
    pub fn in_lull(&self) -> bool {
        self.lull_left().is_some()
    }

    /// A lull is the end of each period.
    fn lull_left(&self) -> Option<Duration> {
        let lull = Duration::from_millis(self.plan.knobs.lull_ms);
        let into_ms = turmoil::sim_elapsed().unwrap_or_default().as_millis() % LULL_PERIOD.as_millis();
        let left = LULL_PERIOD - Duration::from_millis(into_ms as u64);
        (left <= lull).then_some(left)
    }
}

/// The outcome of a write that ended with this error.
fn judge(error: &KvError) -> Outcome {
    if error.outcome_unknown() {
        Outcome::Unknown { error: error.to_string() }
    } else {
        Outcome::Failed { error: error.to_string() }
    }
}
