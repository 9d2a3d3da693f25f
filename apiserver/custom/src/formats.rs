//! The formats that texts can be asked to have. Others are passed over.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::OnceLock;

use base64::Engine;
use keelstone_machinery::{codec::BASE64, meta, validation};
use regex::Regex;

/// By the name without its dashes: an expression that the whole text matches.
const PATTERNS: [(&str, &str); 12] = [
    ("bsonobjectid", "(?i)^[0-9a-f]{24}$"),
    ("uuid", "(?i)^[0-9a-f]{8}-?[0-9a-f]{4}-?[0-9a-f]{4}-?[0-9a-f]{4}-?[0-9a-f]{12}$"),
    ("uuid3", "(?i)^[0-9a-f]{8}-?[0-9a-f]{4}-?3[0-9a-f]{3}-?[0-9a-f]{4}-?[0-9a-f]{12}$"),
    ("uuid4", "(?i)^[0-9a-f]{8}-?[0-9a-f]{4}-?4[0-9a-f]{3}-?[89ab][0-9a-f]{3}-?[0-9a-f]{12}$"),
    ("uuid5", "(?i)^[0-9a-f]{8}-?[0-9a-f]{4}-?5[0-9a-f]{3}-?[89ab][0-9a-f]{3}-?[0-9a-f]{12}$"),
    ("hostname", r"^([a-zA-Z0-9]([a-zA-Z0-9-]{0,61}[a-zA-Z0-9])?)(\.[a-zA-Z0-9]([a-zA-Z0-9-]{0,61}[a-zA-Z0-9])?)*\.?$"),
    ("email", r"^[^@\s]+@[^@\s]+$"),
    ("ssn", r"^[0-9]{3}[- ]?[0-9]{2}[- ]?[0-9]{4}$"),
    ("hexcolor", "^#?([0-9a-fA-F]{3}|[0-9a-fA-F]{6})$"),
    ("rgbcolor", r"^rgb\(\s*[0-9]{1,3}\s*,\s*[0-9]{1,3}\s*,\s*[0-9]{1,3}\s*\)$"),
    (
        "mac",
        "^(([0-9a-fA-F]{2}[:-]){5}([0-9a-fA-F]{2}[:-]){0,2}[0-9a-fA-F]{2}|([0-9a-fA-F]{4}[.]){2,3}[0-9a-fA-F]{4})$",
    ),
    ("duration", r"^[-+]?([0-9]+(\.[0-9]*)?\s*(ns|us|µs|ms|s|m|h|d|w|[a-z]+)\s*)+$|^0$"),
];

/// Formats with a rule of their own.
const OTHERS: [&str; 13] = [
    "uri",
    "ipv4",
    "ipv6",
    "cidr",
    "byte",
    "password",
    "date",
    "datetime",
    "isbn",
    "isbn10",
    "isbn13",
    "creditcard",
    "k8sshortname",
];

/// Dashes in a format's name do not count.
fn plain(format: &str) -> String {
    format.replace('-', "")
}

/// True if a value of type `kind` can be asked to have the format.
pub fn is_known(kind: &str, format: &str) -> bool {
    match kind {
        "" | "string" => {
            let name = plain(format);
            PATTERNS.iter().any(|(known, _)| *known == name) || OTHERS.contains(&name.as_str()) || name == "k8slongname"
        }
        "integer" => matches!(format, "int32" | "int64"),
        "number" => matches!(format, "float" | "double"),
        _ => false,
    }
}

/// True if the text has the format, or the format is not known.
pub fn has(format: &str, text: &str) -> bool {
    let name = plain(format);
    match name.as_str() {
        "uri" => has_scheme(text) || text.starts_with('/'),
        "ipv4" => text.parse::<Ipv4Addr>().is_ok(),
        "ipv6" => text.parse::<Ipv6Addr>().is_ok(),
        "cidr" => is_cidr(text),
        "byte" => BASE64.decode(text).is_ok(),
        "date" => text.len() == 10 && meta::parse_rfc3339(&format!("{text}T00:00:00Z")).is_some(),
        "datetime" => meta::parse_rfc3339(&text.replacen(' ', "T", 1)).is_some(),
        "isbn" => is_isbn(text, 10) || is_isbn(text, 13),
        "isbn10" => is_isbn(text, 10),
        "isbn13" => is_isbn(text, 13),
        "creditcard" => is_card(text),
        "k8sshortname" => validation::dns1123_label(text).is_empty(),
        "k8slongname" => validation::dns1123_subdomain(text).is_empty(),
        _ => matches_pattern(&name, text).unwrap_or(true),
    }
}

fn matches_pattern(name: &str, text: &str) -> Option<bool> {
    static COMPILED: OnceLock<Vec<Option<Regex>>> = OnceLock::new();
    let compiled = COMPILED.get_or_init(|| PATTERNS.iter().map(|(_, pattern)| Regex::new(pattern).ok()).collect());
    let at = PATTERNS.iter().position(|(known, _)| *known == name)?;
    compiled[at].as_ref().map(|pattern| pattern.is_match(text))
}

fn has_scheme(text: &str) -> bool {
    let Some((scheme, rest)) = text.split_once(':') else { return false };
    let mut chars = scheme.chars();
    chars.next().is_some_and(|c| c.is_ascii_alphabetic())
        && chars.all(|c| c.is_ascii_alphanumeric() || "+-.".contains(c))
        && !rest.chars().any(|c| c.is_control() || c == ' ')
}

fn is_cidr(text: &str) -> bool {
    let Some((address, length)) = text.split_once('/') else { return false };
    let max = match address.parse() {
        Ok(IpAddr::V4(_)) => 32,
        Ok(IpAddr::V6(_)) => 128,
        Err(_) => return false,
    };
    length.parse::<u8>().is_ok_and(|length| length <= max)
}

fn digits(text: &str) -> Vec<u32> {
    text.chars().filter_map(|c| c.to_digit(10)).collect()
}

fn is_isbn(text: &str, length: usize) -> bool {
    let clean = text.replace(['-', ' '], "");
    let mut digits = digits(&clean);
    if length == 10 && clean.ends_with(['X', 'x']) {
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
            ("hostname", "a.b", "a..b"),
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
