//! The reviews: questions about access, answered in the request's own object.

mod selectors;

use keelstone_machinery::{
    field::{Causes, Path},
    gvk::GroupKind,
    meta,
    status::{ApiResult, ApiStatus},
};
use serde_json::{Value, json};

use crate::{
    Attributes, User,
    authn::{Authenticator, TokenError},
    authz::{Authorize, PolicyRule, Rbac},
    constants::REVIEW_RULES_MAX,
};

/// The metadata that an access review must not have. The server would overwrite the other fields.
const CLIENT_METADATA: [&str; 8] =
    ["name", "generateName", "resourceVersion", "generation", "labels", "annotations", "ownerReferences", "finalizers"];

/// Answers SelfSubjectAccessReview for the asking user.
///
/// # Errors
/// 422 for an invalid review.
pub fn self_subject_access(authorizer: &impl Authorize, user: &User, mut review: Value) -> ApiResult<Value> {
    let mut causes = Causes::new();
    check(&review, &mut causes);
    invalid_if_any(causes)?;
    fill_access(authorizer, user.clone(), &mut review);
    Ok(review)
}

/// Answers SubjectAccessReview, or LocalSubjectAccessReview if `namespace` is not empty.
///
/// # Errors
/// 422 for an invalid review, and for a local one about anything outside its namespace; 400 if it is in another one.
pub fn subject_access(authorizer: &impl Authorize, namespace: &str, mut review: Value) -> ApiResult<Value> {
    if !namespace.is_empty() && !["", namespace].contains(&meta::namespace(&review)) {
        return Err(ApiStatus::bad_request("the namespace of the review does not match the namespace in the URL"));
    }
    let spec = &review["spec"];
    let mut user = User { name: text(spec, "user").into(), uid: text(spec, "uid").into(), ..User::default() };
    user.groups = texts(spec.get("groups"));
    for (key, values) in spec["extra"].as_object().into_iter().flatten() {
        user.extra.insert(key.clone(), texts(Some(values)));
    }
    let mut causes = Causes::new();
    check(&review, &mut causes);
    if user.name.is_empty() && user.groups.is_empty() {
        causes.invalid(&Path::from("spec.user"), "", "at least one of user or group must be specified");
    }
    let asked = &spec["resourceAttributes"];
    if !namespace.is_empty() && asked.is_object() && text(asked, "namespace") != namespace {
        let at = Path::from("spec.resourceAttributes.namespace");
        causes.invalid(&at, text(asked, "namespace"), "must match metadata.namespace");
    }
    if let Some(path) = spec.get("nonResourceAttributes").filter(|path| !namespace.is_empty() && path.is_object()) {
        causes.invalid(&Path::from("spec.nonResourceAttributes"), path.clone(), "is not allowed in a local review");
    }
    invalid_if_any(causes)?;
    fill_access(authorizer, user, &mut review);
    Ok(review)
}

/// Answers SelfSubjectRulesReview: all that the user may do in a namespace, as far as roles say it.
///
/// # Errors
/// 400 if no namespace is given.
pub fn self_subject_rules(rbac: &Rbac, user: &User, mut review: Value) -> ApiResult<Value> {
    let namespace = text(&review["spec"], "namespace").to_owned();
    if namespace.is_empty() {
        return Err(ApiStatus::bad_request("no namespace on request"));
    }
    let mut rules = rbac.rules_for(user, &namespace);
    if user.in_group(crate::user::MASTERS) {
        rules.extend(PolicyRule::everything());
    }
    let (incomplete, is_node) = (rules.len() > REVIEW_RULES_MAX, user.node_name().is_some());
    rules.truncate(REVIEW_RULES_MAX);
    let (of_paths, of_resources): (Vec<_>, Vec<_>) = rules.into_iter().partition(|r| !r.non_resource_urls.is_empty());
    review["spec"] = json!({});
    review["status"] = json!({
        "resourceRules": of_resources.iter().map(|r| json!(r)).collect::<Vec<_>>(),
        "nonResourceRules": of_paths.iter().map(|r| json!(r)).collect::<Vec<_>>(),
        "incomplete": incomplete || is_node,
    });
    if is_node {
        review["status"]["evaluationError"] = json!("node authorizer does not support user rule resolution");
    }
    Ok(review)
}

/// Answers SelfSubjectReview: who am I.
pub fn self_subject(user: &User, mut review: Value) -> Value {
    review["status"] = json!({"userInfo": user.to_user_info()});
    review
}

/// Answers TokenReview.
///
/// # Errors
/// 400 if there is no token to review.
pub async fn token(authenticator: &Authenticator, mut review: Value, now_s: i64) -> ApiResult<Value> {
    let spec = &review["spec"];
    let token = text(spec, "token").to_owned();
    if token.is_empty() {
        return Err(ApiStatus::bad_request("token is required for TokenReview in authentication"));
    }
    let asked = texts(spec.get("audiences"));
    let audiences = if asked.is_empty() { authenticator.issuer().api_audiences().to_vec() } else { asked.clone() };
    review["status"] = match authenticator.authenticate_token(&token, &audiences, now_s).await {
        Ok((user, good_for)) => {
            let mut status = json!({"authenticated": true, "user": user.to_user_info()});
            if !good_for.is_empty() {
                status["audiences"] = json!(good_for);
            }
            status
        }
        Err(error) => json!({"user": {}, "error": refusal(&error)}),
    };
    Ok(review)
}

/// The message for a refused token. It gives the reason only if this cluster recognizes the token.
fn refusal(error: &TokenError) -> String {
    match error {
        TokenError::Foreign => "invalid bearer token".to_owned(),
        _ => format!("[invalid bearer token, {error}]"),
    }
}

fn fill_access(authorizer: &impl Authorize, user: User, review: &mut Value) {
    let mut attributes = attributes_of(&review["spec"], user);
    let ignored = selectors::read(&review["spec"]["resourceAttributes"], &mut attributes);
    let decision = authorizer.authorize(&attributes);
    let errors: Vec<_> = [decision.error].into_iter().filter(|error| !error.is_empty()).chain(ignored).collect();
    let mut status = json!({"allowed": decision.allowed});
    if decision.denied {
        status["denied"] = true.into();
    }
    for (field, text) in [("reason", decision.reason), ("evaluationError", errors.join("; "))] {
        if !text.is_empty() {
            status[field] = text.into();
        }
    }
    review["status"] = status;
}

/// The errors that any access review can have.
fn check(review: &Value, causes: &mut Causes) {
    let (metadata, empty) = (&review["metadata"], [json!(null), json!(""), json!(0), json!([]), json!({})]);
    if CLIENT_METADATA.iter().any(|field| !empty.contains(&metadata[field])) {
        causes.invalid(&Path::new("metadata"), metadata.clone(), "must be empty");
    }
    let (resource, path) = (&review["spec"]["resourceAttributes"], &review["spec"]["nonResourceAttributes"]);
    selectors::check(resource, causes);
    if resource.is_object() == path.is_object() {
        let detail = "exactly one of nonResourceAttributes or resourceAttributes must be specified";
        causes.invalid(&Path::new("spec"), path.clone(), detail);
    }
}

fn invalid_if_any(causes: Causes) -> ApiResult<()> {
    if causes.is_empty() {
        return Ok(());
    }
    Err(ApiStatus::invalid(&GroupKind { group: "authorization.k8s.io".into(), kind: String::new() }, "", causes))
}

fn attributes_of(spec: &Value, user: User) -> Attributes {
    let (of, path) = (&spec["resourceAttributes"], &spec["nonResourceAttributes"]);
    if path.is_object() {
        return Attributes {
            user,
            verb: text(path, "verb").into(),
            path: text(path, "path").into(),
            ..Attributes::default()
        };
    }
    Attributes {
        user,
        verb: text(of, "verb").into(),
        is_resource: true,
        group: text(of, "group").into(),
        version: text(of, "version").into(),
        resource: text(of, "resource").into(),
        subresource: text(of, "subresource").into(),
        namespace: text(of, "namespace").into(),
        name: text(of, "name").into(),
        ..Attributes::default()
    }
}

fn text<'a>(value: &'a Value, key: &str) -> &'a str {
    value.get(key).and_then(Value::as_str).unwrap_or_default()
}

fn texts(list: Option<&Value>) -> Vec<String> {
    list.and_then(Value::as_array).into_iter().flatten().filter_map(Value::as_str).map(Into::into).collect()
}
