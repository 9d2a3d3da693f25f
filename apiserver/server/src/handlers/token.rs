use http::{Response, StatusCode};
use keelstone_access::authn::{TokenIssuer, TokenRequestInput};
use keelstone_machinery::{
    field::{Causes, Path},
    gvk::{GroupKind, GroupResource, GroupVersionKind, parse_api_version},
    meta, raw,
    status::{ApiResult, ApiStatus},
};
use keelstone_registry::{Operation, WriteHook};
use keelstone_storage::StoredObject;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Call, decode, hook::Hook};
use crate::{body::Body, options, respond};

impl Call<'_> {
    /// Issues a token of a service account.
    pub(super) async fn token(&self, body: Body) -> ApiResult<Response<Body>> {
        let (style, _) = self.context.negotiate(false)?;
        let gvk = GroupVersionKind::new("authentication.k8s.io", "v1", "TokenRequest");
        options::check(self.context)?;
        let body = self.read_body(body).await?;
        let (mut request, warnings) = decode::object(self.context, &body, &gvk.into())?;
        // Admission sees the default lifetime.
        if request["spec"]["expirationSeconds"].is_null() {
            request["spec"]["expirationSeconds"] = TokenIssuer::expiration_s(&request)?.into();
        }
        let hook = Hook::new(self, options::is_dry_run(&self.context.query));
        hook.mutate(Operation::Create, &mut request, None).await?;
        self.warn(warnings);
        self.check_identity(&request)?;
        // Both reads share one confirmation by the quorum.
        let (account, bound) = tokio::join!(
            self.store.get(self.namespace(), self.name(), ""),
            self.bound_object(&request["spec"]["boundObjectRef"])
        );
        let account = account?;
        check_uid(&request, account.kept_value())?;
        TokenIssuer::expiration_s(&request)?;
        // A node gets tokens for the pods that are bound to it, and for no others.
        hook.validate(Operation::Create, Some(&request), None).await?;
        let bound = bound?;
        let node = match bound.as_ref().and_then(|pod| pod["spec"]["nodeName"].as_str()) {
            Some(name) if !name.is_empty() => Some(self.node_named(name).await?),
            _ => None,
        };
        let input = TokenRequestInput {
            service_account: account.kept_value(),
            bound: bound.as_ref(),
            node: node.as_ref(),
            token_id: self.state.env.random().uuid(),
            now_s: self.context.now_unix_s,
        };
        let answer = self.state.authenticator.issuer().answer(&request, &input)?;
        Ok(respond::object(StatusCode::CREATED, &answer, style))
    }

    /// The cache saves each pod a read by the quorum, but may still lack a new node. A missing node has only its name.
    async fn node_named(&self, name: &str) -> ApiResult<Value> {
        let nodes = self.state.registry.get("", "v1", "nodes").ok_or_else(ApiStatus::no_such_path)?;
        let found = match nodes.get("", name, "0").await {
            Err(_) => nodes.get("", name, "").await,
            cached => cached,
        };
        match found {
            Err(error) if error.is_not_found() => Ok(json!({"metadata": {"name": name}})),
            found => Ok(claimed(&found?)),
        }
    }

    async fn bound_object(&self, reference: &Value) -> ApiResult<Option<Value>> {
        if !reference.is_object() {
            return Ok(None);
        }
        let kind = reference["kind"].as_str().unwrap_or_default();
        let name = reference["name"].as_str().unwrap_or_default();
        let api_version = reference["apiVersion"].as_str().unwrap_or_default();
        let (group, version) = parse_api_version(api_version);
        let (plural, namespace) = match kind {
            // Kubernetes takes a malformed apiVersion for the core group.
            _ if !group.is_empty() && !version.contains('/') => {
                return Err(ApiStatus::bad_request(format!("cannot bind token to object of {api_version}")));
            }
            "Pod" => ("pods", self.namespace()),
            "Secret" => ("secrets", self.namespace()),
            "Node" => ("nodes", ""),
            other => return Err(ApiStatus::bad_request(format!("cannot bind token for object of type {other}"))),
        };
        let store = self.state.registry.get("", "v1", plural).ok_or_else(ApiStatus::no_such_path)?;
        Ok(Some(claimed(&store.get(namespace, name, "").await?)))
    }

    /// The request is about the account of the URL, and may say so.
    fn check_identity(&self, request: &Value) -> ApiResult<()> {
        let mut causes = Causes::new();
        for (key, wanted) in [("name", self.name()), ("namespace", self.namespace())] {
            let given = request["metadata"][key].as_str().unwrap_or_default();
            if !given.is_empty() && given != wanted {
                let text = format!("must match the service account {key} if specified");
                causes.invalid(&Path::new("metadata").child(key), given, &text);
            }
        }
        if causes.is_empty() {
            return Ok(());
        }
        let kind = GroupKind { group: "authentication.k8s.io".into(), kind: "TokenRequest".into() };
        Err(ApiStatus::invalid(&kind, self.name(), causes))
    }
}

/// A request that names a UID is for that account, and not for a later one with the same name.
fn check_uid(request: &Value, account: &Value) -> ApiResult<()> {
    let (wanted, uid) = (meta::uid(request), meta::uid(account));
    if wanted.is_empty() || wanted == uid {
        return Ok(());
    }
    let requests = GroupResource { group: "authentication.k8s.io".into(), resource: "TokenRequest".into() };
    let text = format!("the UID in the token request ({wanted}) does not match the UID of the service account ({uid})");
    Err(ApiStatus::conflict(&requests, meta::name(account), &text))
}

/// The fields of an object that a token's claims name. Each pod needs a token, and the trees of pods and nodes are large.
fn claimed(object: &StoredObject) -> Value {
    #[derive(Deserialize)]
    struct Metadata {
        name: String,
        uid: String,
    }
    let json = object.to_json();
    let metadata = std::str::from_utf8(&json).ok().and_then(|json| raw::field(json, "metadata"));
    let Some(Metadata { name, uid }) = metadata else { return object.value().clone() };
    let [node, account] = ["spec.nodeName", "spec.serviceAccountName"].map(|field| object.selectable().field(field));
    json!({"metadata": {"name": name, "uid": uid}, "spec": {"nodeName": node, "serviceAccountName": account}})
}
