use std::time::Duration;

/// Reads a duration as Go writes it: `1h30m`, `1.5s`, `100ms`, `0`. Negative ones are not read.
pub fn parse(text: &str) -> Option<Duration> {
    keelstone_env::duration::parse(text)
}
