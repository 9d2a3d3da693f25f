//! The parts of an object that are owned separately in server-side apply, as a table of facts.

use std::collections::BTreeMap;

use keelstone_machinery::{
    facts::{Facts, FieldFacts, Shape, TypeFacts, TypeId},
    gvk::GroupVersionKind,
};

use crate::schema::{Additional, Schema};

/// A table with the kind that the schema is for.
pub fn facts(schema: &Schema, gvk: &GroupVersionKind) -> Facts {
    let mut facts = Facts::extending_global();
    let id = add(&mut facts, schema, &gvk.kind, Some(gvk));
    debug_assert!(facts.by_gvk(gvk) == Some(id), "the schema's kind leads to the schema's type");
    facts
}

fn add(facts: &mut Facts, schema: &Schema, name: &str, gvk: Option<&GroupVersionKind>) -> TypeId {
    let mut field = |field: &str, inner| field_facts(shape(facts, inner, &format!("{name}.{field}")), inner);
    let mut fields: BTreeMap<_, _> =
        schema.properties.iter().map(|(name, inner)| (name.clone(), field(name, inner))).collect();
    let entries = if let Additional::Of(entry) = &schema.additional { Some(field("*", entry)) } else { None };
    if (gvk.is_some() || schema.embedded)
        && let Some(id) = Facts::global().by_name("meta.v1.ObjectMeta")
    {
        fields.insert("metadata".into(), field_facts(Shape::Struct(id), &Schema::default()));
    }
    let ty = TypeFacts {
        name: name.to_owned(),
        gvk: gvk.cloned(),
        atomic: schema.atomic,
        fields,
        wire: Vec::new(),
        times_shown: Vec::new(),
    };
    facts.add(ty.with_entries(entries))
}

fn field_facts(shape: Shape, schema: &Schema) -> FieldFacts {
    FieldFacts {
        shape,
        number: 0,
        // No field is there unless somebody sets it.
        pointer: true,
        required: false,
        omit: true,
        list: schema.list,
        keys: schema.keys.clone(),
        atomic: schema.atomic.then_some(true),
        patch_merge: false,
        retain_keys: false,
        merge_key: None,
        enumeration: Vec::new(),
        default: schema.default.clone(),
    }
}

fn shape(facts: &mut Facts, schema: &Schema, name: &str) -> Shape {
    match (schema.kind.as_str(), &schema.items) {
        ("array", Some(items)) => Shape::List(Box::new(shape(facts, items, name))),
        // One without fields is owned entry by entry. So is a map in an int-or-string, which another schema has admitted.
        ("object" | "", _) => Shape::Struct(add(facts, schema, name, None)),
        _ => Shape::String,
    }
}
