//! An upgrade, its rollback and its end, as docs/guides/upgrade.md describes them.
//!
//! The simulation has only this release's code. A master of the previous release is one that does not follow the cluster's
//! configuration and tells no release; a worker only restarts.

use std::time::Duration;

use keelstone_checkers::{Violation, truthful};
use keelstone_env::Random;
use keelstone_lifecycle::{
    Role,
    config::{ClusterConfig, FINALIZE_UPGRADE, RELEASE},
};
use tokio::time::sleep;

use super::settings::{config_of, words};
use crate::{
    constants::LIVENESS_TIME_MAX,
    faults::{Kind, Step},
    lifecycle::{
        ROLLBACK,
        machine::Machine,
        operator::{Checked, Operator},
    },
};

/// Before the operator goes on to the next machine.
const RESTART_TIME: Duration = Duration::from_secs(3);
const SHORT_WINDOW: Duration = Duration::from_secs(1);
/// Masters ask each other for their releases twice in this time.
const ASKING_TIME: Duration = Duration::from_secs(15);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Release {
    Previous,
    Own,
}

impl Operator {
    pub(super) fn choose_first_release(&mut self) {
        self.memory.may_go_back = self.site.plan.faults.iter().any(|fault| fault.kind == Kind::Step(Step::Upgrade));
        self.give_all(if self.memory.may_go_back { Release::Previous } else { Release::Own });
    }

    /// Restarts nothing.
    fn give_all(&self, release: Release) {
        for machine in self.fleet.machines.values() {
            machine.state_mut().has_previous_release = release == Release::Previous;
        }
    }

    pub(super) async fn restart(&self, machine: &Machine) {
        while !machine.is_up() {
            sleep(RESTART_TIME).await;
        }
        machine.restart();
        sleep(RESTART_TIME).await;
    }

    async fn install(&self, machines: &[Machine], release: Release) {
        for machine in machines {
            machine.state_mut().has_previous_release = release == Release::Previous;
            self.restart(machine).await;
        }
    }

    /// Upgrades all machines, and does not finalize. Half of the clusters go back in between.
    pub(super) async fn upgrade(&mut self) -> Checked {
        let mut machines = [self.fleet.with(Role::Master), self.fleet.with(Role::Worker)].concat();
        self.install(&machines[..1], Release::Own).await;
        self.checkpoint().await?;
        self.set_too_early(&machines[0]).await?;
        self.begin_faults().await;
        self.install(&machines[1..], Release::Own).await;
        if self.random.chance(50) {
            machines.reverse();
            self.install(&machines, Release::Previous).await;
            self.checkpoint().await?;
            self.site.shared.saw("upgrades_rolled_back");
            machines.reverse();
            self.install(&machines, Release::Own).await;
        }
        self.give_all(Release::Own);
        Ok(())
    }

    pub(super) async fn set_too_early(&mut self, master: &Machine) -> Checked {
        let refused = self.expect_refusal(master, "pod-max-pids", "9", "the cluster can still go back").await;
        self.check_way_back().and(refused)
    }

    /// Finalizes by the key or by the time. That must wait for a master that has gone back.
    pub(super) async fn finalize(&mut self) -> Checked {
        if !self.memory.may_go_back {
            return Ok(());
        }
        let mut others = self.fleet.with(Role::Master);
        let master = others.remove(self.random.below(others.len() as u64) as usize);
        others.truncate(1);
        self.install(&others, Release::Previous).await;
        let is_by_key = self.random.chance(50);
        if is_by_key {
            let mut file = self.read_file(&master).await?;
            file.insert(FINALIZE_UPGRADE.to_owned(), words(FINALIZE_UPGRADE, RELEASE));
            self.write_file(&master, &file).await?;
        } else {
            master.state_mut().rollback_window = Some(SHORT_WINDOW);
            self.restart(&master).await;
        }
        // A master that is silent because of them may still be of the previous release.
        self.begin_faults().await;
        for previous in &others {
            match is_by_key {
                true => self.await_notice(&master, &format!("upgrade {} first", previous.name())).await?,
                false => sleep(ASKING_TIME).await,
            }
            self.eventually(LIVENESS_TIME_MAX, async || self.check_upgrade().await).await?;
        }
        self.memory.may_go_back = false;
        self.install(&others, Release::Own).await;
        self.eventually(LIVENESS_TIME_MAX, async || self.check_upgrade().await).await?;
        self.site.shared.saw(if is_by_key { "finalized_by_key" } else { "finalized_by_time" });
        self.change_settings().await
    }

    /// No master's record and no machine's keys have a configuration, which the previous release does not know.
    fn check_way_back(&self) -> Checked {
        for (machine, role) in self.fleet.all() {
            let of_record = if role == Role::Master { config_of(&machine).ok() } else { None };
            let mut all = of_record.into_iter().chain(ClusterConfig::read(&machine.pki(role)).ok());
            if let Some(config) = all.find(|config| *config != ClusterConfig::default()) {
                return Err(Violation::new(ROLLBACK, format!("{} has {config:?}", machine.name())));
            }
        }
        Ok(())
    }

    /// The upgrade is as far as the operator has let it come, and each upgraded master says so and names the next step.
    pub async fn check_upgrade(&self) -> Checked {
        let (previous, own): (Vec<_>, Vec<_>) =
            self.fleet.with(Role::Master).into_iter().partition(|master| master.state().has_previous_release);
        let untrue = |story| Violation::new(truthful::INVARIANT, story);
        if self.memory.may_go_back {
            self.check_way_back()?;
        }
        for master in own {
            let (name, said) = (master.name(), self.notices_of(&master).await.map_err(untrue)?);
            let next = said.split_once("any machine can still go back. ").map(|(_, next)| next);
            let is_true = match next {
                None => !self.memory.may_go_back && config_of(&master)?.is_finalized(),
                Some(_) if !self.memory.may_go_back => false,
                Some(next) if previous.is_empty() => next.contains("finalize it with"),
                Some(next) => next.contains(" next") && previous.iter().all(|other| next.contains(other.name())),
            };
            if !is_true {
                let previous = Vec::from_iter(previous.iter().map(Machine::name));
                let may = if self.memory.may_go_back { "may" } else { "may not" };
                return Err(untrue(format!(
                    "{previous:?} are not upgraded, all {may} go back, and {name} says {said:?}"
                )));
            }
        }
        Ok(())
    }
}
