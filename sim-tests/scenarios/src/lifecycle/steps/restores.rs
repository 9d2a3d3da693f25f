//! The masters are lost or stopped, and the cluster is restored: from a directory or the bucket, to its end or to a time.

use std::{path::Path, time::Duration};

use keelstone_backup::archive::Target;
use keelstone_checkers::{
    Violation,
    epochs::Acknowledged,
    restored::{self, Moment},
    truthful::{Health, Trouble},
};
use keelstone_env::WallClock;
use keelstone_lifecycle::{
    Role,
    layout::BACKUP_DIR,
    operations::{self, RestoreRequest, Source, Wanted},
    plan::API_PORT,
    record::store::Seal,
};
use keelstone_offsite::Remote;
use keelstone_world::FolderCopy;
use serde_json::json;
use tokio::time::sleep;

use crate::{
    constants::CLOCK_SKEW_MS_MAX,
    faults::{Fault, Kind, Network},
    lifecycle::{
        COMMANDS, TICK,
        bucket::PREFIX,
        machine::Machine,
        master::UPLOAD_INTERVAL,
        now,
        operator::{Checked, Operator},
        shell::Shell,
        user::{CONFIG_MAPS, Era},
    },
    simulation::Wish,
};

/// Without faults, a write is in a master's backup after this. The guide promises less, for any faults.
const LAG: Duration = Duration::from_secs(2);
const SKEW: Duration = Duration::from_millis(CLOCK_SKEW_MS_MAX);
/// How long one master is down before the time to which the cluster is restored.
const ABSENCE: Duration = Duration::from_secs(7);
/// Old masters that can be reached have learnt of the restore after this.
const NOTICE_TIME: Duration = Duration::from_secs(5);
/// The operator's copy of a backup directory, on the restoring machine.
const COPY_DIR: &str = "/copy/backup";

/// A time at which the cluster had been without faults for a while.
#[derive(Clone, Copy, Debug)]
pub struct Mark {
    era: usize,
    unix_ms: u64,
    moment: Moment,
}

#[derive(Clone)]
enum Place {
    /// The backup directory of the restoring machine.
    Own,
    Copy(FolderCopy),
    /// The whole URL, or if that is refused the directory of one cluster in it.
    Bucket(String),
}

/// What a restore is asked for.
#[derive(Clone)]
pub struct Choice {
    place: Place,
    /// `None`: as far as the backup goes.
    time: Option<Mark>,
    /// Where the backup ends.
    end: Mark,
}

impl Operator {
    fn mark_now(&self, lag: Duration) -> Mark {
        let moment = Moment { complete_until: now().saturating_sub(lag + SKEW), nothing_after: now() + SKEW + TICK };
        let unix_ms = self.site.client.clock.since_unix_epoch().as_millis() as u64;
        Mark { era: self.ledger.borrow().era(), unix_ms, moment }
    }

    /// Notes the time for a later restore. The backups go by their masters' clocks, which must have caught up with
    /// whatever they have shown.
    pub(super) async fn mark(&mut self) {
        sleep(LAG + SKEW + std::mem::take(&mut self.memory.clocks_ahead)).await;
        self.memory.marks.push(self.mark_now(LAG));
        sleep(LAG).await;
    }

    fn draw_time(&self) -> Option<Mark> {
        (!self.memory.marks.is_empty() && self.random.chance(75)).then(|| self.pick(&self.memory.marks))
    }

    pub(super) async fn restore_directory(&mut self) -> Checked {
        let source = self.pick(&self.fleet.with(Role::Master));
        let (time, is_copy) = (self.draw_time(), self.random.chance(70));
        let copy = Choice {
            place: Place::Copy(source.host.disk.copy_folder(Path::new(BACKUP_DIR))),
            time,
            end: self.mark_now(LAG),
        };
        // The copy may be older than a worker.
        if is_copy && self.random.chance(30) {
            self.need(Role::Worker, 2).await?;
        }
        sleep(LAG).await;
        match is_copy {
            true => self.restore(copy, None).await,
            false => self.restore(Choice { place: Place::Own, time, end: self.mark_now(LAG) }, Some(source)).await,
        }
    }

    pub(super) async fn restore_bucket(&mut self) -> Checked {
        let (masters, mut time) = (self.fleet.with(Role::Master), self.draw_time());
        if masters.len() > 2 && self.random.chance(60) {
            let absent = self.pick(&masters);
            absent.stop();
            sleep(ABSENCE).await;
            self.mark().await;
            time = self.memory.marks.pop();
            absent.start();
            // It is the last to be stopped.
            self.fleet.set(&absent, Some(Role::Master));
            self.checkpoint().await?;
        }
        sleep(LAG + 2 * UPLOAD_INTERVAL).await;
        let newest = self.site.bucket.objects(PREFIX).into_iter().max_by_key(|object| object.modified_unix_ms);
        let cluster =
            newest.map(|object| object.key.split('/').take(2).map(|part| format!("{part}/")).collect::<String>());
        let end = self.mark_now(LAG + 2 * UPLOAD_INTERVAL);
        self.restore(Choice { place: Place::Bucket(cluster.unwrap_or_default()), time, end }, None).await
    }

    /// The last restore was to the wrong moment, or the operator believes so.
    pub(super) async fn restore_again(&mut self) -> Checked {
        while self.memory.last_restore.is_none() {
            match self.random.chance(50) {
                true => self.restore_directory().await?,
                false => self.restore_bucket().await?,
            }
            self.checkpoint().await?;
            sleep(LAG).await;
        }
        let Some(choice) = self.memory.last_restore.clone() else { return Ok(()) };
        self.restore(choice, None).await
    }

    /// Restores on `machine`, or on any that the guide allows.
    async fn restore(&mut self, mut choice: Choice, machine: Option<Machine>) -> Checked {
        let old = self.fleet.with(Role::Master);
        let machine = machine.unwrap_or_else(|| match self.random.chance(70) {
            true => self.pick(&old),
            false => self.pick(&self.outside(Role::Master)),
        });
        let others: Vec<Machine> = old.iter().filter(|other| other.name() != machine.name()).cloned().collect();
        self.silence_user().await;
        for master in &old {
            // `systemctl stop`, as 0.2.0 advised: the service is back after a reboot.
            master.stop();
            self.fleet.set(master, None);
            sleep(UPLOAD_INTERVAL).await;
        }

        if !matches!(choice.place, Place::Own) && self.random.chance(50) {
            machine.replace().await;
        }
        let come_back = !others.is_empty() && self.random.chance(60);
        for other in &others {
            match come_back {
                true => other.switch_off().await,
                false => other.replace().await,
            }
        }
        if let Place::Copy(copy) = &choice.place {
            machine.host.disk.put_folder(Path::new(COPY_DIR), copy);
        }
        self.begin_faults().await;
        self.run_restore(&machine, &mut choice).await?;
        self.fleet.set(&machine, Some(Role::Master));
        let mark = choice.time.unwrap_or(choice.end);
        self.begin_era(mark.era, mark.moment).await?;
        self.ledger.borrow_mut().is_resting = false;
        let is_known = self.site.plan.knobs.virtual_ip > 0 || old.iter().any(|master| master.name() == machine.name());
        if matches!(choice.place, Place::Copy(_)) && self.memory.last_restore.is_some() {
            // The copy's record may be older than a rotation, a move or a removal.
            self.forget_strangers(&machine).await?;
            self.rejoin_workers().await?;
        } else if !is_known || self.fleet.with(Role::Worker).len() > 1 {
            self.rejoin_workers().await?;
        }
        // In a bucket, the end of the backup is that of the restored cluster from now on.
        let can_be_repeated = matches!(
            choice,
            Choice { place: Place::Copy(_), .. } | Choice { place: Place::Bucket(_), time: Some(_), .. }
        );
        self.memory.last_restore = can_be_repeated.then_some(choice);
        if come_back {
            self.boot_old_masters(&machine, &others).await?;
        }
        Ok(())
    }

    async fn run_restore(&mut self, machine: &Machine, choice: &mut Choice) -> Checked {
        const CLOCK: &str = "--ignore clock";
        const TIMES: &str = "can be restored";
        const URL: &str = "URL";
        const RUNS: &str = "disable --now";
        const FINISHED: &str = "has already finished";
        const UNREAD: &str = "The backup may be intact";
        let (mut prefix, mut ignore_clock) = (PREFIX.to_owned(), false);
        loop {
            let (key, place, bucket) =
                (self.memory.recovery_key.clone(), choice.place.clone(), self.site.bucket.clone());
            let (target, url) = (choice.time.map_or(Target::Latest, |mark| Target::Time(mark.unix_ms)), prefix.clone());
            let restore = async move |shell: &Shell| {
                let seal = Seal::new(key.clone())?;
                let (from, source) = match &place {
                    Place::Own => (BACKUP_DIR, Source::Directory(BACKUP_DIR.into())),
                    Place::Copy(_) => (COPY_DIR, Source::Directory(COPY_DIR.into())),
                    Place::Bucket(_) => (
                        url.as_str(),
                        Source::Bucket(Remote::new(shell.env(), bucket.clone(), &url, seal.key().clone())),
                    ),
                };
                let mut request = RestoreRequest::new(&format!("{from} {target:?}"), source, target, seal);
                request.ignore_clock = ignore_clock;
                operations::restore(shell, &Wanted::default(), &request).await.map(drop)
            };
            let name = format!("restore {target:?}");
            let Err(error) = self.insist_unless(machine, &name, &[CLOCK, TIMES, URL, RUNS], restore).await? else {
                return Ok(());
            };
            let is_latest_mark = choice.time.zip(self.memory.marks.last()).is_some_and(|(a, b)| a.unix_ms >= b.unix_ms);
            match &choice.place {
                // Only this step has typed that command, and the power went as it returned.
                Place::Own if error.contains(FINISHED) && choice.time.is_some() => return Ok(()),
                // A power cut has rebooted the old master on this machine.
                _ if error.contains(RUNS) && machine.process().is_some() => machine.disable(),
                _ if error.contains(UNREAD) => sleep(LAG).await,
                _ if error.contains(CLOCK) && !ignore_clock => ignore_clock = true,
                Place::Bucket(cluster) if prefix != *cluster => prefix.clone_from(cluster),
                // The master may have joined after that time, or its backup of it has expired.
                _ if error.contains(TIMES) && choice.time.is_some() && !is_latest_mark => choice.time = None,
                _ => return Err(Violation::new(COMMANDS, format!("{name}: {error}"))),
            }
            self.site.shared.saw("restores_refused");
        }
    }

    /// Checks that the cluster has the state that an earlier one had at `moment`, and starts a new ledger with it.
    pub(super) async fn begin_era(&mut self, earlier: usize, moment: Moment) -> Checked {
        let base = self.read_objects().await?;
        let mut ledger = self.ledger.borrow_mut();
        restored::check(&ledger.eras[earlier].base, &ledger.eras[earlier].writes, moment, &base)?;
        ledger.eras.push(Era { base, writes: Vec::new() });
        self.memory.marks.clear();
        Ok(())
    }

    /// Removes the workers that the restored record has and that no longer exist.
    async fn forget_strangers(&mut self, master: &Machine) -> Checked {
        let list = async |shell: &Shell| {
            Ok(keelstone_lifecycle::master::MasterKeys::installed(shell.env())?.record.machine_names())
        };
        for name in self.insist(master, "list the machines", list).await? {
            if self.fleet.role_of(&name).is_none() {
                self.remove(&name).await?;
            }
        }
        Ok(())
    }

    /// The old masters reboot. Where they cannot reach the restored one they lead a second cluster, until they can.
    async fn boot_old_masters(&mut self, restored: &Machine, old: &[Machine]) -> Checked {
        self.checkpoint().await?;
        let is_cut_off = old.len() > 1 && self.random.chance(30);
        if is_cut_off {
            let links = old.iter().map(|old| (old.name().to_owned(), restored.name().to_owned())).collect();
            let (kind, for_ms) = (Kind::Network(Network::Partition), 3_600_000);
            self.site.shared.wish(Wish::Strike(Fault { at_ms: 0, for_ms, kind, hosts: Vec::new(), links, amount: 0 }));
        }
        for master in old {
            master.switch_on().await;
        }
        sleep(NOTICE_TIME).await;
        if is_cut_off {
            let answers = self.write_at(old).await.is_some();
            let (what, all) = ("two clusters answer".to_owned(), [old, std::slice::from_ref(restored)].concat());
            let trouble =
                Trouble { what, from: now(), until: now(), lag_max: Duration::ZERO, health_at_best: Health::Degraded };
            self.expect_trouble(&all, trouble, || answers).await?;
            self.site.shared.wish(Wish::Heal);
            sleep(NOTICE_TIME).await;
        }
        if let Some(revision) = self.write_at(old).await {
            let epoch = self.ledger.borrow().era() - 1;
            self.ledger.borrow_mut().acknowledged.push(Acknowledged { at: now(), revision, epoch });
            return keelstone_checkers::epochs::check(&self.ledger.borrow().acknowledged);
        }
        self.site.shared.saw("old_masters_refused");
        let join_again = self.random.chance(50);
        for master in old {
            match join_again {
                true => self.join(master, Role::Master).await?,
                false => master.replace().await,
            }
        }
        Ok(())
    }

    /// The revision of a write that one of these masters has acknowledged.
    async fn write_at(&self, masters: &[Machine]) -> Option<i64> {
        let client = self.fleet.client_of(masters.iter().map(|master| master.at(API_PORT)).collect()).ok()?;
        let write = CONFIG_MAPS.apply(&client, "probe", json!({}), now().as_millis() as u64 % 100_000_000);
        tokio::time::timeout(NOTICE_TIME, write).await.ok()?.ok()
    }
}
