use std::{ops::RangeInclusive, time::Duration};

use super::{Schedule, Times};

/// The values of one field.
struct Field {
    min: u32,
    max: u32,
    names: &'static [&'static str],
}

const MONTHS: &[&str] = &["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"];
const DAYS: &[&str] = &["sun", "mon", "tue", "wed", "thu", "fri", "sat"];
const FIELDS: [Field; 5] = [
    Field { min: 0, max: 59, names: &[] },
    Field { min: 0, max: 23, names: &[] },
    Field { min: 1, max: 31, names: &[] },
    Field { min: 1, max: 12, names: MONTHS },
    Field { min: 0, max: 6, names: DAYS },
];
const SHORT: [(&str, &str); 7] = [
    ("@yearly", "0 0 1 1 *"),
    ("@annually", "0 0 1 1 *"),
    ("@monthly", "0 0 1 * *"),
    ("@weekly", "0 0 * * 0"),
    ("@daily", "0 0 * * *"),
    ("@midnight", "0 0 * * *"),
    ("@hourly", "0 * * * *"),
];

/// The time zone in front of a schedule, and the rest.
pub fn split_zone(text: &str) -> (Option<&str>, &str) {
    let Some(rest) = text.strip_prefix("TZ=").or_else(|| text.strip_prefix("CRON_TZ=")) else { return (None, text) };
    let (zone, rest) = rest.split_once(' ').unwrap_or((rest, ""));
    (Some(zone), rest.trim())
}

pub fn schedule(text: &str) -> Result<Schedule, String> {
    let (_, text) = split_zone(text);
    if text.is_empty() {
        return Err("empty spec string".into());
    }
    if let Some(pause) = text.strip_prefix("@every ") {
        let fault = || format!("failed to parse duration {text}: time: invalid duration \"{pause}\"");
        return duration(pause).map(Schedule::Every).ok_or_else(fault);
    }
    let text = match SHORT.iter().find(|(name, _)| *name == text) {
        Some((_, times)) => times,
        None if text.starts_with('@') => return Err(format!("unrecognized descriptor: {text}")),
        None => text,
    };
    let parts: Vec<&str> = text.split_whitespace().collect();
    if parts.len() != FIELDS.len() {
        return Err(format!("expected exactly {} fields, found {}: [{}]", FIELDS.len(), parts.len(), parts.join(" ")));
    }
    let mut bits = [0; 5];
    let mut says_nothing = [false; 5];
    for (index, (part, field)) in parts.iter().zip(&FIELDS).enumerate() {
        for text in part.split(',').filter(|text| !text.is_empty()) {
            let (values, step) = range(text, field)?;
            says_nothing[index] |= step == 1 && (text.starts_with('*') || text.starts_with('?'));
            bits[index] |= values.step_by(step).fold(0, |bits, value| bits | 1 << value);
        }
    }
    let [minutes, hours, days, months, weekdays] = bits;
    let needs_both_days = says_nothing[2] || says_nothing[4];
    Ok(Schedule::Times(Times { minutes, hours, days, months, weekdays, needs_both_days }))
}

/// Numbers with units, as Go writes durations: `1h30m`. Parts of a second do not count, and less than one is one.
fn duration(text: &str) -> Option<Duration> {
    let seconds = keelstone_env::duration::parse_ns(text)? / 1_000_000_000;
    Some(Duration::from_secs(seconds.max(1).unsigned_abs()))
}

/// The values from the first to the last, and the step between them.
fn range(range: &str, field: &Field) -> Result<(RangeInclusive<u32>, usize), String> {
    let (values, step) = match range.split_once('/') {
        Some((_, step)) if step.contains('/') => return Err(format!("too many slashes: {range}")),
        Some((values, step)) => (values, Some(number(step)?)),
        None => (range, None),
    };
    let (first, last) = match values.split_once('-') {
        _ if matches!(values.split('-').next(), Some("*" | "?")) => (field.min, field.max),
        Some((_, last)) if last.contains('-') => return Err(format!("too many hyphens: {range}")),
        Some((first, last)) => (value(first, field)?, value(last, field)?),
        None => {
            let first = value(values, field)?;
            (first, if step.is_some() { field.max } else { first })
        }
    };
    if first < field.min {
        return Err(format!("beginning of range ({first}) below minimum ({}): {range}", field.min));
    }
    if last > field.max {
        return Err(format!("end of range ({last}) above maximum ({}): {range}", field.max));
    }
    if first > last {
        return Err(format!("beginning of range ({first}) beyond end of range ({last}): {range}"));
    }
    match step.unwrap_or(1) {
        0 => Err(format!("step of range should be a positive number: {range}")),
        step => Ok((first..=last, usize::try_from(step).unwrap_or(usize::MAX))),
    }
}

fn value(text: &str, field: &Field) -> Result<u32, String> {
    let named = field.names.iter().position(|name| name.eq_ignore_ascii_case(text));
    match named.and_then(|position| u32::try_from(position).ok()) {
        Some(position) => Ok(position + field.min),
        None => number(text),
    }
}

fn number(text: &str) -> Result<u32, String> {
    match text.parse::<i64>() {
        Ok(number) if number < 0 => Err(format!("negative number ({number}) not allowed: {text}")),
        Ok(number) => u32::try_from(number).map_err(|_| format!("failed to parse int from {text}: value out of range")),
        Err(_) => Err(format!("failed to parse int from {text}: strconv.Atoi: parsing \"{text}\": invalid syntax")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_interval_is_any_duration_of_go_and_at_least_a_second() {
        for (text, seconds) in [("0", Some(1)), ("-5m", Some(1)), ("2.9s", Some(2)), ("+", None), ("9999999h", None)] {
            assert_eq!(duration(text), seconds.map(Duration::from_secs), "{text}");
        }
    }

    #[test]
    fn what_is_a_schedule_and_what_is_not() {
        for good in [
            "* * * * *",
            "*/5 0-6,12 ? jan-MAR mon",
            "59 23 31 12 6",
            "@hourly",
            "@every 1h30m",
            "@every 1.5s",
            "0 0 1 1 0/2",
            "*-5 * * * *",
        ] {
            assert!(schedule(good).is_ok(), "{good}");
        }
        for (wrong, said) in [
            ("", "empty spec string"),
            ("* * *", "expected exactly 5 fields, found 3: [* * *]"),
            ("60 * * * *", "end of range (60) above maximum (59): 60"),
            ("* * 0 * *", "beginning of range (0) below minimum (1): 0"),
            ("5-3 * * * *", "beginning of range (5) beyond end of range (3): 5-3"),
            ("*/0 * * * *", "step of range should be a positive number: */0"),
            ("@never", "unrecognized descriptor: @never"),
            ("@every x", "failed to parse duration @every x: time: invalid duration \"x\""),
        ] {
            assert_eq!(schedule(wrong).unwrap_err(), said);
        }
    }
}
