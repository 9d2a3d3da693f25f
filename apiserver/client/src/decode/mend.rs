use k8s_openapi::{apimachinery::pkg::apis::meta::v1::Time, jiff::Timestamp};
use keelstone_machinery::{
    facts::{Facts, Shape, TypeId},
    gvk::GroupVersionKind,
    meta,
};
use serde_json::{Map, Value};

/// Makes an object's times fit the client's types, which hold fewer than the API: one beyond their range becomes the
/// last that they hold, any other that cannot be read counts as absent. Where a type cannot do without, an absent
/// one becomes 1970-01-01; so does an unreadable `deletionTimestamp`, whose presence says that the object is terminating.
pub(super) fn mend(kind: &GroupVersionKind, object: &mut Value) {
    if meta::deletion_timestamp(object).is_some_and(|time| readable(&time.into()).is_none()) {
        object["metadata"]["deletionTimestamp"] = text(Timestamp::UNIX_EPOCH);
    }
    change_times(kind, object, &|time, required| {
        time.and_then(readable).or_else(|| required.then(|| text(Timestamp::UNIX_EPOCH)))
    });
}

/// Leaves out the times that the API would not take (again).
pub(super) fn drop_unreadable(kind: &GroupVersionKind, object: &mut Value) {
    change_times(kind, object, &|time, _| {
        time.filter(|time| time.as_str().and_then(meta::parse_rfc3339).is_some()).cloned()
    });
}

/// Gives the replacement for a time, from the time (which may be absent) and whether it is required.
type Change = dyn Fn(Option<&Value>, bool) -> Option<Value>;

fn change_times(kind: &GroupVersionKind, object: &mut Value, change: &Change) {
    let facts = Facts::global();
    if let (Some(id), Some(map)) = (facts.by_gvk(kind), object.as_object_mut()) {
        change_fields(facts, id, map, change);
    }
}

fn change_fields(facts: &Facts, id: TypeId, map: &mut Map<String, Value>, change: &Change) {
    for (name, field) in &facts.get(id).fields {
        if matches!(field.shape, Shape::Time | Shape::MicroTime) {
            match change(map.get(name), field.required) {
                Some(time) => drop(map.insert(name.clone(), time)),
                None => drop(map.remove(name)),
            }
        } else if let Some(value) = map.get_mut(name) {
            change_value(facts, &field.shape, value, change);
        }
    }
}

fn change_value(facts: &Facts, shape: &Shape, value: &mut Value, change: &Change) {
    match (shape, value) {
        (Shape::Struct(id), Value::Object(map)) => change_fields(facts, *id, map, change),
        (Shape::List(inner) | Shape::NamedList(inner), Value::Array(items)) => {
            items.iter_mut().for_each(|item| change_value(facts, inner, item, change));
        }
        (Shape::Map(inner), Value::Object(map)) => {
            map.values_mut().for_each(|item| change_value(facts, inner, item, change));
        }
        // In a list or a map its place is taken, so that it cannot be absent.
        (Shape::Time | Shape::MicroTime, value) => {
            *value = change(Some(value), true).unwrap_or_else(|| text(Timestamp::UNIX_EPOCH));
        }
        _ => {}
    }
}

/// The time as the client's types can hold it.
fn readable(value: &Value) -> Option<Value> {
    let given = value.as_str()?;
    if given.parse::<Timestamp>().is_ok() {
        return Some(value.clone());
    }
    let (seconds, _) = meta::parse_rfc3339(given)?;
    Some(text(Timestamp::from_second(seconds).unwrap_or(Timestamp::MAX)))
}

fn text(time: Timestamp) -> Value {
    serde_json::to_value(Time(time)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_object_is_terminating_exactly_when_the_api_says_so() {
        for (stored, read) in [("-001-12-31T14:00:00Z", json!("1970-01-01T00:00:00Z")), ("", Value::Null)] {
            let mut namespace = json!({"metadata": {"deletionTimestamp": stored}});
            mend(&GroupVersionKind::new("", "v1", "Namespace"), &mut namespace);
            assert_eq!(namespace["metadata"]["deletionTimestamp"], read);
        }
    }

    #[test]
    fn times_are_clamped_left_out_or_1970() {
        let kind = GroupVersionKind::new("", "v1", "Service");
        let stored = json!({
            "metadata": {"deletionTimestamp": "9999-12-31T23:59:59Z", "creationTimestamp": "", "managedFields": [
                {"time": "-001-12-31T14:00:00Z"}, {"time": "2026-01-02T03:04:05Z"}]},
            "status": {"conditions": [{"type": "a"}, {"type": "b", "lastTransitionTime": null}]},
        });
        let mut service = stored.clone();
        drop_unreadable(&kind, &mut service);
        assert_eq!(
            service,
            json!({
                "metadata": {"deletionTimestamp": "9999-12-31T23:59:59Z", "managedFields": [
                    {}, {"time": "2026-01-02T03:04:05Z"}]},
                "status": {"conditions": [{"type": "a"}, {"type": "b"}]},
            })
        );
        service = stored;
        mend(&kind, &mut service);
        assert_eq!(
            service,
            json!({
                "metadata": {"deletionTimestamp": "9999-12-30T22:00:00Z", "managedFields": [
                    {}, {"time": "2026-01-02T03:04:05Z"}]},
                "status": {"conditions": [{"type": "a", "lastTransitionTime": "1970-01-01T00:00:00Z"},
                    {"type": "b", "lastTransitionTime": "1970-01-01T00:00:00Z"}]},
            })
        );
    }
}
