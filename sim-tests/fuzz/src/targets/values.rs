//! The small languages in fields and parameters.

use jiff::{Timestamp, tz::TimeZone};
use keelstone_controllers::job::indexes::Indexes;
use keelstone_cron::Schedule;
use keelstone_machinery::{
    codec,
    constants::{DNS_LABEL_BYTES_MAX, DNS_SUBDOMAIN_BYTES_MAX},
    meta,
    quantity::Quantity,
    selector::{FieldSelector, LabelSelector},
    validation,
};
use keelstone_storage::parsers::ContinueToken;

use crate::{Target, input};

pub const TARGET: Target = Target {
    name: "values",
    parsers: &[
        ("quantity", quantity),
        ("duration", duration),
        ("time", time),
        ("labels", label_selector),
        ("fields", field_selector),
        ("name", name),
        ("continue", continue_token),
        ("cron", cron),
        ("indexes", indexes),
    ],
    bytes_max: 64 << 10,
    seed_file: include_str!("../../seeds/values.txt"),
    computed_seeds: Vec::new,
};

/// A quantity's canonical text means the same amount, and is its own canonical text.
fn quantity(bytes: &[u8]) -> Option<()> {
    let quantity = Quantity::parse(input::text(bytes)?).ok()?;
    let text = quantity.to_string();
    let again = Quantity::parse(&text).expect("a canonical quantity can be read");
    assert_eq!((again, again.milli(), again.units()), (quantity, quantity.milli(), quantity.units()), "{text}");
    assert!(quantity.sub(quantity).is_zero());
    Some(())
}

/// A duration is the same in nanoseconds, and a minus sign negates it.
fn duration(bytes: &[u8]) -> Option<()> {
    let text = input::text(bytes)?;
    let nanoseconds = codec::parse_duration(text)?;
    assert_eq!(codec::parse_duration(&format!("{nanoseconds}ns")), Some(nanoseconds));
    if !text.starts_with(['-', '+']) {
        assert_eq!(codec::parse_duration(&format!("-{text}")), Some(-nanoseconds));
    }
    Some(())
}

/// Where `jiff` reads a time too, it is the same second.
fn time(bytes: &[u8]) -> Option<()> {
    let text = input::text(bytes)?;
    let (unix_s, _) = meta::parse_rfc3339(text)?;
    if let Ok(expected) = text.parse::<Timestamp>() {
        assert_eq!(i128::from(unix_s), expected.as_nanosecond().div_euclid(1_000_000_000));
    }
    Some(())
}

/// A selector's text is read as the same selector.
fn label_selector(bytes: &[u8]) -> Option<()> {
    let selector = LabelSelector::parse(input::text(bytes)?).ok()?;
    let again = LabelSelector::parse(&selector.to_string()).expect("our own selector can be read");
    assert_eq!(again, selector);
    Some(())
}

/// Authorization trusts that a selector which requires a name matches no other name.
fn field_selector(bytes: &[u8]) -> Option<()> {
    let selector = FieldSelector::parse(input::text(bytes)?).ok()?;
    if let Some(name) = selector.required("metadata.name") {
        assert!(!selector.matches(|_| format!("{name}x")), "a selector matches another name than it requires");
    }
    Some(())
}

/// A valid name is short and safe as a part of a path, and the narrower rules imply the wider ones.
fn name(bytes: &[u8]) -> Option<()> {
    let text = input::text(bytes)?;
    let rules: [fn(&str) -> Vec<String>; 8] = [
        validation::dns1035_label,
        validation::dns1123_label,
        validation::dns1123_subdomain,
        validation::config_map_key,
        validation::path_segment_name,
        validation::port_name,
        validation::label_value,
        validation::qualified_name,
    ];
    let valid = rules.map(|rule| rule(text).is_empty());
    let [_, is_label, _, is_key, _, is_port, is_value, is_qualified] = valid;
    assert!(valid[..5].is_sorted(), "a narrower rule takes what a wider one refuses: {valid:?}");
    assert!(!is_port || is_label);
    assert!(!is_label || (is_value && is_qualified && text.len() <= DNS_LABEL_BYTES_MAX));
    assert!(!is_key || (text.len() <= DNS_SUBDOMAIN_BYTES_MAX && !text.contains('/') && !text.starts_with("..")));
    valid.contains(&true).then_some(())
}

/// Takes a token, or the JSON within one. A token is the same once written and read, and stays below its prefix.
fn continue_token(bytes: &[u8]) -> Option<()> {
    use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
    let text = if bytes.starts_with(b"{") { URL_SAFE_NO_PAD.encode(bytes) } else { input::text(bytes)?.to_owned() };
    let token = ContinueToken::decode(&text).ok()?;
    assert!(!format!("/{}/", token.start).contains("/../") && !token.start.starts_with('/'));
    assert_eq!(ContinueToken::decode(&token.encode()).ok(), Some(token));
    Some(())
}

/// The next time of a schedule is in the future, and is the last one up to then; also across a change of the clocks.
fn cron(bytes: &[u8]) -> Option<()> {
    let schedule = Schedule::parse(input::text(bytes)?).ok()?;
    let zone = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
    let now: Timestamp = "2026-03-28T23:59:30Z".parse().unwrap();
    if let Some(next) = schedule.next(now, &zone) {
        assert!(next > now, "the next time is not in the future");
        assert_eq!(schedule.last(now, next, &zone), Some(next));
    }
    Some(())
}

/// The indexes of a Job are the same once written and read, and their text does not grow.
fn indexes(bytes: &[u8]) -> Option<()> {
    let text = input::text(bytes)?;
    let indexes = Indexes::parse(text);
    let written = indexes.to_string();
    assert!(written.len() <= text.len(), "the text of indexes grows");
    assert_eq!(Indexes::parse(&written), indexes);
    (!written.is_empty()).then_some(())
}
