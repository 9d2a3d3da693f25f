//! Which nodes are dialled when, and what their answers prove. Pure: the caller dials and tells the time.
//!
//! A node is unreachable after three steps, each begun after the one before: a dial of it times out, other nodes answer,
//! and another dial of it times out. A master that is cut off, or was a moment ago, never sees that order. A late
//! answer to either dial undoes the steps.

use std::{collections::BTreeMap, net::SocketAddr, time::Duration};

use k8s_openapi::jiff::Timestamp;
use keelstone_env::Backoff;
use tokio::time::Instant;

use crate::constants::{
    PROBE_BACKOFF_DOUBLINGS_MAX, PROBE_INTERVAL_LARGE_MS, PROBE_SMALL_CLUSTER_NODES_MAX, PROBE_WITNESSES_MAX,
    PROBES_MAX,
};

/// What the API says of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Observed {
    /// `None`: the node is not probed.
    pub address: Option<SocketAddr>,
    /// The times of the last renewal of its Lease and of its last status report. Only their change counts.
    pub heartbeat: [Option<Timestamp>; 2],
    /// Whether its condition is in force; `None` if it has none.
    pub condition: Option<bool>,
}

/// A probe that is to be sent, or under way.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Dial {
    pub node: String,
    pub address: SocketAddr,
    /// Whether silence would count against the node.
    pub is_decisive: bool,
    begun: Instant,
}

/// How a dial ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Accepted,
    /// The machine lives, though its agent does not listen.
    Refused,
    Unanswered,
    /// The master could not send the probe, which says nothing about the node.
    Failed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// No dial has been answered, so silence proves nothing: a firewall or NAT may be in the way.
    Unproven {
        misses: u32,
    },
    /// The dial that began `at` was answered.
    Answers {
        at: Instant,
    },
    /// No dial has been answered from the one on that began at `since`.
    Silent {
        since: Instant,
        confirmation: Confirmation,
    },
    Unreachable,
}

/// The state of the dial that follows the answers of other nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Confirmation {
    NotSent,
    Sent,
    Unanswered,
}

struct Probe {
    observed: Observed,
    state: State,
    is_dialling: bool,
    /// The end of the last dial, or a later heartbeat.
    idle_since: Instant,
}

impl Probe {
    /// A dial that is still under way counts too: answers come at once, time-outs only after a while.
    fn is_in_doubt(&self) -> bool {
        match self.state {
            State::Unproven { .. } => false,
            State::Answers { .. } => self.is_dialling,
            State::Silent { .. } | State::Unreachable => self.observed.address.is_some(),
        }
    }

    fn due(&self, interval: Duration) -> Instant {
        self.idle_since
            + match self.state {
                State::Unproven { misses: 0 } => Duration::ZERO,
                State::Unproven { misses } => {
                    Backoff::new(interval, interval * (1 << PROBE_BACKOFF_DOUBLINGS_MAX)).nth(misses - 1)
                }
                _ => interval,
            }
    }
}

/// The probes of all nodes.
pub struct Probes {
    nodes: BTreeMap<String, Probe>,
    /// The pause between two dials of a node in a small cluster.
    interval: Duration,
}

impl Probes {
    pub fn new(interval: Duration) -> Self {
        Self { nodes: BTreeMap::new(), interval }
    }

    pub fn observe(&mut self, node: &str, observed: Observed, now: Instant) {
        let Some(probe) = self.nodes.get_mut(node) else {
            // The finding of an earlier leader stands until the node gives a sign of life.
            let state =
                if observed.condition == Some(true) { State::Unreachable } else { State::Unproven { misses: 0 } };
            self.nodes.insert(node.to_owned(), Probe { observed, state, is_dialling: false, idle_since: now });
            return;
        };
        let has_reported = probe.observed.heartbeat != observed.heartbeat;
        let has_moved = probe.observed.address != observed.address;
        match probe.state {
            // The node lives, whatever dials say. They count again once one is answered.
            State::Silent { .. } | State::Unreachable if has_reported => probe.state = State::Unproven { misses: 0 },
            State::Unreachable => {}
            _ if has_moved => probe.state = State::Unproven { misses: 0 },
            State::Answers { .. } if has_reported => probe.idle_since = now,
            _ => {}
        }
        probe.observed = observed;
    }

    pub fn forget(&mut self, node: &str) {
        self.nodes.remove(node);
    }

    pub fn retain(&mut self, exists: impl Fn(&str) -> bool) {
        self.nodes.retain(|node, _| exists(node));
    }

    pub fn dialled(&mut self, dial: &Dial, outcome: Outcome, now: Instant) {
        let Some(probe) = self.nodes.get_mut(&dial.node) else { return };
        (probe.is_dialling, probe.idle_since) = (false, now);
        if probe.observed.address != Some(dial.address) {
            return;
        }
        probe.state = match (probe.state, outcome) {
            (_, Outcome::Accepted) => State::Answers { at: dial.begun },
            // A machine that has just booted refuses, and runs no pods yet.
            (State::Unreachable, _) => State::Unreachable,
            (_, Outcome::Refused) => State::Answers { at: dial.begun },
            (State::Unproven { misses }, _) => State::Unproven { misses: misses.saturating_add(1) },
            (_, Outcome::Failed) => State::Unproven { misses: 1 },
            (State::Answers { .. }, Outcome::Unanswered) => {
                State::Silent { since: dial.begun, confirmation: Confirmation::NotSent }
            }
            (State::Silent { since, confirmation: Confirmation::Sent }, Outcome::Unanswered) => {
                State::Silent { since, confirmation: Confirmation::Unanswered }
            }
            (silent @ State::Silent { .. }, Outcome::Unanswered) => silent,
        };
    }

    /// The outcome of a dial that [`Probes::dialled`] was told had timed out.
    pub fn answered_late(&mut self, dial: &Dial, outcome: Outcome) {
        let Some(probe) = self.nodes.get_mut(&dial.node) else { return };
        match (probe.state, outcome) {
            _ if probe.observed.address != Some(dial.address) => {}
            (State::Answers { .. }, _) | (State::Unreachable, Outcome::Refused) => {}
            (_, Outcome::Accepted | Outcome::Refused) => probe.state = State::Answers { at: dial.begun },
            (_, Outcome::Unanswered | Outcome::Failed) => {}
        }
    }

    /// Judges the silent nodes and returns the dials to begin now. `counted_from` moves the begin of a silence past an
    /// outage of the API, in which no heartbeat could have shown that a node lives.
    pub fn step(&mut self, now: Instant, counted_from: impl Fn(Instant) -> Instant) -> Vec<Dial> {
        let latest_silence = self.judge(counted_from);
        let interval = match self.nodes.len() > PROBE_SMALL_CLUSTER_NODES_MAX {
            true => Duration::from_millis(PROBE_INTERVAL_LARGE_MS),
            false => self.interval,
        };
        let room = PROBES_MAX.saturating_sub(self.nodes.values().filter(|probe| probe.is_dialling).count());
        let mut witnesses = 0;
        let mut due = Vec::new();
        for (node, probe) in self.nodes.iter_mut().filter(|(_, probe)| !probe.is_dialling) {
            let Some(address) = probe.observed.address else { continue };
            // `None` sorts first: a verdict waits for these dials.
            let since = match probe.state {
                State::Silent { confirmation: Confirmation::Sent, .. } => None,
                State::Answers { at } if Some(at) <= latest_silence && witnesses < PROBE_WITNESSES_MAX => {
                    witnesses += 1;
                    None
                }
                _ => Some(probe.due(interval)),
            };
            if since <= Some(now) {
                due.push((since, node, address, probe));
            }
        }
        due.sort_by_key(|(since, ..)| *since);
        let begin = |(_, node, address, probe): (_, &String, _, &mut Probe)| {
            probe.is_dialling = true;
            let is_decisive = matches!(probe.state, State::Answers { .. } | State::Silent { .. });
            Dial { node: node.clone(), address, is_decisive, begun: now }
        };
        due.into_iter().take(room).map(begin).collect()
    }

    /// Takes each silent node a step further if enough others have answered since it fell silent. Returns the begin of
    /// the latest silence that still lacks these answers.
    fn judge(&mut self, counted_from: impl Fn(Instant) -> Instant) -> Option<Instant> {
        self.nodes.values().find(|probe| matches!(probe.state, State::Silent { .. }))?;
        let in_doubt = self.nodes.values().filter(|probe| probe.is_in_doubt()).count();
        let answer = |probe: &Probe| match probe.state {
            State::Answers { at } if !probe.is_dialling => Some(at),
            _ => None,
        };
        let mut answers: Vec<Instant> = self.nodes.values().filter_map(answer).collect();
        answers.sort_unstable();
        let mut latest = None;
        for probe in self.nodes.values_mut() {
            let State::Silent { since, confirmation } = probe.state else { continue };
            let since = counted_from(since);
            let answered = answers.len() - answers.partition_point(|at| *at <= since);
            probe.state = match confirmation {
                _ if !are_few(in_doubt, answered) => {
                    latest = latest.max(Some(since));
                    State::Silent { since, confirmation: Confirmation::NotSent }
                }
                Confirmation::Unanswered => State::Unreachable,
                // A dial under way began before the others answered.
                Confirmation::NotSent if probe.is_dialling => probe.state,
                _ => State::Silent { since, confirmation: Confirmation::Sent },
            };
        }
        latest
    }

    /// The nodes whose condition is to be written, and whether each is unreachable.
    pub fn outdated(&self) -> impl Iterator<Item = (&str, bool)> {
        self.nodes.iter().filter_map(|(node, probe)| {
            let unreachable = probe.state == State::Unreachable;
            (probe.observed.condition != unreachable.then_some(true)).then_some((node.as_str(), unreachable))
        })
    }
}

/// Whether at most a third of the nodes are in doubt, or one of two. If more are, the network is the likelier cause.
fn are_few(in_doubt: usize, answered: usize) -> bool {
    answered > 0 && in_doubt <= ((in_doubt + answered) / 3).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::constants::{PROBE_INTERVAL_MS, PROBE_STEP_MS, PROBE_TIMEOUT_MS};

    const RENEWAL_MS: u64 = 10_000;

    /// Nodes that are named by their number, with evenly spread renewals.
    struct Cluster {
        probes: Probes,
        size: u64,
        start: Instant,
        now_ms: u64,
        under_way: Vec<(u64, Dial, Outcome)>,
        dials: u64,
    }

    impl Cluster {
        /// A cluster whose nodes have all been dialled, with the outcomes of `network`.
        fn new(size: u64, network: impl Fn(u64) -> Outcome) -> Self {
            let probes = Probes::new(Duration::from_millis(PROBE_INTERVAL_MS));
            let mut cluster = Self { probes, size, start: Instant::now(), now_ms: 0, under_way: Vec::new(), dials: 0 };
            (0..size).for_each(|node| cluster.renew(node));
            cluster.run(2 * RENEWAL_MS, network, |_| true);
            cluster
        }

        fn renew(&mut self, node: u64) {
            let heartbeat = [Timestamp::from_millisecond(self.now_ms as i64).ok(), None];
            let observed = Observed { address: "192.0.2.1:10250".parse().ok(), heartbeat, condition: None };
            self.probes.observe(&node.to_string(), observed, self.start + Duration::from_millis(self.now_ms));
        }

        /// Returns after how many milliseconds each node was first found unreachable.
        fn run(
            &mut self,
            ms: u64,
            network: impl Fn(u64) -> Outcome,
            renews: impl Fn(u64) -> bool,
        ) -> BTreeMap<u64, u64> {
            let (begin, mut found) = (self.now_ms, BTreeMap::new());
            while self.now_ms < begin + ms {
                self.now_ms += PROBE_STEP_MS;
                let (now_ms, size) = (self.now_ms, self.size);
                let is_due = |node: &u64| (now_ms + node * RENEWAL_MS / size) % RENEWAL_MS < PROBE_STEP_MS;
                (0..size).filter(is_due).filter(|node| renews(*node)).for_each(|node| self.renew(node));
                for (end_ms, dial, outcome) in self.under_way.extract_if(.., |(end_ms, ..)| *end_ms <= now_ms) {
                    self.probes.dialled(&dial, outcome, self.start + Duration::from_millis(end_ms));
                }
                for dial in self.probes.step(self.start + Duration::from_millis(now_ms), |since| since) {
                    let outcome = network(dial.node.parse().unwrap());
                    let takes_ms = if outcome == Outcome::Unanswered { PROBE_TIMEOUT_MS } else { 1 };
                    self.under_way.push((now_ms + takes_ms, dial, outcome));
                    self.dials += 1;
                }
                assert!(self.under_way.len() <= PROBES_MAX);
                for (node, _) in self.probes.outdated() {
                    found.entry(node.parse().unwrap()).or_insert(now_ms - begin);
                }
            }
            found
        }

        fn lose(&mut self, ms: u64, is_dead: impl Fn(u64) -> bool) -> BTreeMap<u64, u64> {
            self.run(
                ms,
                |node| if is_dead(node) { Outcome::Unanswered } else { Outcome::Accepted },
                |node| !is_dead(node),
            )
        }
    }

    fn healthy(size: u64) -> Cluster {
        Cluster::new(size, |_| Outcome::Accepted)
    }

    #[test]
    fn one_dead_node_of_two_or_three_is_found_within_five_seconds() {
        for (size, phase_ms) in
            [2, 3].into_iter().flat_map(|size| (0..40).map(move |step| (size, step * PROBE_STEP_MS)))
        {
            let mut cluster = healthy(size);
            cluster.lose(phase_ms, |_| false);
            assert_eq!(
                cluster.lose(5_000, |node| node == 1).into_keys().collect::<Vec<_>>(),
                [1],
                "{size}, {phase_ms}"
            );
        }
    }

    #[test]
    fn a_large_cluster_costs_one_dial_a_renewal_and_finds_its_dead_within_six_seconds() {
        let mut cluster = healthy(5_000);
        cluster.dials = 0;
        cluster.lose(RENEWAL_MS, |_| false);
        assert!(cluster.dials <= 5_000, "{}", cluster.dials);
        let mut times: Vec<u64> = cluster.lose(RENEWAL_MS, |node| node % 125 == 0).into_values().collect();
        times.sort_unstable();
        assert!(times.len() == 40 && times[20] < 6_000, "{times:?}");
    }

    #[test]
    fn nothing_is_found_while_more_than_a_third_are_silent() {
        for (size, dead) in [(1, 1), (2, 2), (3, 2), (9, 4), (1_000, 500)] {
            assert_eq!(
                healthy(size).lose(40_000, |node| node * dead % size < dead),
                BTreeMap::new(),
                "{dead} of {size}"
            );
        }
        assert_eq!(healthy(9).lose(10_000, |node| node < 3).len(), 3);
    }

    #[test]
    fn a_master_that_is_cut_off_finds_nothing_then_or_afterwards() {
        for (size, steps) in [2, 3, 10].into_iter().flat_map(|size| (1..60).map(move |steps| (size, steps))) {
            let mut cluster = healthy(size);
            cluster.lose(steps % 7 * PROBE_STEP_MS, |_| false);
            let during = cluster.lose(steps * PROBE_STEP_MS, |_| true);
            assert!(during.is_empty() && cluster.lose(10_000, |_| false).is_empty(), "{size} nodes, {steps} steps");
        }
    }

    #[test]
    fn a_refusal_or_a_failure_of_the_master_is_no_silence() {
        for outcome in [Outcome::Refused, Outcome::Failed] {
            let network = |node| if node == 0 { outcome } else { Outcome::Accepted };
            assert_eq!(healthy(3).run(40_000, network, |node| node != 0), BTreeMap::new());
        }
    }

    #[test]
    fn silence_counts_only_from_a_node_that_has_answered_since_its_last_heartbeat_in_doubt() {
        let firewall = |node| if node == 0 { Outcome::Unanswered } else { Outcome::Accepted };
        assert_eq!(Cluster::new(3, firewall).lose(40_000, |node| node == 0), BTreeMap::new());
        let mut cluster = healthy(3);
        cluster.run(RENEWAL_MS, firewall, |_| true);
        assert_eq!(cluster.run(60_000, firewall, |_| true), BTreeMap::new());
    }

    #[test]
    fn an_unreachable_node_is_back_when_its_agent_is() {
        let mut cluster = healthy(3);
        assert_eq!(cluster.lose(6_000, |node| node == 0).len(), 1);
        cluster.run(6_000, |_| Outcome::Refused, |node| node != 0);
        assert_eq!(cluster.probes.outdated().collect::<Vec<_>>(), [("0", true)]);
        cluster.run(2_500, |_| Outcome::Accepted, |node| node != 0);
        assert_eq!(cluster.probes.outdated().count(), 0);
    }
}
