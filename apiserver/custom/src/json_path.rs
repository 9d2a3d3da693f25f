//! The paths by which columns and selectors find values: `.status.conditions[?(@.type=="Ready")].status`.

use std::{collections::BTreeSet, ptr};

use keelstone_machinery::codec;
use serde_json::Value;

use crate::constants::JSON_PATH_FILTER_DEPTH_MAX;

/// A path that was read once.
#[derive(Clone, Debug, PartialEq)]
pub struct JsonPath(Vec<Step>);

#[derive(Clone, Debug, PartialEq)]
enum Step {
    Field(String),
    /// Counted from the end if negative.
    Index(i64),
    /// From, to (not included).
    Slice(Option<i64>, Option<i64>),
    All,
    /// The items whose value at the path passes the comparison with the given value.
    Where(JsonPath, &'static str, Value),
    /// The items that have the path.
    Having(JsonPath),
    /// This value and all values within it.
    Deep,
}

const COMPARISONS: [&str; 6] = ["==", "!=", "<=", ">=", "<", ">"];

impl JsonPath {
    /// Reads a path; `None` if it is malformed, or nests its filters too deep.
    pub fn read(text: &str) -> Option<Self> {
        Self::read_within(text, 0)
    }

    /// Reads a path that stands within so many filters.
    fn read_within(text: &str, filters: usize) -> Option<Self> {
        let mut rest = text.trim();
        rest = rest.strip_prefix('$').or(rest.strip_prefix('@')).unwrap_or(rest);
        let mut steps = Vec::new();
        while !rest.is_empty() {
            if let Some(tail) = rest.strip_prefix("..") {
                steps.push(Step::Deep);
                rest = tail;
                if rest.starts_with('[') {
                    continue;
                }
            } else if let Some(tail) = rest.strip_prefix('[') {
                let end = closing(tail)?;
                steps.push(bracket(tail[..end].trim(), filters)?);
                rest = &tail[end + 1..];
                continue;
            } else if let Some(tail) = rest.strip_prefix('.') {
                rest = tail;
            } else if !steps.is_empty() {
                return None;
            }
            let (name, tail) = field(rest);
            match name.as_str() {
                "" if tail.starts_with('[') || (tail.is_empty() && steps.is_empty()) => {}
                "" => return None,
                "*" => steps.push(Step::All),
                _ => steps.push(Step::Field(name)),
            }
            rest = tail;
        }
        Some(Self(steps))
    }

    /// The values that the path leads to, each once.
    pub fn find<'a>(&self, value: &'a Value) -> Vec<&'a Value> {
        let mut found = vec![value];
        for step in &self.0 {
            found = step.find_in_all(found);
            if found.is_empty() {
                break;
            }
        }
        found
    }
}

/// A field's name, in which a backslash makes the next character an ordinary one.
fn field(text: &str) -> (String, &str) {
    let mut name = String::new();
    let mut chars = text.char_indices();
    while let Some((at, c)) = chars.next() {
        match c {
            '\\' => name.extend(chars.next().map(|(_, c)| c)),
            '.' | '[' => return (name, &text[at..]),
            c => name.push(c),
        }
    }
    (name, "")
}

/// Where the bracket that is open ends.
fn closing(text: &str) -> Option<usize> {
    let (mut depth, mut quote) = (0, None);
    for (at, c) in text.char_indices() {
        match (c, quote) {
            (c, Some(open)) if c == open => quote = None,
            (_, Some(_)) => {}
            ('\'' | '"', None) => quote = Some(c),
            ('[', None) => depth += 1,
            (']', None) if depth == 0 => return Some(at),
            (']', None) => depth -= 1,
            _ => {}
        }
    }
    None
}

fn unquoted(text: &str) -> Option<&str> {
    ['\'', '"'].iter().find_map(|quote| text.strip_prefix(*quote)?.strip_suffix(*quote))
}

fn bracket(text: &str, filters: usize) -> Option<Step> {
    if text == "*" {
        return Some(Step::All);
    }
    if let Some(name) = unquoted(text) {
        return Some(Step::Field(name.replace("\\.", ".")));
    }
    if let Some(filter) = text.strip_prefix("?(") {
        return condition(filter.strip_suffix(')')?, filters + 1);
    }
    if let Some((from, to)) = text.split_once(':') {
        let bound = |text: &str| if text.is_empty() { Some(None) } else { text.parse().ok().map(Some) };
        return Some(Step::Slice(bound(from)?, bound(to)?));
    }
    text.parse().ok().map(Step::Index)
}

fn condition(text: &str, filters: usize) -> Option<Step> {
    if filters > JSON_PATH_FILTER_DEPTH_MAX {
        return None;
    }
    let at = text.char_indices().find(|(at, _)| COMPARISONS.iter().any(|c| text[*at..].starts_with(c)));
    let Some((at, _)) = at else { return JsonPath::read_within(text, filters).map(Step::Having) };
    let comparison = COMPARISONS.into_iter().find(|c| text[at..].starts_with(c))?;
    let other = text[at + comparison.len()..].trim();
    let other = match unquoted(other) {
        Some(text) => Value::from(text),
        None => codec::decode_json(other.as_bytes()).ok()?.object,
    };
    Some(Step::Where(JsonPath::read_within(&text[..at], filters)?, comparison, other))
}

impl Step {
    fn find_in_all<'a>(&self, values: Vec<&'a Value>) -> Vec<&'a Value> {
        if *self != Step::Deep {
            return values.into_iter().flat_map(|value| self.find(value)).collect();
        }
        // The values may lie within each other: each `..` would multiply those that are found more than once.
        let (mut visited, mut found) = (BTreeSet::new(), Vec::new());
        for value in values {
            if !visited.contains(&ptr::from_ref(value)) {
                found.extend(self.find(value).into_iter().filter(|within| visited.insert(ptr::from_ref(*within))));
            }
        }
        found
    }

    fn find<'a>(&self, value: &'a Value) -> Vec<&'a Value> {
        let items = || value.as_array().into_iter().flatten();
        let absolute = |list: &[Value], index: i64| {
            let length = i64::try_from(list.len()).unwrap_or(i64::MAX);
            usize::try_from(if index < 0 { length + index } else { index }).ok()
        };
        match self {
            Step::Field(name) => value.get(name).into_iter().collect(),
            Step::Index(index) => {
                let found = value.as_array().and_then(|list| list.get(absolute(list, *index)?));
                found.into_iter().collect()
            }
            Step::Slice(from, to) => {
                let Some(list) = value.as_array() else { return Vec::new() };
                let bound = |index: &Option<i64>, none| index.map_or(none, |i| absolute(list, i).unwrap_or(0));
                let (from, to) = (bound(from, 0), bound(to, list.len()).min(list.len()));
                list.get(from..to).into_iter().flatten().collect()
            }
            Step::All => match value {
                Value::Object(map) => map.values().collect(),
                _ => items().collect(),
            },
            Step::Where(path, comparison, other) => {
                let holds = |item: &&Value| path.find(item).first().is_some_and(|one| compare(one, comparison, other));
                items().filter(holds).collect()
            }
            Step::Having(path) => items().filter(|item| !path.find(item).is_empty()).collect(),
            Step::Deep => {
                let mut found = vec![value];
                let below = Step::All.find(value);
                found.extend(below.into_iter().flat_map(|value| Step::Deep.find(value)));
                found
            }
        }
    }
}

fn compare(one: &Value, comparison: &str, other: &Value) -> bool {
    let order = match (one, other) {
        (Value::String(one), Value::String(other)) => Some(one.cmp(other)),
        (Value::Number(_), Value::Number(_)) => one.as_f64().partial_cmp(&other.as_f64()),
        _ if one == other => Some(std::cmp::Ordering::Equal),
        _ => None,
    };
    match comparison {
        "==" => order.is_some_and(|o| o.is_eq()),
        "!=" => !order.is_some_and(|o| o.is_eq()),
        "<" => order.is_some_and(|o| o.is_lt()),
        ">" => order.is_some_and(|o| o.is_gt()),
        "<=" => order.is_some_and(|o| o.is_le()),
        _ => order.is_some_and(|o| o.is_ge()),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn paths_find_what_kubectl_would() {
        let object = json!({"metadata": {"labels": {"app.io/name": "x"}}, "spec": {"list": [{"a": 1}, {"a": 2}, {"b": 3}]},
            "status": {"conditions": [{"type": "Ready", "status": "True"}, {"type": "Old", "status": "False"}]}});
        for (path, found) in [
            (".spec.list[0].a", json!([1])),
            (".spec.list[-1].b", json!([3])),
            (".spec.list[*].a", json!([1, 2])),
            (".spec.list[0:2].a", json!([1, 2])),
            (".spec.list[?(@.a>1)].a", json!([2])),
            (".spec.list[?(@.b)].b", json!([3])),
            (".status.conditions[?(@.type==\"Ready\")].status", json!(["True"])),
            (".status.conditions[?(@.type=='Old')].status", json!(["False"])),
            (".metadata.labels.app\\.io/name", json!(["x"])),
            (".metadata.labels['app\\.io/name']", json!(["x"])),
            ("..a", json!([1, 2])),
            (".spec.none.at.all", json!([])),
        ] {
            let read = JsonPath::read(path).unwrap_or_else(|| panic!("{path}"));
            assert_eq!(json!(read.find(&object)), found, "{path}");
        }
        for wrong in [".a[", ".a[x]", ".a[?(@.b==)]", ".a..", ".a]b["] {
            assert!(JsonPath::read(wrong).is_none() || wrong == ".a]b[", "{wrong}");
        }
    }

    #[test]
    fn filters_nest_up_to_the_bound() {
        let nested = |depth: usize| JsonPath::read(&format!("{}.a{}", "[?(@".repeat(depth), ")]".repeat(depth)));
        assert!(nested(JSON_PATH_FILTER_DEPTH_MAX).is_some());
        assert_eq!(nested(JSON_PATH_FILTER_DEPTH_MAX + 1), None);
        assert_eq!(nested(100_000), None);
    }

    #[test]
    fn a_value_is_found_once_however_many_ways_lead_to_it() {
        let object = (0..60).fold(json!(1), |inner, _| json!({"a": inner}));
        assert_eq!(JsonPath::read(&"..a".repeat(30)).unwrap().find(&object).len(), 31);
    }
}
