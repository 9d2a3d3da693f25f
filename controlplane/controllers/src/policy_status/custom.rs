//! The types of custom resources, as the expressions of policies see them.

use std::collections::BTreeMap;

use keelstone_cel::{Schema, Struct, Type, escape, kind_type};
use keelstone_machinery::{facts::Facts, gvk::GroupVersionKind};
use serde_json::Value;

/// The type of a kind's objects; `None` if the CustomResourceDefinition does not serve that kind in that version.
pub fn custom_type(definition: &Value, kind: &GroupVersionKind) -> Option<Type> {
    let spec = &definition["spec"];
    if spec["group"] != kind.group || spec["names"]["kind"] != kind.kind {
        return None;
    }
    let mut versions = spec["versions"].as_array()?.iter();
    let version = versions.find(|version| version["name"] == kind.version && version["served"] == true)?;
    let schema = &version["schema"]["openAPIV3Schema"];
    let name = format!("{}.{}.{}", kind.group, kind.version, kind.kind);
    let Type::Struct(declared) = Schema::read(schema, true)?.ty(&name) else { return None };
    let names = schema["properties"].as_object().into_iter().flatten().filter_map(|(name, _)| escape(name));
    let mut fields: BTreeMap<_, _> = names.filter_map(|name| Some((name.clone(), declared.field(&name)?))).collect();
    // A definition's own rules see only the name in `metadata`; policies see all of it.
    let Type::Struct(built_in) = kind_type(Facts::global(), &GroupVersionKind::new("", "v1", "ConfigMap"))? else {
        return None;
    };
    fields.extend(
        [("apiVersion", Type::Text), ("kind", Type::Text), ("metadata", built_in.field("metadata")?)]
            .map(|(name, ty)| (name.to_owned(), ty)),
    );
    Some(Type::Struct(Struct::new(name, fields)))
}
