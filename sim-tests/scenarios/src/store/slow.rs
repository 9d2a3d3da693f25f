//! (29) After the faults, on slow hardware: the leader stays while nothing fails, is replaced when it does, and a member
//! that was away catches up. A minute after the hardware has recovered, fail-over is fast again.

use std::time::Duration;

use futures::future::try_join_all;
use keelstone_checkers::Violation;
use keelstone_env::Random;
use keelstone_store_client::{EtcdKv, GrpcKv};
use keelstone_workloads::requests::{delete, get, put};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::{Scenario, cut_off_leader, one_link, quorum, settle::rest};
use crate::{
    constants::LIVENESS_TIME_MAX,
    faults::{Fault, Kind, Others, Process},
    hardware::{CATCH_UP, Hardware, PROGRESS, RECOVERY, RECOVERY_TIME, STEADY},
    member,
    simulation::Wish,
};

const KEY: &str = "slow";
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The bound of a call on healthy hardware.
const CALL_TIME_MAX: Duration = Duration::from_secs(1);
/// Few writes have this pause between them.
const WRITE_PAUSE: Duration = Duration::from_secs(3);
/// Many writes are so many at each member at once.
const WRITES_AT_ONCE: usize = 8;
/// Longer than members remember what they have measured.
const IDLE_TIME: Duration = Duration::from_secs(35);
/// As long as the default election time-out.
const SHORT_PAUSE: Duration = Duration::from_millis(600);
/// A freeze this long does not count as slow hardware.
const LONG_PAUSE: Duration = Duration::from_secs(3);
const LARGE_VALUE_BYTES: usize = 1 << 20;
const BACKLOG_VALUE_BYTES: usize = 256 << 10;
/// On healthy hardware a killed leader is replaced before any time-out could have passed.
const KILLED_REPLACED_WITHIN: Duration = Duration::from_millis(400);

pub async fn check(scenario: &Scenario) -> Result<(), Violation> {
    let knobs = &scenario.clients.plan.knobs;
    let slow = Slow { scenario, hardware: knobs.hardware };
    scenario.set_hardware(knobs.hardware).await;
    slow.calm().await?;
    slow.keeps_its_leader().await?;
    // Each seed has about half of the other checks, which keeps it short.
    if knobs.cut_after > 0 {
        one_link::check(scenario).await?;
        rest(scenario).await?;
        quorum::check(scenario, Others::Away).await?;
    } else {
        slow.survives_a_silent_leader().await?;
    }
    if knobs.cut_after > 0 || knobs.timeouts > 0 {
        rest(scenario).await?;
        cut_off_leader::check(scenario).await?;
    }
    slow.calm().await?;
    // Where clients write seldom, the members have no recent measurements.
    if knobs.think_factor > 1 {
        sleep(IDLE_TIME).await;
    }
    let (killed, _) = slow.replaces_its_leader(Process::Kill).await?;
    slow.catches_up(&killed).await?;
    scenario.set_hardware(Hardware::default()).await;
    if knobs.cut_after > 0 {
        return rest(scenario).await;
    }
    Slow { scenario, hardware: Hardware::default() }.recovers().await
}

struct Slow<'a> {
    scenario: &'a Scenario,
    hardware: Hardware,
}

impl Slow<'_> {
    /// All members serve, and the term has lasted for as long as a write may take.
    async fn calm(&self) -> Result<(), Violation> {
        let bound = self.hardware.stretch(LIVENESS_TIME_MAX);
        let end = Instant::now() + bound;
        loop {
            let term = self.term();
            rest(self.scenario).await?;
            sleep(self.call_time() + self.election_timeout()).await;
            if self.term() == term {
                return Ok(());
            }
            if Instant::now() > end {
                return Err(self.violation(STEADY, format!("no term lasts, {bound:?} after the last fault")));
            }
        }
    }

    /// Few writes, many writes and a large one all succeed at the first attempt, in one term.
    async fn keeps_its_leader(&self) -> Result<(), Violation> {
        let (clients, term) = (&self.scenario.clients, self.term());
        let members: Vec<_> = clients.names.iter().map(|name| (name, clients.kv_of(name))).collect();
        let served = async {
            for (name, kv) in &members {
                sleep(WRITE_PAUSE).await;
                self.serves(name, kv).await?;
            }
            let many = members.iter().flat_map(|(name, kv)| (0..WRITES_AT_ONCE).map(move |_| self.serves(name, kv)));
            try_join_all(many).await?;
            self.takes_a_large_value().await
        };
        let served = served.await;
        self.is_still(term, "while nothing failed")?;
        clients.shared.saw("slow_leader_stayed");
        served
    }

    /// The member takes a write and a linearizable read, each in time.
    async fn serves(&self, name: &str, kv: &GrpcKv) -> Result<(), Violation> {
        let bound = self.call_time();
        let write = timeout(bound, kv.put(put(KEY, name))).await.map(|answer| answer.map(drop));
        let read = timeout(bound, kv.range(get(KEY))).await.map(|answer| answer.map(drop));
        match (write, read) {
            (Ok(Ok(())), Ok(Ok(()))) => Ok(()),
            ends => Err(self.violation(PROGRESS, format!("within {bound:?}, a write and a read at {name}: {ends:?}"))),
        }
    }

    /// The link may need longer for the value than a member lets a call wait, so only its arrival is demanded.
    async fn takes_a_large_value(&self) -> Result<(), Violation> {
        let (leader, _) = self.leader()?;
        let answer = self.scenario.clients.kv_of(&leader).put(put(KEY, "x".repeat(LARGE_VALUE_BYTES))).await;
        self.scenario.clients.shared.hash(&format!("a large value: {answer:?}"));
        let index = self.scenario.members.all()[&leader].status.borrow().last_index;
        self.all_apply(index, self.transfer_time(LARGE_VALUE_BYTES as u64) + self.call_time(), async || Ok(())).await
    }

    /// The leader pauses briefly, freezes, or loses its power.
    async fn survives_a_silent_leader(&self) -> Result<(), Violation> {
        let clients = &self.scenario.clients;
        match clients.random("silent leader").below(3) {
            0 => {
                self.strike(Process::Freeze, &self.leader()?.0);
                sleep(SHORT_PAUSE).await;
                clients.shared.wish(Wish::Heal);
                return self
                    .write_patiently(&clients.names, self.fail_over_time(), "a short pause of the leader")
                    .await;
            }
            1 => self.replaces_its_leader(Process::Freeze).await?,
            _ => self.replaces_its_leader(Process::PowerLoss).await?,
        };
        clients.shared.wish(Wish::Heal);
        sleep(POLL_INTERVAL).await;
        Ok(())
    }

    /// Strikes the leader until the next healing. Returns its name, and the time until another one led.
    async fn replaces_its_leader(&self, kind: Process) -> Result<(String, Duration), Violation> {
        let ((leader, term), begun, bound) = (self.leader()?, Instant::now(), self.fail_over_time());
        let after = format!("`{} {leader}`", Kind::Process(kind).name());
        self.strike(kind, &leader);
        while !self.leader().is_ok_and(|(_, new)| new > term) {
            if begun.elapsed() > bound {
                let story = format!("no leader {bound:?} after {after}; the term went from {term} to {}", self.term());
                return Err(self.violation(self.hardware.invariant(RECOVERY), story));
            }
            sleep(POLL_INTERVAL / 10).await;
        }
        let elected = begun.elapsed();
        tracing::info!(?kind, ?elected, ?bound, "the leader is replaced");
        let others: Vec<_> = self.scenario.clients.names.iter().filter(|name| **name != leader).cloned().collect();
        self.write_patiently(&others, bound.saturating_sub(elected) + self.call_time(), &after).await?;
        self.scenario.clients.shared.saw("leader_replaced");
        Ok((leader, elected))
    }

    /// The member that is down misses a backlog and returns. The others serve meanwhile, and keep their leader.
    async fn catches_up(&self, member: &str) -> Result<(), Violation> {
        let clients = &self.scenario.clients;
        let bytes = clients.plan.knobs.backlog_kib << 10;
        let keys: Vec<_> = (0..bytes / BACKLOG_VALUE_BYTES as u64).map(|i| format!("backlog/{i}")).collect();
        // Writing it over the thin link would only double the time.
        self.scenario.set_hardware(Hardware { link_kbit_s: 0, ..self.hardware }).await;
        let (leader, term) = self.leader()?;
        let kv = clients.kv_of(&leader);
        let failed = |error| self.violation(PROGRESS, format!("while {member} is down, a write ends in: {error}"));
        for keys in keys.chunks(2 * WRITES_AT_ONCE) {
            let writes = keys.iter().map(|key| kv.put(put(key, "x".repeat(BACKLOG_VALUE_BYTES))));
            try_join_all(writes).await.map_err(failed)?;
        }
        // The log is flushed and purged by then, and the other followers have the backlog.
        sleep(WRITE_PAUSE + self.call_time()).await;
        self.scenario.set_hardware(self.hardware).await;
        clients.shared.wish(Wish::Heal);

        // A snapshot has the large value too.
        let bound = self.transfer_time(bytes + LARGE_VALUE_BYTES as u64) + self.hardware.stretch(5 * WRITE_PAUSE);
        let index = self.scenario.members.all()[&leader].status.borrow().last_index;
        let meanwhile = async || {
            sleep(WRITE_PAUSE).await;
            self.serves(&leader, &kv).await
        };
        self.all_apply(index, bound, meanwhile).await?;
        self.is_still(term, &format!("while {member} caught up"))?;
        clients.shared.saw("caught_up");
        try_join_all(keys.iter().map(|key| kv.delete_range(delete(key)))).await.map(drop).map_err(failed)
    }

    /// On hardware that is healthy again, a frozen leader and a killed one are replaced as fast as ever.
    async fn recovers(&self) -> Result<(), Violation> {
        sleep(RECOVERY_TIME).await;
        // The longest silence, and time for votes that are split twice.
        let frozen_replaced_within = self.election_timeout() * 5 / 2;
        for (kind, bound) in [(Process::Freeze, frozen_replaced_within), (Process::Kill, KILLED_REPLACED_WITHIN)] {
            let begun = Instant::now();
            let (leader, elected) = self.replaces_its_leader(kind).await?;
            if elected > bound {
                let kind = Kind::Process(kind).name();
                let story = format!("a new leader took {elected:?} after `{kind} {leader}`; the bound is {bound:?}");
                return Err(self.violation(RECOVERY, story));
            }
            sleep_until(begun + LONG_PAUSE).await;
            self.scenario.clients.shared.wish(Wish::Heal);
            self.calm().await?;
        }
        self.scenario.clients.shared.saw("fail_over_recovered");
        Ok(())
    }

    /// Waits until all members have applied this index.
    async fn all_apply(
        &self,
        index: u64,
        bound: Duration,
        meanwhile: impl AsyncFn() -> Result<(), Violation>,
    ) -> Result<(), Violation> {
        let begun = Instant::now();
        loop {
            let mut applied = self.scenario.members.all().into_iter().map(|(name, m)| (name, m.mvcc.applied().index));
            let Some((name, applied)) = applied.find(|(_, applied)| *applied < index) else {
                tracing::info!(took = ?begun.elapsed(), ?bound, "all members have caught up");
                return Ok(());
            };
            if begun.elapsed() > bound {
                return Err(
                    self.violation(CATCH_UP, format!("after {bound:?} {name} has applied {applied} of {index}"))
                );
            }
            meanwhile().await?;
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Tries these members in turn until one takes a write.
    async fn write_patiently(&self, names: &[String], bound: Duration, after: &str) -> Result<(), Violation> {
        let members: Vec<_> = names.iter().map(|name| self.scenario.clients.kv_of(name)).collect();
        let mut last = None;
        let written = async {
            for kv in members.iter().cycle() {
                let Err(error) = kv.put(put(KEY, "")).await else { return };
                last = Some(error);
                sleep(POLL_INTERVAL).await;
            }
        };
        let written = timeout(bound, written).await;
        written.map_err(|_| self.violation(PROGRESS, format!("no write within {bound:?} after {after}: {last:?}")))
    }

    fn strike(&self, kind: Process, host: &str) {
        let (kind, hosts) = (Kind::Process(kind), vec![host.to_owned()]);
        let fault = Fault { at_ms: 0, for_ms: 0, kind, hosts, links: Vec::new(), amount: 0 };
        self.scenario.clients.shared.wish(Wish::Strike(fault));
    }

    /// The leader and its term.
    fn leader(&self) -> Result<(String, u64), Violation> {
        let members = &self.scenario.members;
        let name =
            members.leader().ok_or_else(|| self.violation(STEADY, "the leader is lost without a fault".into()))?;
        let term = members.all()[&name].status.borrow().term;
        Ok((name, term))
    }

    /// The highest term that a member knows.
    fn term(&self) -> u64 {
        self.scenario.members.all().values().map(|member| member.status.borrow().term).max().unwrap_or(0)
    }

    fn is_still(&self, term: u64, when: &str) -> Result<(), Violation> {
        match self.term() {
            now if now == term => Ok(()),
            now => Err(self.violation(STEADY, format!("the term went from {term} to {now} {when}"))),
        }
    }

    fn call_time(&self) -> Duration {
        CALL_TIME_MAX + self.hardware.write_time()
    }

    /// Twice what the link needs.
    fn transfer_time(&self, bytes: u64) -> Duration {
        2 * self.hardware.link().time_for(bytes)
    }

    /// The longest that a member is configured with.
    fn election_timeout(&self) -> Duration {
        let clients = &self.scenario.clients;
        let timeouts = clients.names.iter().map(|name| member::timing(name, &clients.plan.knobs).election_timeout());
        timeouts.max().unwrap_or_default()
    }

    /// A recent short pause may have raised the time-out to [`LONG_PAUSE`].
    fn fail_over_time(&self) -> Duration {
        3 * self.election_timeout().max(LONG_PAUSE) + self.hardware.election_time()
    }

    fn violation(&self, invariant: &'static str, story: String) -> Violation {
        Violation::new(invariant, format!("{story} ({:?})", self.hardware))
    }
}
