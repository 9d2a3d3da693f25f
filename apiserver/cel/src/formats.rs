//! The values of `format` in a custom resource's schema, with the limits and the leniency of Kubernetes. Rules use them too.

use std::{
    net::{IpAddr, Ipv6Addr},
    sync::LazyLock,
};

use base64::Engine;
use keelstone_machinery::{codec, meta, validation};
use regex::Regex;

use crate::library::urls::Url;

const HOSTNAME_BYTES_MAX: usize = 255;
const LABEL_BYTES_MAX: usize = 63;
const SECOND_NS: i64 = 1_000_000_000;
/// The abbreviations of a duration's unit, the start of its full name, and its nanoseconds.
const UNITS: [(&[&str], &str, i64); 8] = [
    (&["ns"], "nano", 1),
    (&["us", "µs"], "micro", 1_000),
    (&["ms"], "milli", 1_000_000),
    (&["s"], "sec", SECOND_NS),
    (&["m"], "min", 60 * SECOND_NS),
    (&["h", "hr"], "hour", 3_600 * SECOND_NS),
    (&["d"], "day", 86_400 * SECOND_NS),
    (&["w", "wk"], "week", 604_800 * SECOND_NS),
];

/// True if the whole text matches the pattern, which is compiled once.
macro_rules! is {
    ($text:expr, $pattern:expr) => {{
        static COMPILED: LazyLock<Option<Regex>> = LazyLock::new(|| Regex::new(&format!("^(?:{})$", $pattern)).ok());
        COMPILED.as_ref().is_some_and(|pattern| pattern.is_match($text))
    }};
}

/// True if a value of the type `kind` can have the format.
pub fn is_known(kind: &str, format: &str) -> bool {
    match kind {
        "" | "string" => test_of(format).is_some(),
        "integer" => matches!(format, "int32" | "int64"),
        "number" => matches!(format, "float" | "double"),
        _ => false,
    }
}

/// True if the text has the format, or the format is not known.
pub fn has(format: &str, text: &str) -> bool {
    test_of(format).is_none_or(|test| test(text))
}

fn test_of(format: &str) -> Option<fn(&str) -> bool> {
    Some(match format.replace('-', "").as_str() {
        "bsonobjectid" => |text| is!(text, "[[:xdigit:]]{24}"),
        "byte" => |text| !text.is_empty() && codec::BASE64.decode(text).is_ok(),
        "cidr" => is_cidr,
        "creditcard" => is_card,
        "date" => is_date,
        "datetime" => is_date_time,
        "duration" => |text| duration_ns(text).is_some(),
        "email" => |text| is!(text, email_pattern()),
        "hexcolor" => |text| is!(text, "#?([[:xdigit:]]{3}){1,2}"),
        "hostname" => is_hostname,
        "ipv4" => |text| text.contains('.') && lenient_ip(text).is_some(),
        "ipv6" => |text| text.parse::<Ipv6Addr>().is_ok(),
        "isbn" => |text| is_isbn(text, 10) || is_isbn(text, 13),
        "isbn10" => |text| is_isbn(text, 10),
        "isbn13" => |text| is_isbn(text, 13),
        "k8slongname" => |text| validation::dns1123_subdomain(text).is_empty(),
        "k8sshortname" => |text| validation::dns1123_label(text).is_empty(),
        "mac" => is_mac,
        "password" => |_| true,
        "rgbcolor" => is_rgb,
        "ssn" => |text| is!(text, "[0-9]{3}[- ][0-9]{2}[- ][0-9]{4}"),
        "uri" => |text| Url::parse(text).is_ok(),
        "uuid" => is_uuid,
        "uuid3" => |text| is_uuid(text) && is!(&text.replace('-', ""), ".{12}3.*"),
        "uuid4" => |text| is_uuid(text) && is!(&text.replace('-', ""), ".{12}4...[89abAB].*"),
        "uuid5" => |text| is_uuid(text) && is!(&text.replace('-', ""), ".{12}5...[89abAB].*"),
        _ => return None,
    })
}

/// Go's form of a duration, or else the sum of all whole numbers that have a known unit, as in `1 day and 2h`.
pub(crate) fn duration_ns(text: &str) -> Option<i64> {
    static PART: LazyLock<Option<Regex>> = LazyLock::new(|| Regex::new("([0-9]+)[[:space:]]*([[:alpha:]µ]+)").ok());
    codec::parse_duration(text).or_else(|| {
        let mut sum = None;
        for part in PART.as_ref()?.captures_iter(text) {
            let (count, unit) = (part[1].parse::<i64>().ok()?, part[2].to_lowercase());
            if let Some((.., ns)) =
                UNITS.iter().find(|(short, long, _)| short.contains(&&*unit) || unit.starts_with(long))
            {
                sum = Some(count.saturating_mul(*ns).saturating_add(sum.unwrap_or(0)));
            }
        }
        sum
    })
}

fn is_uuid(text: &str) -> bool {
    is!(text, "[[:xdigit:]]{8}(-?[[:xdigit:]]{4}){4}[[:xdigit:]]{8}")
}

fn is_date(text: &str) -> bool {
    text.len() == 10 && meta::parse_rfc3339(&format!("{text}T00:00:00Z")).is_some()
}

fn is_date_time(text: &str) -> bool {
    text.split_once(['t', 'T']).is_some_and(|(date, time)| {
        is_date(date) && is!(time, "([01][0-9]|2[0-3])(:[0-5][0-9]){2}([.,][0-9]+)?([zZ]|[-+][0-9]{2}:[0-9]{2})")
    })
}

/// A name without dots may have a dash only as its second character. Otherwise the last label has only letters.
fn is_hostname(text: &str) -> bool {
    text.len() <= HOSTNAME_BYTES_MAX
        && text.split('.').all(|label| label.len() <= LABEL_BYTES_MAX)
        && is!(text, format!(r"{0}-?{0}*|({0}(-*{0})*\.)+\pL\pL+", r"[0-9\pL\pS]"))
}

/// A mailbox of RFC 5322: an address, which may have a name before it and a comment after it.
fn email_pattern() -> String {
    let (atom, quoted) = (r#"[^\x00-\x20\x7f()<>\[\]:;@\\,".]+"#, r#""([^"\\]|\\.)+""#);
    let dotted = format!(r"{atom}(\.{atom})*");
    let address = format!(r" *({dotted}|{quoted})@ *({dotted}|\[[[:xdigit:].:]+\])");
    format!(r"({address}|({atom}|{quoted}|[. ])*<{address}>) *(\([^()]*\) *)*")
}

fn is_mac(text: &str) -> bool {
    [12, 16, 40].contains(&text.bytes().filter(u8::is_ascii_hexdigit).count())
        && is!(text, format!(r"({0})+|{0}(:{0})+|{0}(-{0})+|{0}{0}(\.{0}{0})+", "[[:xdigit:]]{2}"))
}

fn is_rgb(text: &str) -> bool {
    let is_byte = |part: &str| part.parse::<u8>().is_ok_and(|byte| byte.to_string() == part);
    let parts = text.strip_prefix("rgb(").and_then(|rest| rest.strip_suffix(')')).unwrap_or_default().split(',');
    parts.clone().count() == 3 && parts.map(str::trim_ascii).all(is_byte)
}

/// Its numbers may have leading zeros.
fn lenient_ip(text: &str) -> Option<IpAddr> {
    static ZEROS: LazyLock<Option<Regex>> = LazyLock::new(|| Regex::new(r"(^|[.:])0+([[:xdigit:]])").ok());
    ZEROS.as_ref()?.replace_all(text, "$1$2").parse().ok()
}

fn is_cidr(text: &str) -> bool {
    let Some((address, length)) = text.split_once('/').filter(|(_, length)| !length.starts_with('+')) else {
        return false;
    };
    lenient_ip(address)
        .zip(length.parse::<u8>().ok())
        .is_some_and(|(ip, bits)| bits <= if ip.is_ipv4() { 32 } else { 128 })
}

fn digits(text: &str) -> Vec<u32> {
    text.chars().filter_map(|c| c.to_digit(10)).collect()
}

fn is_isbn(text: &str, length: usize) -> bool {
    let clean = text.replace(['-', ' '], "");
    let mut digits = digits(&clean);
    if length == 10 && clean.ends_with('X') {
        digits.push(10);
    }
    if clean.len() != length || digits.len() != length {
        return false;
    }
    if length == 10 {
        return (1..).zip(&digits).map(|(weight, digit)| weight * digit).sum::<u32>() % 11 == 0;
    }
    digits.iter().enumerate().map(|(at, digit)| if at % 2 == 0 { *digit } else { 3 * digit }).sum::<u32>() % 10 == 0
}

/// By the check digit of payment cards.
fn is_card(text: &str) -> bool {
    let digits = digits(text);
    let doubled = |(at, digit): (usize, &u32)| match (at % 2, digit * 2) {
        (0, _) => *digit,
        (_, twice) if twice > 9 => twice - 9,
        (_, twice) => twice,
    };
    (12..=19).contains(&digits.len()) && digits.iter().rev().enumerate().map(doubled).sum::<u32>() % 10 == 0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_have_their_formats() {
        for (format, good, bad) in [
            ("date-time", "2026-01-02T03:04:05.5Z", "2026-01-02"),
            ("date", "2026-02-28", "2026-02-30"),
            ("uuid", "123e4567-e89b-12d3-a456-426614174000", "123"),
            ("ipv4", "10.0.0.1", "::1"),
            ("cidr", "10.0.0.0/8", "10.0.0.0/33"),
            ("uri", "https://a.b/c?d", "a b"),
            ("byte", "YWJj", "!"),
            ("byte", "YR==", "YR="),
            ("duration", "1h30m", "soon"),
            ("email", "a@b.c", "a"),
            ("hostname", "a.bc", "a.b"),
            ("isbn10", "0321751043", "0321751044"),
            ("isbn", "978-0321751041", "978-0321751042"),
            ("creditcard", "4111 1111 1111 1111", "4111 1111 1111 1112"),
            ("mac", "00:00:5e:00:53:01", "00:00"),
            ("k8s-short-name", "a-b", "a.b"),
        ] {
            assert!(is_known("string", format), "{format}");
            assert!(has(format, good), "{format} {good}");
            assert!(!has(format, bad), "{format} {bad}");
        }
        assert!(!is_known("string", "colour") && has("colour", "x"));
    }
}
