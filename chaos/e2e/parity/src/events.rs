//! The rate limit of event recorders, because of which a cluster may lack an event.

use std::collections::BTreeMap;

use keelstone_client::constants::EVENT_BURST_MAX;
use serde_json::Value;

/// For each object and event type that has reached the limit: the object's kind, and the type.
pub fn at_limit<'a>(events: impl IntoIterator<Item = &'a Value>) -> impl Iterator<Item = (&'a str, &'a str)> {
    let mut counts = BTreeMap::<_, u64>::new();
    for event in events {
        let object = &event["involvedObject"];
        let key = [&object["uid"], &object["kind"], &event["type"]].map(|word| word.as_str().unwrap_or_default());
        *counts.entry(key).or_default() += event["count"].as_u64().unwrap_or(1);
    }
    counts.retain(|_, count| *count >= EVENT_BURST_MAX.into());
    counts.into_keys().map(|[_, kind, of]| (kind, of))
}
