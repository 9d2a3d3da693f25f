//! Random CustomResourceDefinitions, each with the template of its objects.

use rand::{Rng, SeedableRng, rngs::StdRng};
use serde_json::{Value, json};

use super::{
    Kind,
    design::Design,
    schema::{Part, restrict},
};
use crate::{program::NAMESPACE, webhook::name_in_v2};

const SHARED: &str = "Thing";
pub(super) const CHANGING: &str = "ChangingThing";
/// This many successive seeds share a definition, because kube-apiserver needs much time and memory for each.
const SEEDS_PER_DEFINITION: u64 = 16;
/// One in this many seeds has a definition of its own instead, which its program changes.
const SEEDS_PER_CHANGING_DEFINITION: u64 = 4;
const COLUMN_TYPES: [&str; 5] = ["string", "integer", "number", "boolean", "date"];

pub(super) fn name(seed: u64) -> &'static str {
    if seed.is_multiple_of(SEEDS_PER_CHANGING_DEFINITION) { CHANGING } else { SHARED }
}

/// The seed's custom kind, in each revision of its definition.
pub(super) fn revisions(seed: u64, random: &mut StdRng) -> Vec<Kind> {
    if name(seed) == CHANGING {
        let (designs, group) = (Design::revisions(random), format!("{NAMESPACE}.example.com"));
        return designs.iter().enumerate().map(|(index, one)| kind(random, one, (&group, CHANGING), index)).collect();
    }
    vec![shared(seed)]
}

/// The custom kind that this seed shares with its neighbors.
pub(super) fn shared(seed: u64) -> Kind {
    let number = seed / SEEDS_PER_DEFINITION;
    let random = &mut StdRng::seed_from_u64(number);
    let design = Design::new(random);
    kind(random, &design, (&format!("g{number}.example.com"), SHARED), 0)
}

fn kind(random: &mut StdRng, design: &Design, (group, name): (&str, &str), revision: usize) -> Kind {
    let Design { mut status, special, has_status, has_scale, has_webhook, .. } = design.clone();
    for (name, part) in &special {
        (status.schema["properties"][name], status.template[name]) = (part.schema.clone(), part.template.clone());
    }
    // A list that selects by this field succeeds only when this revision is served.
    let marker = format!("revision{revision}");
    let mut kind = Kind { kind: name.into(), plural: "things".into(), is_custom: true, ..Kind::default() };
    kind.subresources.extend(has_status.then(|| "status".into()).into_iter().chain(has_scale.then(|| "scale".into())));
    let mut versions = Vec::new();
    for (&version, &is_served) in &design.versions {
        let name = |name: &str| if has_webhook && version == 2 { name_in_v2(name) } else { name.to_owned() };
        let renamed = |fields: &Value| -> Value {
            let fields = fields.as_object().into_iter().flatten();
            Value::Object(fields.map(|(key, value)| (name(key), value.clone())).collect())
        };
        let Part { mut schema, mut template } = design.spec_in(version);
        schema["properties"] = renamed(&schema["properties"]);
        // Each version and revision has other limits, so that a stored object can violate them.
        restrict(random, &mut schema);
        for (field, part) in &special {
            (schema["properties"][name(field)], template[field]) = (part.schema.clone(), part.template.clone());
        }
        let mut subresources = if has_status { json!({"status": {}}) } else { json!({}) };
        if has_scale {
            subresources["scale"] =
                json!({"specReplicasPath": format!(".spec.{}", name("size")), "statusReplicasPath": ".status.size"});
        }
        // kube-apiserver needs the versions to differ in both their schemas and their selectable fields, or in neither.
        schema["description"] = format!("v{version}").into();
        let mut selectable = vec![format!(".{marker}"), format!(".spec.{}", name("size"))];
        selectable.extend((version == 2).then(|| ".status.size".into()));
        let columns =
            COLUMN_TYPES.map(|ty| json!({"name": ty, "type": ty, "jsonPath": format!(".spec.{}", name("a"))}));
        let properties = json!({"spec": schema, "status": status.schema, &marker: {"type": "string"}});
        versions.push(json!({
            "name": format!("v{version}"), "served": is_served, "storage": version == design.stored,
            "subresources": subresources, "deprecated": random.random_bool(0.1),
            "additionalPrinterColumns": columns,
            "selectableFields": selectable.iter().map(|path| json!({"jsonPath": path})).collect::<Value>(),
            "schema": {"openAPIV3Schema": {"type": "object", "properties": properties}},
        }));
        if is_served {
            let api_version = format!("{group}/v{version}");
            kind.selectors.insert(api_version.clone(), format!("spec.{}=1", name("size")));
            kind.versions.insert(api_version, json!({"spec!": renamed(&template), "status": status.template}));
        }
    }
    let webhook =
        json!({"conversionReviewVersions": ["v1"], "clientConfig": {"url": "${webhook}", "caBundle": "${ca}"}});
    let definition = json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": format!("things.{group}")},
        "spec": {
            "group": group, "scope": "Namespaced", "names": {"plural": "things", "kind": name}, "versions": versions,
            "conversion": if has_webhook { json!({"strategy": "Webhook", "webhook": webhook}) } else { json!({"strategy": "None"}) },
        },
    });
    Kind { needs: vec![("customresourcedefinitions".into(), definition)], marker: Some(marker), ..kind }
}
