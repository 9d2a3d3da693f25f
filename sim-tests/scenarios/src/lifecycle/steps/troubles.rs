//! Something is wrong that only `keelstone status` can show. The checkpoint then follows its advice.

use std::time::Duration;

use keelstone_checkers::truthful::{Health, Trouble};
use keelstone_lifecycle::Role;
use tokio::time::sleep;

use crate::lifecycle::{
    now,
    operator::{Checked, Operator},
};

/// How long the status may take to show that masters differ.
pub const STATUS_LAG_MAX: Duration = Duration::from_secs(5);
/// And that writes fail, which masters try every ten seconds.
const WRITES_LAG_MAX: Duration = Duration::from_secs(15);
/// The log has room for some writes on a full disk.
const FILLING_TIME_MAX: Duration = Duration::from_secs(20);
const HOUR_S: i64 = 3_600;
const JUMPS_S: [i64; 5] = [30, -30, 3 * HOUR_S, -3 * HOUR_S, 2 * 365 * 24 * HOUR_S];

fn since_now(what: String, lag_max: Duration, health_at_best: Health) -> Trouble {
    Trouble { what, from: now(), until: now(), lag_max, health_at_best }
}

impl Operator {
    /// One master's clock jumps. Once it is right again, removing a worker must still revoke its certificates.
    pub(super) async fn wrong_clock(&mut self) -> Checked {
        self.need_three_masters().await?;
        let masters = self.fleet.with(Role::Master);
        let (master, jump_s) = (self.pick(&masters), self.pick(&JUMPS_S));
        master.host.clock.jump(jump_s * 1_000_000);
        let what = format!("the clock of {} is {jump_s} s ahead", master.name());
        self.expect_trouble(&masters, since_now(what, STATUS_LAG_MAX, Health::Degraded), || true).await?;
        sleep(STATUS_LAG_MAX).await;
        self.follow_advice().await?;
        // The backup of that master now shows some times twice.
        self.memory.marks.clear();
        if self.random.chance(50) {
            let worker = self.pick(&self.fleet.with(Role::Worker));
            self.retire(&worker, Role::Worker, true).await?;
        }
        Ok(())
    }

    pub(super) async fn wrong_setting(&mut self) -> Checked {
        self.need_three_masters().await?;
        let masters = self.fleet.with(Role::Master);
        let master = self.pick(&masters);
        master.state_mut().has_wrong_setting = true;
        master.restart();
        let what = format!("{} has another issuer of tokens", master.name());
        self.expect_trouble(&masters, since_now(what, STATUS_LAG_MAX, Health::Degraded), || true).await
    }

    /// The status can name the odd one only among three.
    async fn need_three_masters(&mut self) -> Checked {
        if self.fleet.with(Role::Master).len() < 3 {
            self.begin_faults().await;
            self.need(Role::Master, 3).await?;
            self.checkpoint().await?;
        }
        Ok(())
    }

    /// The disks of all masters are full or hang, or most masters are stopped.
    pub(super) async fn no_writes(&mut self) -> Checked {
        let masters = self.fleet.with(Role::Master);
        let what = self.pick(&["all disks are full", "all disks hang", "most masters are stopped"]);
        for (at, master) in masters.iter().enumerate() {
            match what {
                "all disks are full" => master.host.disk.fill_up(0),
                "all disks hang" => master.host.set_frozen(true),
                _ if at <= masters.len() / 2 => master.stop(),
                _ => {}
            }
        }
        let (begun, writes) = (now(), || self.ledger.borrow().counts[0]);
        let mut before = usize::MAX;
        while before != writes() && now() < begun + FILLING_TIME_MAX {
            before = writes();
            sleep(STATUS_LAG_MAX).await;
        }
        let from = now() - STATUS_LAG_MAX;
        let trouble =
            Trouble { from, ..since_now(format!("no write succeeds: {what}"), WRITES_LAG_MAX, Health::Unavailable) };
        self.expect_trouble(&masters, trouble, || before == writes()).await?;
        // No advice can help with these.
        masters.iter().for_each(|master| master.host.set_frozen(false));
        Ok(())
    }
}
