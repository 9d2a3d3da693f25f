//! The status of a definition: which names it may have, and whether its kind is served.

use std::collections::BTreeSet;

use keelstone_machinery::{
    field::{Causes, Path},
    meta,
};
use serde_json::{Value, json};

use super::{APPROVAL, items, structure, text};

/// The condition of this type, if there is one.
pub fn condition<'a>(definition: &'a Value, kind: &str) -> Option<&'a Value> {
    items(&definition["status"], "conditions").find(|condition| condition["type"] == kind)
}

/// Whether the names of a definition were ever accepted. Its objects are served from then on.
pub fn is_established(definition: &Value) -> bool {
    condition(definition, "Established").is_some_and(|established| established["status"] == "True")
}

/// Sets a condition; its time is that of the last change between true and false.
pub fn set_condition(definition: &mut Value, kind: &str, status: &str, reason: &str, message: &str, now: &str) {
    let old = condition(definition, kind).filter(|old| old["status"] == status);
    // A client may have written the condition without a time, and an empty one could not be sent back.
    let time = old.and_then(|old| old["lastTransitionTime"].as_str()).filter(|time| !time.is_empty()).unwrap_or(now);
    let new = json!({
        "type": kind, "status": status, "reason": reason, "message": message, "lastTransitionTime": time,
    });
    let mut conditions: Vec<Value> = items(&definition["status"], "conditions").cloned().collect();
    match conditions.iter_mut().find(|condition| condition["type"] == kind) {
        Some(old) => *old = new,
        None => conditions.push(new),
    }
    if !definition["status"].is_object() {
        definition["status"] = json!({});
    }
    definition["status"]["conditions"] = conditions.into();
}

/// For a group of Kubernetes itself: whether it is approved, why, and what is to be said of it.
pub fn approval(definition: &Value) -> Option<(&'static str, &'static str, String)> {
    let group = text(&definition["spec"], "group");
    let is_protected = |domain: &str| group == domain || group.ends_with(&format!(".{domain}"));
    if !is_protected("k8s.io") && !is_protected("kubernetes.io") {
        return None;
    }
    let given = meta::annotation(definition, APPROVAL).unwrap_or_default();
    let is_url = given.split_once("://").is_some_and(|(scheme, rest)| !scheme.is_empty() && !rest.is_empty());
    let see = "see https://github.com/kubernetes/enhancements/pull/1111";
    Some(match given {
        "" => (
            "False",
            "MissingAnnotation",
            format!("protected groups must have approval annotation {APPROVAL:?}, {see}"),
        ),
        given if given.starts_with("unapproved") => {
            ("False", "UnapprovedAnnotation", format!("not approved: {given:?}"))
        }
        given if is_url => ("True", "ApprovedAnnotation", format!("approved in {given}")),
        _ => {
            let text = format!(
                "protected groups must have approval annotation {APPROVAL:?} with either a URL or a reason starting \
                 with \"unapproved\", {see}"
            );
            ("False", "InvalidAnnotation", text)
        }
    })
}

/// The names that a definition was given: of its resource, and of its kinds.
pub fn names_in_use(definition: &Value) -> (BTreeSet<String>, BTreeSet<String>) {
    let names = &definition["status"]["acceptedNames"];
    let of = |list: &[&str]| list.iter().map(|name| text(names, name).to_owned()).filter(|n| !n.is_empty()).collect();
    let mut resources: BTreeSet<String> = of(&["plural", "singular"]);
    resources.extend(items(names, "shortNames").filter_map(Value::as_str).map(str::to_owned));
    (resources, of(&["kind", "listKind"]))
}

/// Decides on the names and conditions of a definition. `taken` are the names that others of its group were given, of
/// resources and of kinds. True if something changed.
pub fn settle(definition: &mut Value, taken: &(BTreeSet<String>, BTreeSet<String>), now: &str) -> bool {
    let before = definition["status"].clone();
    if let Some((status, reason, message)) = approval(definition) {
        set_condition(definition, "KubernetesAPIApprovalPolicyConformant", status, reason, &message, now);
    }
    settle_names(definition, taken, now);
    let mut causes = Causes::new();
    for (index, version) in items(&definition["spec"], "versions").enumerate() {
        let schema = &version["schema"]["openAPIV3Schema"];
        if schema.is_object() {
            let at = Path::from("spec.versions").index(index).child("schema").child("openAPIV3Schema");
            structure::check(schema, &at, &mut causes);
        }
    }
    if !causes.is_empty() {
        let texts: Vec<String> = causes.list().iter().map(|c| format!("{}: {}", c.field, c.message)).collect();
        set_condition(definition, "NonStructuralSchema", "True", "Violations", &texts.join(", "), now);
    }
    definition["status"] != before
}

fn settle_names(definition: &mut Value, taken: &(BTreeSet<String>, BTreeSet<String>), now: &str) {
    let wanted = definition["spec"]["names"].clone();
    let is_settled = condition(definition, "NamesAccepted").is_some_and(|names| names["status"] == "True");
    if is_settled && definition["status"]["acceptedNames"] == wanted {
        return;
    }
    let mut names = definition["status"]["acceptedNames"].clone();
    if !names.is_object() {
        names = json!({});
    }
    // A status in which `listKind` has become the kind that a conflict left in place could not be stored.
    let kinds = &taken.1 | &names_in_use(definition).1;
    let mut conflict: Option<(&str, String)> = None;
    for (name, taken, reason) in [
        ("plural", &taken.0, "PluralConflict"),
        ("singular", &taken.0, "SingularConflict"),
        ("shortNames", &taken.0, "ShortNamesConflict"),
        ("kind", &kinds, "KindConflict"),
        ("listKind", &kinds, "ListKindConflict"),
    ] {
        let mine: Vec<&str> = match &names[name] {
            Value::Array(list) => list.iter().filter_map(Value::as_str).collect(),
            one => one.as_str().into_iter().collect(),
        };
        let asked = match &wanted[name] {
            Value::Array(list) => list.iter().filter_map(Value::as_str).collect(),
            one => one.as_str().into_iter().collect::<Vec<_>>(),
        };
        let used: Vec<String> = asked
            .iter()
            .filter(|name| !mine.contains(name) && taken.contains(**name))
            .map(|name| format!("{name:?} is already in use"))
            .collect();
        match &used[..] {
            [] => set(&mut names, name, &wanted[name]),
            [one] => conflict = Some((reason, one.clone())),
            several => conflict = Some((reason, format!("[{}]", several.join(", ")))),
        }
    }
    set(&mut names, "categories", &wanted["categories"]);
    definition["status"]["acceptedNames"] = names;
    let was_established = is_established(definition);
    match &conflict {
        Some((reason, message)) => set_condition(definition, "NamesAccepted", "False", reason, message, now),
        None => set_condition(definition, "NamesAccepted", "True", "NoConflicts", "no conflicts found", now),
    }
    // Once served, a kind stays so.
    if conflict.is_none() && !was_established {
        let message = "the initial names have been accepted";
        set_condition(definition, "Established", "True", "InitialNamesAccepted", message, now);
    } else if !was_established {
        set_condition(definition, "Established", "False", "NotAccepted", "not all names are accepted", now);
    }
}

fn set(names: &mut Value, name: &str, value: &Value) {
    match value {
        Value::Null => drop(names.as_object_mut().and_then(|names| names.remove(name))),
        value => names[name] = value.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_cannot_take_the_kind_that_a_conflict_leaves_in_place() {
        let accepted = json!({"plural": "twos", "kind": "Two", "listKind": "TwoList"});
        let names = json!({"plural": "twos", "kind": "One", "listKind": "Two"});
        let mut definition = json!({"spec": {"names": names}, "status": {"acceptedNames": accepted}});
        settle(&mut definition, &(BTreeSet::new(), ["One".into()].into()), "2026-01-01T00:00:00Z");
        assert_eq!(definition["status"]["acceptedNames"], accepted);
        assert_eq!(condition(&definition, "NamesAccepted").unwrap()["reason"], "ListKindConflict");
    }

    fn definition(kind: &str, short: &str) -> Value {
        let plural = format!("{}s", kind.to_lowercase());
        json!({"metadata": {"generation": 1}, "spec": {"group": "a.b", "versions": [], "names": {"plural": plural,
            "singular": kind.to_lowercase(), "kind": kind, "listKind": format!("{kind}List"), "shortNames": [short]}}})
    }

    #[test]
    fn names_are_given_to_the_first() {
        let (mut one, mut two) = (definition("Widget", "w"), definition("Wheel", "w"));
        assert!(settle(&mut one, &Default::default(), "t1"));
        assert_eq!(one["status"]["acceptedNames"], one["spec"]["names"]);
        assert_eq!(condition(&one, "Established").unwrap()["status"], "True");
        assert!(!settle(&mut one, &Default::default(), "t2"), "nothing more to do");

        let taken = names_in_use(&one);
        assert!(settle(&mut two, &taken, "t1"));
        let accepted = condition(&two, "NamesAccepted").unwrap();
        assert_eq!(
            (accepted["reason"].as_str(), accepted["message"].as_str()),
            (Some("ShortNamesConflict"), Some("\"w\" is already in use"))
        );
        assert_eq!(condition(&two, "Established").unwrap()["status"], "False");
        assert_eq!(two["status"]["acceptedNames"]["kind"], "Wheel");
        assert!(!settle(&mut two, &taken, "t2"));
        assert!(settle(&mut two, &Default::default(), "t3"), "the other is gone");
        assert_eq!(condition(&two, "Established").unwrap()["lastTransitionTime"], "t3");
    }

    #[test]
    fn groups_of_kubernetes_need_an_approval() {
        let of = |annotation: &str| {
            let definition =
                json!({"spec": {"group": "x.k8s.io"}, "metadata": {"annotations": {APPROVAL: annotation}}});
            approval(&definition).unwrap().1
        };
        assert_eq!(of("https://github.com/a/b"), "ApprovedAnnotation");
        assert_eq!(of("unapproved, for a test"), "UnapprovedAnnotation");
        assert_eq!(of("yes"), "InvalidAnnotation");
        assert_eq!(of(""), "MissingAnnotation");
        assert_eq!(approval(&json!({"spec": {"group": "xk8s.io"}})), None);
    }
}
