//! Custom resources: schemas with their rules, the JSONPath of columns, and the formats of texts.

use keelstone_custom::{
    Version, definition,
    parsers::{JsonPath, has_format},
};
use keelstone_machinery::{codec, field::Causes, schema::CustomFields, testing};
use serde_json::{Value, json};

use crate::{Target, input, json};

pub const TARGET: Target = Target {
    name: "custom",
    parsers: &[("schema", schema), ("path", path), ("format", format)],
    bytes_max: 64 << 10,
    seed_file: include_str!("../../seeds/custom.txt"),
    computed_seeds: Vec::new,
};

fn read(bytes: &[u8]) -> Option<Value> {
    codec::decode_json(bytes).ok().map(|decoded| decoded.object)
}

/// The version of a valid definition whose `spec` has this schema.
fn version(spec: Value) -> Option<Version> {
    let mut crd = testing::sound("CustomResourceDefinition", "");
    crd["apiVersion"] = "apiextensions.k8s.io/v1".into();
    crd["kind"] = "CustomResourceDefinition".into();
    crd["metadata"] = json!({"name": "as.example.com"});
    crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"] = json!({"spec": spec});
    keelstone_machinery::schema::prune(&keelstone_machinery::meta::gvk(&crd), &mut crd).ok()?;
    definition::default(&mut crd);
    definition::note_stored_version(&mut crd);
    let mut causes = Causes::new();
    definition::check(&crd, &mut causes);
    crd["status"]["acceptedNames"] = crd["spec"]["names"].clone();
    causes.is_empty().then(|| Version::read(&crd, &crd["spec"]["versions"][0]))
}

/// Takes a schema and a value. An accepted schema can be published; an object that was pruned and defaulted is not
/// changed by that again.
fn schema(bytes: &[u8]) -> Option<()> {
    let (schema, spec) = input::two_parts(bytes);
    let (spec, version) = (read(spec)?, version(read(schema)?)?);
    assert!(version.openapi(true).is_object() && version.openapi(false).is_object());
    let settle = |mut object: Value| {
        version.prune(&mut object).ok()?;
        version.default(&mut object);
        Some(object)
    };
    let object = settle(json!({"apiVersion": "example.com/v1", "kind": "A", "metadata": {"name": "a"}, "spec": spec}))?;
    let mut causes = Causes::new();
    version.check_new(&object, &mut causes);
    version.check_update(&object, &object, false, &mut Causes::new());
    causes.is_empty().then_some(())?;
    assert_eq!(settle(object.clone()), Some(object), "a valid object changes when it is written again");
    Some(())
}

/// Takes a path and a document. A path finds no more values than the document has.
fn path(bytes: &[u8]) -> Option<()> {
    let (path, document) = input::two_parts(bytes);
    let (path, document) = (JsonPath::read(input::text(path)?)?, read(document)?);
    let found = path.find(&document).len();
    assert!(found <= json::count(&document), "{found} values are found among {}", json::count(&document));
    Some(())
}

/// Takes the name of a format and a text. Dashes in the name do not count.
fn format(bytes: &[u8]) -> Option<()> {
    let (name, text) = input::text(bytes)?.split_once(' ')?;
    let has = has_format(name, text);
    assert_eq!(has_format(&format!("-{name}"), text), has);
    has.then_some(())
}
