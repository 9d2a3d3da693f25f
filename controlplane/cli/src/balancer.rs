//! A small TCP balancer for one machine: hands each connection to a master whose `/readyz` answers 200; if no master
//! is ready (quorum is lost), to a master that answers at all and so can serve from memory. A master that refuses, or
//! sends nothing while it is asked (frozen), counts as dead. Connections to a master that stays dead, or is not ready
//! while another is, are cut, so that clients come back through a better one. A master of another cluster than most
//! masters gets no connection.

use std::{
    collections::BTreeMap,
    io,
    sync::{
        atomic::{AtomicBool, Ordering},
        Arc, Mutex, PoisonError,
    },
    time::Duration,
};

use keelstone_env::{BoxedIo, ClientTls, Env, TlsConnector};
use tokio::{sync::watch, time::timeout};
use tokio_util::io::InspectReader;

use crate::probe::{self, split};

const CHECK_EVERY_MS: u64 = 200;
/// A check fails when the master has sent nothing for so long, on any connection.
const SILENCE_MS_MAX: u64 = 600;
/// The time for a check of a master that still sends to clients. It is busy, and cutting its connections would only
/// make all their clients list again.
const CHECK_MS_MAX: u64 = 5_000;
/// The number of failed checks in a row that make a master dead; one good check makes it alive.
const CHECK_FAILURES_MAX: u32 = 2;
/// A dead master keeps its connections for so long. A process that has ended has closed them anyway, and one that only
/// stalls under load has `kubectl exec` sessions and writes on them that no client repeats.
const DEAD_GRACE_MS: u64 = 5_000;
const CONNECT_TIMEOUT_MS: u64 = 500;

/// The settings of the balancer.
pub struct BalancerConfig {
    pub listen: String,
    /// `host:port` of each master's API server.
    pub masters: Vec<String>,
    /// The certificate authority, in PEM.
    pub ca: String,
}

/// Runs until the process ends.
///
/// # Errors
/// If the address cannot be listened on, or the authority cannot be read.
pub async fn run(env: Env, config: BalancerConfig) -> io::Result<()> {
    let tls = env.tls().client(&ClientTls { ca: config.ca, identity: None, alpn: vec!["http/1.1".into()] })?;
    let listener = env.net().bind(&config.listen).await?;
    let (sender, all) = watch::channel(config.masters.iter().map(|master| (master.clone(), Health::Dead)).collect());
    let heard: Arc<Heard> = Arc::new(config.masters.iter().map(|master| (master.clone(), false.into())).collect());
    let clusters = Arc::new(Clusters::new(&config.masters));
    for master in &config.masters {
        env.spawn(check_forever(
            env.clone(),
            tls.clone(),
            master.clone(),
            sender.clone(),
            heard.clone(),
            clusters.clone(),
        ));
    }
    let mut turn = 0_usize;
    loop {
        let (io, _) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::info!(%error, "a connection could not be accepted");
                tokio::time::sleep(Duration::from_millis(10)).await;
                continue;
            }
        };
        turn = turn.wrapping_add(1);
        env.spawn(forward(env.clone(), io, all.clone(), heard.clone(), turn));
    }
}

/// The result of a master's last checks; better is greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Health {
    /// Of another cluster.
    Foreign,
    Dead,
    /// The master answers, but is not ready.
    Unready,
    Ready,
}

type Healths = BTreeMap<String, Health>;
/// For each master, whether it has sent a client something since its check last asked.
type Heard = BTreeMap<String, AtomicBool>;

/// The cluster that each master has named last.
struct Clusters(Mutex<BTreeMap<String, Option<String>>>);

impl Clusters {
    fn new(masters: &[String]) -> Self {
        Self(Mutex::new(masters.iter().map(|master| (master.clone(), None)).collect()))
    }

    /// Notes the cluster that `master` names, if it names one; true if most masters are of another.
    fn is_foreign(&self, master: &str, named: Option<&String>) -> bool {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(named) = named {
            all.insert(master.to_owned(), Some(named.clone()));
        }
        let Some(Some(own)) = all.get(master) else { return false };
        let of_most = |uid: &String| all.values().flatten().filter(|other| *other == uid).count() > all.len() / 2;
        all.values().flatten().any(|uid| uid != own && of_most(uid))
    }
}

async fn check_forever(
    env: Env,
    tls: Arc<dyn TlsConnector>,
    master: String,
    all: watch::Sender<Healths>,
    heard: Arc<Heard>,
    clusters: Arc<Clusters>,
) {
    let mut failures = CHECK_FAILURES_MAX;
    loop {
        let check = tokio::select! {
            biased;
            answer = probe::exchange(&env, &*tls, &master, "/readyz", Duration::from_millis(CHECK_MS_MAX)) => answer,
            () = silence(&heard[&master]) => Err(io::ErrorKind::TimedOut.into()),
        };
        failures = if check.as_ref().is_ok_and(|answer| answer.code == 200) { 0 } else { failures.saturating_add(1) };
        let is_foreign = clusters.is_foreign(&master, check.as_ref().ok().and_then(|answer| answer.cluster.as_ref()));
        let now = match (failures < CHECK_FAILURES_MAX, check) {
            _ if is_foreign => Health::Foreign,
            (true, _) => Health::Ready,
            (false, Ok(_)) => Health::Unready,
            (false, Err(_)) => Health::Dead,
        };
        all.send_if_modified(|all| {
            let changed = all.insert(master.clone(), now) != Some(now);
            if changed {
                tracing::info!(%master, health = ?now, "a master's health changed");
            }
            changed
        });
        tokio::time::sleep(Duration::from_millis(CHECK_EVERY_MS)).await;
    }
}

/// Resolves once the master has sent nothing for [`SILENCE_MS_MAX`].
async fn silence(heard: &AtomicBool) {
    heard.store(false, Ordering::Relaxed);
    loop {
        tokio::time::sleep(Duration::from_millis(SILENCE_MS_MAX)).await;
        if !heard.swap(false, Ordering::Relaxed) {
            return;
        }
    }
}

/// The masters in the order in which they are tried: the healthiest first, equals in turn.
fn order(all: &Healths, turn: usize) -> Vec<String> {
    let mut order: Vec<(&String, Health)> = all.iter().map(|(master, health)| (master, *health)).collect();
    let count = order.len().max(1);
    order.rotate_left(turn % count);
    order.sort_by_key(|(_, health)| std::cmp::Reverse(*health));
    order.into_iter().filter(|(_, health)| *health != Health::Foreign).map(|(master, _)| master.clone()).collect()
}

/// Resolves once a connection to `master` is better cut.
async fn outlived(mut all: watch::Receiver<Healths>, master: &str) {
    // While all are dead there is nowhere better to go.
    let is_worse = |all: &Healths| all.get(master) < all.values().max();
    let is_dead = |all: &Healths| all.get(master) == Some(&Health::Dead);
    while all.wait_for(is_worse).await.is_ok() {
        let _ = timeout(Duration::from_millis(DEAD_GRACE_MS), all.wait_for(|all| !is_dead(all))).await;
        // Masters that recover together are not checked at the same moment.
        tokio::time::sleep(Duration::from_millis(CHECK_EVERY_MS)).await;
        if is_worse(&all.borrow()) {
            return;
        }
    }
}

async fn forward(env: Env, mut client: BoxedIo, all: watch::Receiver<Healths>, heard: Arc<Heard>, turn: usize) {
    let masters = order(&all.borrow(), turn);
    for master in masters {
        let Ok((host, port)) = split(&master) else { continue };
        let connect = timeout(Duration::from_millis(CONNECT_TIMEOUT_MS), env.net().connect(host, port)).await;
        let Ok(Ok(server)) = connect else { continue };
        let mut server = InspectReader::new(server, |_| heard[&master].store(true, Ordering::Relaxed));
        tokio::select! {
            biased;
            _ = tokio::io::copy_bidirectional(&mut client, &mut server) => {}
            () = outlived(all, &master) => {}
        }
        return;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn healths(of_each: &[Health]) -> Healths {
        ('a'..).zip(of_each).map(|(name, health)| (name.to_string(), *health)).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_is_cut_only_for_a_better_master() {
        let (sender, all) = watch::channel(healths(&[Health::Ready, Health::Ready]));
        let mut cut = std::pin::pin!(outlived(all, "a"));
        for (other, is_cut) in [(Health::Dead, false), (Health::Unready, true)] {
            sender.send_replace(healths(&[Health::Dead, other]));
            assert_eq!(timeout(Duration::from_millis(2 * DEAD_GRACE_MS), &mut cut).await.is_ok(), is_cut);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_master_that_stalls_keeps_its_connections_and_one_without_a_quorum_does_not() {
        let (sender, all) = watch::channel(healths(&[Health::Ready, Health::Ready]));
        let mut cut = std::pin::pin!(outlived(all, "a"));
        for (health, is_cut) in [(Health::Dead, false), (Health::Ready, false), (Health::Unready, true)] {
            sender.send_replace(healths(&[health, Health::Ready]));
            assert_eq!(timeout(Duration::from_millis(DEAD_GRACE_MS - 1), &mut cut).await.is_ok(), is_cut, "{health:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_busy_master_is_not_silent() {
        let heard = AtomicBool::new(false);
        let mut silent = std::pin::pin!(silence(&heard));
        for _ in 0..10 {
            assert!(timeout(Duration::from_millis(SILENCE_MS_MAX - 100), &mut silent).await.is_err());
            heard.store(true, Ordering::Relaxed);
        }
        assert!(timeout(Duration::from_millis(2 * SILENCE_MS_MAX), silent).await.is_ok());
    }

    #[test]
    fn a_master_of_another_cluster_than_most_gets_no_connection() {
        let clusters = Clusters::new(&["a", "b", "c"].map(str::to_owned));
        let names = |master, uid: &str| clusters.is_foreign(master, Some(&uid.to_owned()));
        assert!(!names("a", "second") && !names("b", "first"), "one word against another");
        assert!(!names("c", "first") && names("a", "second"));
        assert!(clusters.is_foreign("a", None), "while it restarts");
        assert!(!names("a", "first"), "it was replaced");
        assert_eq!(order(&healths(&[Health::Foreign, Health::Dead]), 0), ["b"]);
    }

    #[test]
    fn the_healthiest_come_first_and_equals_take_turns() {
        let all = healths(&[Health::Unready, Health::Ready, Health::Dead, Health::Ready]);
        assert_eq!(order(&all, 0), ["b", "d", "a", "c"]);
        assert_eq!(order(&all, 2), ["d", "b", "a", "c"]);
    }
}
