//! The policy of a namespace, as its labels say it.

use keelstone_machinery::{
    field::{Causes, Path},
    meta,
};
use serde_json::Value;

use super::level::{Level, Standard, Version};

pub(super) const PREFIX: &str = "pod-security.kubernetes.io/";

/// The standards by which pods are refused, noted in the audit log, and warned of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Policy {
    pub enforce: Standard,
    pub audit: Standard,
    pub warn: Standard,
}

impl Default for Policy {
    fn default() -> Self {
        Self { enforce: Standard::PRIVILEGED, audit: Standard::PRIVILEGED, warn: Standard::PRIVILEGED }
    }
}

impl Policy {
    /// Reads the labels of a namespace; `defaults` hold where there are none. A wrong label is named among the
    /// causes, and still has a meaning, because a namespace may have been stored with it: as `enforce` it is the
    /// strictest level, as `audit` and `warn` the laxest.
    pub fn of(namespace: &Value, defaults: &Self) -> (Self, Causes) {
        let mut policy = *defaults;
        let mut causes = Causes::new();
        let mut labels = Labels { namespace, causes: &mut causes };
        let enforced = labels.read("enforce", &mut policy.enforce, Level::Restricted);
        labels.read("audit", &mut policy.audit, Level::Privileged);
        labels.read("warn", &mut policy.warn, Level::Privileged);
        // A namespace that enforces a level and has no `warn` label gets warnings for templates whose pods will be
        // refused.
        if enforced && label(namespace, "warn").is_none() && policy.enforce.level > policy.warn.level {
            policy.warn.level = policy.enforce.level;
            if label(namespace, "warn-version").is_none() {
                policy.warn.version = policy.enforce.version;
            }
        }
        (policy, causes)
    }

    pub fn is_privileged(&self) -> bool {
        self.is_equivalent(&Self::default())
    }

    pub fn is_equivalent(&self, other: &Self) -> bool {
        self.enforce.is_equivalent(other.enforce)
            && self.audit.is_equivalent(other.audit)
            && self.warn.is_equivalent(other.warn)
    }
}

/// One of our labels.
pub(super) fn label<'a>(namespace: &'a Value, name: &str) -> Option<&'a str> {
    meta::label(namespace, &[PREFIX, name].concat())
}

struct Labels<'a> {
    namespace: &'a Value,
    causes: &'a mut Causes,
}

impl Labels<'_> {
    /// Reads `<mode>` and `<mode>-version`; `wrong` is the level in the place of one that does not exist. True if a
    /// level is given and exists.
    fn read(&mut self, mode: &str, standard: &mut Standard, wrong: Level) -> bool {
        let level = label(self.namespace, mode).map(|text| self.checked(mode, text, Level::parse(text)));
        if let Some(level) = level {
            standard.level = level.unwrap_or(wrong);
        }
        let of_version = [mode, "-version"].concat();
        if let Some(text) = label(self.namespace, &of_version) {
            standard.version = self.checked(&of_version, text, Version::parse(text)).unwrap_or(Version::Latest);
        }
        level.flatten().is_some()
    }

    fn checked<T>(&mut self, name: &str, text: &str, read: Result<T, &str>) -> Option<T> {
        read.map_err(|detail| {
            let path = Path::from("metadata.labels").key(&format!("{PREFIX}{name}"));
            self.causes.invalid(&path, text, detail);
        })
        .ok()
    }
}
