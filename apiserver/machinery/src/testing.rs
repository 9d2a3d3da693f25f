//! Objects with the values at the edges of what their schema allows, for tests. No product code uses it.

use std::slice::Iter;

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Map, Value, json};

use crate::{
    facts::{Facts, Shape, TypeId},
    gvk::GroupVersionKind,
    meta,
};

const TEXTS: [&str; 5] = ["", "a", "\u{0}é", "\u{1}", "9999-12-31T23:59:59Z"];
const NUMBERS: [i64; 5] = [0, 1, -1, i64::MAX, i64::MIN];
const SMALL_NUMBERS: [i32; 5] = [0, 1, -1, i32::MAX, i32::MIN];
/// The API takes some; older versions took and stored the others.
const TIMES: [&str; 9] = [
    "",
    "2026-01-02T03:04:05Z",
    "2026-01-02T03:04:05.000000Z",
    "0001-01-01T00:00:00Z",
    "0000-01-01T00:00:00Z",
    "-001-12-31T14:00:00Z",
    "9999-12-30T22:00:01Z",
    "9999-12-31T23:59:59.999999Z",
    "long ago",
];
const QUANTITIES: [&str; 6] = ["0", "1500m", "-1", "9223372036854775807", "9223372036854775807Ei", "1e-9"];
/// Odd values that [`Choices::odd_object`] puts into an object: with more of them, the API accepts hardly any.
const ODD_VALUES_MAX: usize = 2;
/// Structs on the way to an odd value.
const DEPTH_MAX: usize = 8;
/// In one of so many places there is null instead of an odd value, in another nothing at all.
const NULL_ONE_IN: usize = 12;
/// Fields that say how much is to be done. Tests are about what is odd, not about what is much.
const AMOUNTS: [&str; 3] = ["/spec/replicas", "/spec/parallelism", "/spec/completions"];
/// A request for a certificate, which its key has signed (DER in base64).
const REQUEST: &str = "MIHqMIGRAgEAMC8xFTATBgNVBAoMDHN5c3RlbTpub2RlczEWMBQGA1UEAwwNc3lzdGVtOm5vZGU6bjBZMBMGByqGSM49AgEGCCqG\
    SM49AwEHA0IABLToI4FcQ4tn0+U4R3ZUcceRbvKi2LVxk+RlOQL/JbcCTnKxoN8PsmXq4NK6QjQvEGRsfPywCKLOoS+qycV86L6g\
    ADAKBggqhkjOPQQDAgNIADBFAiAadklwV8yrFhKZEtYHPwrYoWtVBDIs96tLkUw+UeBbJgIhAN8WdkWojswCcMi0lK2CMIRc3VA1\
    07uPwwLY4YyukzmB";
/// A certificate that may sign others (DER in base64).
const AUTHORITY: &str = "MIIBbjCCARWgAwIBAgIUDWQkGFJfaV9Z5ibqcpFUpUmkcSowCgYIKoZIzj0EAwIwDDEKMAgGA1UEAwwBYTAgFw0yNjEyMjAwNDUx\
    MTFaGA8yMTI2MTEyNjA0NTExMVowDDEKMAgGA1UEAwwBYTBZMBMGByqGSM49AgEGCCqGSM49AwEHA0IABLToI4FcQ4tn0+U4R3ZU\
    cceRbvKi2LVxk+RlOQL/JbcCTnKxoN8PsmXq4NK6QjQvEGRsfPywCKLOoS+qycV86L6jUzBRMB0GA1UdDgQWBBSwzL5FL4ebDFsy\
    BXSmPlenCkBByTAfBgNVHSMEGDAWgBSwzL5FL4ebDFsyBXSmPlenCkBByTAPBgNVHRMBAf8EBTADAQH/MAoGCCqGSM49BAMCA0cA\
    MEQCIATeIKzcO+Omz7HJKj/UuvzZD44Aj9u2ES4VR0Z/mcrhAiApyrpMrEmxbsHfeEB6yaTQYqi4bAIt7QVoilR9nFcHXQ==";
/// A PriorityClass with this is for all pods of the cluster: it would rightly change how others are served.
const FOR_ALL: &str = "globalDefault";

/// Draws from a list of numbers. What is beyond its end is the first choice, so that every object is finite.
pub struct Choices<'a>(Iter<'a, u16>);

impl<'a> Choices<'a> {
    pub fn new(numbers: &'a [u16]) -> Self {
        Self(numbers.iter())
    }

    fn below(&mut self, end: usize) -> usize {
        self.0.next().map_or(0, |number| usize::from(*number) % end.max(1))
    }

    fn one<T: Clone>(&mut self, of: &[T]) -> T {
        of[self.below(of.len())].clone()
    }

    /// An object in which any field is odd or absent. The API would seldom accept it.
    ///
    /// # Panics
    /// If the kind has no schema.
    pub fn any_object(&mut self, kind: &GroupVersionKind, name: &str) -> Value {
        let mut object = self.struct_with_any_fields(Facts::global(), schema(kind));
        meta::set_name(&mut object, name);
        object
    }

    /// An object for this namespace that the API would accept, but for one or two odd values.
    ///
    /// # Panics
    /// If the kind has no schema.
    pub fn odd_object(&mut self, kind: &GroupVersionKind, namespace: &str, name: &str) -> Value {
        let mut object = sound(&kind.kind, namespace);
        for _ in 0..=self.below(ODD_VALUES_MAX) {
            self.bend(kind, &mut object);
        }
        if !object["metadata"].is_object() {
            object["metadata"] = json!({});
        }
        if let Some(metadata) = object["metadata"].as_object_mut() {
            metadata.remove("namespace");
            metadata.remove("resourceVersion");
        }
        meta::set_name(&mut object, name);
        object["apiVersion"] = kind.api_version().into();
        object["kind"] = kind.kind.clone().into();
        object
    }

    /// Puts one odd value somewhere into the object, and makes the way there; or removes what is there.
    ///
    /// # Panics
    /// If the kind has no schema.
    pub fn bend(&mut self, kind: &GroupVersionKind, object: &mut Value) {
        self.bend_field(Facts::global(), schema(kind), object, 0);
        for amount in AMOUNTS {
            if let Some(number) = object.pointer_mut(amount).filter(|number| number.as_i64() > Some(1)) {
                *number = json!(1);
            }
        }
        if let Some(map) = object.as_object_mut() {
            map.remove(FOR_ALL);
        }
    }

    fn bend_field(&mut self, facts: &Facts, id: TypeId, object: &mut Value, depth: usize) {
        let fields = &facts.get(id).fields;
        let Some((name, field)) = fields.iter().nth(self.below(fields.len())) else { return };
        if !object.is_object() {
            *object = json!({});
        }
        let Some(map) = object.as_object_mut() else { return };
        let mut old = map.remove(name).unwrap_or_default();
        match self.below(NULL_ONE_IN) {
            1 => drop(map.insert(name.clone(), Value::Null)),
            2 => {}
            _ => drop(map.insert(name.clone(), self.bent(facts, &field.shape, &mut old, depth))),
        }
    }

    fn bent(&mut self, facts: &Facts, shape: &Shape, old: &mut Value, depth: usize) -> Value {
        match shape {
            Shape::Struct(id) if depth < DEPTH_MAX => {
                self.bend_field(facts, *id, old, depth + 1);
                old.take()
            }
            Shape::List(inner) | Shape::NamedList(inner) if depth < DEPTH_MAX => {
                let mut items = old.as_array().cloned().unwrap_or_default();
                let mut first = if items.is_empty() { Value::Null } else { items.remove(0) };
                items.insert(0, self.bent(facts, inner, &mut first, depth + 1));
                items.into()
            }
            Shape::Map(inner) if depth < DEPTH_MAX => {
                json!({"k": self.bent(facts, inner, &mut Value::Null, depth + 1)})
            }
            Shape::List(_) | Shape::NamedList(_) => json!([]),
            Shape::Struct(_) | Shape::Map(_) => json!({}),
            leaf => self.leaf(leaf),
        }
    }

    fn struct_with_any_fields(&mut self, facts: &Facts, id: TypeId) -> Value {
        let mut map = Map::new();
        for (name, field) in &facts.get(id).fields {
            if self.below(3) > 0 {
                map.insert(name.clone(), self.any(facts, &field.shape));
            }
        }
        Value::Object(map)
    }

    fn any(&mut self, facts: &Facts, shape: &Shape) -> Value {
        match shape {
            Shape::Struct(id) => self.struct_with_any_fields(facts, *id),
            Shape::List(inner) | Shape::NamedList(inner) => {
                (0..self.below(4)).map(|_| self.any(facts, inner)).collect()
            }
            Shape::Map(inner) => {
                let entry = |i: usize| (format!("k{i}"), self.any(facts, inner));
                Value::Object((0..2).map(entry).collect())
            }
            leaf => self.leaf(leaf),
        }
    }

    /// A value without parts.
    fn leaf(&mut self, shape: &Shape) -> Value {
        match shape {
            Shape::String => self.one(&TEXTS).into(),
            Shape::Bool => self.one(&[false, true]).into(),
            Shape::Int32 => self.one(&SMALL_NUMBERS).into(),
            Shape::Int64 => self.one(&NUMBERS).into(),
            Shape::Float64 => self.one(&[0.0, -1.5, f64::MAX]).into(),
            Shape::Bytes => self.one(&["", "YWJj"]).into(),
            Shape::Time | Shape::MicroTime => self.one(&TIMES).into(),
            Shape::Duration => self.one(&["0s", "1h30m0s", "-2562047h47m16s"]).into(),
            Shape::Quantity => self.one(&QUANTITIES).into(),
            Shape::IntOrString => self.one(&[json!(0), json!(i32::MAX), json!(i32::MIN), json!("150%"), json!("")]),
            Shape::Raw => self.one(&[json!({}), json!({"apiVersion": "x/v1", "kind": "Y", "at": ""})]),
            Shape::Fields => json!({"f:spec": {}}),
            Shape::Any => self.one(&[json!(null), json!([1]), json!({"a": 1})]),
            Shape::OrBool(_) => self.one(&[json!(true), json!({})]),
            Shape::OrList(_) => self.one(&[json!([]), json!({})]),
            Shape::Struct(_) | Shape::Map(_) => json!({}),
            Shape::List(_) | Shape::NamedList(_) => json!([]),
        }
    }
}

fn schema(kind: &GroupVersionKind) -> TypeId {
    Facts::global().by_gvk(kind).unwrap_or_else(|| panic!("no schema of {kind:?}"))
}

/// A small object of a kind that is served, without metadata, which the API accepts in this namespace.
pub fn sound(kind: &str, namespace: &str) -> Value {
    let pod = json!({
        "tolerations": [{"operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 1}],
        "containers": [{"name": "c", "image": "i"}],
    });
    let template = json!({"metadata": {"labels": {"a": "b"}}, "spec": pod});
    let once = json!({"spec": {"restartPolicy": "Never", "containers": [{"name": "c", "image": "i"}]}});
    match kind {
        "Pod" => json!({"spec": pod}),
        "PodTemplate" => json!({"template": template}),
        "Deployment" | "ReplicaSet" | "StatefulSet" | "DaemonSet" => {
            json!({"spec": {"selector": {"matchLabels": {"a": "b"}}, "template": template}})
        }
        "ReplicationController" => json!({"spec": {"template": template}}),
        "ControllerRevision" => json!({"revision": 1, "data": {}}),
        "Job" => json!({"spec": {"template": once}}),
        "CronJob" => json!({"spec": {"schedule": "@daily", "jobTemplate": {"spec": {"template": once}}}}),
        "HorizontalPodAutoscaler" => {
            let target = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": "d"});
            json!({"spec": {"maxReplicas": 1, "scaleTargetRef": target}})
        }
        "ValidatingAdmissionPolicy" | "MutatingAdmissionPolicy" => {
            let rule = json!({"operations": ["CREATE"], "apiGroups": ["g"], "apiVersions": ["v1"], "resources": ["r"]});
            let constraints = json!({"resourceRules": [rule]});
            if kind == "ValidatingAdmissionPolicy" {
                json!({"spec": {"matchConstraints": constraints, "validations": [{"expression": "true"}]}})
            } else {
                let patch = json!({"patchType": "JSONPatch", "jsonPatch": {"expression": "[JSONPatch{op: 'remove', path: '/a'}]"}});
                let spec =
                    json!({"matchConstraints": constraints, "mutations": [patch], "reinvocationPolicy": "Never"});
                json!({"spec": spec})
            }
        }
        "ValidatingAdmissionPolicyBinding" => json!({"spec": {"policyName": "p", "validationActions": ["Deny"]}}),
        "MutatingAdmissionPolicyBinding" => json!({"spec": {"policyName": "p"}}),
        "Service" => json!({"spec": {"selector": {"a": "b"}, "ports": [{"port": 80}]}}),
        "EndpointSlice" => json!({"addressType": "IPv4", "endpoints": [{"addresses": ["10.9.9.9"]}]}),
        "Ingress" => json!({"spec": {"defaultBackend": {"service": {"name": "s", "port": {"number": 80}}}}}),
        "IngressClass" => json!({"spec": {"controller": "example.com/c"}}),
        "Event" => json!({"involvedObject": {"kind": "Pod", "name": "p", "namespace": namespace}}),
        "RoleBinding" | "ClusterRoleBinding" => {
            json!({"roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "r"}})
        }
        "PriorityClass" => json!({"value": 1}),
        "CustomResourceDefinition" => {
            let schema = json!({"openAPIV3Schema": {"type": "object"}});
            json!({"spec": {"group": "example.com", "scope": "Namespaced", "names": {"plural": "as", "kind": "A"},
                "versions": [{"name": "v1", "served": true, "storage": true, "schema": schema}]}})
        }
        "APIService" => {
            let spec = json!({"group": "g", "version": "v1", "groupPriorityMinimum": 1, "versionPriority": 1});
            json!({"spec": spec})
        }
        "RuntimeClass" => json!({"handler": "h"}),
        "StorageClass" => json!({"provisioner": "p"}),
        "CSIStorageCapacity" => json!({"storageClassName": "c"}),
        "VolumeAttributesClass" => json!({"driverName": "d", "parameters": {"a": "b"}}),
        "VolumeAttachment" => {
            json!({"spec": {"attacher": "a", "nodeName": "n", "source": {"persistentVolumeName": "pv"}}})
        }
        "PersistentVolumeClaim" => {
            json!({"spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}})
        }
        "PersistentVolume" => {
            let path = json!({"path": "/d"});
            json!({"spec": {"accessModes": ["ReadWriteOnce"], "capacity": {"storage": "1Gi"}, "hostPath": path}})
        }
        "CertificateSigningRequest" => {
            let request = BASE64_STANDARD.encode(pem("CERTIFICATE REQUEST", REQUEST));
            json!({"spec": {"request": request, "signerName": "example.com/signer", "usages": ["client auth"]}})
        }
        "ClusterTrustBundle" => json!({"spec": {"trustBundle": pem("CERTIFICATE", AUTHORITY)}}),
        "PodCertificateRequest" => json!({"spec": {
            "podName": "p", "podUID": "u", "serviceAccountName": "default", "serviceAccountUID": "u", "nodeName": "n",
            "nodeUID": "u", "signerName": "example.com/signer", "maxExpirationSeconds": 3600, "stubPKCS10Request": REQUEST,
        }}),
        "FlowSchema" => json!({"spec": {"priorityLevelConfiguration": {"name": "global-default"}}}),
        "PriorityLevelConfiguration" => {
            json!({"spec": {"type": "Limited", "limited": {"limitResponse": {"type": "Reject"}}}})
        }
        "IPAddress" => json!({"spec": {"parentRef": {"resource": "services", "namespace": namespace, "name": "s"}}}),
        "ServiceCIDR" => json!({"spec": {"cidrs": ["10.99.0.0/24"]}}),
        "StorageVersionMigration" => json!({"spec": {"resource": {"resource": "configmaps"}}}),
        "DeviceTaintRule" => json!({"spec": {"taint": {"key": "a", "effect": "None"}}}),
        "ResourceSlice" => {
            let pool = json!({"name": "p", "generation": 1, "resourceSliceCount": 1});
            json!({"spec": {"driver": "example.com", "nodeName": "n", "pool": pool, "devices": [{"name": "d"}]}})
        }
        _ => json!({}),
    }
}

fn pem(label: &str, base64: &str) -> String {
    format!("-----BEGIN {label}-----\n{base64}\n-----END {label}-----\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_choices_make_the_same_object_and_none_make_a_small_one() {
        let numbers: Vec<u16> = (0..200_u16).map(|i| i.wrapping_mul(7919)).collect();
        for (_, schema) in Facts::global().types() {
            let Some(kind) = &schema.gvk else { continue };
            let make = |numbers: &[u16]| {
                let mut choices = Choices::new(numbers);
                (choices.any_object(kind, "a"), choices.odd_object(kind, "", "a"))
            };
            assert_eq!(make(&numbers), make(&numbers));
            assert_eq!(meta::name(&make(&[]).0), "a", "{kind:?}");
        }
    }

    #[test]
    fn odd_objects_ask_for_little_work() {
        let kind = GroupVersionKind::new("apps", "v1", "Deployment");
        let mut deployment = json!({"spec": {"replicas": 900}});
        Choices::new(&[]).bend(&kind, &mut deployment);
        assert_eq!(deployment["spec"]["replicas"], 1);
    }
}
