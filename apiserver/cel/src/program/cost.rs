//! The costs of calls, from their arguments: a cost is known before the work is done.

use crate::{
    constants::RANGE_ITEMS_MAX,
    value::{List, Map, Value},
};

pub(super) type Charge = fn(&[Value]) -> u64;

/// The cost of reading one character, and of one character of a regular expression.
pub(crate) const TEXT: f64 = 0.1;
pub(crate) const REGEX: f64 = 0.25;
/// Asking the authorizer: an expression may do it twice.
pub(crate) const AUTHORIZATION: u64 = 350_000;
/// The cost of an allocating call on a list, beside the cost of its items.
const LIST: u64 = 11;

/// The rule for a function's costs. Some depend on its form, which is known only if the types of the arguments are.
pub(super) fn charge(function: &str, overloads: &[&str]) -> Charge {
    let overload = if let [one] = overloads { *one } else { "" };
    match function {
        "check" => |_| AUTHORIZATION,
        "fieldSelector" | "labelSelector" => |args| 10 + read(args, 1, TEXT) + read(args, 1, 0.5) * 50,
        "isSorted" | "sum" | "max" | "min" | "indexOf" | "lastIndexOf" | "includes" => {
            |args| args.first().map_or(0, traversal)
        }
        "url"
        | "lowerAscii"
        | "upperAscii"
        | "substring"
        | "trim"
        | "jsonpatch.escapeKey"
        | "cidr"
        | "isIP"
        | "isCIDR"
        | "quantity"
        | "isQuantity"
        | "semver"
        | "isSemver"
        | "strings.quote"
        | "format" => |args| read(args, 0, TEXT),
        "ip" => |args| if let [Value::Cidr(_)] = args { 1 } else { read(args, 0, TEXT) },
        "replace" | "split" | "ip.isCanonical" => |args| read(args, 0, 2.0 * TEXT),
        "join" => join,
        "find" | "findAll" | "matches" => |args| regex(size(args, 0), size(args, 1)),
        "containsIP" => |args| scaled(2 * size(args, 0), TEXT) + text_cost(args),
        "containsCIDR" => |args| scaled(2 * size(args, 0), TEXT) + read(args, 0, TEXT) + 1 + text_cost(args),
        "validate" => |args| match args {
            [Value::Format(format), _] => regex(size(args, 1), format.regex_chars),
            _ => 1,
        },
        "_==_" => |args| match args.first() {
            Some(
                Value::Quantity(_)
                | Value::Ip(_)
                | Value::Cidr(_)
                | Value::Format(_)
                | Value::Url(_)
                | Value::Semver(_)
                | Value::Check(_),
            ) => 1,
            _ => smaller(args),
        },
        "_!=_" => smaller,
        "startsWith" | "endsWith" => |args| read(args, 1, TEXT),
        "contains" => |args| read(args, 0, TEXT).saturating_mul(read(args, 1, TEXT)),
        "sets.contains" | "sets.intersects" => |args| size(args, 0).saturating_mul(size(args, 1)).saturating_add(1),
        "sets.equivalent" => |args| size(args, 0).saturating_mul(size(args, 1)).saturating_mul(2).saturating_add(1),
        "slice" => |args| match args {
            [_, Value::Int(start), Value::Int(end)] => u64::try_from(end.saturating_sub(*start)).unwrap_or(1) + LIST,
            _ => LIST,
        },
        "lists.range" => |args| match args {
            // More than that are an error, not a list.
            [Value::Int(count)] if *count <= RANGE_ITEMS_MAX => u64::try_from(*count).unwrap_or(1) + LIST,
            _ => LIST,
        },
        "reverse" => |args| size(args, 0) + LIST,
        "flatten" => |args| match args.get(1) {
            Some(Value::Int(levels)) => {
                size(args, 0).saturating_mul(u64::try_from(*levels).unwrap_or(1)).saturating_add(LIST)
            }
            _ => size(args, 0) + LIST,
        },
        "distinct" | "sort" => |args| comparisons(args, 0),
        "@sortByAssociatedKeys" => |args| comparisons(args, 1),
        _ => match overload {
            "string_to_bytes" | "bytes_to_string" => |args| read(args, 0, TEXT),
            "in_list" => |args| size(args, 1),
            "add_string" | "add_bytes" => |args| scaled(size(args, 0) + size(args, 1), TEXT),
            _ if function.ends_with("=_") || ["_<_", "_>_"].contains(&function) => {
                if overload.ends_with("_string") || overload.ends_with("_bytes") { smaller } else { |_| 1 }
            }
            _ => |_| 1,
        },
    }
}

fn size(args: &[Value], index: usize) -> u64 {
    args.get(index).map_or(1, Value::size)
}

pub(crate) fn scaled(size: u64, factor: f64) -> u64 {
    (size as f64 * factor).ceil() as u64
}

fn read(args: &[Value], index: usize, factor: f64) -> u64 {
    scaled(size(args, index), factor)
}

fn regex(text: u64, pattern: u64) -> u64 {
    scaled(text + 1, TEXT).saturating_mul(scaled(pattern, REGEX))
}

/// An address that is given as text has to be read first.
fn text_cost(args: &[Value]) -> u64 {
    match args.get(1) {
        Some(Value::Text(_)) => read(args, 1, TEXT),
        _ => 0,
    }
}

fn smaller(args: &[Value]) -> u64 {
    scaled(size(args, 0).min(size(args, 1)), TEXT)
}

fn join(args: &[Value]) -> u64 {
    let Some(Value::List(list)) = args.first() else { return 1 };
    let separators = (list.len() as u64).saturating_sub(1) * args.get(1).map_or(0, Value::size);
    scaled(list.iter().map(|item| item.size()).sum::<u64>() + separators, 2.0 * TEXT)
}

/// Each item with each other.
fn comparisons(args: &[Value], index: usize) -> u64 {
    let Some(Value::List(list)) = args.get(index) else { return LIST };
    let is_text = matches!(list.get(0), Some(Value::Text(_) | Value::Bytes(_)));
    let factor = if is_text { 2.0 + TEXT } else { 2.0 };
    let count = list.len() as f64;
    ((count * count * factor) as u64).saturating_add(LIST)
}

/// The cost of reading a value with all that is in it.
fn traversal(value: &Value) -> u64 {
    match value {
        Value::Text(text) => (text.len() as f64 * TEXT) as u64,
        Value::Bytes(bytes) => (bytes.len() as f64 * TEXT) as u64,
        Value::List(list) => list_traversal(list),
        Value::Map(map) => map_traversal(map),
        _ => 1,
    }
}

fn list_traversal(list: &List) -> u64 {
    list.iter().map(|item| traversal(&item)).fold(0, u64::saturating_add)
}

fn map_traversal(map: &Map) -> u64 {
    let entry = |key: Value| traversal(&key).saturating_add(map.get(&key).map_or(0, |value| traversal(&value)));
    map.keys().into_iter().map(entry).fold(0, u64::saturating_add)
}
