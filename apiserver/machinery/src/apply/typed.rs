//! Objects as their schema sees them: which parts are owned alone, and which as one.

use std::{collections::BTreeMap, sync::LazyLock};

use serde_json::{Map, Value};

use crate::facts::{Facts, FieldFacts, ListType, Shape, TypeFacts};
use crate::field::quoted;
use crate::schema::Schema;
use crate::zeros;

use super::fields::{Element, FieldSet, canonical};

pub static NO_FIELDS: LazyLock<Map<String, Value>> = LazyLock::new(Map::new);

/// How a value is owned, by the facts of its kind.
#[derive(Clone, Copy)]
pub struct Node<'a> {
    facts: &'a Facts,
    part: Part<'a>,
}

#[derive(Clone, Copy)]
enum Part<'a> {
    /// As one, because it has no parts.
    Scalar,
    /// As one: atomic lists, maps and structs.
    Atomic,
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
    Node { facts, part: facts.kind(schema.gvk()).map_or(Part::Untyped, Part::Struct) }
}

impl<'a> Node<'a> {
    pub fn of_field(self, field: &'a FieldFacts) -> Self {
        let part = match &field.shape {
            Shape::List(_) => match field.list {
                ListType::Atomic => Part::Atomic,
                ListType::Set => Part::Set,
                ListType::Map => Part::ListMap(field),
            },
            _ if field.atomic == Some(true) => Part::Atomic,
            Shape::Struct(id) if field.atomic == Some(false) => Part::Struct(self.facts.get(*id)),
            shape => return self.of_shape(shape),
        };
        Self { part, ..self }
    }

    fn of_shape(self, shape: &'a Shape) -> Self {
        let part = match shape {
            Shape::Struct(id) => match self.facts.get(*id) {
                ty if ty.atomic => Part::Atomic,
                ty => Part::Struct(ty),
            },
            Shape::Map(inner) => Part::Map(inner),
            Shape::List(_) | Shape::NamedList(_) => Part::Atomic,
            _ => Part::Scalar,
        };
        Self { part, ..self }
    }

    /// The schema of an entry or field of this one.
    pub fn entry(self, name: &str) -> Self {
        match self.part {
            Part::Struct(ty) => match ty.field_or_entry(name) {
                Some(field) => self.of_field(field),
                None => Self { part: Part::Untyped, ..self },
            },
            Part::Map(shape) => self.of_shape(shape),
            _ => Self { part: Part::Untyped, ..self },
        }
    }

    pub fn item(self) -> Self {
        match self.part {
            Part::ListMap(FieldFacts { shape: Shape::List(inner), .. }) => self.of_shape(inner),
            _ => Self { part: Part::Scalar, ..self },
        }
    }

    pub fn is_list(self) -> bool {
        matches!(self.part, Part::Set | Part::ListMap(_))
    }

    pub fn is_map(self) -> bool {
        matches!(self.part, Part::Struct(_) | Part::Map(_) | Part::Untyped)
    }

    /// The field `name`, if this is a struct that declares it.
    fn declared(self, name: &str) -> Option<&'a FieldFacts> {
        match self.part {
            Part::Struct(ty) => ty.fields.get(name),
            _ => None,
        }
    }

    /// Whether this value is a map or list whose parts have their own owners.
    pub fn has_parts(self, value: &Value) -> bool {
        (self.is_map() && value.is_object()) || (self.is_list() && value.is_array())
    }

    /// The fields of a value, if they have their own owners.
    pub fn fields(self, value: &Value) -> Option<&Map<String, Value>> {
        value.as_object().filter(|_| self.is_map())
    }

    /// The element that tells an item of this list from the others.
    ///
    /// # Errors
    /// The text for an item that has none.
    pub fn element(self, item: &Value) -> Result<Element, String> {
        let Part::ListMap(field) = self.part else {
            return match item {
                Value::Null => Err("associative list without keys has an element that's an explicit null".into()),
                item => Ok(Element::Value(canonical(item))),
            };
        };
        let item = item.as_object().ok_or("associative list with keys may not have a null or non-map element")?;
        let ty = self.facts.struct_of(&field.shape);
        let default = |key: &str| {
            let field = ty?.fields.get(key)?;
            field.default.clone().or_else(|| zeros::always_written(field))
        };
        // An item may leave a key out as long as it has another.
        let key = |key: &String| Some((key.clone(), item.get(key).cloned().or_else(|| default(key))?));
        let keys: Map<String, Value> = field.keys.iter().filter_map(key).collect();
        if keys.is_empty() {
            let names = field.keys.iter().map(|key| quoted(key)).collect::<Vec<_>>().join(" ");
            return Err(format!("associative list with keys has an element that omits all key fields [{names}]"));
        }
        Ok(Element::Key(canonical(&Value::Object(keys))))
    }

    /// The items of a value in their order, if they have their own owners.
    pub fn elements(self, value: &Value) -> Vec<(Element, &Value)> {
        let items = value.as_array().filter(|_| self.is_list()).into_iter().flatten().enumerate();
        items.map(|(index, item)| (self.element(item).unwrap_or(Element::Index(index)), item)).collect()
    }

    /// The same by element. A stored list may have several items with one key, such as `env`.
    pub fn items(self, value: &Value) -> BTreeMap<Element, Vec<&Value>> {
        let mut items: BTreeMap<Element, Vec<&Value>> = BTreeMap::new();
        self.elements(value).into_iter().for_each(|(element, item)| items.entry(element).or_default().push(item));
        items
    }

    /// The fields that a manager owns by applying this value.
    pub fn paths(self, value: &Value) -> FieldSet {
        let mut out = FieldSet { member: !self.has_parts(value), ..FieldSet::default() };
        for (name, value) in self.fields(value).into_iter().flatten() {
            let mut child = self.entry(name).paths(value);
            child.member |= self.declared(name).is_none() || value.as_object().is_some_and(Map::is_empty);
            if !child.is_empty() {
                out.children.insert(Element::Field(name.clone()), child);
            }
        }
        for (element, items) in self.items(value) {
            let below = if let [only] = items[..] { self.item().paths(only) } else { FieldSet::default() };
            out.children.insert(element, FieldSet { member: true, ..below });
        }
        out
    }

    fn below(self, element: &Element) -> Self {
        match element {
            Element::Field(name) => self.entry(name),
            _ => self.item(),
        }
    }

    /// The set with every declared field that it has something within.
    pub fn with_parents(self, mut set: FieldSet) -> FieldSet {
        for (element, child) in &mut set.children {
            *child = self.below(element).with_parents(std::mem::take(child));
            child.member |=
                matches!(element, Element::Field(name) if self.declared(name).is_some()) && !child.is_empty();
        }
        set
    }

    /// Adapts a set to a schema that has changed: who owned a part of what is now atomic owns all of it.
    pub fn adapt(self, set: &mut FieldSet) {
        if matches!(self.part, Part::Atomic) && !set.children.is_empty() {
            *set = FieldSet { member: true, ..FieldSet::default() };
        }
        // The items of what is no longer a list, such as a field that was removed, keep their paths.
        let fits = |element: &Element| self.is_list() || matches!(element, Element::Field(_));
        let children = set.children.iter_mut().filter(|(element, _)| fits(element));
        children.for_each(|(element, child)| self.below(element).adapt(child));
    }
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
