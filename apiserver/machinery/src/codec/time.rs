//! Times as Kubernetes reads them: RFC 3339 as Go takes it, which is a little more than the standard allows.

use time::{Date, Month, OffsetDateTime, Time};

use crate::field::quoted;
use crate::meta;

/// The beginning of the year 1, which stands for a time that is not set.
const UNSET_UNIX_S: i64 = -62_135_596_800;

/// The text in which a `Time` or `MicroTime` is kept; empty for one that is not set.
///
/// # Errors
/// The fault in the text. A time that its zone moves out of the years that RFC 3339 can write is refused, too: no
/// client could read it back.
pub fn canonical(text: &str, micro: bool) -> Result<String, String> {
    let Some((unix_s, micros)) = read(text, micro).filter(|(unix_s, _)| is_writable(*unix_s)) else {
        let layout = if micro { "2006-01-02T15:04:05.000000Z07:00" } else { "2006-01-02T15:04:05Z07:00" };
        return Err(format!("parsing time {} as {}: cannot parse", quoted(text), quoted(layout)));
    };
    Ok(match micros {
        0 if unix_s == UNSET_UNIX_S => String::new(),
        _ if micro => meta::micro_time_from_unix(unix_s, micros * 1000),
        _ => meta::rfc3339_from_unix(unix_s),
    })
}

/// True for the years 0 to 9999.
pub fn is_writable(unix_s: i64) -> bool {
    OffsetDateTime::from_unix_timestamp(unix_s).is_ok_and(|when| (0..=9999).contains(&when.year()))
}

/// Seconds since 1970 and, for a `MicroTime`, microseconds, of which it must have all six digits.
fn read(text: &str, micro: bool) -> Option<(i64, u32)> {
    let (date, clock) = text.split_once('T')?;
    let &[year, month, day] = date.split('-').collect::<Vec<_>>().as_slice() else { return None };
    let month = Month::try_from(u8::try_from(number(month, 2)?).ok()?).ok()?;
    let date = Date::from_calendar_date(i32::try_from(number(year, 4)?).ok()?, month, byte(day)?).ok()?;

    let (hour, rest) = clock.split_once(':')?;
    let (minute, rest) = rest.split_once(':')?;
    let (second, rest) = rest.split_at_checked(2)?;
    let hour = byte(hour).or_else(|| u8::try_from(number(hour, 1)?).ok())?;
    let time = Time::from_hms(hour, byte(minute)?, byte(second)?).ok()?;

    let digits = rest.strip_prefix(['.', ',']).unwrap_or_default();
    let fraction = &digits[..digits.bytes().take_while(u8::is_ascii_digit).count()];
    let zone = if fraction.is_empty() { rest } else { &digits[fraction.len()..] };
    let micros = if micro { number(fraction, 6)? } else { 0 };
    Some((date.with_time(time).assume_utc().unix_timestamp() - offset_s(zone)?, micros))
}

fn offset_s(zone: &str) -> Option<i64> {
    if zone == "Z" {
        return Some(0);
    }
    let (hours, minutes) = zone.strip_prefix(['+', '-'])?.split_once(':')?;
    let (hours, minutes) = (byte(hours)?, byte(minutes)?);
    let size = i64::from(hours) * 3600 + i64::from(minutes) * 60;
    (hours <= 24 && minutes <= 60).then_some(if zone.starts_with('-') { -size } else { size })
}

/// A number of exactly `digits` digits.
fn number(text: &str, digits: usize) -> Option<u32> {
    let fits = text.len() == digits && text.bytes().all(|b| b.is_ascii_digit());
    text.parse().ok().filter(|_| fits)
}

fn byte(text: &str) -> Option<u8> {
    u8::try_from(number(text, 2)?).ok()
}
