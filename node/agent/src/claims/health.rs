//! What a driver has last said about the health of its devices. Pure.

use std::{collections::BTreeMap, time::Duration};

use keelstone_plugin_api::dra_health::{DeviceHealth, HealthStatus};
use tokio::time::Instant;

use crate::constants::{DEVICE_HEALTH_MESSAGE_BYTES_MAX, DEVICE_HEALTH_REPORTS_MAX, DEVICE_HEALTH_S_DEFAULT};

/// A device's health as a pod's status names it, and the driver's message.
pub type Health = (&'static str, Option<String>);

pub const UNKNOWN: Health = ("Unknown", None);

/// By pool and device.
#[derive(Default)]
pub struct Reports(BTreeMap<(String, String), Report>);

struct Report {
    health: Health,
    received: Instant,
    life: Duration,
}

impl Report {
    fn counts(&self, now: Instant) -> bool {
        now.saturating_duration_since(self.received) <= self.life
    }
}

impl Reports {
    /// A device that is left out keeps its report until that expires.
    pub fn add(&mut self, devices: Vec<DeviceHealth>, now: Instant) {
        self.0.retain(|_, report| report.counts(now));
        for told in devices {
            let health = match told.health() {
                HealthStatus::Healthy => "Healthy",
                HealthStatus::Unhealthy => "Unhealthy",
                HealthStatus::Unknown => UNKNOWN.0,
            };
            let life_s = u64::try_from(told.health_check_timeout_seconds).ok().filter(|life_s| *life_s > 0);
            let life = Duration::from_secs(life_s.unwrap_or(DEVICE_HEALTH_S_DEFAULT));
            let key = told.device.map(|id| (id.pool_name, id.device_name)).unwrap_or_default();
            if self.0.len() < DEVICE_HEALTH_REPORTS_MAX || self.0.contains_key(&key) {
                self.0.insert(key, Report { health: (health, shortened(told.message)), received: now, life });
            }
        }
    }

    pub fn of(&self, pool: &str, device: &str, now: Instant) -> Health {
        let report = self.0.get(&(pool.to_owned(), device.to_owned())).filter(|report| report.counts(now));
        report.map_or(UNKNOWN, |report| report.health.clone())
    }
}

/// The API refuses a whole status whose message is empty or too long.
fn shortened(mut message: String) -> Option<String> {
    const CUT: &str = "...";
    if message.len() > DEVICE_HEALTH_MESSAGE_BYTES_MAX {
        let end = (0..=DEVICE_HEALTH_MESSAGE_BYTES_MAX - CUT.len()).rfind(|end| message.is_char_boundary(*end));
        message = format!("{}{CUT}", &message[..end.unwrap_or(0)]);
    }
    Some(message).filter(|message| !message.is_empty())
}

#[cfg(test)]
mod tests {
    use keelstone_env::Env;
    use keelstone_plugin_api::dra_health::DeviceIdentifier;

    use super::*;

    fn told(name: &str, health: HealthStatus, life_s: i64) -> DeviceHealth {
        let device = Some(DeviceIdentifier { pool_name: "p".into(), device_name: name.into() });
        DeviceHealth { device, health: health.into(), health_check_timeout_seconds: life_s, message: String::new() }
    }

    #[test]
    fn a_report_counts_for_its_own_time_or_for_30_seconds() {
        let (mut reports, start) = (Reports::default(), Env::os().now());
        let lives = [("a", 5), ("b", 0), ("c", -1), ("d", i64::MAX)];
        reports.add(lives.map(|(name, life_s)| told(name, HealthStatus::Healthy, life_s)).into(), start);
        for (age_s, expected) in [(5, "abcd"), (6, "bcd"), (30, "bcd"), (31, "d")] {
            let now = start + Duration::from_secs(age_s);
            let known = lives.map(|(name, _)| if reports.of("p", name, now) == UNKNOWN { "" } else { name });
            assert_eq!(known.concat(), expected, "{age_s} s");
            reports.add(Vec::new(), now);
        }
    }

    #[test]
    fn devices_and_messages_are_bounded() {
        let (mut reports, now) = (Reports::default(), Env::os().now());
        let all = (0..=DEVICE_HEALTH_REPORTS_MAX).map(|name| told(&name.to_string(), HealthStatus::Healthy, 0));
        reports.add(all.chain([told("0", HealthStatus::Unhealthy, 0)]).collect(), now);
        let names = [0, DEVICE_HEALTH_REPORTS_MAX - 1, DEVICE_HEALTH_REPORTS_MAX];
        assert_eq!(names.map(|name| reports.of("p", &name.to_string(), now).0), ["Unhealthy", "Healthy", "Unknown"]);
        assert_eq!(shortened("é".repeat(512)), Some("é".repeat(512)));
        assert_eq!(shortened("é".repeat(513)), Some("é".repeat(510) + "..."));
    }
}
