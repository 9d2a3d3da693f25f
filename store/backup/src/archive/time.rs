//! Times as `--to-time` takes them.

use jiff::Timestamp;

/// Rounded up to a second, so that a restore to the printed time includes what happened at `unix_ms`.
pub fn format_time(unix_ms: u64) -> String {
    Timestamp::from_second(unix_ms.div_ceil(1000).cast_signed()).unwrap_or(Timestamp::MAX).to_string()
}

/// Reads `2026-01-31T12:00:00Z`, `2026-01-31 13:00 +01:00`, `2026-01-31 12:00 UTC` and the like, as milliseconds since 1970.
///
/// # Errors
/// Says which form is needed. A time without a zone is refused: a wrong guess would restore another hour.
pub fn parse_time(text: &str) -> Result<u64, String> {
    let text = text.trim();
    let compact = text.replace("UTC", "Z").replace(" Z", "Z").replace(" +", "+").replace(" -", "-");
    match compact.parse::<Timestamp>() {
        Ok(time) => u64::try_from(time.as_millisecond()).map_err(|_| format!("{text:?} is before 1970")),
        Err(_) if format!("{compact}Z").parse::<Timestamp>().is_ok() => {
            Err(format!("{text:?} needs a time zone: write \"{text} UTC\", or an offset as in \"{text} +01:00\""))
        }
        Err(_) => Err(format!("{text:?} is not a time like 2026-01-31T12:00:00Z or \"2026-01-31 13:00 +01:00\"")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_needs_a_zone_and_little_else() {
        let forms = ["2026-12-29T10:00:00Z", "2026-12-29 10:00Z", "2026-12-29 10:00 UTC", "2026-12-29 11:00:00 +0100"];
        for text in forms.into_iter().chain(["2026-12-29 05:00 -05:00", "2026-12-29t10:00:00.000z"]) {
            assert_eq!(parse_time(text), Ok(1_798_538_400_000), "{text}");
        }
        assert_eq!(format_time(1_798_538_399_001), forms[0]);
        assert!(parse_time("2026-12-29 10:00").unwrap_err().contains("write \"2026-12-29 10:00 UTC\""));
        for wrong in ["", "yesterday", "2026-12-29", "2026-02-30T10:00:00Z"] {
            assert!(parse_time(wrong).unwrap_err().contains("is not a time like"), "{wrong}");
        }
        assert!(parse_time("1969-12-31T00:00:00Z").unwrap_err().contains("before 1970"));
    }
}
