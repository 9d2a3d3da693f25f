//! The steps of a life cycle, as docs/guides describes them. Each ends with a checkpoint.

mod keys;
mod machines;
mod restores;
pub mod settings;
mod troubles;
mod upgrade;
mod years;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use keelstone_lifecycle::config::Section;

use self::restores::{Choice, Mark};
use super::{
    operator::{Checked, Operator},
    stolen::Stolen,
};
use crate::faults::Step;

/// What the operator keeps from step to step.
#[derive(Default)]
pub struct Memory {
    /// What the next checkpoint tries.
    pub stolen: Vec<Stolen>,
    /// The EncryptionConfiguration that all masters should have, while one lacks it.
    pub encryption: Option<String>,
    /// Masters whose disks are from before a rotation.
    pub rolled_back: BTreeSet<String>,
    /// How far a clock may have been ahead since the last mark.
    pub clocks_ahead: Duration,
    recovery_key: String,
    /// The settings that the cluster must have after the present step's edits. A later restore may undo them.
    settings: Option<Section>,
    /// Those that hold for keys that no file sets.
    default_settings: Section,
    /// The previous release has founded the cluster, and the operator has not yet let the upgrade be finalized.
    may_go_back: bool,
    /// Times of the present cluster to which it can be restored.
    marks: Vec<Mark>,
    last_restore: Option<Choice>,
    /// Numbers the things that need new names.
    serial: u8,
    sizes: BTreeMap<String, Vec<usize>>,
}

impl Memory {
    fn next(&mut self) -> u8 {
        self.serial += 1;
        self.serial
    }
}

impl Operator {
    pub async fn take(&mut self, step: Step, is_restore_ahead: bool) -> Checked {
        match step {
            Step::Found => {
                self.choose_first_release();
                self.found().await?;
                self.memory.default_settings = self.settings_now().await?.flags;
                // So that later steps meet a cluster that has settings.
                if self.site.plan.seed.is_multiple_of(3) {
                    self.change_settings().await?;
                }
            }
            Step::Join => self.grow().await?,
            Step::Leave => self.leave().await?,
            Step::RotateCertificates => self.rotate_certificates().await?,
            Step::RotateKey => self.rotate_key().await?,
            Step::ChangeNames => self.change_names().await?,
            Step::ChangeSettings => self.change_settings().await?,
            Step::Upgrade => self.upgrade().await?,
            Step::Finalize => self.finalize().await?,
            Step::RestoreDirectory => self.restore_directory().await?,
            Step::RestoreBucket => self.restore_bucket().await?,
            Step::RestoreAgain => self.restore_again().await?,
            Step::ChangeAddress => self.change_address().await?,
            Step::CloneDisk => self.clone_disk().await?,
            Step::RollBack => self.roll_back().await?,
            Step::WrongClock => self.wrong_clock().await?,
            Step::WrongSetting => self.wrong_setting().await?,
            Step::NoWrites => self.no_writes().await?,
            Step::Months => self.months().await?,
        }
        self.checkpoint().await?;
        self.memory.settings = None;
        if is_restore_ahead {
            self.mark().await;
        }
        Ok(())
    }
}
