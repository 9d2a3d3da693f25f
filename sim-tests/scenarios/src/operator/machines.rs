//! The hosts as their operator sees them: each has a unit that is started again whenever it ends, and runs commands.

use std::{cell::RefCell, collections::BTreeMap, path::Path, rc::Rc, sync::Arc, time::Duration};

use futures::{channel::oneshot, future::LocalBoxFuture};
use keelstone_checkers::{
    Violation,
    lineage::{Cluster, History, Inherits},
};
use keelstone_env::{Disk, Env};
use keelstone_store_server::{StoreConfig, StoreServer};
use keelstone_world::{Host, SimDisk};

use super::OUTSIDER;
use crate::{
    clock::moment_us,
    constants::{RESTART_PAUSE, STORE_PEER_PORT, TICK},
    faults,
    member::{self, Members},
    plan::Plan,
    simulation::{Shared, Wish},
};

/// Holds a member's log and its state.
pub const DATA: &str = "/data";
/// A master's record of its membership, on another disk than its data.
pub const RECORD: &str = "/pki/member";
const COMMAND_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// A refusal names its cause or the next step by one of these. A broken invariant of the log has none of them.
const REASONS: &[&str] = &[
    "replace",
    "be added",
    "add it",
    "add this",
    "removed",
    "empty directory",
    "restore",
    "answers at",
    "holds the data",
];

/// The flags of a unit.
#[derive(Clone, Debug, Default)]
pub struct Flags {
    pub name: String,
    /// `--initial-cluster`
    pub founders: Vec<String>,
    /// `--initial-cluster-state new`
    pub is_new: bool,
    /// `--masters`, where the members are masters.
    pub masters: Vec<String>,
    /// The unit belongs to another cluster, whose only member runs on [`OUTSIDER`].
    pub is_foreign: bool,
}

type Command = Box<dyn FnOnce(Env) -> LocalBoxFuture<'static, ()>>;

#[derive(Default)]
struct Machine {
    flags: Flags,
    is_enabled: bool,
    /// The operator has given its member a reason to end.
    may_refuse: bool,
    /// Why its member has ended since the operator started it.
    refusal: Option<String>,
    /// The operator wants its member to begin a cluster.
    is_founder: bool,
    command: Option<Command>,
}

#[derive(Clone)]
pub struct Machines {
    pub plan: Arc<Plan>,
    pub members: Members,
    pub shared: Shared,
    pub history: Rc<RefCell<History>>,
    hosts: BTreeMap<String, Host>,
    machines: Rc<RefCell<BTreeMap<String, Machine>>>,
    /// What the next cluster must have of the present one.
    inherits: Rc<RefCell<Inherits>>,
}

impl Machines {
    pub fn new(plan: &Arc<Plan>, hosts: &BTreeMap<String, Host>, shared: &Shared) -> Self {
        Self {
            plan: Arc::clone(plan),
            members: Members::default(),
            shared: shared.clone(),
            history: Rc::default(),
            hosts: hosts.clone(),
            machines: Rc::default(),
            inherits: Rc::default(),
        }
    }

    /// Ends the host's processes, and starts its unit with `flags`.
    pub async fn start(&self, host: &str, flags: Flags) {
        tracing::info!(host, ?flags, "the operator starts a unit");
        self.stop(host).await;
        self.with(host, |machine| (machine.flags, machine.is_enabled, machine.refusal) = (flags, true, None));
        self.restart(host).await;
    }

    /// Ends the host's processes, and keeps its unit from starting again.
    pub async fn stop(&self, host: &str) {
        if self.with(host, |machine| std::mem::take(&mut machine.is_enabled)) {
            tracing::info!(host, "the operator stops a unit");
            self.restart(host).await;
        }
    }

    async fn restart(&self, host: &str) {
        self.shared.wish(Wish::Restart { host: host.to_owned(), after: Duration::ZERO });
        tokio::time::sleep(3 * TICK).await;
    }

    /// Runs `work` on a host, beside its member if that is enabled. `None` if a fault has ended it.
    pub async fn command<T: 'static>(&self, host: &str, work: impl AsyncFnOnce(Env) -> T + 'static) -> Option<T> {
        let (done, result) = oneshot::channel();
        // The operator may have given up waiting.
        let command: Command = Box::new(move |env| Box::pin(async move { drop(done.send(work(env).await)) }));
        self.with(host, |machine| machine.command = Some(command));
        let result = result.await.ok();
        if !self.is_enabled(host) {
            // The command's tasks and locks end with its process.
            self.restart(host).await;
        }
        result
    }

    pub fn disk(&self, host: &str) -> &SimDisk {
        &self.hosts[host].disk
    }

    pub fn flags(&self, host: &str) -> Flags {
        self.with(host, |machine| machine.flags.clone())
    }

    pub fn is_enabled(&self, host: &str) -> bool {
        self.with(host, |machine| machine.is_enabled)
    }

    /// From now on the host's member may end, if it names a reason.
    pub fn allow_refusal(&self, host: &str) {
        self.with(host, |machine| machine.may_refuse = true);
    }

    pub fn refusal(&self, host: &str) -> Option<String> {
        self.with(host, |machine| machine.refusal.clone())
    }

    /// The host's member is to begin the next cluster, alone or with others.
    pub fn expect_founder(&self, host: &str) {
        self.with(host, |machine| (machine.is_founder, machine.may_refuse, machine.refusal) = (true, false, None));
    }

    /// The host has an ordinary member: it neither ends nor begins a cluster.
    pub fn expect_member(&self, host: &str) {
        self.with(host, |machine| (machine.is_founder, machine.may_refuse) = (false, false));
    }

    pub fn expect_inheritance(&self, inherits: Inherits) {
        self.inherits.replace(inherits);
    }

    /// The id of the cluster that the operator has begun last.
    pub fn cluster_id(&self) -> Option<u64> {
        self.history.borrow().clusters.last().map(|cluster| cluster.id)
    }

    /// The configuration of `keelstone store`, or of a master's member, with these flags.
    pub fn config(&self, flags: &Flags) -> StoreConfig {
        let mut config = member::config(&flags.name, &flags.founders, &self.plan.knobs);
        config.bootstrap = flags.is_new;
        if flags.is_foreign {
            config.initial_cluster.iter_mut().for_each(|member| member.peer_url = member::peer_url(OUTSIDER));
        } else if self.plan.knobs.as_masters > 0 {
            config.witnesses = flags.masters.iter().map(|host| format!("{host}:{STORE_PEER_PORT}")).collect();
            config.member_record = Some(RECORD.into());
        }
        config
    }

    /// The software of a host.
    pub async fn serve(self, name: &'static str) -> turmoil::Result {
        let host = self.hosts[name].clone();
        let timing = host.clone();
        tokio::spawn(async move { timing.keep_time(TICK).await });
        self.with(name, |machine| machine.command = None);
        if !self.is_enabled(name) {
            return self.run_commands(&host).await;
        }
        let ended = self.run_member(&host).await;
        self.ended(name, ended.err().map_or_else(|| "it ended by itself".to_owned(), |error| error.to_string()));
        std::future::pending().await
    }

    async fn run_member(&self, host: &Host) -> turmoil::Result {
        let (env, config) = (host.env(), self.config(&self.flags(&host.name)));
        Path::new(RECORD).parent().map_or(Ok(()), |folder| host.disk.create_dir_all(folder))?;
        let (state, engine) = member::open_state(&env, &config, &self.plan.knobs).await?;
        let store = StoreServer::start(env, config, engine).await?;
        self.started(&host.name, store.cluster_id());
        state.discard_damaged().await;
        tokio::select! {
            biased;
            ended = self.members.follow(&host.name, &store, &self.shared) => ended,
            ended = self.run_commands(host) => ended,
        }
    }

    async fn run_commands(&self, host: &Host) -> turmoil::Result {
        loop {
            match self.with(&host.name, |machine| machine.command.take()) {
                Some(command) => command(host.env()).await,
                None => tokio::time::sleep(COMMAND_POLL_INTERVAL).await,
            }
        }
    }

    fn started(&self, host: &str, id: u64) {
        let clusters = &mut self.history.borrow_mut().clusters;
        if self.with(host, |machine| machine.is_founder) && clusters.iter().all(|cluster| cluster.id != id) {
            // A founding or a recovery that is repeated loses nothing more.
            clusters.push(Cluster { id, since_us: moment_us(), inherits: self.inherits.take() });
        }
    }

    fn ended(&self, host: &str, error: String) {
        if faults::names_disk(&error) || !self.with(host, |machine| machine.may_refuse) {
            return self.shared.exited(host, &error);
        }
        self.shared.hash(&format!("{host} is refused: {error}"));
        if !REASONS.iter().any(|reason| error.contains(reason)) {
            self.shared.violated(Violation::new("refused with a reason", format!("{host} ends with: {error}")));
        }
        self.shared.saw("refusals");
        self.with(host, |machine| machine.refusal = Some(error));
        self.shared.wish(Wish::Restart { host: host.to_owned(), after: RESTART_PAUSE });
    }

    fn with<T>(&self, host: &str, work: impl FnOnce(&mut Machine) -> T) -> T {
        work(self.machines.borrow_mut().entry(host.to_owned()).or_default())
    }
}
