//! Pure: kube-apiserver stores CustomResourceDefinitions in the form of v1beta1, which it no longer serves.

use serde_json::{Map, Value, json};

pub const STORED_VERSION: &str = "apiextensions.k8s.io/v1beta1";

/// The fields that v1beta1 has once at the top where all versions share them, and their names in a version.
const SHARED: [(&str, &str); 4] = [
    ("validation", "schema"),
    ("subresources", "subresources"),
    ("additionalPrinterColumns", "additionalPrinterColumns"),
    ("selectableFields", "selectableFields"),
];

/// Turns a definition of v1beta1 into one of v1.
pub fn upgrade(definition: &mut Value) {
    definition["apiVersion"] = "apiextensions.k8s.io/v1".into();
    let Some(spec) = definition.get_mut("spec").and_then(Value::as_object_mut) else { return };
    let only = spec.remove("version").map(|name| json!([{"name": name, "served": true, "storage": true}]));
    let mut versions = spec.remove("versions").or(only).unwrap_or_default();
    let shared = SHARED.map(|(top, name)| (name, spec.remove(top)));
    for version in versions.as_array_mut().into_iter().flatten().filter_map(Value::as_object_mut) {
        version.extend(shared.iter().filter_map(|(name, value)| Some(((*name).to_owned(), value.clone()?))));
        let columns = version.get_mut("additionalPrinterColumns").and_then(Value::as_array_mut);
        for column in columns.into_iter().flatten().filter_map(Value::as_object_mut) {
            rename(column, "JSONPath", "jsonPath");
        }
    }
    spec.insert("versions".into(), versions);
    // The default is true in v1beta1, and false in v1.
    if spec.remove("preserveUnknownFields") != Some(false.into()) {
        spec.insert("preserveUnknownFields".into(), true.into());
    }
    if let Some(conversion) = spec.get_mut("conversion").and_then(Value::as_object_mut) {
        rename(conversion, "webhookClientConfig", "clientConfig");
        let webhook =
            ["clientConfig", "conversionReviewVersions"].into_iter().filter_map(|field| conversion.remove_entry(field));
        let webhook: Map<_, _> = webhook.collect();
        conversion.extend((!webhook.is_empty()).then(|| ("webhook".to_owned(), webhook.into())));
    }
}

fn rename(object: &mut Map<String, Value>, old: &str, new: &str) {
    let value = object.remove(old);
    object.extend(value.map(|value| (new.to_owned(), value)));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_the_versions_share_goes_into_each() {
        let schema = json!({"openAPIV3Schema": {"type": "object"}});
        let mut definition = json!({"spec": {
            "version": "v1", "validation": schema, "preserveUnknownFields": false,
            "versions": [{"name": "v1", "additionalPrinterColumns": [{"JSONPath": ".a"}]}, {"name": "v2"}],
            "conversion": {"strategy": "Webhook", "webhookClientConfig": {"url": "u"}, "conversionReviewVersions": ["v1"]},
        }});
        upgrade(&mut definition);
        let spec = json!({
            "versions": [{"name": "v1", "schema": schema, "additionalPrinterColumns": [{"jsonPath": ".a"}]},
                {"name": "v2", "schema": schema}],
            "conversion": {"strategy": "Webhook", "webhook": {"clientConfig": {"url": "u"}, "conversionReviewVersions": ["v1"]}},
        });
        assert_eq!(definition, json!({"apiVersion": "apiextensions.k8s.io/v1", "spec": spec}));
    }

    #[test]
    fn a_definition_from_before_versions_and_pruning_keeps_its_meaning() {
        let mut definition = json!({"spec": {"version": "v1"}});
        upgrade(&mut definition);
        let versions = json!([{"name": "v1", "served": true, "storage": true}]);
        assert_eq!(definition["spec"], json!({"versions": versions, "preserveUnknownFields": true}));
    }
}
