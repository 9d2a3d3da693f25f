use std::{
    collections::{BTreeMap, btree_map::Entry},
    sync::Arc,
};

use serde_json::Value as Json;

use super::Value;
use crate::schema::{ListStyle, Schema, Shape};

/// A list: a part of an object, perhaps with its schema, or one of its own.
#[derive(Clone, Debug)]
pub enum List<'a> {
    Json(&'a [Json], Option<&'a Schema>),
    Own(Arc<Vec<Value<'a>>>),
}

impl<'a> List<'a> {
    pub fn len(&self) -> usize {
        match self {
            Self::Json(list, _) => list.len(),
            Self::Own(list) => list.len(),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn get(&self, index: usize) -> Option<Value<'a>> {
        match self {
            Self::Json(list, schema) => list.get(index).map(|item| Value::of(item, schema.and_then(Schema::items))),
            Self::Own(list) => list.get(index).cloned(),
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = Value<'a>> + '_ {
        (0..self.len()).filter_map(|index| self.get(index))
    }

    pub(crate) fn contains(&self, value: &Value) -> bool {
        self.iter().any(|item| item.equals(value))
    }

    /// How items are told apart, if that is not by their place.
    fn style(&self) -> &'a ListStyle {
        match self {
            Self::Json(_, Some(Schema { shape: Shape::List { style, .. }, .. })) => style,
            _ => &ListStyle::Atomic,
        }
    }

    /// The key that tells an item from the others in a list of this style.
    fn identity(style: &ListStyle, item: &Value) -> String {
        match style {
            ListStyle::Map(keys) => {
                let key = |name: &String| item.field(name).map(|value| value.to_string()).unwrap_or_default();
                keys.iter().map(key).collect::<Vec<_>>().join("\0")
            }
            _ => item.to_string(),
        }
    }

    fn by_identity(&self, style: &ListStyle) -> BTreeMap<String, Value<'a>> {
        self.iter().map(|item| (Self::identity(style, &item), item)).collect()
    }

    /// Equality as the list's type has it: sets and lists with keys have no order.
    pub(super) fn equals(&self, other: &List) -> bool {
        if self.len() != other.len() {
            return false;
        }
        let style = self.style();
        if matches!(style, ListStyle::Atomic) {
            return self.iter().zip(other.iter()).all(|(a, b)| a.equals(&b));
        }
        let (mine, theirs) = (self.by_identity(style), other.by_identity(style));
        let same = |(id, item): (&String, &Value)| theirs.get(id).is_some_and(|other| item.equals(other));
        mine.len() == theirs.len() && mine.iter().all(same)
    }

    /// Both lists as one, and how many items were moved for it. A set keeps one of equal items; in a list with keys the later
    /// item of one key replaces the other.
    pub(crate) fn joined(self, other: &List<'a>) -> (List<'a>, usize) {
        let (style, length) = (self.style(), self.len());
        let mut items = match self {
            Self::Own(items) => items,
            json @ Self::Json(..) => Arc::new(json.iter().collect()),
        };
        // A list that nobody else looks at grows in its place.
        let moved = other.len() + if Arc::get_mut(&mut items).is_some() { 0 } else { length };
        let list = Arc::make_mut(&mut items);
        if matches!(style, ListStyle::Atomic) {
            list.extend(other.iter());
            return (Self::Own(items), moved);
        }
        let mut indexes: BTreeMap<String, usize> =
            list.iter().enumerate().map(|(at, item)| (Self::identity(style, item), at)).collect();
        for item in other.iter() {
            match indexes.entry(Self::identity(style, &item)) {
                Entry::Occupied(at) => list[*at.get()] = item,
                Entry::Vacant(free) => {
                    free.insert(list.len());
                    list.push(item);
                }
            }
        }
        (Self::Own(items), moved + length)
    }
}
