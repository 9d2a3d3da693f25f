//! Schedules as cron reads them: `minute hour day-of-month month day-of-week`, or `@daily` and the like. The API server
//! judges them, the controller of CronJobs follows them.

mod parse;

use std::time::Duration;

use jiff::{Timestamp, ToSpan, civil, tz::TimeZone};

/// A day that no schedule names in so many days never comes: the longest gap is that between two 29ths of February.
const DAYS_MAX: usize = 8 * 366 + 1;

/// When something is to happen, again and again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Schedule {
    Times(Times),
    /// After each such time, in whole seconds.
    Every(Duration),
}

/// One bit for each value that a field takes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Times {
    minutes: u64,
    hours: u64,
    days: u64,
    months: u64,
    weekdays: u64,
    /// A day has to be in both `days` and `weekdays`, as one of them says nothing; else one of the two suffices.
    needs_both_days: bool,
}

fn has(bits: u64, value: i8) -> bool {
    u32::try_from(value).is_ok_and(|value| bits.checked_shr(value).is_some_and(|rest| rest & 1 == 1))
}

impl Times {
    fn takes(&self, date: civil::Date) -> bool {
        let day = has(self.days, date.day());
        let weekday = has(self.weekdays, date.weekday().to_sunday_zero_offset());
        has(self.months, date.month()) && if self.needs_both_days { day && weekday } else { day || weekday }
    }

    /// Goes by real minutes, so that an hour that a clock shows twice counts twice, and one that it skips does not count.
    fn next(&self, after: Timestamp, zone: &TimeZone) -> Option<Timestamp> {
        let next_minute = after.as_second().div_euclid(60).checked_add(1)?.checked_mul(60)?;
        let mut at = Timestamp::from_second(next_minute).ok()?.to_zoned(zone.clone());
        let mut days = 0;
        while days < DAYS_MAX {
            if !self.takes(at.date()) {
                at = at.date().tomorrow().ok()?.to_zoned(zone.clone()).ok()?;
                days += 1;
            } else if !has(self.hours, at.hour()) {
                let day = at.date();
                // Some clocks change at a quarter to the hour.
                at = at.checked_add((15 - i64::from(at.minute() % 15)).minutes()).ok()?;
                days += usize::from(at.date() != day);
            } else if has(self.minutes, at.minute()) {
                return Some(at.timestamp());
            } else {
                at = at.checked_add(1.minute()).ok()?;
            }
        }
        None
    }
}

impl Schedule {
    /// # Errors
    /// The fault in the text, in the words of Kubernetes' parser.
    pub fn parse(text: &str) -> Result<Self, String> {
        parse::schedule(text)
    }

    /// The name in a `TZ=` or `CRON_TZ=` prefix, which [`Self::parse`] skips.
    pub fn zone_name(text: &str) -> Option<&str> {
        parse::split_zone(text).0
    }

    /// The first time after this one; `None` if there is none, as for the 30th of February.
    pub fn next(&self, after: Timestamp, zone: &TimeZone) -> Option<Timestamp> {
        match self {
            Self::Times(times) => times.next(after, zone),
            Self::Every(pause) => {
                let seconds = after.as_second().checked_add(i64::try_from(pause.as_secs()).ok()?)?;
                Timestamp::from_second(seconds).ok()
            }
        }
    }

    /// The last time after `after` that is not after `until`.
    pub fn last(&self, after: Timestamp, until: Timestamp, zone: &TimeZone) -> Option<Timestamp> {
        let mut found = match self {
            Self::Times(times) => {
                // The last time is sought from the end: there may have been many since `after`.
                let mut span_s = 60_i64;
                loop {
                    let from = until.as_second().saturating_sub(span_s);
                    let from = Timestamp::from_second(from).map_or(after, |from| from.max(after));
                    match times.next(from, zone).filter(|at| *at <= until) {
                        Some(found) => break found,
                        None if from == after => return None,
                        None => span_s = span_s.saturating_mul(2),
                    }
                }
            }
            Self::Every(pause) => {
                let pause_s = i64::try_from(pause.as_secs()).ok()?.max(1);
                let passed_s = until.as_second().saturating_sub(after.as_second());
                let last_s = after.as_second().checked_add(passed_s - passed_s % pause_s)?;
                return (passed_s >= pause_s).then(|| Timestamp::from_second(last_s).ok()).flatten();
            }
        };
        while let Some(next) = self.next(found, zone).filter(|at| *at <= until) {
            found = next;
        }
        Some(found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn next(schedule: &str, after: &str, times: usize) -> Vec<String> {
        let schedule = Schedule::parse(schedule).unwrap();
        let mut at: Timestamp = after.parse().unwrap();
        let mut found = Vec::new();
        for _ in 0..times {
            let Some(next) = schedule.next(at, &TimeZone::UTC) else { break };
            assert!(next > at);
            found.push(next.to_string());
            at = next;
        }
        found
    }

    #[test]
    fn times_in_order() {
        let start = "2026-01-30T23:58:30Z";
        assert_eq!(next("* * * * *", start, 2), ["2026-01-30T23:59:00Z", "2026-01-31T00:00:00Z"]);
        assert_eq!(next("*/30 6-7 * * *", start, 3)[2], "2026-01-31T07:00:00Z");
        assert_eq!(next("0 0 29 2 *", start, 1), ["2028-02-29T00:00:00Z"]);
        assert_eq!(next("0 0 30 feb *", start, 1), [""; 0]);
        assert_eq!(next("@every 1h30m", start, 1), ["2026-01-31T01:28:30Z"]);
        assert_eq!(next("@monthly", start, 2), ["2026-02-01T00:00:00Z", "2026-03-01T00:00:00Z"]);
    }

    #[test]
    fn the_last_time_before_now() {
        let last = |schedule: &str, after: &str, until: &str| {
            let (after, until) = (after.parse().unwrap(), until.parse().unwrap());
            let found = Schedule::parse(schedule).unwrap().last(after, until, &TimeZone::UTC);
            found.map(|at| at.to_string()).unwrap_or_default()
        };
        let (early, late) = ("2026-01-01T00:00:00Z", "2026-06-15T10:07:30Z");
        assert_eq!(last("*/5 * * * *", early, late), "2026-06-15T10:05:00Z");
        assert_eq!(last("0 0 1 jan *", early, late), "", "the time itself does not count");
        assert_eq!(last("0 0 1 feb *", early, late), "2026-02-01T00:00:00Z");
        assert_eq!(last("@every 1h", early, late), "2026-06-15T10:00:00Z");
        assert_eq!(last("@every 1h", late, late), "");
    }

    #[test]
    fn a_day_of_the_month_or_of_the_week() {
        // 2 February 2026 is a Monday.
        let start = "2026-02-01T12:00:00Z";
        assert_eq!(next("0 0 4 * mon", start, 2), ["2026-02-02T00:00:00Z", "2026-02-04T00:00:00Z"]);
        assert_eq!(next("0 0 * * mon", start, 2), ["2026-02-02T00:00:00Z", "2026-02-09T00:00:00Z"]);
        assert_eq!(next("0 0 4 * *", start, 2), ["2026-02-04T00:00:00Z", "2026-03-04T00:00:00Z"]);
    }

    #[test]
    fn clocks_that_are_put_forward_and_back() {
        let zone = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        let schedule = Schedule::parse("30 2 * * *").unwrap();
        let next = |after: &str| schedule.next(after.parse().unwrap(), &zone).unwrap().to_string();
        assert_eq!(next("2026-03-28T12:00:00Z"), "2026-03-30T00:30:00Z", "on the 29th there is no 2:30");
        assert_eq!(next("2026-10-24T12:00:00Z"), "2026-10-25T00:30:00Z");
        assert_eq!(next("2026-10-25T00:30:00Z"), "2026-10-25T01:30:00Z", "and then there are two");
    }

    #[test]
    fn a_clock_that_jumps_from_2_45_to_3_45() {
        let chatham = TimeZone::posix("<+1245>-12:45<+1345>,M9.5.0/2:45,M4.1.0/3:45").unwrap();
        let next = Schedule::parse("47 3 * * *").unwrap().next("2019-09-28T13:57:48Z".parse().unwrap(), &chatham);
        assert_eq!(next.unwrap().to_string(), "2019-09-28T14:02:00Z");
    }
}
