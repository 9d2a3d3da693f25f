//! One row on one store: start, preparation, measurement, healing, and the check of the history.

use std::{
    path::Path,
    sync::{Arc, OnceLock},
    time::Duration,
};

use futures::future::try_join_all;
use keelstone_chaos_bed::{Bed, BedOptions, Work};
use keelstone_chaos_store::{
    Class, Cluster, Line, Recorder,
    constants::{CALL_TIME_MAX, HEAL_TIME_MAX, POLL, READY_TIME_MAX},
    history_file,
    record::NEMESIS,
    record_ending,
    target::Target,
    workloads,
};
use keelstone_workloads::requests::{get, guarded, put, revision};
use serde_json::json;
use tokio::{
    task::JoinSet,
    time::{Instant, sleep, timeout},
};

use super::{
    clients::{self, Clients, VALUE_BYTES, WORKLOAD},
    faults,
    figures::{Figures, Verdict},
    members::{Members, NAMES, log, others},
    rows::{Condition, Row, Who, parameter},
    target::RowTarget,
};
use crate::{
    failure::{Failure, Outcome},
    store_run,
};

const ALL: [usize; 3] = [0, 1, 2];
/// Each member gets a write and a read so often.
const PERIOD: Duration = Duration::from_millis(200);
const PATIENT_CALL_TIME_MAX: Duration = Duration::from_secs(60);
const WARM_UP: Duration = Duration::from_secs(2);
const LARGE_VALUE_BYTES: usize = 1_000_000;
const LARGE_VALUE_PERIOD: Duration = Duration::from_secs(4);
const BACKLOG_VALUES_PER_MB: u32 = 10;
const BACKLOG_VALUE_BYTES: usize = 100_000;
/// Keelstone flushes its state and purges its log after 64 MiB of commands.
const PURGE_AFTER_BYTES: usize = 64 << 20;
const PURGE_TIME: Duration = Duration::from_secs(3);
const SLOW_SPELL: [Condition; 2] = [Condition::SyncMs(1_000, Who::All), Condition::RoundTripMs(300)];
const SLOW_SPELL_TIME: Duration = Duration::from_secs(15);
const REST_AFTER_SPELL: Duration = Duration::from_secs(60);
/// The period of the load during the slow spell and the rest after it.
const LIGHT_PERIOD: Duration = Duration::from_secs(1);

struct Trial {
    row: Row,
    target: Arc<RowTarget>,
    members: Arc<Members>,
    clients: Arc<Clients>,
}

/// Leaves figures, history, report and logs in `directory`.
pub async fn run(row: Row, store: Arc<dyn Target>, work: &Work, directory: &Path) -> Outcome<()> {
    store_run::announce(directory, format!("{}: {}", store.name(), row.name()), store.name())?;
    // The pages of a tmpfs would count as the member's memory.
    if parameter!(row, MemoryMib).is_none() {
        work.keep_in_memory()?;
    }
    // Links and disks that pass through this process cost CPU, so a row gets only those that it needs.
    let options = BedOptions {
        own_disks: row.has(Condition::FullDisks),
        slow_links: row.has_slow_links(),
        faulty_disks: row.has_slow_disks(),
        clocks: false,
    };
    let bed = Bed::make(work.path(), directory, &NAMES.map(str::to_owned), &[], options)?;
    bed.connect_clients_directly()?;
    let target = Arc::new(RowTarget::new(store, row, work)?);
    let cluster = Cluster::new(bed, target.clone());
    let patience = if row.has(Condition::PatientClients) { PATIENT_CALL_TIME_MAX } else { CALL_TIME_MAX };
    let clients = Arc::new(Clients::new(&cluster, Recorder::create(&history_file(directory))?, patience)?);
    cluster.form()?;
    let trial = Trial { row, target, members: Arc::new(Members::new(cluster)), clients };
    let (members, clock) = (&trial.members, &trial.clients.recorder);
    let ended = tokio::select! {
        ended = trial.run(directory) => ended,
        Err(failure) = try_join_all(ALL.map(|member| members.supervise(member, clock))) => Err(failure),
        Err(failure) = try_join_all(ALL.map(|member| members.observe(member, clock))) => Err(failure),
    };
    // A cgroup can be removed only when it is empty.
    try_join_all(members.hosts().map(|host| host.kill())).await?;
    ended
}

impl Trial {
    async fn run(&self, directory: &Path) -> Outcome<()> {
        let ready = self.members.cluster.wait_ready(READY_TIME_MAX).await;
        ready.map_err(|failure| Failure::impossible(format!("the cluster does not start: {}", failure.text())))?;
        self.unmeasured_load(PERIOD, WARM_UP).await;
        if self.row.has(Condition::AfterSlowSpell) {
            self.slow_spell().await?;
        }
        let behind = match parameter!(self.row, BacklogMb) {
            Some(mb) => Some(self.leave_follower_behind(mb).await?),
            None => None,
        };
        let mut figures = self.measure(behind).await?;
        // Saved twice, so that the figures remain if the check cannot be made.
        figures.save(directory)?;
        figures.verdict = self.check(directory).await?;
        figures.save(directory)
    }

    fn log(&self, event: &str) {
        log(&self.clients.recorder, event);
    }

    async fn unmeasured_load(&self, period: Duration, time: Duration) {
        let begun = Instant::now();
        self.clients.load(&ALL, period, VALUE_BYTES, || begun.elapsed() >= time).await;
    }

    async fn slow_spell(&self) -> Outcome<()> {
        self.log("the slow spell begins");
        SLOW_SPELL.into_iter().try_for_each(|condition| faults::impose(&self.members, condition))?;
        let spell = async {
            sleep(SLOW_SPELL_TIME).await;
            self.log("the slow spell ends");
            faults::heal(&self.members).await
        };
        tokio::join!(spell, self.unmeasured_load(LIGHT_PERIOD, SLOW_SPELL_TIME + REST_AFTER_SPELL)).0
    }

    /// Kills a follower and writes `mb` without it. Returns the follower and the revision that it must reach.
    async fn leave_follower_behind(&self, mb: u32) -> Outcome<(usize, i64)> {
        let (leader, follower) = (self.members.leader(), self.members.follower());
        self.members.kill(follower)?;
        let failed = |what: &str| Failure::impossible(format!("the backlog cannot be {what}; see logs/"));
        for _ in 0..mb * BACKLOG_VALUES_PER_MB {
            let write = self.clients.clone().write(leader, BACKLOG_VALUE_BYTES).await;
            write.acknowledged_us.ok_or_else(|| failed("written"))?;
        }
        let mut client = self.members.cluster.observer_of(NAMES[leader])?;
        if self.row.has(Condition::Snapshot) {
            // Its guard fails, so it fills the log and leaves the state as it is.
            let filler = guarded([("absent", 1)], [put("absent", "0".repeat(LARGE_VALUE_BYTES))]);
            for _ in 0..PURGE_AFTER_BYTES.div_ceil(LARGE_VALUE_BYTES) {
                client.txn(filler.clone()).await.ok().ok_or_else(|| failed("purged"))?;
            }
            sleep(PURGE_TIME).await;
        }
        let answer = client.range(get("absent")).await;
        Ok((follower, revision(&answer.ok().ok_or_else(|| failed("read"))?.header)))
    }

    /// The time that a follower needs from its start to `wanted`; `None` if the row ends first.
    async fn catch_up(&self, follower: usize, wanted: i64) -> Outcome<Option<Duration>> {
        let (begun, mut client) = (Instant::now(), self.members.cluster.observer_of(NAMES[follower])?);
        self.members.restart(follower).await?;
        let mut reached = 0;
        let waiting = async {
            while reached < wanted {
                sleep(2 * POLL).await;
                reached = client.status().await.ok().map_or(reached, |status| revision(&status.header));
            }
        };
        let took = timeout(self.row.length_max(), waiting).await.ok().map(|()| begun.elapsed());
        self.log(&format!("{} has reached revision {reached} of {wanted}", NAMES[follower]));
        Ok(took)
    }

    async fn measure(&self, behind: Option<(usize, i64)>) -> Outcome<Figures> {
        let (row, members, clients) = (self.row, &self.members, &self.clients);
        row.0.iter().try_for_each(|condition| faults::impose(members, *condition))?;
        self.log("the measurement begins");
        let (begun, start_us, elections) = (Instant::now(), clients.recorder.now_us(), members.elections());
        let mut playing: JoinSet<_> =
            row.0.iter().map(|condition| faults::play(members.clone(), clients.clone(), *condition)).collect();
        let caught_up = OnceLock::new();
        let catching_up = async {
            let took = match behind {
                Some((follower, wanted)) => self.catch_up(follower, wanted).await,
                None => Ok(None),
            };
            caught_up.get_or_init(|| ());
            took
        };
        let is_over = || begun.elapsed() >= row.length() && caught_up.get().is_some();
        let served = behind.map_or(ALL.to_vec(), |(follower, _)| others(follower));
        let period = parameter!(row, WriteEveryS).map_or(PERIOD, Duration::from_secs);
        let bytes = parameter!(row, ValueKb).map_or(VALUE_BYTES, |kb| 1_000 * kb);
        let large = async {
            match row.has(Condition::LargeValues) {
                true => clients.load(&[members.leader()], LARGE_VALUE_PERIOD, LARGE_VALUE_BYTES, is_over).await,
                false => Vec::new(),
            }
        };
        // The conditions last until the last write has ended.
        let (ordinary, large, took) = tokio::join!(clients.load(&served, period, bytes, is_over), large, catching_up);
        self.log("the measurement ends");
        playing.abort_all();
        let mut failovers = Vec::new();
        while let Some(played) = playing.join_next().await {
            match played {
                Ok(times) => failovers.extend(times?),
                Err(error) if error.is_cancelled() => {}
                Err(error) => return Err(Failure::impossible(format!("a condition failed: {error}"))),
            }
        }
        clients.recorder.add(Line {
            source: NEMESIS.into(),
            client: 0,
            host: String::new(),
            start_us,
            end_us: clients.recorder.now_us(),
            kind: row.slug(),
            class: Class::Info,
            writes: false,
            what: json!({"told": row.name()}),
        });
        Ok(Figures {
            elections: members.elections() - elections,
            exits: members.exits(),
            catch_up_s: took?.map(|took| took.as_secs_f64()),
            failovers_ms: failovers.iter().map(|took| took.as_millis() as u64).collect(),
            ..Figures::of(&[ordinary, large].concat())
        })
    }

    /// Heals the cluster, reads the log of every member, and judges the history.
    async fn check(&self, directory: &Path) -> Outcome<Verdict> {
        let (cluster, recorder) = (&self.members.cluster, &self.clients.recorder);
        faults::heal(&self.members).await?;
        self.target.lift_memory_limits()?;
        self.clients.settle().await;
        let recovered = async {
            cluster.wait_ready(HEAL_TIME_MAX).await?;
            record_ending(cluster, recorder, clients::event).await
        };
        let (recovered, lines) = (recovered.await, recorder.lines()?);
        if let Err(Failure::Broken(why)) = &recovered {
            self.log(why);
            return Ok(Verdict::NoRecovery);
        }
        recovered?;
        match store_run::tell(&lines, &workloads::named(workloads::all(), &[WORKLOAD.into()])?, directory) {
            Ok(()) => Ok(Verdict::Held),
            Err(Failure::Broken(_)) => Ok(Verdict::Violated),
            Err(failure) => Err(failure),
        }
    }
}
