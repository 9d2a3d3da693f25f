use bytes::Bytes;
use http::{HeaderValue, Response, StatusCode, header};
use keelstone_machinery::{
    field::{Causes, Path},
    gvk::GroupKind,
    meta, percent,
    status::{ApiResult, ApiStatus},
};

use super::{
    Call,
    container::{container_of, node_of},
};
use crate::{
    body::{self, Body},
    node_client,
    query::Query,
};

/// The parameters that are passed on to the node's agent.
const PASSED_ON: [&str; 7] =
    ["follow", "limitBytes", "previous", "sinceSeconds", "sinceTime", "tailLines", "timestamps"];

impl Call<'_> {
    /// A container's log, fetched from its node's agent.
    pub(super) async fn log(&self) -> ApiResult<Response<Body>> {
        let causes = wrong_options(&self.context.query)?;
        if !causes.is_empty() {
            let kind = GroupKind { group: String::new(), kind: "PodLogOptions".into() };
            return Err(ApiStatus::invalid(&kind, self.name(), causes));
        }
        let pod = self.store.get(self.namespace(), self.name(), "").await?;
        let container = container_of(pod.value(), self.context.query.get("container"))?;
        let Some(node) = node_of(pod.value()) else {
            // Nothing runs yet, so nothing was said.
            let mut response = Response::new(body::empty());
            *response.status_mut() = StatusCode::NO_CONTENT;
            return Ok(response);
        };
        let path = format!("/containerLogs/{}/{}/{container}", self.namespace(), self.name());
        let query = passed_on(&self.context.query);
        let path = if query.is_empty() { path } else { format!("{path}?{query}") };
        let answer = node_client::get(self.state, node, &path).await?;
        agent_answer(answer).await
    }
}

/// The errors that Kubernetes finds in the options of a log.
fn wrong_options(query: &Query) -> ApiResult<Causes> {
    let mut causes = Causes::new();
    let [tail, limit, seconds] = ["tailLines", "limitBytes", "sinceSeconds"].map(|name| query.number(name));
    let (tail, limit, seconds) = (tail?, limit?, seconds?);
    if let Some(time) = query.find("sinceTime").filter(|time| !time.is_empty() && meta::parse_rfc3339(time).is_none()) {
        return Err(ApiStatus::bad_request(format!("sinceTime {time:?} is not a time in the format of RFC 3339")));
    }
    if let Some(lines) = tail.filter(|lines| *lines < 0) {
        causes.invalid(&Path::new("tailLines"), lines, "must be greater than or equal to 0");
    }
    for (name, number) in [("limitBytes", limit), ("sinceSeconds", seconds)] {
        if let Some(number) = number.filter(|number| *number < 1) {
            causes.invalid(&Path::new(name), number, "must be greater than 0");
        }
    }
    if seconds.is_some() && query.find("sinceTime").is_some() {
        // This is how Kubernetes prints a path with an empty name.
        causes.forbidden(&Path::new("[]"), "at most one of `sinceTime` or `sinceSeconds` may be specified");
    }
    if query.find("stream").is_some() {
        causes.forbidden(&Path::new("stream"), "may not be specified");
    }
    Ok(causes)
}

/// The agent's answer as the client sees it: a stream of text, or a Status.
async fn agent_answer(answer: Response<Body>) -> ApiResult<Response<Body>> {
    let code = answer.status();
    if code.is_success() {
        let mut response = answer;
        response.headers_mut().clear();
        response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain"));
        return Ok(response);
    }
    let text: Bytes = body::read(answer.into_body()).await?;
    let text = String::from_utf8_lossy(&text).trim().to_owned();
    Err(match code {
        StatusCode::NOT_FOUND => ApiStatus::new(404, "NotFound", text),
        StatusCode::BAD_REQUEST => ApiStatus::bad_request(text),
        _ => ApiStatus::internal(format!("the node's agent answered {code}: {text}")),
    })
}

fn passed_on(query: &Query) -> String {
    let pairs = PASSED_ON.iter().filter_map(|key| Some(format!("{key}={}", percent::encode(query.find(key)?))));
    pairs.collect::<Vec<_>>().join("&")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_known_parameters_reach_the_agent() {
        let query = Query::parse("follow=true&container=x&sinceTime=2026-01-01T00:00:00%2B01:00&evil=1");
        assert_eq!(passed_on(&query), "follow=true&sinceTime=2026-01-01T00%3A00%3A00%2B01%3A00");
    }

    #[test]
    fn odd_options_are_named() {
        let fields = |text: &str| {
            let causes = wrong_options(&Query::parse(text)).unwrap();
            causes.list().iter().map(|cause| cause.field.clone()).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(fields("tailLines=0&limitBytes=1&sinceSeconds=1"), "");
        assert_eq!(fields("tailLines=-1&limitBytes=0&sinceSeconds=0"), "tailLines limitBytes sinceSeconds");
        assert_eq!(fields("stream=Stdout"), "stream");
        assert_eq!(fields("sinceSeconds=1&sinceTime=2020-01-01T00:00:00Z"), "[]");
        assert!(wrong_options(&Query::parse("sinceTime=x")).is_err());
        assert!(wrong_options(&Query::parse("tailLines=x")).is_err());
    }
}
