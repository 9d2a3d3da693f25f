//! The results of the checks of `/livez` and `/readyz`.

use std::{
    collections::BTreeMap,
    sync::{Mutex, PoisonError},
};

use crate::metrics::{family, sample};

/// By probe and name of the check; there are only a few.
#[derive(Debug, Default)]
pub(crate) struct HealthChecks(Mutex<BTreeMap<(&'static str, &'static str), Said>>);

#[derive(Clone, Copy, Debug, Default)]
struct Said {
    last: bool,
    successes: u64,
    errors: u64,
}

impl HealthChecks {
    pub fn note(&self, probe: &'static str, check: &'static str, success: bool) {
        let mut checks = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let said = checks.entry((probe, check)).or_default();
        said.last = success;
        *(if success { &mut said.successes } else { &mut said.errors }) += 1;
    }

    /// In Prometheus' text form.
    pub fn write(&self, text: &mut String) {
        let checks = self.0.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let name = "etcd_server_healthcheck";
        family(text, name, "gauge", "Whether each health check succeeded last.");
        for ((probe, check), said) in &checks {
            sample(text, name, &format!("name=\"{check}\",type=\"{probe}\""), u8::from(said.last));
        }
        let name = "etcd_server_healthchecks_total";
        family(text, name, "counter", "Health checks, by result.");
        for ((probe, check), said) in &checks {
            for (status, count) in [("success", said.successes), ("error", said.errors)] {
                sample(text, name, &format!("name=\"{check}\",status=\"{status}\",type=\"{probe}\""), count);
            }
        }
    }
}
