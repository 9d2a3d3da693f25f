//! Faults of disks, beside the loss of power. Several of one disk last beside each other.

use std::time::Duration;

use keelstone_world::{DiskFaults, Host, OFFLOAD_DELAY_US_MAX};

use super::{Effect, Fault, Kind, Nemesis, kind::Disk};

/// Whether a process that ends with this error names its disk.
pub fn is_named(error: &str) -> bool {
    ["I/O", "input/output", "space", "power"].iter().any(|reason| error.contains(reason))
}

pub fn inject(nemesis: &mut Nemesis, now: Duration, kind: Disk, fault: &Fault) -> Effect {
    let Some((name, host)) = nemesis.first_host(fault) else { return Effect::Nothing };
    let amount = fault.amount.unsigned_abs();
    if let Some(before) = strikes(&host, kind) {
        nemesis.armed.insert((name.clone(), kind), before);
    }
    let end: fn(&mut DiskFaults) = match kind {
        Disk::Slow => {
            host.set_offload_delay_us_max(amount.max(1));
            return Effect::until(move |nemesis, _| {
                nemesis.hosts[&name].set_offload_delay_us_max(OFFLOAD_DELAY_US_MAX)
            });
        }
        Disk::Full => {
            host.disk.fill_up(amount);
            |faults| faults.capacity_bytes = None
        }
        Disk::IoErrors => {
            host.disk.change_faults(|faults| faults.error_percent = amount);
            |faults| faults.error_percent = 0
        }
        Disk::BitFlip => {
            let damage = host.disk.flip_bit();
            tracing::info!(host = name, ?damage, "a bit is flipped");
            if damage.is_some() {
                nemesis.members.note_damage(&name);
                nemesis.damaged.insert(name);
            }
            return Effect::once_if(damage.is_some());
        }
        Disk::Misdirect => {
            host.disk.misdirect_next_write();
            nemesis.members.note_damage(&name);
            nemesis.damaged.insert(name);
            return Effect::Nothing;
        }
    };
    let until = now + Duration::from_millis(fault.for_ms);
    nemesis.disk_faulted.insert(name.clone(), until);
    nemesis.active.push((until, Box::new(move |nemesis, _| nemesis.hosts[&name].disk.change_faults(end))));
    Effect::Nothing
}

/// Counts each armed fault once, when it has met a call of the process.
pub fn count_struck(nemesis: &mut Nemesis) {
    let mut struck = Vec::new();
    nemesis.armed.retain(|(name, kind), before| {
        let waits = strikes(&nemesis.hosts[name], *kind) == Some(*before);
        if !waits {
            struck.push(Kind::Disk(*kind));
        }
        waits
    });
    struck.into_iter().for_each(|kind| nemesis.count(kind));
}

/// How often this kind has struck the host's disk; `None` for a kind that does not wait for a call.
fn strikes(host: &Host, kind: Disk) -> Option<u64> {
    let strikes = host.disk.strikes();
    match kind {
        Disk::Full => Some(strikes.no_space),
        Disk::IoErrors => Some(strikes.io_errors),
        Disk::Misdirect => Some(strikes.misdirected),
        Disk::Slow | Disk::BitFlip => None,
    }
}
