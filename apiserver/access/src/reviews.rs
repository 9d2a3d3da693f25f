//! The reviews: questions about access, answered in the request's own object.

use keelstone_machinery::{
    field::{Causes, Path},
    gvk::GroupKind,
    selector::{FieldOperator, FieldRequirement, FieldSelector, LabelSelector},
    status::{ApiResult, ApiStatus},
};
use serde_json::{json, Value};

use crate::{
    authn::{Authenticator, TokenError},
    authz::{Authorize, PolicyRule, Rbac},
    constants::REVIEW_RULES_MAX,
    Attributes, User,
};

/// Answers SelfSubjectAccessReview for the asking user.
///
/// # Errors
/// 422 unless exactly one of resourceAttributes and nonResourceAttributes is given.
pub fn self_subject_access(authorizer: &impl Authorize, user: &User, mut review: Value) -> ApiResult<Value> {
    let mut causes = Causes::new();
    check_attributes(&review["spec"], &mut causes);
    invalid_if_any(causes)?;
    let attributes = attributes_of(&review["spec"], user.clone());
    fill_access(authorizer, &attributes, &mut review);
    Ok(review)
}

/// Answers SubjectAccessReview, or LocalSubjectAccessReview if `namespace` is not empty.
///
/// # Errors
/// 422 if the review names no user, or the local review is about another namespace.
pub fn subject_access(authorizer: &impl Authorize, namespace: &str, mut review: Value) -> ApiResult<Value> {
    let spec = &review["spec"];
    let mut user = User { name: text(spec, "user").into(), uid: text(spec, "uid").into(), ..User::default() };
    user.groups = texts(spec.get("groups"));
    for (key, values) in spec["extra"].as_object().into_iter().flatten() {
        user.extra.insert(key.to_lowercase(), texts(Some(values)));
    }
    let mut causes = Causes::new();
    check_attributes(spec, &mut causes);
    if user.name.is_empty() && user.groups.is_empty() {
        causes.invalid(&Path::from("spec.user"), "", "at least one of user or group must be specified");
    }
    let asked = &spec["resourceAttributes"];
    if !namespace.is_empty() && asked.is_object() && text(asked, "namespace") != namespace {
        let at = Path::from("spec.resourceAttributes.namespace");
        causes.invalid(&at, text(asked, "namespace"), "must match metadata.namespace");
    }
    invalid_if_any(causes)?;
    let attributes = attributes_of(spec, user);
    fill_access(authorizer, &attributes, &mut review);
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

fn fill_access(authorizer: &impl Authorize, attributes: &Attributes, review: &mut Value) {
    let decision = authorizer.authorize(attributes);
    let mut status = json!({"allowed": decision.allowed});
    if decision.denied {
        status["denied"] = true.into();
    }
    for (field, text) in [("reason", decision.reason), ("evaluationError", decision.error)] {
        if !text.is_empty() {
            status[field] = text.into();
        }
    }
    review["status"] = status;
}

/// A review asks for one thing.
fn check_attributes(spec: &Value, causes: &mut Causes) {
    let (resource, path) = (&spec["resourceAttributes"], &spec["nonResourceAttributes"]);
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
        path: String::new(),
        field_selector: field_selector(&of["fieldSelector"]),
        label_selector: label_selector(&of["labelSelector"]),
    }
}

/// The selector as one text, or as requirements. What cannot be read is left out: that asks for more objects.
fn field_selector(of: &Value) -> FieldSelector {
    let mut selector = FieldSelector::parse(text(of, "rawSelector")).unwrap_or_default();
    for requirement in of.get("requirements").and_then(Value::as_array).into_iter().flatten() {
        let values = texts(requirement.get("values"));
        let operator = match text(requirement, "operator") {
            "In" => FieldOperator::Equals,
            "NotIn" => FieldOperator::NotEquals,
            _ => continue,
        };
        if let [value] = &values[..] {
            let field = text(requirement, "key").to_owned();
            selector.requirements.push(FieldRequirement { field, operator, value: value.clone() });
        }
    }
    selector
}

/// The label selector of a review.
fn label_selector(of: &Value) -> LabelSelector {
    let raw = text(of, "rawSelector");
    if !raw.is_empty() {
        return LabelSelector::parse(raw).unwrap_or_default();
    }
    LabelSelector::from_value(&json!({"matchExpressions": of["requirements"]})).unwrap_or_default()
}

fn text<'a>(value: &'a Value, key: &str) -> &'a str {
    value.get(key).and_then(Value::as_str).unwrap_or_default()
}

fn texts(list: Option<&Value>) -> Vec<String> {
    list.and_then(Value::as_array).into_iter().flatten().filter_map(Value::as_str).map(Into::into).collect()
}
