//! A first test file, from an operator's manifests and a sample resource.

use std::path::{Path, PathBuf};

use keelstone_machinery::meta;
use serde_json::{Value, json};

use crate::{
    shipped::{self, items},
    spec::all_objects,
};

/// What operators without a `scale` subresource call their number of replicas.
const SIZE_FIELDS: [&str; 5] = ["replicas", "size", "instances", "members", "nodes"];

/// The text of a test that creates, deletes, recreates and scales the sample. Scaling is last, because only the final
/// state is compared, and a deletion would erase its effects. Without a command, the image runs.
///
/// # Errors
/// If a file cannot be read, or it is not clear which Deployment is the operator.
pub fn first_test(
    manifests: &[PathBuf],
    sample: &Path,
    deployment: Option<&str>,
    command: &[String],
) -> Result<String, String> {
    let (objects, samples) = (all_objects(Path::new(""), manifests)?, all_objects(Path::new(""), &[sample.into()])?);
    let deployment = match (deployment, &shipped::deployments(&objects)[..]) {
        (None, [only]) => *only,
        (Some(wanted), all) if all.contains(&wanted) => wanted,
        (_, []) => {
            return Err("the manifests have no Deployment: pass the output of kustomize or `helm template`".into());
        }
        (_, all) => return Err(format!("choose the operator with --deployment, one of {}", all.join(", "))),
    };
    let custom = samples.iter().find_map(|object| Some((object, shipped::definition(&objects, object)?)));
    let (resource, definition) = custom.ok_or_else(|| {
        format!("the manifests define no kind of {}; with Helm, add --include-crds", sample.display())
    })?;
    // JSON is YAML, and keeps the user's text as text.
    let [deployment, manifests, sample] = [json!(deployment), json!(manifests), json!(sample)];
    let command = match command {
        [] => "# Without `command: [PROGRAM]`, the Deployment's image runs.".to_owned(),
        _ => format!("command: {}", json!(command)),
    };
    let plural = json!(definition["spec"]["names"]["plural"]).to_string().replace('"', "");
    let patches: String = scaling(resource, definition).iter().map(|patch| format!("- patch: {patch}\n")).collect();
    Ok(format!(
        "# Run this test with `keelstone test`.
operator:
  deployment: {deployment}
  {command}
manifests: {manifests}
steps:
- apply: {sample}
# Add a condition wherever the operator can take more than a second:
# - wait: {plural}.all(x, x.status.conditions.exists(c, c.type == \"Ready\" && c.status == \"True\"))
- delete: {sample}
- apply: {sample}
{patches}"
    ))
}

/// The patches that add a replica and remove it again, if the resource has a number of replicas.
fn scaling(resource: &Value, definition: &Value) -> Vec<Value> {
    let declared = items(&definition["spec"]["versions"])
        .filter_map(|version| version["subresources"]["scale"]["specReplicasPath"].as_str())
        .map(|path| path.replace('.', "/"));
    let mut pointers = declared.chain(SIZE_FIELDS.map(|field| format!("/spec/{field}")));
    let Some((size, pointer)) = pointers.find_map(|at| Some((resource.pointer(&at)?.as_u64()?, at))) else {
        return Vec::new();
    };
    let patch = |size: u64| {
        let fields = pointer.rsplit('/').filter(|field| !field.is_empty());
        let mut patch = fields.fold(json!(size), |inner, field| json!({field: inner}));
        meta::set_gvk(&mut patch, &meta::gvk(resource));
        meta::set_name(&mut patch, meta::name(resource));
        if !meta::namespace(resource).is_empty() {
            meta::set_namespace(&mut patch, meta::namespace(resource));
        }
        patch
    };
    vec![patch(size.saturating_add(1)), patch(size)]
}

#[cfg(test)]
#[allow(clippy::disallowed_methods)] // the user's files
mod tests {
    use std::fs;

    use super::*;
    use crate::Spec;

    const MANIFESTS: &str = "
{apiVersion: apps/v1, kind: Deployment, metadata: {name: a}, spec: {template: {spec: {containers: [{name: a}]}}}}
---
{apiVersion: apps/v1, kind: Deployment, metadata: {name: b}, spec: {template: {spec: {containers: [{name: b}]}}}}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: shops.example.com}
spec:
  group: example.com
  names: {kind: Shop, plural: shops}
  versions: [{subresources: {scale: {specReplicasPath: .spec.tills.count}}}]
";

    #[test]
    fn the_first_test_can_be_read_and_scales_the_sample() {
        let directory = tempfile::tempdir().unwrap();
        let [manifests, sample, test] = ["all.yaml", "my: #1.yaml", "test"].map(|name| directory.path().join(name));
        fs::write(&manifests, MANIFESTS).unwrap();
        let shop = "{apiVersion: example.com/v1, kind: Shop, metadata: {name: s}, spec: {size: 7, tills: {count: 2}}}";
        fs::write(&sample, shop).unwrap();
        let (manifests, command) = ([manifests], ["bin/a b".to_owned(), "#".into()]);
        assert!(first_test(&manifests, &sample, None, &command).unwrap_err().ends_with("one of a, b"));
        assert!(first_test(&manifests, &manifests[0], Some("b"), &[]).unwrap_err().contains("--include-crds"));
        fs::write(&test, first_test(&manifests, &sample, Some("b"), &command).unwrap()).unwrap();
        let spec = Spec::read(&test).unwrap();
        let counts: Vec<_> =
            spec.steps[1..].iter().map(|step| step.actions[0].1["spec"]["tills"]["count"].clone()).collect();
        assert_eq!((&spec.operator.command[..], counts), (&command[..], [2, 2, 2, 3, 2].map(Value::from).to_vec()));
    }
}
