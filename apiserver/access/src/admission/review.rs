use keelstone_machinery::gvk::{GroupVersionKind, GroupVersionResource};
use serde_json::{Value, json};

use super::Request;

impl Request {
    /// The `AdmissionRequest` that webhooks are sent and policies evaluate, without the objects. `resource`
    /// and `kind` are in the version that the webhook or policy wants.
    pub fn to_review(&self, uid: &str, resource: &GroupVersionResource, kind: &GroupVersionKind) -> Value {
        let mut review = json!({
            "uid": uid,
            "kind": kind,
            "resource": resource,
            "requestKind": self.kind,
            "requestResource": self.group_version_resource(),
            "operation": self.operation.as_str(),
            "userInfo": self.user.to_user_info(),
            "dryRun": self.dry_run,
            "options": self.options,
        });
        for (field, text) in [
            ("subResource", &self.subresource),
            ("requestSubResource", &self.subresource),
            ("name", &self.name),
            ("namespace", self.namespace_or_own_name()),
        ] {
            if !text.is_empty() {
                review[field] = json!(text);
            }
        }
        review
    }

    /// A namespace counts as being in itself.
    fn namespace_or_own_name(&self) -> &String {
        let is_namespace = self.group.is_empty() && self.resource == "namespaces";
        if is_namespace { &self.name } else { &self.namespace }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{User, admission::Operation};

    #[test]
    fn a_review_says_who_does_what() {
        let request = Request {
            operation: Operation::Connect,
            user: User::new("ann", &["dev"]),
            version: "v1".into(),
            resource: "pods".into(),
            subresource: "exec".into(),
            namespace: "n".into(),
            name: "p".into(),
            kind: GroupVersionKind::new("", "v1", "PodExecOptions"),
            ..Request::default()
        };
        let (kind, resource) = (
            json!({"group": "", "version": "v1", "kind": "PodExecOptions"}),
            json!({"group": "", "version": "v1", "resource": "pods"}),
        );
        assert_eq!(
            request.to_review("u", &request.group_version_resource(), &request.kind),
            json!({
                "uid": "u", "kind": kind, "resource": resource, "subResource": "exec",
                "requestKind": kind, "requestResource": resource, "requestSubResource": "exec",
                "name": "p", "namespace": "n", "operation": "CONNECT",
                "userInfo": {"username": "ann", "groups": ["dev"]}, "dryRun": false, "options": null,
            })
        );
        let itself = Request { resource: "namespaces".into(), name: "n".into(), ..Request::default() };
        let review = itself.to_review("u", &itself.group_version_resource(), &itself.kind);
        assert_eq!(review["namespace"], "n");
    }
}
