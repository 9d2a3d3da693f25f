use std::collections::BTreeSet;

use serde_json::Value;

use super::{
    super::pod::{Pod, counted, items, quoted, text},
    Violation, violation,
};

/// Types that show a pod nothing of the node or of a foreign server.
const HARMLESS: [&str; 9] = [
    "configMap",
    "csi",
    "downwardAPI",
    "emptyDir",
    "ephemeral",
    "image",
    "persistentVolumeClaim",
    "projected",
    "secret",
];

fn is(volume: &Value, kind: &str) -> bool {
    !volume[kind].is_null()
}

/// The names of volumes: `volume "a"`, `volumes "a", "b"`.
fn named(volumes: &[&Value]) -> String {
    let names = volumes.iter().map(|volume| text(&volume["name"]));
    format!("{} {}", counted("volume", "volumes", volumes.len()), quoted(names))
}

pub fn no_host_path(pod: Pod<'_>) -> Option<Violation> {
    let of_host: Vec<&Value> = items(&pod.spec["volumes"]).iter().filter(|volume| is(volume, "hostPath")).collect();
    if of_host.is_empty() {
        return None;
    }
    violation("hostPath volumes", named(&of_host))
}

pub fn only_harmless(pod: Pod<'_>) -> Option<Violation> {
    let harmful = |volume: &&Value| !HARMLESS.iter().any(|kind| is(volume, kind));
    let volumes: Vec<&Value> = items(&pod.spec["volumes"]).iter().filter(harmful).collect();
    if volumes.is_empty() {
        return None;
    }
    let kinds: BTreeSet<&str> = volumes.iter().map(|volume| kind_of(volume)).collect();
    let detail = format!(
        "{} {} {} {}",
        named(&volumes),
        counted("uses", "use", volumes.len()),
        counted("restricted volume type", "restricted volume types", kinds.len()),
        quoted(kinds)
    );
    violation("restricted volume types", detail)
}

/// A volume has one field beside its name: its type.
fn kind_of(volume: &Value) -> &str {
    let fields = volume.as_object().into_iter().flatten();
    fields
        .filter(|(key, value)| *key != "name" && !value.is_null())
        .map(|(key, _)| key.as_str())
        .next()
        .unwrap_or("unknown")
}
