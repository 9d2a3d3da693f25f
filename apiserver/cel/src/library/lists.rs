//! The CEL functions on lists.

use std::{cmp::Ordering, sync::Arc};

use super::{Function, operators};
use crate::{
    constants::{MOVED_ITEMS_MAX, RANGE_ITEMS_MAX},
    value::{Error, Key, List, Map, Outcome, Value},
};

pub(super) fn find(name: &str) -> Option<Function> {
    Some(match name {
        "slice" => slice,
        "flatten" => |args| match args {
            [Value::List(list)] => flat(list, 1),
            [Value::List(list), Value::Int(levels)] => flat(list, *levels),
            _ => Err(Error::no_overload()),
        },
        "lists.range" => range,
        "reverse" => |args| {
            let mut items: Vec<Value> = list(args)?.iter().collect();
            items.reverse();
            Ok(Value::from(items))
        },
        "distinct" => |args| {
            let mut kept: Vec<Value> = Vec::new();
            for item in list(args)?.iter() {
                if !kept.iter().any(|other| other.equals(&item)) {
                    kept.push(item);
                }
            }
            Ok(Value::from(kept))
        },
        "sort" => |args| sorted(list(args)?, list(args)?),
        "@sortByAssociatedKeys" => |args| match args {
            [Value::List(list), Value::List(keys)] => sorted(list, keys),
            _ => Err(Error::no_overload()),
        },
        "isSorted" => |args| {
            let list = ordered(list(args)?)?;
            for (a, b) in list.iter().zip(list.iter().skip(1)) {
                if a.order(&b).is_ok_and(Ordering::is_gt) {
                    return Ok(Value::Bool(false));
                }
            }
            Ok(Value::Bool(true))
        },
        "sum" => |args| {
            let mut items = list(args)?.iter();
            // The sum of an empty list has the list's declared type, which is unknown here, so the sum is an int.
            let first = items.next().unwrap_or(Value::Int(0));
            items.try_fold(first, |sum, item| operators::add(&[sum, item]))
        },
        "min" => |args| extreme(list(args)?, "min", Ordering::is_gt),
        "max" => |args| extreme(list(args)?, "max", Ordering::is_lt),
        "includes" => |args| match args {
            [Value::List(list), item] => Ok(Value::Bool(list.contains(item))),
            [value, other] => Ok(Value::Bool(value.equals(other))),
            _ => Err(Error::no_overload()),
        },
        "cel.@mapInsert" => |args| match args {
            [Value::Map(map), key, value] => {
                insert(map.clone(), vec![(key.clone(), value.clone())]).map(|(map, _)| map)
            }
            [Value::Map(map), Value::Map(more)] => insert(map.clone(), entries(more)).map(|(map, _)| map),
            _ => Err(Error::no_overload()),
        },
        _ => return None,
    })
}

fn list<'v, 'a>(args: &'v [Value<'a>]) -> Result<&'v List<'a>, Error> {
    match args {
        [Value::List(list)] => Ok(list),
        _ => Err(Error::no_overload()),
    }
}

/// Turns a position in a list into a CEL int; a missing position is -1.
pub(super) fn index<'a>(found: Option<usize>) -> Value<'a> {
    Value::Int(found.and_then(|at| i64::try_from(at).ok()).unwrap_or(-1))
}

fn slice<'a>(args: &[Value<'a>]) -> Outcome<'a> {
    let [Value::List(list), Value::Int(start), Value::Int(end)] = args else { return Err(Error::no_overload()) };
    let wrong = |why: &str| Err(Error::new(format!("cannot slice({start}, {end}), {why}")));
    let (Ok(from), Ok(to)) = (usize::try_from(*start), usize::try_from(*end)) else {
        return wrong("negative indexes not supported");
    };
    if from > to {
        return wrong("start index must be less than or equal to end index");
    }
    if to > list.len() {
        return wrong(&format!("list is length {}", list.len()));
    }
    Ok(Value::from((from..to).filter_map(|at| list.get(at)).collect::<Vec<_>>()))
}

fn flat<'a>(list: &List<'a>, levels: i64) -> Outcome<'a> {
    if levels < 0 {
        return Err(Error::new("level must be non-negative"));
    }
    let mut out = Vec::new();
    flatten(list, levels, &mut out)?;
    Ok(Value::from(out))
}

fn flatten<'a>(list: &List<'a>, levels: i64, out: &mut Vec<Value<'a>>) -> Result<(), Error> {
    for item in list.iter() {
        match item {
            Value::List(inner) if levels > 0 => flatten(&inner, levels - 1, out)?,
            // One inner list may occur many times, so the result can be far longer than the argument.
            _ if out.len() as u64 >= MOVED_ITEMS_MAX => return Err(Error::Cost),
            other => out.push(other),
        }
    }
    Ok(())
}

fn range<'a>(args: &[Value<'a>]) -> Outcome<'a> {
    let [Value::Int(count)] = args else { return Err(Error::no_overload()) };
    let wrong = |why: String| Err(Error::new(format!("lists.range: size {why}")));
    match count {
        i64::MIN..=-1 => wrong(format!("must be non-negative, got {count}")),
        0..=RANGE_ITEMS_MAX => Ok(Value::from((0..*count).map(Value::Int).collect::<Vec<_>>())),
        _ => wrong(format!("{count} exceeds maximum allowed ({RANGE_ITEMS_MAX})")),
    }
}

/// Sorts the items by their keys.
fn sorted<'a>(list: &List<'a>, keys: &List<'a>) -> Outcome<'a> {
    let mut pairs: Vec<(Value, Value)> = keys.iter().zip(list.iter()).collect();
    if let Some((first, _)) = pairs.first() {
        if first.order(first).is_err() && !matches!(first, Value::Double(_)) {
            return Err(Error::new("list elements must be comparable"));
        }
        let name = first.type_name();
        if pairs.iter().any(|(key, _)| key.type_name() != name) {
            return Err(Error::new("list elements must have the same type"));
        }
    }
    pairs.sort_by(|(a, _), (b, _)| a.order(b).unwrap_or(Ordering::Equal));
    Ok(Value::from(pairs.into_iter().map(|(_, item)| item).collect::<Vec<_>>()))
}

/// The list, if each item is of a type that has an order.
fn ordered<'l, 'a>(list: &'l List<'a>) -> Result<&'l List<'a>, Error> {
    list.iter().filter(|item| !matches!(item, Value::Double(_))).try_for_each(|item| item.order(&item).map(drop))?;
    Ok(list)
}

/// As in Kubernetes, an item that cannot be compared, such as NaN, is passed over.
fn extreme<'a>(list: &List<'a>, name: &'static str, replaces: fn(Ordering) -> bool) -> Outcome<'a> {
    let mut items = ordered(list)?.iter();
    let mut best = items.next().ok_or_else(|| Error::new(format!("{name} called on empty list")))?;
    for item in items {
        if best.order(&item).is_ok_and(replaces) {
            best = item;
        }
    }
    Ok(best)
}

pub(crate) fn entries<'a>(map: &Map<'a>) -> Vec<(Value<'a>, Value<'a>)> {
    map.keys().into_iter().filter_map(|key| map.get(&key).map(|value| (key, value))).collect()
}

/// Adds entries to a map. Returns the map and the number of entries that were moved: a shared map is copied first, and
/// an unshared map grows in place.
pub(crate) fn insert<'a>(map: Map<'a>, more: Vec<(Value<'a>, Value<'a>)>) -> Result<(Value<'a>, usize), Error> {
    let key_of =
        |key: &Value<'a>| Key::of(key).ok_or_else(|| Error::new(format!("unsupported key type: {}", key.type_name())));
    let length = map.len();
    let mut own = match map {
        Map::Own(own) | Map::Domains(own) => own,
        json @ Map::Json(..) => {
            Arc::new(entries(&json).into_iter().filter_map(|(key, value)| Some((Key::of(&key)?, value))).collect())
        }
    };
    let moved = more.len() + if Arc::get_mut(&mut own).is_some() { 0 } else { length };
    let inner = Arc::make_mut(&mut own);
    for (key, value) in more {
        if inner.insert(key_of(&key)?, value).is_some() {
            return Err(Error::new(format!("insert failed: key {key} already exists")));
        }
    }
    Ok((Value::Map(Map::Own(own)), moved))
}
