//! The evidence that a member is gone: each voter probes it over a connection of its own, and a quorum has to agree.
//!
//! ```text
//! a -> c: describe (refused)      a -> b: probe c      b -> c: describe (refused)      b -> a: c refuses
//! ```
//!
//! A fault between two members leaves the others' probes answered, and so is no evidence.

use std::{collections::BTreeMap, io, time::Duration};

use futures::{StreamExt, stream::FuturesUnordered};
use keelstone_env::{
    Backoff,
    bug::{self, Bug},
};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tonic::Status;

use crate::{
    constants::LATE_ANSWER_TIME_MAX,
    core::Core,
    members::rules,
    model::{Testimony, trace::Event},
    peer::{self, probe_response::Finding},
    transport::{client::Client, convert},
};

/// The first pause before a probe that failed without a refusal is retried: a process that dies resets its connections a
/// moment before or after its port closes. The pause doubles, up to the heartbeat interval.
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(1);
/// A probe's time is slept in so many steps. A pause of this process, in which no answer can be read, uses up only one.
const PROBE_STEPS: u32 = 5;

/// The answers of the voters that agree, by their ids.
pub(crate) type Witnesses = BTreeMap<u64, peer::ProbeResponse>;

impl Core {
    /// Has this member and the other voters probe `member`. Returns the witnesses whose answers `agree`, if they are a
    /// quorum and this member is one of them.
    pub(super) async fn gather_witnesses(
        &self,
        member: u64,
        agrees: impl Fn(&peer::ProbeResponse) -> bool,
    ) -> Option<Witnesses> {
        let (own, membership) = (self.config.id, self.logged_membership());
        let is_quorum = |witnesses: &Witnesses| {
            rules::is_quorum(membership.membership().get_joint_config(), |id| witnesses.contains_key(id))
                || bug::planted(Bug::LoneWitness)
        };
        let asked = membership.voter_ids().filter(|id| ![own, member].contains(id)).chain([own]);
        let mut answers: FuturesUnordered<_> =
            asked.map(|id| async move { (id, self.ask_to_probe(id, member).await) }).collect();
        let mut witnesses = Witnesses::new();
        while !(witnesses.contains_key(&own) && is_quorum(&witnesses)) {
            match answers.next().await? {
                (id, Some(answer)) if agrees(&answer) => drop(witnesses.insert(id, answer)),
                (id, _) if id == own => return None,
                _ => {}
            }
        }
        // Members that ask at the same time must find the same witnesses, or each may take itself for the best candidate.
        let late = async {
            while let Some((id, answer)) = answers.next().await {
                witnesses.extend(answer.filter(&agrees).map(|answer| (id, answer)));
            }
        };
        let _ = timeout(LATE_ANSWER_TIME_MAX, late).await;
        Some(witnesses)
    }

    /// `None` if `witness` does not answer, or runs an older release.
    async fn ask_to_probe(&self, witness: u64, member: u64) -> Option<peer::ProbeResponse> {
        if witness == self.config.id {
            return self.probe(member).await;
        }
        let mut client = self.client_of(witness)?;
        let answer = timeout(2 * self.timing().gone_after(), client.probe(peer::ProbeRequest { member }));
        Some(answer.await.ok()?.ok()?.into_inner())
    }

    /// This member's own finding about `member`; `None` if it knows no such member.
    pub(crate) async fn probe(&self, member: u64) -> Option<peer::ProbeResponse> {
        let client = self.client_of(member)?;
        let finding = tokio::select! {
            biased;
            finding = self.call_until_decided(member, client) => finding,
            finding = self.wait_out_silence(member) => finding,
        };
        let answer = peer::ProbeResponse {
            finding: finding.into(),
            vote: self.own_vote(),
            last_log_id: self.last_log_id().ok()?.as_ref().map(convert::log_id_out),
            may_stand: self.may_stand(),
        };
        self.trace.did(|| Event::Testified(Testimony::of(member, &answer)));
        Some(answer)
    }

    /// Calls `member` until it answers or its port refuses. `Describe` is answered from memory, by every release.
    pub(super) async fn call_until_decided(&self, member: u64, mut client: Client) -> Finding {
        let mut backoff = Backoff::new(RETRY_PAUSE_MIN, self.config.timing.heartbeat);
        loop {
            match client.describe(peer::DescribeRequest::default()).await.map(tonic::Response::into_inner) {
                Ok(found) if (found.cluster_id, found.member_id) == (self.config.cluster_id, member) => {
                    self.peers.contacts.note_answer(member);
                    return Finding::Alive;
                }
                Err(status) if is_refused(&status) => return Finding::Refuses,
                // Another process at the member's address, or a broken connection.
                Ok(_) | Err(_) => sleep(backoff.advance()).await,
            }
        }
    }

    /// Waits for a probe's time, and until the silence is long enough. Any message of `member` meanwhile counts as an answer.
    async fn wait_out_silence(&self, member: u64) -> Finding {
        for _ in 0..PROBE_STEPS {
            sleep(self.timing().probe_time() / PROBE_STEPS).await;
        }
        let since = self.silent_since(member);
        sleep_until(since + self.timing().gone_after()).await;
        if self.silent_since(member) == since { Finding::Silent } else { Finding::Alive }
    }

    /// Followers do not talk to each other, so a leader does not count the time in which it followed another member.
    pub(super) fn silent_since(&self, member: u64) -> Instant {
        let heard = self.peers.contacts.last_heard(member);
        if self.status.borrow().is_leader() {
            self.peers.contacts.last_followed().map_or(heard, |followed| followed.max(heard))
        } else {
            heard
        }
    }
}

/// Whether a call failed because nothing listens at the port.
fn is_refused(status: &Status) -> bool {
    let mut causes = std::iter::successors(std::error::Error::source(status), |cause| cause.source());
    causes.any(|cause| cause.downcast_ref::<io::Error>().is_some_and(|e| e.kind() == io::ErrorKind::ConnectionRefused))
}
