//! Imposes conditions on the members, and removes them.

use std::{sync::Arc, time::Duration};

use futures::future::join_all;
use keelstone_chaos_bed::{Host, between};
use keelstone_chaos_store::{constants::PEER_PORT, target::client_address};
use nix::sys::signal::Signal;
use tokio::{
    net::TcpStream,
    task::block_in_place,
    time::{Instant, sleep, sleep_until, timeout},
};

use super::{
    clients::Clients,
    members::{Members, NAMES, RESTART_DELAY, log, others},
    rows::{Condition, Who},
};
use crate::{
    constants::FREEZE_TIME,
    failure::{Failure, Outcome},
};

/// The owner of the firewall's rules.
const OWNER: &str = "conditions";
const SECOND: Duration = Duration::from_secs(1);
/// A link with limited bandwidth also has this round trip.
const THIN_ROUND_TRIP_MS: u64 = 10;
/// The leader is killed so long after the start of the load.
const KILL_AT: Duration = Duration::from_secs(8);
/// A shortage of disk space or of open files begins so long after the start of the load.
const SHORTAGE_AT: Duration = Duration::from_secs(3);
const SHORTAGE_TIME: Duration = Duration::from_secs(12);
const PAUSE_PERIOD: Duration = Duration::from_secs(4);
const FAILOVER_ROUNDS: u32 = 7;
const FAILOVER_PERIOD: Duration = Duration::from_millis(5_500);

/// Imposes a condition that does not change over time. Others are left to [`play`].
pub fn impose(members: &Members, condition: Condition) -> Outcome<()> {
    let uplinks = members.hosts().filter_map(Host::uplink);
    match condition {
        Condition::RoundTripMs(ms) => set_round_trip(members, ms),
        Condition::JitterMs(ms) => uplinks.for_each(|uplink| uplink.set_jitter(Duration::from_millis(ms))),
        Condition::MbitPerS(mbit) => {
            set_round_trip(members, THIN_ROUND_TRIP_MS);
            uplinks.for_each(|uplink| uplink.set_bandwidth(1_000 * mbit));
        }
        Condition::LossPercent(percent) => {
            let all = members.cluster.addresses();
            let pairs = between(&all, &all);
            block_in_place(|| members.cluster.bed.firewall().lose(OWNER, percent, pairs))?;
        }
        Condition::SyncMs(ms, who) => slow_syncs(members, who, ms),
        Condition::HungDisk => members.host(members.leader()).faulty.iter().for_each(|disk| disk.trouble.hang_syncs()),
        _ => {}
    }
    Ok(())
}

/// Plays the events of a condition, some of them without end. Returns the times of the fail-overs that it measured.
pub async fn play(members: Arc<Members>, clients: Arc<Clients>, condition: Condition) -> Outcome<Vec<Duration>> {
    let begun = Instant::now();
    match condition {
        Condition::ResetEveryS(s) => {
            for round in 1..u32::MAX {
                sleep_until(begun + Duration::from_secs(s) * round).await;
                let reset = || members.hosts().map(|host| host.reset_connections(PEER_PORT)).sum::<Outcome<usize>>();
                log(&clients.recorder, &format!("reset {} connections", block_in_place(reset)?));
            }
        }
        Condition::ForgottenEveryS(s) => {
            for round in 1..u32::MAX {
                sleep_until(begun + Duration::from_secs(s) * round).await;
                block_in_place(|| members.hosts().try_for_each(|host| host.forget_connections(PEER_PORT, round)))?;
                log(&clients.recorder, "dropped all connections");
            }
        }
        Condition::SpikeMs(ms) => loop {
            slow_syncs(&members, Who::All, ms);
            sleep(SECOND).await;
            slow_syncs(&members, Who::All, 0);
            sleep(4 * SECOND).await;
        },
        Condition::PauseMs(ms, who) => loop {
            let pause = Duration::from_millis(ms);
            sleep(PAUSE_PERIOD.saturating_sub(pause)).await;
            let paused = members.chosen(who);
            paused.iter().try_for_each(|host| host.signal(Signal::SIGSTOP))?;
            sleep(pause).await;
            paused.iter().try_for_each(|host| host.signal(Signal::SIGCONT))?;
        },
        Condition::FullDisks => fill_disks(&members).await?,
        Condition::OpenFiles(count) => crowd(&members, 2 * count).await?,
        Condition::Killed | Condition::KilledForGood => {
            sleep(KILL_AT).await;
            let leader = members.leader();
            members.kill(leader)?;
            log(&clients.recorder, &format!("killed {}", NAMES[leader]));
            if condition == Condition::Killed {
                sleep(RESTART_DELAY).await;
                members.restart(leader).await?;
            }
        }
        Condition::KilledRepeatedly => return fail_over(&members, &clients, Signal::SIGKILL).await,
        Condition::FrozenRepeatedly => return fail_over(&members, &clients, Signal::SIGSTOP).await,
        _ => {}
    }
    Ok(Vec::new())
}

/// Removes all conditions, and starts the members that were killed.
pub async fn heal(members: &Members) -> Outcome<()> {
    set_round_trip(members, 0);
    block_in_place(|| members.cluster.bed.firewall().mend(OWNER))?;
    for (member, host) in members.hosts().enumerate() {
        if let Some(uplink) = host.uplink() {
            uplink.set_jitter(Duration::ZERO);
            uplink.set_bandwidth(0);
        }
        host.faulty.iter().for_each(|disk| disk.trouble.over());
        host.disk.iter().try_for_each(|disk| disk.free())?;
        block_in_place(|| host.remember_connections())?;
        host.signal(Signal::SIGCONT)?;
        members.restart(member).await?;
    }
    Ok(())
}

fn set_round_trip(members: &Members, ms: u64) {
    // A packet and its answer each pass the cables of both members.
    let delay = Duration::from_millis(ms) / 4;
    members.hosts().filter_map(|host| host.delay.as_ref()).for_each(|cable| cable.set(delay));
}

fn slow_syncs(members: &Members, who: Who, ms: u64) {
    let disks = members.chosen(who).into_iter().filter_map(|host| host.faulty.as_ref());
    disks.for_each(|disk| disk.trouble.slow_syncs(Duration::from_millis(ms)));
}

async fn fill_disks(members: &Members) -> Outcome<()> {
    sleep(SHORTAGE_AT).await;
    let disks: Vec<_> = members.hosts().filter_map(|host| host.disk.as_ref()).collect();
    let begun = Instant::now();
    // Again and again, to take the space that a member frees.
    while begun.elapsed() < SHORTAGE_TIME {
        block_in_place(|| disks.iter().try_for_each(|disk| disk.fill()))?;
        sleep(SECOND / 10).await;
    }
    disks.iter().try_for_each(|disk| disk.free())
}

/// Opens `count` idle connections to each member for a while.
async fn crowd(members: &Members, count: u32) -> Outcome<()> {
    sleep(SHORTAGE_AT).await;
    let end = Instant::now() + SHORTAGE_TIME;
    let addresses: Vec<String> = members.hosts().flat_map(|host| vec![client_address(host); count as usize]).collect();
    let dialled = join_all(addresses.into_iter().map(|address| timeout(2 * SECOND, TcpStream::connect(address)))).await;
    let is_own_limit = |error: &std::io::Error| error.raw_os_error() == Some(nix::libc::EMFILE);
    if dialled.iter().any(|dialled| matches!(dialled, Ok(Err(error)) if is_own_limit(error))) {
        return Err(Failure::impossible("the idle clients need more open files; run `ulimit -n 4096` first"));
    }
    sleep_until(end).await;
    Ok(())
}

/// Kills or freezes the leader in each round, and measures the time to the next write.
async fn fail_over(members: &Members, clients: &Arc<Clients>, signal: Signal) -> Outcome<Vec<Duration>> {
    let (begun, mut times) = (Instant::now(), Vec::new());
    for round in 0..FAILOVER_ROUNDS {
        sleep_until(begun + FAILOVER_PERIOD * round).await;
        let leader = members.leader();
        let (host, survivors) = (members.host(leader), others(leader));
        let away = match signal {
            Signal::SIGKILL => members.kill(leader).map(|()| RESTART_DELAY)?,
            _ => host.signal(signal).map(|()| FREEZE_TIME)?,
        };
        log(&clients.recorder, &format!("{signal} to {}", host.name));
        let back = async {
            sleep(away).await;
            host.signal(Signal::SIGCONT)?;
            members.restart(leader).await
        };
        let (took, back) = tokio::join!(clients.time_to_write(&survivors), back);
        back?;
        times.push(took);
    }
    Ok(times)
}
