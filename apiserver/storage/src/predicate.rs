use std::{fmt, sync::Arc};

use keelstone_machinery::selector::{FieldOperator, FieldSelector, LabelSelector};
use serde_json::Value;

use crate::StoredObject;

type Matches = Arc<dyn Fn(&Value) -> bool + Send + Sync>;

/// The filter for the objects that a list or a watch shows.
#[derive(Clone, Default)]
pub struct Predicate {
    labels: LabelSelector,
    fields: FieldSelector,
    matches: Option<Matches>,
    key: Option<String>,
    asks_for_previous: bool,
}

impl Predicate {
    pub fn everything() -> Self {
        Self::default()
    }

    /// The fields are `metadata.name`, `metadata.namespace`, and the fields that the storage was made with.
    pub fn selecting(labels: LabelSelector, fields: FieldSelector) -> Self {
        Self { labels, fields, ..Self::default() }
    }

    /// A predicate on the whole decoded object, which is slower than a selector.
    pub fn new(matches: impl Fn(&Value) -> bool + Send + Sync + 'static) -> Self {
        Self { matches: Some(Arc::new(matches)), ..Self::default() }
    }

    /// Only the object under this key (relative to the resource) can match: `metadata.name=x` asks for it.
    #[must_use]
    pub fn only_key(mut self, key: String) -> Self {
        self.key = Some(key);
        self
    }

    /// True if it asks for more fields than name and namespace.
    pub fn selects_fields(&self) -> bool {
        let own = |field: &str| !["metadata.name", "metadata.namespace"].contains(&field);
        self.fields.requirements.iter().any(|requirement| own(&requirement.field))
    }

    /// The predicate without its field selector.
    #[must_use]
    pub fn without_fields(&self) -> Self {
        Self { fields: FieldSelector::default(), ..self.clone() }
    }

    /// The object of each `Modified` event then has its [`StoredObject::previous`] state.
    #[must_use]
    pub(crate) fn with_previous(self) -> Self {
        Self { asks_for_previous: true, ..self }
    }

    pub(crate) fn asks_for_previous(&self) -> bool {
        self.asks_for_previous
    }

    pub fn key(&self) -> Option<&str> {
        self.key.as_deref()
    }

    /// A field and the value that all selected objects have in it.
    pub(crate) fn required(&self) -> Option<(&str, &str)> {
        if let Some(key) = self.key() {
            return Some(("metadata.name", key.split_once('/').map_or(key, |(_, name)| name)));
        }
        self.equalities().next()
    }

    /// The value that all selected objects have in `field`, if the selector asks for one.
    pub(crate) fn required_value(&self, field: &str) -> Option<&str> {
        self.equalities().find_map(|(required, value)| (required == field).then_some(value))
    }

    fn equalities(&self) -> impl Iterator<Item = (&str, &str)> {
        let equal = self.fields.requirements.iter().filter(|required| required.operator == FieldOperator::Equals);
        equal.map(|required| (required.field.as_str(), required.value.as_str()))
    }

    pub fn is_everything(&self) -> bool {
        self.key.is_none() && self.labels.is_everything() && self.fields.is_empty() && self.matches.is_none()
    }

    pub fn matches(&self, object: &StoredObject) -> bool {
        self.key().is_none_or(|key| key == object.key())
            && self.labels.matches_by(|key| object.selectable().label(key))
            && self.fields.requirements.iter().all(|required| required.accepts(object.field(&required.field)))
            && self.matches.as_ref().is_none_or(|f| f(&object.tree()))
    }
}

impl fmt::Debug for Predicate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Predicate(all: {}, key: {:?})", self.is_everything(), self.key)
    }
}
