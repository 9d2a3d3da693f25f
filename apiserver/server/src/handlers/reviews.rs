use http::{Response, StatusCode};
use keelstone_access::{authz::Rights, reviews};
use keelstone_machinery::{
    ResourceInfo,
    status::{ApiResult, ApiStatus},
};
use serde_json::Value;

use super::{decode, notes};
use crate::{
    body::{self, Body},
    context::Context,
    options, respond,
    state::State,
};

const NO_RULES: &str = "webhook authorizer does not support user rule resolution";

/// Answers a review: a question that is created and not stored.
pub(super) async fn answer(
    state: &State,
    context: &Context,
    info: &ResourceInfo,
    body: Body,
) -> ApiResult<Response<Body>> {
    let asked = &context.info;
    if asked.verb != "create" || !asked.name.is_empty() {
        return Err(ApiStatus::method_not_allowed());
    }
    if info.namespaced == asked.namespace.is_empty() {
        return Err(ApiStatus::no_such_path());
    }
    let (style, _) = context.negotiate(false)?;
    options::check(context)?;
    let body = body::read(body).await?;
    let (review, warnings) = decode::object(context, &body, &info.gvk().into())?;
    let answer = decide(state, context, info.kind, review).await;
    notes::with_warnings(context, answer.map(|answer| respond::object(StatusCode::CREATED, &answer, style)), &warnings)
}

async fn decide(state: &State, context: &Context, kind: &str, review: Value) -> ApiResult<Value> {
    let (authorizer, user) = (&state.authorizer, &context.user);
    Ok(match kind {
        "SelfSubjectAccessReview" => {
            authorizer.settle(|rights: &Rights<'_>| reviews::self_subject_access(rights, user, review.clone())).await?
        }
        "SelfSubjectRulesReview" => {
            let mut answer = reviews::self_subject_rules(&state.rbac, user, review)?;
            if authorizer.has_webhooks() {
                answer["status"]["incomplete"] = true.into();
                answer["status"]["evaluationError"] = NO_RULES.into();
            }
            answer
        }
        "SelfSubjectReview" => reviews::self_subject(user, review),
        "TokenReview" => reviews::token(&state.authenticator, review, context.now_unix_s).await?,
        _ => {
            let answer = |rights: &Rights<'_>| reviews::subject_access(rights, &context.info.namespace, review.clone());
            authorizer.settle(answer).await?
        }
    })
}
