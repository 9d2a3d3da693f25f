//! A pod from a file of the node. Pure.

use k8s_openapi::api::core::v1::{Pod, Toleration};
use keelstone_machinery::codec;
use serde_json::Value;
use sha2::{Digest, Sha256};

/// The hash of the file: the uid of the static pod, and what its mirror pod stands for.
pub const HASH: &str = "kubernetes.io/config.hash";
/// Where the pod comes from: `file`.
pub const SOURCE: &str = "kubernetes.io/config.source";

/// Fields by which a pod refers to objects of the API. A static pod runs without masters, so it has none of them.
const REFERENCES: [&str; 14] = [
    "serviceAccountName",
    "serviceAccountToken",
    "configMapKeyRef",
    "configMapRef",
    "secretKeyRef",
    "secretRef",
    "configMap",
    "secret",
    "imagePullSecrets",
    "persistentVolumeClaim",
    "ephemeral",
    "clusterTrustBundle",
    "podCertificate",
    "resourceClaims",
];

/// The static pod that a file (YAML or JSON) describes for `node`.
///
/// # Errors
/// Why it is none.
pub fn parse(text: &[u8], path: &str, node: &str) -> Result<Pod, String> {
    let decoded = keelstone_env::text::decode(text)?;
    let read = codec::decode_yaml(decoded.as_bytes())
        .map_err(|error| error.message)
        .and_then(|decoded| pod_of(decoded.object));
    // Up to 0.2.0 these files were YAML 1.2, where a plain `on` is a string. An upgrade must not stop such a pod.
    let as_before = || pod_of(serde_yaml_ng::from_slice(text).ok()?).ok();
    let mut pod = read.or_else(|error| as_before().ok_or(error))?;
    let spec = pod.spec.as_mut().filter(|spec| !spec.containers.is_empty()).ok_or("it has no containers")?;
    spec.node_name = Some(node.to_owned());
    // No taint of the node ends it.
    spec.tolerations.get_or_insert_default().push(Toleration {
        operator: Some("Exists".into()),
        effect: Some("NoExecute".into()),
        ..Toleration::default()
    });
    let metadata = &mut pod.metadata;
    let name = metadata.name.take().filter(|name| !name.is_empty()).ok_or("it has no name")?;
    metadata.name = Some(format!("{name}-{}", node.to_lowercase()));
    metadata.namespace = metadata.namespace.take().filter(|n| !n.is_empty()).or_else(|| Some("default".into()));
    let hash = Sha256::new().chain_update(text).chain_update(path).chain_update([0]).chain_update(node).finalize();
    let hash = base16ct::lower::encode_string(&hash[..16]);
    let annotations = metadata.annotations.get_or_insert_default();
    annotations.insert(HASH.into(), hash.clone());
    annotations.insert(SOURCE.into(), "file".into());
    metadata.uid = Some(hash);
    pod.status = None;
    Ok(pod)
}

/// What in a file probably does not mean what its author intended.
pub fn doubts(text: &[u8]) -> Vec<String> {
    let text = keelstone_env::text::decode(text).unwrap_or_default();
    let written = codec::decode_yaml(text.as_bytes()).map(|decoded| decoded.object).unwrap_or_default();
    let understood = pod_of(written.clone()).ok().and_then(|pod| serde_json::to_value(pod).ok());
    let unknown = understood.and_then(|understood| unknown_field(&written, &understood));
    let unknown = unknown.map(|path| format!("the unknown field {} is ignored", path.trim_start_matches('.')));
    keelstone_env::text::doubts(&text).into_iter().chain(unknown).collect()
}

/// The path of the first field that only `written` has.
fn unknown_field(written: &Value, understood: &Value) -> Option<String> {
    match written {
        Value::Object(fields) => fields.iter().filter(|(_, value)| !value.is_null()).find_map(|(name, value)| {
            let below = understood.get(name).map_or(Some(String::new()), |known| unknown_field(value, known))?;
            Some(format!(".{name}{below}"))
        }),
        Value::Array(items) => (items.iter().enumerate())
            .find_map(|(index, item)| Some(format!("[{index}]{}", unknown_field(item, &understood[index])?))),
        _ => None,
    }
}

fn pod_of(value: Value) -> Result<Pod, String> {
    if value["kind"] != "Pod" || value["apiVersion"] != "v1" {
        return Err("the file is not a v1 Pod".into());
    }
    if let Some(reference) = reference(&value["spec"]) {
        return Err(format!("static pods may not refer to objects of the API: {reference}"));
    }
    serde_json::from_value(value).map_err(|e| e.to_string())
}

/// The first field that refers to an object of the API.
fn reference(value: &Value) -> Option<&'static str> {
    match value {
        Value::Object(fields) => fields.iter().find_map(|(name, value)| {
            let known = REFERENCES.into_iter().find(|r| r == name).filter(|_| !value.is_null() && value != "");
            known.or_else(|| reference(value))
        }),
        Value::Array(values) => values.iter().find_map(reference),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use keelstone_client::Object;

    use super::*;

    const WEB: &str = "
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {configMap: fine}}
spec:
  containers: [{name: a, image: i}]
";

    #[test]
    fn a_file_is_a_pod_of_its_node() {
        let parse = |text: &str, node: &str| parse(text.as_bytes(), "/pods/web.yaml", node);
        let pod = parse(WEB, "N1").unwrap();
        assert_eq!((pod.namespace(), pod.name()), ("default", "web-n1"));
        assert_eq!((pod.uid().len(), pod.annotation(HASH)), (32, Some(pod.uid())));
        assert_eq!(parse(WEB, "N1").unwrap(), pod);
        assert_ne!(parse(WEB, "N2").unwrap().uid(), pod.uid());
        assert_ne!(parse(&WEB.replace("image: i", "image: j"), "N1").unwrap().uid(), pod.uid());
    }

    #[test]
    fn a_file_is_yaml_as_the_api_server_reads_it() {
        let more = "  <<: {hostNetwork: yes}\n  volumes: [{name: v, downwardAPI: {defaultMode: 0644}}]\n---\nsecond";
        let spec = parse(format!("{WEB}{more}").as_bytes(), "", "n1").unwrap().spec.unwrap();
        assert_eq!(spec.host_network, Some(true));
        assert_eq!(spec.volumes.unwrap()[0].downward_api.as_ref().unwrap().default_mode, Some(0o644));
    }

    #[test]
    fn a_file_that_only_earlier_releases_accepted_keeps_its_meaning() {
        let unquoted = WEB.replace("image: i", "image: i, args: [on]");
        let spec = parse(unquoted.as_bytes(), "", "n1").unwrap().spec.unwrap();
        assert_eq!(spec.containers[0].args, Some(vec!["on".to_owned()]));
    }

    #[test]
    fn a_file_is_read_as_editors_save_it_and_its_mistakes_are_named() {
        let spec = |text: &[u8]| parse(text, "", "n1").unwrap().spec;
        let marked = format!("\u{feff}{WEB}");
        assert_eq!(spec(marked.as_bytes()), spec(WEB.as_bytes()));
        assert_eq!(spec(&Vec::from_iter(marked.encode_utf16().flat_map(u16::to_le_bytes))), spec(WEB.as_bytes()));
        let doubts = |more: &str| doubts(WEB.replace("image: i", &format!("image: i, {more}")).as_bytes()).join("; ");
        assert_eq!(doubts("args: [], env: null, resources: {limits: {cpu: 1}}"), "");
        assert_eq!(doubts("Command: [a]"), "the unknown field spec.containers[0].Command is ignored");
        assert!(doubts("command: [“a”]").starts_with("line 6 has a curly quote"));
    }

    #[test]
    fn what_is_no_static_pod_is_said() {
        let said = |from: &str, to: &str| parse(WEB.replace(from, to).as_bytes(), "", "n1").unwrap_err();
        assert_eq!(said("kind: Pod", "kind: Service"), "the file is not a v1 Pod");
        assert_eq!(said("name: web, ", ""), "it has no name");
        assert_eq!(said("[{name: a, image: i}]", "[]"), "it has no containers");
        let secret = "image: i, env: [{name: A, valueFrom: {secretKeyRef: {name: s, key: k}}}]";
        assert_eq!(said("image: i", secret), "static pods may not refer to objects of the API: secretKeyRef");
        assert!(said("spec:", "spec: [").contains("line"));
    }
}
