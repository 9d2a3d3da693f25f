//! Objects as their schema sees them: which parts are owned alone, and which as one.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value};

use crate::facts::{Facts, FieldFacts, ListType, Shape, TypeFacts};
use crate::field::{quoted, Step};
use crate::schema::Schema;
use crate::zeros::is_unset;

use super::fields::{canonical, Element, FieldSet};

/// How a value is owned, by the facts of its kind.
#[derive(Clone, Copy)]
pub struct Node<'a> {
    facts: &'a Facts,
    part: Part<'a>,
    /// The objects are as they are stored, so that an empty field is one that nobody has set.
    is_stored: bool,
}

#[derive(Clone, Copy)]
enum Part<'a> {
    /// As one: scalars, atomic lists, maps and structs.
    Leaf,
    /// Field by field.
    Struct(&'a TypeFacts),
    /// Entry by entry; the values have this shape.
    Map(&'a Shape),
    /// Item by item, told apart by value.
    Set,
    /// Item by item, told apart by keys.
    ListMap(&'a FieldFacts),
    /// No schema: maps entry by entry, all else as one.
    Untyped,
}

/// The schema of a kind's objects.
pub fn root(schema: &Schema) -> Node<'_> {
    let facts = schema.facts();
    Node { facts, part: facts.kind(schema.gvk()).map_or(Part::Untyped, Part::Struct), is_stored: false }
}

/// The same for objects as they are stored, which no applied configuration is.
pub fn stored(schema: &Schema) -> Node<'_> {
    Node { is_stored: true, ..root(schema) }
}

impl<'a> Node<'a> {
    fn of_field(self, field: &'a FieldFacts) -> Self {
        let part = match &field.shape {
            Shape::List(_) => match field.list {
                ListType::Atomic => Part::Leaf,
                ListType::Set => Part::Set,
                ListType::Map => Part::ListMap(field),
            },
            _ if field.atomic == Some(true) => Part::Leaf,
            Shape::Struct(id) if field.atomic == Some(false) => Part::Struct(self.facts.get(*id)),
            shape => return self.of_shape(shape),
        };
        Self { part, ..self }
    }

    fn of_shape(self, shape: &'a Shape) -> Self {
        let part = match shape {
            Shape::Struct(id) => match self.facts.get(*id) {
                ty if ty.atomic => Part::Leaf,
                ty => Part::Struct(ty),
            },
            Shape::Map(inner) => Part::Map(inner),
            _ => Part::Leaf,
        };
        Self { part, ..self }
    }

    /// The schema of an entry or field of this one.
    fn entry(self, name: &str) -> Self {
        match self.part {
            Part::Struct(ty) => match ty.fields.get(name) {
                Some(field) => self.of_field(field),
                None => Self { part: Part::Untyped, ..self },
            },
            Part::Map(shape) => self.of_shape(shape),
            _ => Self { part: Part::Untyped, ..self },
        }
    }

    fn item(self) -> Self {
        match self.part {
            Part::ListMap(FieldFacts { shape: Shape::List(inner), .. }) => self.of_shape(inner),
            _ => Self { part: Part::Leaf, ..self },
        }
    }

    fn is_list(self) -> bool {
        matches!(self.part, Part::Set | Part::ListMap(_))
    }

    fn is_map(self) -> bool {
        matches!(self.part, Part::Struct(_) | Part::Map(_) | Part::Untyped)
    }

    /// The field `name`, if this is a struct that declares it.
    fn declared(self, name: &str) -> Option<&'a FieldFacts> {
        match self.part {
            Part::Struct(ty) => ty.fields.get(name),
            _ => None,
        }
    }

    /// The element that tells an item of this list from the others.
    ///
    /// # Errors
    /// The text for a missing key.
    fn element(self, index: usize, item: &Value) -> Result<Element, String> {
        let Part::ListMap(field) = self.part else { return Ok(Element::Value(canonical(item))) };
        let ty = self.facts.struct_of(&field.shape);
        let mut keys = Map::new();
        for key in &field.keys {
            let default = || ty.and_then(|ty| ty.fields.get(key)?.default.clone());
            match item.get(key).cloned().filter(|v| !v.is_null()).or_else(default) {
                Some(value) => drop(keys.insert(key.clone(), value)),
                // An item may leave a key out as long as it has another.
                None if field.keys.len() > 1 => {}
                None => {
                    return Err(format!(
                        "element {index}: associative list with keys has an element that omits key field {} (and doesn't have default value)",
                        quoted(key)
                    ));
                }
            }
        }
        Ok(Element::Key(canonical(&Value::Object(keys))))
    }

    /// The elements that identify more than one item of a list: such items are owned as one.
    fn repeated(self, list: &[Value]) -> BTreeSet<Element> {
        if list.len() < 2 {
            return BTreeSet::new();
        }
        let mut seen = BTreeSet::new();
        let elements = list.iter().enumerate().filter_map(|(index, item)| self.element(index, item).ok());
        elements.filter(|element| !seen.insert(element.clone())).collect()
    }

    /// The items of a list by the element that identifies them; of equal ones the first.
    fn items(self, list: &[Value]) -> Vec<(Element, &Value)> {
        let element = |(index, item)| (self.element(index, item).unwrap_or(Element::Index(index)), item);
        let mut out: Vec<(Element, &Value)> = list.iter().enumerate().map(element).collect();
        if out.len() < 2 {
            return out;
        }
        let different: BTreeSet<&Element> = out.iter().map(|(element, _)| element).collect();
        if different.len() < out.len() {
            let mut seen = BTreeSet::new();
            out.retain(|(element, _)| seen.insert(element.clone()));
        }
        out
    }
}

/// The fields that an applied configuration sets.
///
/// # Errors
/// The text for items without keys, or with the same.
pub fn applied_set(node: Node, value: &Value, at: &Step) -> Result<FieldSet, String> {
    // Made for an error alone: the path of each field would repeat all names above it.
    let path = || if matches!(at, Step::Root) { String::new() } else { format!(".{}", at.path(false)) };
    let mut out = FieldSet::default();
    match value {
        Value::Object(map) if node.is_map() && !map.is_empty() => {
            for (name, value) in map {
                let mut child = applied_set(node.entry(name), value, &Step::Field(at, name))?;
                child.member |= node.declared(name).is_none() || value.is_null() || is_empty(value);
                out.children.insert(Element::Field(name.clone()), child);
            }
        }
        Value::Array(list) if node.is_list() => {
            for (index, item) in list.iter().enumerate() {
                let element = node.element(index, item).map_err(|error| format!("{}: {error}", path()))?;
                if out.children.contains_key(&element) {
                    let mut one = FieldSet::default();
                    one.child(element).member = true;
                    return Err(format!("{}: duplicate entries for key {}", path(), one.paths().concat()));
                }
                let mut child = applied_set(node.item(), item, at)?;
                child.member = true;
                out.children.insert(element, child);
            }
        }
        _ => out.member = true,
    }
    Ok(out)
}

/// Adds the paths of all lists, maps and structs that are owned as one.
pub fn find_whole(node: Node, value: &Value, path: &str, found: &mut Vec<String>) {
    match value {
        Value::Object(map) if node.is_map() => {
            map.iter().for_each(|(name, value)| find_whole(node.entry(name), value, &format!("{path}.{name}"), found));
        }
        Value::Array(list) if node.is_list() => {
            let item = |(index, item)| find_whole(node.item(), item, &format!("{path}[{index}]"), found);
            list.iter().enumerate().for_each(item);
        }
        Value::Object(_) | Value::Array(_) => found.push(path.to_owned()),
        _ => {}
    }
}

/// Lays a configuration over an object.
pub fn merge(node: Node, live: &Value, config: &Value) -> Value {
    match (live, config) {
        (Value::Object(live), Value::Object(config)) if node.is_map() => {
            let mut out = live.clone();
            for (name, value) in config {
                let merged = match live.get(name) {
                    Some(live) => merge(node.entry(name), live, value),
                    None => value.clone(),
                };
                out.insert(name.clone(), merged);
            }
            Value::Object(out)
        }
        (Value::Array(live), Value::Array(config)) if node.is_list() => Value::Array(merge_lists(node, live, config)),
        _ => config.clone(),
    }
}

/// The configuration's items in its order; the others stay between the ones they stood between.
fn merge_lists(node: Node, live: &[Value], config: &[Value]) -> Vec<Value> {
    let (live, config) = (node.items(live), node.items(config));
    let in_live: BTreeMap<&Element, &Value> = live.iter().map(|(element, item)| (element, *item)).collect();
    let in_config: BTreeMap<&Element, &Value> = config.iter().map(|(element, item)| (element, *item)).collect();
    let mut out = Vec::new();
    let mut placed = std::collections::BTreeSet::new();
    let (mut left, mut right) = (live.iter().peekable(), config.iter().peekable());
    loop {
        if let Some((element, item)) = left.peek() {
            if !in_config.contains_key(element) {
                out.push((*item).clone());
                left.next();
                continue;
            }
            if placed.contains(element) {
                left.next();
                continue;
            }
        }
        let Some((element, item)) = right.next() else { return out };
        placed.insert(element);
        out.push(match in_live.get(element) {
            Some(live) => merge(node.item(), live, item),
            None => (*item).clone(),
        });
    }
}

/// The fields that differ between two states of an object.
#[derive(Debug, Default, PartialEq)]
pub struct Comparison {
    pub added: FieldSet,
    pub modified: FieldSet,
    pub removed: FieldSet,
}

pub fn compare(node: Node, old: &Value, new: &Value) -> Comparison {
    let mut out = Comparison::default();
    walk(node, old, new, &mut out);
    out
}

impl Comparison {
    /// Takes in what was found below `element`.
    fn attach(&mut self, element: &Element, below: Comparison) {
        let sides =
            [(&mut self.added, below.added), (&mut self.modified, below.modified), (&mut self.removed, below.removed)];
        for (side, below) in sides {
            if !below.is_empty() {
                side.children.insert(element.clone(), below);
            }
        }
    }
}

/// Equal parts are passed over whole: most of an object does not change.
fn walk(node: Node, old: &Value, new: &Value, out: &mut Comparison) {
    match (old, new) {
        _ if old == new => {}
        (Value::Object(old), Value::Object(new)) if node.is_map() => {
            for (name, value) in new.iter().filter(|(name, value)| !is_left_out(node, name, value)) {
                let mut below = Comparison::default();
                match old.get(name).filter(|value| !is_left_out(node, name, value)) {
                    Some(old) if old == value => continue,
                    Some(old) => walk(node.entry(name), old, value, &mut below),
                    None => whole(node.entry(name), value, &mut below.added, present_as_zero(node, name)),
                }
                out.attach(&Element::Field(name.clone()), below);
            }
            let has = |map: &Map<String, Value>, name: &str| {
                map.get(name).is_some_and(|value| !is_left_out(node, name, value))
            };
            for (name, value) in old.iter().filter(|(name, _)| has(old, name) && !has(new, name)) {
                let mut below = Comparison::default();
                whole(node.entry(name), value, &mut below.removed, present_as_zero(node, name));
                out.attach(&Element::Field(name.clone()), below);
            }
        }
        (Value::Array(old), Value::Array(new)) if node.is_list() => {
            let mut repeated = node.repeated(new);
            let (old, new) = (node.items(old), node.items(new));
            let in_old: BTreeMap<&Element, &Value> = old.iter().map(|(element, item)| (element, *item)).collect();
            repeated.retain(|element| !in_old.contains_key(element));
            for (element, item) in &new {
                let mut below = Comparison::default();
                match in_old.get(element) {
                    Some(old) => walk(node.item(), old, item, &mut below),
                    None if repeated.contains(element) => below.added.member = true,
                    None => whole(node.item(), item, &mut below.added, false),
                }
                out.attach(element, below);
            }
            let in_new: BTreeMap<&Element, &Value> = new.iter().map(|(element, item)| (element, *item)).collect();
            for (element, item) in old.iter().filter(|(element, _)| !in_new.contains_key(element)) {
                let mut below = Comparison::default();
                whole(node.item(), item, &mut below.removed, false);
                out.attach(element, below);
            }
        }
        _ => out.modified.member = true,
    }
}

/// True for a value that the reference's own form does not have: that of an empty field which is left out then.
fn is_left_out(node: Node, name: &str, value: &Value) -> bool {
    node.is_stored && node.declared(name).is_some_and(|field| is_unset(field, value))
}

/// True for a field that is never missing in the reference's own form, where structs and all that is not left out when
/// empty always are: it does not count as added, and neither does its zero value.
fn present_as_zero(node: Node, name: &str) -> bool {
    if matches!(node.part, Part::Struct(ty) if ty.times_shown.iter().any(|shown| shown == name)) {
        return true;
    }
    node.declared(name).is_some_and(|field| match field.shape {
        Shape::Struct(_) => !field.pointer,
        _ => !field.omit && !field.pointer,
    })
}

/// A value that is on one side only: all its fields, and itself unless its container is always there.
fn whole(node: Node, value: &Value, out: &mut FieldSet, present: bool) {
    match value {
        Value::Null if present => {}
        Value::Object(map) if node.is_map() => {
            out.member |= !present;
            for (name, value) in map.iter().filter(|(name, value)| !is_left_out(node, name, value)) {
                whole(node.entry(name), value, out.field(name), present && present_as_zero(node, name));
            }
        }
        Value::Array(list) if node.is_list() => {
            out.member |= !present;
            let repeated = node.repeated(list);
            for (element, item) in node.items(list) {
                let is_one = repeated.contains(&element);
                let out = out.child(element);
                if is_one {
                    out.member = true;
                } else {
                    whole(node.item(), item, out, false);
                }
            }
        }
        Value::String(text) if present && text.is_empty() => {}
        Value::Number(number) if present && number.as_f64() == Some(0.0) => {}
        Value::Object(map) if present && map.is_empty() => {}
        _ => out.member = true,
    }
}

/// Removes from `value` what `last` holds and `kept` does not. Containers that become empty by it go too.
pub fn remove(node: Node, value: &mut Value, last: &FieldSet, kept: &FieldSet) {
    match value {
        Value::Object(map) if node.is_map() => {
            for (element, last) in &last.children {
                let Element::Field(name) = element else { continue };
                let Some(kept) = kept.children.get(element) else {
                    map.remove(name);
                    continue;
                };
                if let Some(below) = map.get_mut(name) {
                    let was_empty = is_empty(below);
                    remove(node.entry(name), below, last, kept);
                    if is_empty(below) && !was_empty && !kept.member {
                        map.remove(name);
                    }
                }
            }
        }
        Value::Array(list) if node.is_list() => {
            let elements: Vec<Element> = list
                .iter()
                .enumerate()
                .map(|(at, item)| node.element(at, item).unwrap_or(Element::Index(at)))
                .collect();
            let mut elements = elements.iter();
            list.retain_mut(|item| {
                let Some(element) = elements.next() else { return true };
                match (last.children.get(element), kept.children.get(element)) {
                    (Some(_), None) => false,
                    (Some(last), Some(kept)) => {
                        remove(node.item(), item, last, kept);
                        true
                    }
                    (None, _) => true,
                }
            });
        }
        _ => {}
    }
}

fn is_empty(value: &Value) -> bool {
    value.as_object().is_some_and(Map::is_empty) || value.as_array().is_some_and(Vec::is_empty)
}
