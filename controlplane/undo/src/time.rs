//! Times as people type them.

use jiff::{
    Span, SpanRelativeTo, Timestamp,
    civil::{DateTime, Time},
    tz::TimeZone,
};

/// Reads a revision, a duration or a time, and returns it as the history API takes it. A time without a zone is in `zone`.
/// A duration stays one, so that the master counts it back on the clock that has dated its backup.
///
/// # Errors
/// Names the forms that are understood.
pub fn parse_time(text: &str, now: Timestamp, zone: &TimeZone) -> Result<String, String> {
    let text = text.trim();
    if text.parse::<i64>().is_ok_and(|revision| revision > 0) {
        return Ok(text.to_owned());
    }
    let span = if text == "now" { Ok(Span::new()) } else { text.parse::<Span>() };
    let ago = span.and_then(|span| span.abs().to_duration(SpanRelativeTo::days_are_24_hours()));
    // jiff also reads 09:05:00 as a duration.
    if let Some(ago) = ago.ok().filter(|_| !text.contains(':')) {
        return Ok(format!("{}ms", ago.as_millis()));
    }
    if let Ok(unix_ms) = keelstone_backup::archive::parse_time(text) {
        return Timestamp::from_millisecond(unix_ms.cast_signed())
            .map(|time| time.to_string())
            .map_err(|_| wrong(text));
    }
    let local = local(text, zone.to_datetime(now)).ok_or_else(|| wrong(text))?;
    let time = zone.to_ambiguous_timestamp(local).unambiguous();
    let skipped = |_| format!("the clocks were changed at {text:?}: add an offset such as +01:00, or use a revision");
    time.map(|time| time.to_string()).map_err(skipped)
}

fn local(text: &str, now: DateTime) -> Option<DateTime> {
    let of_day = |text: &str| {
        let padded = if text.find(':')? == 1 { format!("0{text}") } else { text.to_owned() };
        // jiff would ignore an offset.
        padded.chars().all(|c| c.is_ascii_digit() || c == ':').then(|| padded.parse::<Time>().ok())?
    };
    let (today, yesterday) = (now.date(), now.date().yesterday().ok()?);
    match text.split_once(' ') {
        Some(("yesterday", time)) => Some(yesterday.to_datetime(of_day(time)?)),
        Some(("today", time)) => Some(today.to_datetime(of_day(time)?)),
        _ => match of_day(text) {
            Some(time) => Some(if time <= now.time() { today } else { yesterday }.to_datetime(time)),
            None => text.parse().ok().filter(|_| text.contains('-') && !text.contains('[')),
        },
    }
}

fn wrong(text: &str) -> String {
    format!("{text:?} is not a time: write 10m, 14:05, \"2026-01-31 14:05\", 2026-01-31T13:05:00Z or a revision")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_as_people_type_them() {
        let zone = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        let read = |text| parse_time(text, "2026-12-29T11:00:00Z".parse().unwrap(), &zone);
        for (forms, wanted) in [
            (&["4711", " 4711 "][..], "4711"),
            (&["10m", "10m ago", "-10m", "10 minutes ago", "600s"], "600000ms"),
            (&["2d", "48h"], "172800000ms"),
            (&["now", "0s"], "0ms"),
            (&["9:05", "09:05:00", "today 9:05", "2026-12-29 09:05", "2026-12-29T09:05"], "2026-12-29T08:05:00Z"),
            (&["2026-12-29 08:05 UTC", "2026-12-29T09:05:00+01:00"], "2026-12-29T08:05:00Z"),
            (&["14:05", "yesterday 14:05"], "2026-12-28T13:05:00Z"),
            (&["2026-07-01"], "2026-06-30T22:00:00Z"),
        ] {
            forms.iter().for_each(|text| assert_eq!(read(text).as_deref(), Ok(wanted), "{text}"));
        }
        for text in ["", "0", "soon", "25:00", "14:05+02:00", "1 month"] {
            assert!(read(text).unwrap_err().contains("is not a time"), "{text}");
        }
        assert!(read("2026-10-25 02:30").unwrap_err().contains("the clocks were changed"));
    }
}
