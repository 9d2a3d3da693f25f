//! Go's text form of durations: `1h30m`, `1.5s`.

/// Nanoseconds; `None` if the text is no duration.
pub fn parse(text: &str) -> Option<i64> {
    keelstone_env::duration::parse_ns(text)
}

/// The canonical text: `1h0m0s`, `1.5s`, `100ms`.
pub(crate) fn text(nanoseconds: i64) -> String {
    let sign = if nanoseconds < 0 { "-" } else { "" };
    let value = nanoseconds.unsigned_abs();
    if value == 0 {
        return "0s".to_owned();
    }
    if value < 1_000_000_000 {
        let (unit, scale) = match value {
            0..1_000 => ("ns", 1),
            1_000..1_000_000 => ("µs", 1_000),
            _ => ("ms", 1_000_000),
        };
        return format!("{sign}{}{unit}", decimal(value, scale));
    }
    let (minutes, rest) = (value / 60_000_000_000, value % 60_000_000_000);
    let seconds = decimal(rest, 1_000_000_000);
    match (minutes / 60, minutes % 60) {
        (0, 0) => format!("{sign}{seconds}s"),
        (0, minutes) => format!("{sign}{minutes}m{seconds}s"),
        (hours, minutes) => format!("{sign}{hours}h{minutes}m{seconds}s"),
    }
}

fn decimal(value: u64, scale: u64) -> String {
    let (whole, rest) = (value / scale, value % scale);
    if rest == 0 {
        return whole.to_string();
    }
    let digits = scale.ilog10() as usize;
    let fraction = format!("{rest:0digits$}");
    format!("{whole}.{}", fraction.trim_end_matches('0'))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn known_texts() {
        for (given, canonical) in
            [("90m", "1h30m0s"), ("1.5s", "1.5s"), ("100ms", "100ms"), ("0", "0s"), ("-1us", "-1µs"), ("61s", "1m1s")]
        {
            assert_eq!(parse(given).map(text).as_deref(), Some(canonical), "{given}");
        }
    }

    proptest! {
        #[test]
        fn texts_survive(value: i64) {
            prop_assert_eq!(parse(&text(value)), Some(value));
        }
    }
}
