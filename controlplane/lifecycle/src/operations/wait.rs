//! Waiting for other machines, and for this machine's services.

use std::{future::Future, time::Duration};

use keelstone_env::ClientTls;
use keelstone_store_server::{MemberAdmin, StoreError};
use tokio::time::{Instant, sleep};

use crate::{
    Error, Host, RETRY_PAUSE, Role,
    master::MasterKeys,
    plan::{API_PORT, Machine, STORE_PEER_PORT},
    refuse,
};

/// How long a step is tried again, while masters elect a leader or admit another master.
const RETRY_TIME_MAX: Duration = Duration::from_secs(30);
/// How long a service may take to serve. A new master may have gigabytes to copy.
const START_TIME_MAX: Duration = Duration::from_secs(30 * 60);
const POLL_PERIOD: Duration = Duration::from_millis(50);
/// Asking for a service's process starts a program.
const PROCESS_POLL_PERIOD: Duration = Duration::from_secs(1);
pub(super) const PROGRESS_PERIOD: Duration = Duration::from_secs(10);
const PROBE_TIME_MAX: Duration = Duration::from_secs(2);

pub(super) async fn retry<T, F: Future<Output = Result<T, Error>>>(
    host: &dyn Host,
    attempt: impl Fn() -> F,
) -> Result<T, Error> {
    let (start, mut last) = (Instant::now(), String::new());
    loop {
        match attempt().await {
            Err(Error::Unavailable(why)) if start.elapsed() < RETRY_TIME_MAX => {
                if why != last {
                    host.say(&format!("{why}; trying again"));
                }
                last = why;
                sleep(RETRY_PAUSE).await;
            }
            done => return done,
        }
    }
}

pub(super) fn peer_url(master: &Machine) -> String {
    format!("https://{}", master.at(STORE_PEER_PORT))
}

/// Gives the master's member its address, unless it has that one. Returns whether the member votes.
pub(super) async fn note_peer_address(members: &MemberAdmin, master: &Machine) -> Result<bool, StoreError> {
    let (member, url) = (members.find(&master.name).await?, peer_url(master));
    if member.peer_ur_ls != [url.as_str()] {
        members.update(member.id, &url).await?;
    }
    Ok(!member.is_learner)
}

/// Waits until the master's API server is ready.
pub(super) async fn for_api(host: &dyn Host, keys: &MasterKeys) -> Result<(), Error> {
    let (env, address) = (host.env(), keys.machine.at(API_PORT));
    // The master may replace its certificates meanwhile.
    let is_ready = || async {
        let tls = keys.pki.client("admin", "ca").map_err(|error| error.to_string())?;
        let tls = env.tls().client(&ClientTls { alpn: Vec::new(), ..tls }).map_err(|error| error.to_string())?;
        match keelstone_probe::get(env, &*tls, &address, "/readyz", PROBE_TIME_MAX).await {
            Ok((200, _)) => Ok(()),
            // The later checks only wait for the first one that fails.
            Ok((_, checks)) => {
                Err(checks.lines().find_map(|line| line.strip_prefix("[-]")).unwrap_or(&checks).to_owned())
            }
            Err(error) => Err(error.to_string()),
        }
    };
    until(host, Role::Master, "the API server is ready", is_ready).await
}

/// Waits until the master's API server is ready and its member votes.
pub(super) async fn for_master(host: &dyn Host, keys: &MasterKeys) -> Result<(), Error> {
    for_api(host, keys).await?;
    let votes = || async {
        let members = keys.members("").map_err(|error| error.to_string())?;
        let votes = note_peer_address(&members, &keys.machine).await.map_err(|error| error.to_string())?;
        votes.then_some(()).ok_or_else(|| "the master is copying the data".to_owned())
    };
    until(host, Role::Master, "the master is a voting member", votes).await
}

pub(super) async fn for_agent(host: &dyn Host) -> Result<(), Error> {
    let listens =
        || async { host.agent_listens().await.then_some(()).ok_or_else(|| "the agent is starting".to_owned()) };
    until(host, Role::Worker, "the agent is listening", listens).await
}

/// `reached` says why not. Fails when the role's process exits, which would be started again and again.
async fn until<F: Future<Output = Result<(), String>>>(
    host: &dyn Host,
    role: Role,
    aim: &str,
    reached: impl Fn() -> F,
) -> Result<(), Error> {
    let (process, start) = (host.process(role), Instant::now());
    let (mut next_check, mut next_progress) = (start + PROCESS_POLL_PERIOD, start + PROGRESS_PERIOD);
    while let Err(why) = reached().await {
        if Instant::now() >= next_check {
            if start.elapsed() > START_TIME_MAX || process.is_none() || host.process(role) != process {
                host.show_log(role);
                let unit = role.unit();
                return refuse(format!("{unit} does not start: see journalctl -u {unit}, then repeat this command"));
            }
            next_check = Instant::now() + PROCESS_POLL_PERIOD;
        }
        if Instant::now() > next_progress {
            host.say(&format!("waiting until {aim} ({} s): {why}", start.elapsed().as_secs()));
            next_progress += PROGRESS_PERIOD;
        }
        sleep(POLL_PERIOD).await;
    }
    Ok(())
}
