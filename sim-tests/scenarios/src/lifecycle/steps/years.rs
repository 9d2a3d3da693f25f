//! Months pass. Certificates must be renewed in time, and nothing may grow without bound.

use std::{collections::BTreeSet, path::Path, time::Duration};

use keelstone_checkers::{Violation, growth};
use keelstone_lifecycle::{Role, layout::BACKUP_DIR, master::MasterKeys};
use tokio::time::sleep;

use super::machines::CERTIFICATE_LIFETIME_S;
use crate::{
    constants::LIVENESS_TIME_MAX,
    lifecycle::{
        RENEWAL,
        bucket::PREFIX,
        operator::{Checked, Operator},
    },
};

const DAY_S: u32 = 24 * 3_600;
/// 24 of these are three years.
const YEARS_STEP_DAYS: u32 = 46;
/// Before the renewal is due, after that, and after all certificates have expired.
const DAYS: [u32; 3] = [40, 270, 400];
/// For the timers that have missed their time: a full backup, its upload, a trial restore, compaction and expiry.
const CATCHING_UP_TIME: Duration = Duration::from_secs(8);
/// Machines renew when a third is left.
const LEFT_S_MIN: i64 = CERTIFICATE_LIFETIME_S / 4;

impl Operator {
    fn lives_for_years(&self) -> bool {
        self.site.plan.knobs.lifecycle.is_some_and(|lifecycle| lifecycle.years)
    }

    /// All clocks and timers move on together, as on machines that were suspended.
    pub(super) async fn months(&mut self) -> Checked {
        let days = if self.lives_for_years() { YEARS_STEP_DAYS } else { self.pick(&DAYS) };
        self.site.client.clock.jump(i64::from(days * DAY_S) * 1_000_000);
        self.fleet.machines.values().for_each(|machine| machine.host.skip(days * DAY_S));
        sleep(CATCHING_UP_TIME).await;
        self.eventually(LIVENESS_TIME_MAX, async || self.look_at_certificates()).await?;
        self.measure();
        Ok(())
    }

    fn look_at_certificates(&self) -> Checked {
        let now_s = self.site.env().unix_time_s();
        for (machine, role) in self.fleet.all() {
            for (path, _) in machine.host.disk.sizes(&role.pki_dir()) {
                let text = machine.env().disk().read(&path).unwrap_or_default();
                let is_certificate = path.extension().is_some_and(|ending| ending == "crt" || ending == "pem");
                let first = keelstone_pki::certificates(&text).into_iter().flatten().next().filter(|_| is_certificate);
                if let Some(left_s) =
                    first.map(|first| first.not_after_unix_s - now_s).filter(|left_s| *left_s < LEFT_S_MIN)
                {
                    let story =
                        format!("{} of {} has {} days left", path.display(), machine.name(), left_s / i64::from(DAY_S));
                    return Err(Violation::new(RENEWAL, story));
                }
            }
        }
        Ok(())
    }

    fn measure(&mut self) {
        let (master, worker) = (&self.fleet.with(Role::Master)[0], &self.fleet.with(Role::Worker)[0]);
        let of = |machine: &crate::lifecycle::Machine, dir: &Path| -> Vec<usize> {
            machine.host.disk.sizes(dir).into_iter().map(|(_, bytes)| bytes).collect()
        };
        let record = MasterKeys::installed(&master.env()).map(|keys| keys.record.to_json().len());
        let places = [
            ("the record", Vec::from_iter(record)),
            ("a master's keys", of(master, &Role::Master.pki_dir())),
            ("a master's backup", of(master, Path::new(BACKUP_DIR))),
            ("a worker's disk", of(worker, Path::new("/"))),
            ("the bucket", self.site.bucket.objects(PREFIX).iter().map(|object| object.bytes as usize).collect()),
        ];
        for (what, sizes) in places {
            tracing::info!(what, files = sizes.len(), bytes = sizes.iter().sum::<usize>(), "measured");
            self.memory.sizes.entry(format!("the files of {what}")).or_default().push(sizes.len());
            self.memory.sizes.entry(format!("the bytes of {what}")).or_default().push(sizes.iter().sum());
        }
    }

    /// At the end of the years, the bucket also has only the copies of the present masters.
    pub fn check_growth(&self) -> Checked {
        if !self.lives_for_years() {
            return Ok(());
        }
        growth::check(&self.memory.sizes)?;
        let objects = self.site.bucket.objects(PREFIX);
        let copies: BTreeSet<&str> = objects.iter().filter_map(|object| Some(object.key.rsplit_once('/')?.0)).collect();
        match copies.len() <= self.fleet.with(Role::Master).len() {
            true => Ok(()),
            false => {
                Err(Violation::new(growth::INVARIANT, format!("the bucket keeps departed masters' copies: {copies:?}")))
            }
        }
    }
}
