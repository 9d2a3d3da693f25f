//! The health checks of one master.

use std::{
    future::Future,
    io,
    pin::pin,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use keelstone_env::TlsConnector;
use keelstone_probe::{Answer, Connection, exchange, open, split};
use tokio::time::{sleep, timeout};

use super::{
    Masters,
    health::{Contact, Health, Monitor},
};

const CHECK_INTERVAL_MS: u64 = 200;
pub const CHECK_INTERVAL: Duration = Duration::from_millis(CHECK_INTERVAL_MS);
/// The time that a busy master has for its answer.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);
/// Silence is counted in such steps and not by the clock, so that a stall of the balancer itself is not blamed on a master.
const STEP_MS: u64 = 50;
/// A handshake costs more than many checks, but only a new connection shows that a master still accepts them.
const CHECKS_PER_CONNECTION_MAX: u32 = 10;

/// Keeps the health of `master` up to date while the balancer has clients.
pub async fn forever(masters: Arc<Masters>, tls: Arc<dyn TlsConnector>, master: String) {
    let (monitor, logged) = (Monitor::new(), Health::Silent);
    let mut checker = Checker { masters: &masters, master: &master, monitor, logged, is_foreign: false, kept: None };
    loop {
        if masters.clients.is_paused() {
            checker.forget();
            masters.clients.resumed().await;
        }
        // The last answer is no sign of life during this check.
        masters.heard[&master].store(false, Ordering::Relaxed);
        match checker.ask(&*tls).await {
            Ok(answer) => {
                checker.monitor.answered(&answer);
                checker.is_foreign = masters.clusters.is_foreign(&master, answer.cluster.as_ref());
                checker.publish();
                sleep(CHECK_INTERVAL).await;
            }
            Err(contact) => {
                checker.monitor.unanswered();
                checker.publish();
                sleep(CHECK_INTERVAL).await;
                checker.count(CHECK_INTERVAL_MS, contact);
            }
        }
    }
}

struct Checker<'a> {
    masters: &'a Masters,
    master: &'a str,
    monitor: Monitor,
    logged: Health,
    is_foreign: bool,
    /// The connection on which the master was last ready, and the number of checks on it.
    kept: Option<(Connection, u32)>,
}

impl Checker<'_> {
    /// The answer of `/readyz`, or how far the check came.
    async fn ask(&mut self, tls: &dyn TlsConnector) -> Result<Answer, Contact> {
        let (masters, master) = (self.masters, self.master);
        // The most lenient, until an attempt has timed out.
        let mut contact = Contact::Refused;
        if let Some((mut connection, checks)) = self.kept.take() {
            // Without a quick answer, a new connection tells a frozen master from an unreachable one.
            match timeout(Duration::from_millis(STEP_MS), exchange(&mut connection, master, "/readyz", true)).await {
                Ok(Ok(answer)) => return Ok(self.keep(connection, checks + 1, answer)),
                Ok(Err(_)) => {}
                Err(_) => self.count(STEP_MS, contact),
            }
        }
        let io = loop {
            match self.counting_silence(contact, masters.connect(master)).await {
                Ok(io) => break io,
                Err(error) if error.kind() == io::ErrorKind::TimedOut => contact = Contact::Unreachable,
                Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => return Err(Contact::Refused),
                Err(_) => return Err(Contact::Unreachable),
            }
        };
        let answer = timeout(CHECK_TIMEOUT, async {
            let mut connection = open(tls, io, split(master)?.0).await?;
            io::Result::Ok((exchange(&mut connection, master, "/readyz", true).await?, connection))
        });
        let Ok(Ok((answer, connection))) = self.counting_silence(Contact::Accepted, answer).await else {
            return Err(Contact::Accepted);
        };
        Ok(self.keep(connection, 1, answer))
    }

    fn keep(&mut self, connection: Connection, checks: u32, answer: Answer) -> Answer {
        self.kept = (answer.code == 200 && checks < CHECKS_PER_CONNECTION_MAX).then_some((connection, checks));
        answer
    }

    /// Runs `work`, and counts for how long the master sends nothing meanwhile.
    async fn counting_silence<T>(&mut self, contact: Contact, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        loop {
            if let Ok(done) = timeout(Duration::from_millis(STEP_MS), &mut work).await {
                return done;
            }
            self.count(STEP_MS, contact);
        }
    }

    /// Counts the last `ms` as silence, unless the master has sent something.
    fn count(&mut self, ms: u64, contact: Contact) {
        match self.masters.heard[self.master].swap(false, Ordering::Relaxed) {
            true => self.monitor.heard(),
            false => self.monitor.silent_for(ms, contact),
        }
        self.publish();
    }

    /// What is known of the master would be out of date after a pause.
    fn forget(&mut self) {
        (self.monitor, self.kept) = (Monitor::new(), None);
        self.share();
    }

    fn publish(&mut self) {
        let health = self.share();
        if std::mem::replace(&mut self.logged, health) != health {
            tracing::info!(master = %self.master, ?health, "a master's health changed");
        }
    }

    fn share(&self) -> Health {
        let health = if self.is_foreign { Health::Foreign } else { self.monitor.health };
        self.masters.healths.send_if_modified(|all| all.insert(self.master.to_owned(), health) != Some(health));
        health
    }
}
