//! Durations in Go's notation, such as `1h30m`, `1.5s` or `-100ms`.

use std::time::Duration;

const SECOND_NS: u64 = 1_000_000_000;
/// Microseconds are written with `u`, the micro sign or the Greek letter mu.
const UNITS_NS: [(&str, u64); 8] = [
    ("ns", 1),
    ("us", 1_000),
    ("\u{b5}s", 1_000),
    ("\u{3bc}s", 1_000),
    ("ms", 1_000_000),
    ("s", SECOND_NS),
    ("m", 60 * SECOND_NS),
    ("h", 3_600 * SECOND_NS),
];

/// The nanoseconds that Go's `time.ParseDuration` reads; `None` for an invalid text and beyond 292 years.
pub fn parse_ns(text: &str) -> Option<i64> {
    i64::try_from(nanoseconds(text)?).ok()
}

/// As [`parse_ns`], but in the range of a [`Duration`]: never negative, and a flag may say "forever" with `9999999h`.
pub fn parse(text: &str) -> Option<Duration> {
    let (ns, second) = (u128::try_from(nanoseconds(text)?).ok()?, u128::from(SECOND_NS));
    Some(Duration::new(u64::try_from(ns / second).ok()?, (ns % second) as u32))
}

fn nanoseconds(text: &str) -> Option<i128> {
    let sign = if text.starts_with('-') { -1 } else { 1 };
    let mut rest = text.strip_prefix(['+', '-']).unwrap_or(text);
    if rest == "0" {
        return Some(0);
    }
    let is_numeric = |c: char| c.is_ascii_digit() || c == '.';
    let mut total = 0_i128;
    loop {
        let (number, tail) = rest.split_at(rest.find(|c| !is_numeric(c))?);
        let (unit, tail) = tail.split_at(tail.find(is_numeric).unwrap_or(tail.len()));
        let (_, unit_ns) = UNITS_NS.into_iter().find(|(name, _)| *name == unit)?;
        total = total.checked_add(term_ns(number, unit_ns)?)?;
        if tail.is_empty() {
            return Some(sign * total);
        }
        rest = tail;
    }
}

/// `number` consists of digits and points.
fn term_ns(number: &str, unit_ns: u64) -> Option<i128> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    if (whole.is_empty() && fraction.is_empty()) || fraction.contains('.') {
        return None;
    }
    let whole: i128 = if whole.is_empty() { 0 } else { whole.parse().ok()? };
    whole.checked_mul(unit_ns.into())?.checked_add(fraction_ns(fraction, unit_ns).into())
}

/// Go keeps the digits that fit into 63 bits and scales them in floating point. Exact arithmetic would sometimes differ
/// from it by a nanosecond.
fn fraction_ns(digits: &str, unit_ns: u64) -> u64 {
    let (mut numerator, mut denominator) = (0_u64, 1.0);
    for digit in digits.bytes() {
        let longer = numerator.saturating_mul(10).saturating_add(u64::from(digit - b'0'));
        if longer > 1 << 63 {
            break;
        }
        (numerator, denominator) = (longer, denominator * 10.0);
    }
    (numerator as f64 * (unit_ns as f64 / denominator)) as u64
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn texts_are_read_as_go_reads_them() {
        for (text, ns) in [
            ("0", 0),
            ("-0", 0),
            ("+5s", 5_000_000_000),
            ("-1h30m", -5_400_000_000_000),
            ("1.s.5ms", 1_000_500_000),
            ("1us1\u{b5}s1\u{3bc}s", 3_000),
            ("1.9ns", 1),
            ("0.3333333333333333333h", 1_200_000_000_000),
            ("0.100000000000000000000000001h", 360_000_000_000),
            ("9223372036854775807ns", i64::MAX),
            ("-2562047h47m16.854775808s", i64::MIN),
        ] {
            assert_eq!(parse_ns(text), Some(ns), "{text}");
        }
        for text in ["", "-", "+-1s", "5", "00", "s", ".s", "1..2s", "1s2", "1m-1s", "5 m", "1d", "1e3s", "2562048h"] {
            assert_eq!(parse_ns(text), None, "{text}");
        }
    }

    #[test]
    fn a_duration_is_never_negative_and_may_exceed_the_range_of_go() {
        assert_eq!(parse("9999999h"), Some(Duration::from_secs(9_999_999 * 3_600)));
        for text in ["-1ns", "99999999999999999999999h", &format!("{}h", "9".repeat(50))] {
            assert_eq!(parse(text), None, "{text}");
        }
    }

    proptest! {
        #[test]
        fn terms_add_up_and_a_minus_negates(terms in prop::collection::vec((0..100_000_u64, 0..UNITS_NS.len()), 1..6)) {
            let text: String = terms.iter().map(|(count, unit)| count.to_string() + UNITS_NS[*unit].0).collect();
            let ns: u64 = terms.iter().map(|(count, unit)| count * UNITS_NS[*unit].1).sum();
            prop_assert_eq!(parse(&text), Some(Duration::from_nanos(ns)));
            prop_assert_eq!(parse_ns(&text), Some(ns as i64));
            prop_assert_eq!(parse_ns(&format!("-{text}")), Some(-(ns as i64)));
        }

        #[test]
        fn seconds_with_nine_decimals_are_exact(seconds: u64, ns in 0..1_000_000_000_u32) {
            prop_assert_eq!(parse(&format!("{seconds}.{ns:09}s")), Some(Duration::new(seconds, ns)));
        }
    }
}
