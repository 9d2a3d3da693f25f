//! How the cluster's configuration changes, and how an upgrade is finalized.
//!
//! A master of 0.2.0 would drop the configuration from the record, so it is refused while one may come back.

use std::{collections::BTreeMap, time::Duration};

use keelstone_env::bug::LifecycleBug;
use serde::{Deserialize, Serialize};

use super::Record;
use crate::{
    Error, Role,
    config::{self, ClusterConfig, FINALIZE_UPGRADE, RELEASE, Section, minor_release, values},
    plan::{self, Plan},
    refuse,
};

/// The size of the configuration, as JSON. An edit that would exceed it is refused.
pub(super) const CONFIG_BYTES_MAX: usize = 64 << 10;

/// The keys that an administrator has changed, with `None` for a removed one.
pub(crate) type Edits = BTreeMap<String, Option<Vec<String>>>;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Configuration {
    /// See [`ClusterConfig::finalized`].
    finalized: Option<String>,
    /// Since when all masters have run a later release.
    upgraded_unix_s: Option<i64>,
    /// Those of the release that created the cluster.
    defaults: Section,
    flags: Section,
    /// The master whose turn it is to restart with changed flags.
    restarting: Option<String>,
}

impl Configuration {
    /// For a cluster that this release creates.
    pub(crate) fn new() -> Self {
        Self { finalized: Some(RELEASE.to_owned()), defaults: config::defaults(), ..Self::default() }
    }

    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// What the masters have just answered when they were asked for their releases.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Releases {
    /// All run this one. The time is that of the slowest clock, so that one wrong clock finalizes nothing.
    Same { now: i64 },
    /// These run another one.
    Mixed(Vec<String>),
    /// These do not answer, and the others run this one.
    Silent(Vec<String>),
}

impl Record {
    pub fn config(&self) -> ClusterConfig {
        let Configuration { finalized, defaults, flags, .. } = self.configuration.clone();
        ClusterConfig { finalized, flags: defaults.into_iter().chain(flags).collect() }
    }

    /// `settings.plan` keeps the flags of `init` and `machines`, which hold again when a key is removed.
    pub(crate) fn plan_in_effect(&self) -> Plan {
        self.config().applied_to(&self.settings.plan)
    }

    pub(crate) fn config_for_workers(&self) -> ClusterConfig {
        let all = self.config();
        ClusterConfig { flags: all.flags_of(Role::Worker), ..all }
    }

    /// What a master's file changes. Only keys that differ from `submitted`, its previous content, count, so that an outdated
    /// file undoes nothing. A master's first file may be an old copy, and only adds keys.
    pub(crate) fn edits(&self, submitted: Option<&Section>, file: &Section) -> Edits {
        let is_edited = |key: &String| match submitted {
            _ if LifecycleBug::OutdatedFile.is_planted() => true,
            _ if LifecycleBug::LastingKey.is_planted() && !file.contains_key(key) => false,
            Some(submitted) => submitted.get(key) != file.get(key),
            None => !self.configuration.flags.contains_key(key),
        };
        let keys = file.keys().chain(submitted.into_iter().flat_map(Section::keys));
        keys.filter(|key| is_edited(key)).map(|key| (key.clone(), file.get(key).cloned())).collect()
    }

    /// Makes all of the edits, or none.
    pub(crate) fn configure(&mut self, edits: &Edits, releases: Option<&Releases>) -> Result<(), Error> {
        let mut changed = self.clone();
        let named = |key: &str, why| Error::Refused(format!("cluster.{key}: {why}"));
        if let Some(Some(words)) = edits.get(FINALIZE_UPGRADE) {
            changed.finalize(&values(words), releases).map_err(|why| named(FINALIZE_UPGRADE, why))?;
        }
        for (key, words) in edits.iter().filter(|(key, _)| *key != FINALIZE_UPGRADE) {
            match changed.with_key(key, words.as_deref()) {
                Ok(next) => changed = next,
                Err(_) if LifecycleBug::PartialEdit.is_planted() && changed != *self => break,
                Err(why) => return Err(named(key, why)),
            }
        }
        *self = changed;
        Ok(())
    }

    /// The record with this value of a key, or without the key.
    fn with_key(&self, key: &str, words: Option<&[String]>) -> Result<Self, Error> {
        let mut changed = self.clone();
        let flags = &mut changed.configuration.flags;
        match words {
            None => flags.remove(key),
            Some(_) if self.configuration.finalized.is_none() && !LifecycleBug::EarlySettings.is_planted() => {
                return refuse(format!(
                    "the cluster can still go back to a release without this section: add `{FINALIZE_UPGRADE}: \
                     {RELEASE}` to it"
                ));
            }
            Some(words) => flags.insert(key.to_owned(), words.to_vec()),
        };
        if !serde_json::to_vec(flags).is_ok_and(|json| json.len() <= CONFIG_BYTES_MAX) {
            return refuse(format!("the section would be larger than {CONFIG_BYTES_MAX} bytes: remove some entries"));
        }
        plan::check(&changed.plan_in_effect(), Some(&self.plan_in_effect())).map_err(Error::Refused)?;
        Ok(changed)
    }

    /// The key may stay in the file: it names a release, so it does not finalize the next upgrade.
    fn finalize(&mut self, release: &str, releases: Option<&Releases>) -> Result<(), Error> {
        let (wanted, own) = (minor_release(release), minor_release(RELEASE));
        if wanted > own {
            return refuse(format!("this master runs {RELEASE}: upgrade all masters to {release} first"));
        }
        if wanted < own || self.config().is_finalized() {
            return Ok(());
        }
        match releases {
            Some(Releases::Same { .. }) => self.note_finalized(),
            Some(Releases::Mixed(names)) => return refuse(format!("upgrade {} first", names.join(", "))),
            Some(Releases::Silent(names)) => return refuse(format!("start or remove {} first", names.join(", "))),
            None => return refuse("the masters have not been asked for their releases yet"),
        }
        Ok(())
    }

    fn note_finalized(&mut self) {
        (self.configuration.finalized, self.configuration.upgraded_unix_s) = (Some(RELEASE.to_owned()), None);
    }

    /// Finalizes an upgrade once all masters have run this release for `window`.
    pub(crate) fn note_releases(&mut self, releases: &Releases, window: Duration) {
        match releases {
            _ if self.config().is_finalized() => {}
            Releases::Silent(_) => {}
            Releases::Mixed(_) => self.configuration.upgraded_unix_s = None,
            Releases::Same { now } => {
                self.configuration.upgraded_unix_s.get_or_insert(*now);
                if self.finalizes_unix_s(window) <= Some(*now) {
                    self.note_finalized();
                }
            }
        }
    }

    pub(crate) fn finalizes_unix_s(&self, window: Duration) -> Option<i64> {
        Some(self.configuration.upgraded_unix_s?.saturating_add_unsigned(window.as_secs()))
    }

    /// The master that restarts now. Its turn does not expire: if the new flags keep it from starting, the others must not
    /// follow.
    pub(crate) fn restarting(&self) -> Option<&str> {
        let is_master = |name: &&str| self.find(name).is_some_and(|(_, role)| role == Role::Master);
        self.configuration.restarting.as_deref().filter(is_master)
    }

    /// Whether `master` may restart now.
    pub(crate) fn take_turn(&mut self, master: &str) -> bool {
        if self.restarting().is_none() {
            self.configuration.restarting = Some(master.to_owned());
        }
        self.restarting() == Some(master)
    }

    pub(crate) fn end_turn(&mut self, master: &str) {
        self.configuration.restarting.take_if(|name| name == master);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::record::tests::{admit, caller, founded, now, who};

    const WINDOW: Duration = Duration::from_secs(100);

    fn section(text: &str) -> Section {
        let entry = |pair: &str| (pair.split('=').next().unwrap().to_owned(), vec![format!("--{pair}")]);
        text.split_whitespace().map(entry).collect()
    }

    fn edit(record: &mut Record, text: &str, releases: Option<&Releases>) -> Result<(), String> {
        let edits = record.edits(Some(&Section::new()), &section(text));
        record.configure(&edits, releases).map_err(|why| why.to_string())
    }

    fn upgraded() -> Record {
        let mut record = founded();
        record.configuration = Configuration::default();
        record
    }

    #[test]
    fn a_default_holds_until_a_file_sets_the_key_and_again_afterwards() {
        let (mut record, own) = (founded(), section("pod-max-pids=9"));
        let default = record.config().flags;
        assert_eq!(default, section("pod-max-pids=4096"));
        record.configure(&record.edits(None, &own), None).unwrap();
        assert_eq!(record.config().flags, own);
        assert_eq!(record.edits(None, &section("pod-max-pids=5")), Edits::new(), "a new master's file only adds keys");
        record.configure(&record.edits(Some(&own), &Section::new()), None).unwrap();
        assert_eq!(record.config().flags, default);
        assert_eq!(upgraded().config(), ClusterConfig::default());
    }

    #[test]
    fn a_refused_edit_names_its_key_and_changes_nothing() {
        let mut record = founded();
        let before = record.clone();
        let fits = CONFIG_BYTES_MAX - r#"{"dns-hosts":["--dns-hosts="]}"#.len();
        for (text, said) in [
            ("hardened load-balancer-range=10.96.0.0/28".to_owned(), "cluster.load-balancer-range: "),
            ("hardened finalize-upgrade=99.0".to_owned(), "cluster.finalize-upgrade: this master runs"),
            (format!("dns-hosts={}", "a".repeat(fits + 1)), "cluster.dns-hosts: the section would be larger"),
        ] {
            let refusal = edit(&mut record, &text, None).unwrap_err();
            assert!(refusal.starts_with(said) && record == before, "{refusal}");
        }
        edit(&mut record, &format!("dns-hosts={}", "a".repeat(fits)), None).unwrap();
    }

    fn remove(record: &mut Record, key: &str) -> Result<(), String> {
        record.configure(&Edits::from([(key.to_owned(), None)]), None).map_err(|why| why.to_string())
    }

    #[test]
    fn workers_serve_ingresses_as_the_key_says_and_without_it_as_init_said() {
        for (of_init, of_key) in [(false, true), (true, false), (true, true)] {
            let mut record = founded();
            admit(&mut record, "w1=10.0.0.21");
            record.settings.plan.ingress = of_init;
            let (founding, serves) =
                (record.settings.clone(), |record: &Record| record.settings_for("w1").plan.ingress);
            let words = Vec::from_iter(of_key.then(|| "--ingress".to_owned()));
            record.configure(&Edits::from([("ingress".to_owned(), Some(words))]), None).unwrap();
            assert_eq!(serves(&record), of_key);
            assert_eq!(record.settings, founding, "a repeated `init` compares its flags with these");
            remove(&mut record, "ingress").unwrap();
            assert_eq!(serves(&record), of_init);
        }
    }

    #[test]
    fn no_machine_has_an_address_of_the_load_balancer_range_that_is_in_effect() {
        let mut record = founded();
        record.settings.plan.load_balancer_range = Some("10.0.0.64/27".into());
        edit(&mut record, "load-balancer-range=10.0.0.128/27", None).unwrap();
        let inside = who("w1=10.0.0.130");
        let joined = record.admit(&inside, &caller(Some("worker"), inside.machine.address, now()));
        assert!(joined.unwrap_err().to_string().contains("is in --load-balancer-range 10.0.0.128/27"));

        admit(&mut record, "w1=10.0.0.70");
        assert!(remove(&mut record, "load-balancer-range").unwrap_err().contains("w1 (10.0.0.70) is in"));
        record.remove("w1", now()).unwrap();
        remove(&mut record, "load-balancer-range").unwrap();
        admit(&mut record, "w1=10.0.0.130");
    }

    #[test]
    fn a_masters_unit_keeps_the_range_to_which_a_removed_key_returns() {
        let mut record = founded();
        edit(&mut record, "load-balancer-range=10.0.0.128/27", None).unwrap();
        assert_eq!(record.settings_for("m1").plan.load_balancer_range, None);
    }

    #[test]
    fn an_open_upgrade_writes_no_configuration_until_it_is_finalized() {
        let (mut record, finalize) = (upgraded(), format!("hardened finalize-upgrade={RELEASE}"));
        assert!(!String::from_utf8(record.to_json()).unwrap().contains("configuration"));
        assert!(edit(&mut record, "hardened finalize-upgrade=0.1", None).unwrap_err().contains("can still go back"));
        for releases in [None, Some(Releases::Mixed(vec!["m2".into()])), Some(Releases::Silent(vec!["m2".into()]))] {
            assert!(edit(&mut record, &finalize, releases.as_ref()).is_err() && !record.config().is_finalized());
        }
        edit(&mut record, &finalize, Some(&Releases::Same { now: 0 })).unwrap();
        assert!(record.config().is_finalized());
        assert_eq!(record.config().flags, section("hardened"));
    }

    #[test]
    fn the_window_begins_anew_after_a_rollback_and_ends_only_while_all_masters_answer() {
        let (mut record, names) = (upgraded(), || vec!["m2".to_owned()]);
        for (releases, is_finalized) in [
            (Releases::Same { now: 0 }, false),
            (Releases::Mixed(names()), false),
            (Releases::Same { now: 100 }, false),
            (Releases::Same { now: 199 }, false),
            (Releases::Silent(names()), false),
            (Releases::Same { now: 200 }, true),
            (Releases::Mixed(names()), true),
        ] {
            record.note_releases(&releases, WINDOW);
            assert_eq!(record.config().is_finalized(), is_finalized, "{releases:?}");
        }
    }

    #[test]
    fn one_master_restarts_at_a_time_until_it_is_back_or_removed() {
        let mut record = founded();
        admit(&mut record, "m2=10.0.0.12");
        assert!(record.take_turn("m2") && record.take_turn("m2") && !record.take_turn("m1"));
        record.end_turn("m1");
        assert!(!record.take_turn("m1"));
        record.remove("m2", now()).unwrap();
        assert!(record.take_turn("m1"));
        record.end_turn("m1");
        assert_eq!(record.restarting(), None);
    }

    proptest! {
        /// Whatever the other masters' files say, each key has the value of its last edit.
        #[test]
        fn the_last_edit_of_a_key_holds(edits in prop::collection::vec((0..3_usize, 0..3_usize, 0..4_u8), 0..30)) {
            let (mut record, mut expected) = (founded(), Section::new());
            let mut files = [Section::new(), Section::new(), Section::new()];
            for (master, key, value) in edits {
                let (submitted, key) = (files[master].clone(), ["controllers", "dns-hosts", "hardened"][key]);
                let change = |section: &mut Section| match value {
                    0 => drop(section.remove(key)),
                    _ => section.extend(self::section(&format!("{key}={value}"))),
                };
                change(&mut files[master]);
                if files[master] != submitted {
                    change(&mut expected);
                }
                record.configure(&record.edits(Some(&submitted), &files[master]), None).unwrap();
                for file in &files {
                    record.configure(&record.edits(Some(file), file), None).unwrap();
                }
                prop_assert_eq!(&record.configuration.flags, &expected);
            }
        }
    }
}
