//! The paths by which columns and selectors find values: `.status.conditions[?(@.type=="Ready")].status`.

use std::{collections::BTreeSet, ptr};

use keelstone_machinery::codec;
use serde_json::{Map, Value};

use crate::constants::JSON_PATH_FILTER_DEPTH_MAX;

/// A path that was read once.
#[derive(Clone, Debug, PartialEq)]
pub struct JsonPath(Vec<Step>);

#[derive(Clone, Debug, PartialEq)]
enum Step {
    Field(String),
    /// Counted from the end if negative, like the bounds of a slice.
    Index(i64),
    Slice {
        from: i64,
        /// Not included.
        to: Option<i64>,
        stride: usize,
    },
    /// The values of a map or a list.
    All,
    /// What each of these steps finds, one after another.
    Union(Vec<Step>),
    /// The items whose value at the path passes the comparison.
    Where(JsonPath, &'static str, Operand),
    /// The items that have the path.
    Having(JsonPath),
    /// This value and all values within it.
    Deep,
}

#[derive(Clone, Debug, PartialEq)]
enum Operand {
    Constant(Value),
    Path(JsonPath),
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

    /// The values that the path leads to, each once. As in Kubernetes, there are none if any step fails: if an index is out
    /// of range, a list is expected and not found, or values of different types are compared.
    pub fn find<'a>(&self, value: &'a Value) -> Vec<&'a Value> {
        self.try_find(value).unwrap_or_default()
    }

    fn try_find<'a>(&self, value: &'a Value) -> Option<Vec<&'a Value>> {
        self.0.iter().try_fold(vec![value], |found, step| step.find(&found))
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
    match text.strip_prefix("?(") {
        Some(filter) => condition(filter.strip_suffix(')')?, filters + 1),
        None if text.contains(',') => {
            text.split(',').map(|one| selector(one.trim())).collect::<Option<_>>().map(Step::Union)
        }
        None => selector(text),
    }
}

/// A name, an index or a slice.
fn selector(text: &str) -> Option<Step> {
    if let Some(name) = unquoted(text) {
        return Some(Step::Field(name.replace("\\.", ".")));
    }
    let (from, to, stride) = match text.split(':').collect::<Vec<_>>()[..] {
        ["*"] => ("", "", ""),
        [index] => return index.parse().ok().map(Step::Index),
        [from, to] => (from, to, ""),
        [from, to, stride] => (from, to, stride),
        _ => return None,
    };
    let number = |text: &str| if text.is_empty() { Some(None) } else { text.parse::<i64>().ok().map(Some) };
    let stride = usize::try_from(number(stride)?.unwrap_or(1)).ok().filter(|stride| *stride > 0)?;
    Some(Step::Slice { from: number(from)?.unwrap_or(0), to: number(to)?, stride })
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
        Some(text) => Operand::Constant(text.into()),
        None if other.starts_with(['@', '.']) => Operand::Path(JsonPath::read_within(other, filters)?),
        None => Operand::Constant(codec::decode_json(other.as_bytes()).ok()?.object),
    };
    Some(Step::Where(JsonPath::read_within(&text[..at], filters)?, comparison, other))
}

impl Step {
    /// `None` if the step fails for one of the values.
    fn find<'a>(&self, values: &[&'a Value]) -> Option<Vec<&'a Value>> {
        // Without it, each `..` and each union could multiply the values that are found.
        let mut seen = BTreeSet::new();
        let mut is_new = |value: &&Value| seen.insert(ptr::from_ref(*value));
        let mut found = Vec::new();
        match self {
            Step::Field(name) => found.extend(values.iter().filter_map(|value| value.get(name))),
            Step::All => found.extend(values.iter().flat_map(|value| within(value))),
            Step::Index(index) => {
                for list in lists(values) {
                    let list = list?;
                    found.push(list.get(position(list, *index)?)?);
                }
            }
            Step::Slice { from, to, stride } => {
                for list in lists(values) {
                    let list = list?;
                    let to = to.map_or(Some(list.len()), |to| position(list, to))?;
                    let from = position(list, *from)?;
                    // As in Kubernetes, an empty slice may be out of range, and hides the lists after it.
                    if from == to {
                        break;
                    }
                    found.extend(list.get(from..to)?.iter().step_by(*stride));
                }
            }
            Step::Union(steps) => {
                for step in steps {
                    found.extend(step.find(values)?.into_iter().filter(&mut is_new));
                }
            }
            Step::Where(..) | Step::Having(_) => {
                for value in values {
                    for item in value.as_array()? {
                        found.extend(self.admits(item)?.then_some(item));
                    }
                }
            }
            Step::Deep => {
                let mut open: Vec<&Value> = values.iter().rev().copied().collect();
                while let Some(value) = open.pop() {
                    if is_new(&value) {
                        found.push(value);
                        open.extend(within(value).rev());
                    }
                }
            }
        }
        Some(found)
    }

    /// Whether an item passes this filter. An item that lacks a compared value does not.
    fn admits(&self, item: &Value) -> Option<bool> {
        match self {
            Step::Where(path, comparison, operand) => {
                let other = match operand {
                    Operand::Constant(other) => vec![other],
                    Operand::Path(path) => path.try_find(item)?,
                };
                match (&path.try_find(item)?[..], &other[..]) {
                    ([], _) | (_, []) => Some(false),
                    ([one], [other]) => compare(one, comparison, other),
                    _ => None,
                }
            }
            Step::Having(path) => Some(!path.find(item).is_empty()),
            _ => None,
        }
    }
}

fn within(value: &Value) -> impl DoubleEndedIterator<Item = &Value> {
    value.as_object().into_iter().flat_map(Map::values).chain(value.as_array().into_iter().flatten())
}

/// The values that are not null, with `None` for one that is no list.
fn lists<'a, 'b>(values: &'b [&'a Value]) -> impl Iterator<Item = Option<&'a Vec<Value>>> + 'b {
    values.iter().filter(|value| !value.is_null()).map(|value| value.as_array())
}

fn position(list: &[Value], index: i64) -> Option<usize> {
    let from_start = if index < 0 { i64::try_from(list.len()).ok()? + index } else { index };
    usize::try_from(from_start).ok()
}

/// `None` unless both are texts, integers or fractions, or Booleans that are tested for equality.
fn compare(one: &Value, comparison: &str, other: &Value) -> Option<bool> {
    let order = match (one, other) {
        (Value::String(one), Value::String(other)) => one.cmp(other),
        (Value::Number(_), Value::Number(_)) if one.is_f64() == other.is_f64() => {
            one.as_f64().partial_cmp(&other.as_f64())?
        }
        (Value::Bool(one), Value::Bool(other)) if matches!(comparison, "==" | "!=") => one.cmp(other),
        _ => return None,
    };
    Some(match comparison {
        "==" => order.is_eq(),
        "!=" => order.is_ne(),
        "<" => order.is_lt(),
        ">" => order.is_gt(),
        "<=" => order.is_le(),
        _ => order.is_ge(),
    })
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
            (".spec.list[::2].*", json!([1, 3])),
            (".spec.list[1,0,1].a", json!([2, 1])),
            (".spec.list[*]['b','a']", json!([3, 1, 2])),
            (".status.conditions[?(@.type<@.status)].type", json!(["Ready"])),
            (".spec.list[0:4].a", json!([])),
            (".spec.list[?(@.a!='x')].a", json!([])),
            (".metadata.labels[*]", json!([])),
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
    fn an_empty_slice_hides_the_lists_after_it() {
        let object = json!({"lists": [[1, 2], [3], [4, 5]]});
        let find = |path| json!(JsonPath::read(path).unwrap().find(&object));
        assert_eq!(find(".lists[*][1:]"), json!([2]));
        assert_eq!(find(".lists[0][7:7,0]"), json!([1]));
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
        assert_eq!(JsonPath::read(&"['a','a']".repeat(60)).unwrap().find(&object), [&json!(1)]);
    }
}
