//! Removes what a manager applied last time and nobody owns any more.

use std::collections::BTreeMap;

use serde_json::Value;

use super::Writer;
use super::fields::{Element, FieldSet};
use super::managed::{Entry, FIXED};
use super::typed::{self, Node};
use crate::status::ApiResult;

impl Writer<'_> {
    /// `merged` without the fields of `last` that none of `owners` has. An owner's paths are those of its own apiVersion, so
    /// the object goes through each of these.
    pub(super) async fn prune(&self, merged: Value, last: Option<&Entry>, owners: &[Entry]) -> ApiResult<Value> {
        let Some(last) = last else { return Ok(merged) };
        let mut owned: BTreeMap<(bool, &str), FieldSet> = BTreeMap::new();
        for (api_version, fields) in
            owners.iter().map(|owner| (&owner.api_version, &owner.fields)).chain([(&last.api_version, &*FIXED)])
        {
            // The version of `last` goes first: it brings back the name, which conversion webhooks need.
            owned.entry((*api_version != last.api_version, api_version)).or_default().union(fields.clone());
        }
        let schema = self.schema_in(&last.api_version);
        let node = typed::root(&schema);
        let (merged, applied) = (self.convert(merged, &schema).await?, node.with_parents(last.fields.clone()));
        let mut pruned = without(node, &merged, &applied);
        for ((_, api_version), fields) in owned {
            let schema = self.schema_in(api_version);
            let (node, all) = (typed::root(&schema), self.convert(merged.clone(), &schema).await?);
            let mut unowned = lost(node, &all, &self.convert(pruned, &schema).await?);
            unowned.subtract(&node.with_parents(fields));
            pruned = without(node, &all, &unowned);
        }
        // Defaults and the server's own fields went with their parents, but were never applied.
        let gone = lost(node, &merged, &self.convert(pruned, &schema).await?).intersection(&applied);
        self.convert(without(node, &merged, &gone), self.schema).await
    }
}

/// The fields that `all` has and `rest` does not.
fn lost(node: Node, all: &Value, rest: &Value) -> FieldSet {
    let mut lost = node.with_parents(node.paths(all));
    lost.subtract(&node.with_parents(node.paths(rest)));
    lost
}

/// A map or list that loses all its parts becomes null.
fn without(node: Node, value: &Value, gone: &FieldSet) -> Value {
    let rest = |node, element: &Element, value: &Value| match gone.children.get(element) {
        None => Some(value.clone()),
        Some(gone) => (!gone.member).then(|| without(node, value, gone)),
    };
    let null_if_empty = |is_empty: bool, value| if is_empty { Value::Null } else { value };
    if let Some(fields) = node.fields(value) {
        let kept = |(name, value): (&String, &Value)| {
            Some((name.clone(), rest(node.entry(name), &Element::Field(name.clone()), value)?))
        };
        let fields: serde_json::Map<_, _> = fields.iter().filter_map(kept).collect();
        null_if_empty(fields.is_empty(), fields.into())
    } else if node.has_parts(value) {
        let items = node.elements(value).into_iter();
        let items: Vec<Value> = items.filter_map(|(element, item)| rest(node.item(), &element, item)).collect();
        null_if_empty(items.is_empty(), items.into())
    } else {
        value.clone()
    }
}
