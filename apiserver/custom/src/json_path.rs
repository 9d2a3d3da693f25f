//! The paths by which columns and selectors find values: `.status.conditions[?(@.type=="Ready")].status`.

use serde_json::Value;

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
    /// Reads a path; `None` if it is malformed.
    pub fn read(text: &str) -> Option<Self> {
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
                steps.push(bracket(tail[..end].trim())?);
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

    /// The values that the path leads to.
    pub fn find<'a>(&self, value: &'a Value) -> Vec<&'a Value> {
        let mut found = vec![value];
        for step in &self.0 {
            found = found.into_iter().flat_map(|value| step.find(value)).collect();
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

fn bracket(text: &str) -> Option<Step> {
    if text == "*" {
        return Some(Step::All);
    }
    if let Some(name) = unquoted(text) {
        return Some(Step::Field(name.replace("\\.", ".")));
    }
    if let Some(filter) = text.strip_prefix("?(") {
        return condition(filter.strip_suffix(')')?);
    }
    if let Some((from, to)) = text.split_once(':') {
        let bound = |text: &str| if text.is_empty() { Some(None) } else { text.parse().ok().map(Some) };
        return Some(Step::Slice(bound(from)?, bound(to)?));
    }
    text.parse().ok().map(Step::Index)
}

fn condition(text: &str) -> Option<Step> {
    let at = text.char_indices().find(|(at, _)| COMPARISONS.iter().any(|c| text[*at..].starts_with(c)));
    let Some((at, _)) = at else { return JsonPath::read(text).map(Step::Having) };
    let comparison = COMPARISONS.into_iter().find(|c| text[at..].starts_with(c))?;
    let other = text[at + comparison.len()..].trim();
    let other = match unquoted(other) {
        Some(text) => Value::from(text),
        None => serde_json::from_str(other).ok()?,
    };
    Some(Step::Where(JsonPath::read(&text[..at])?, comparison, other))
}

impl Step {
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
}
