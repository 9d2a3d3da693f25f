//! Logs as the agent's server answers with them: `/containerLogs/<namespace>/<pod>/<container>?...`

use std::str::FromStr;

use futures::StreamExt;
use http::{Response, StatusCode};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use k8s_openapi::jiff::Timestamp;
use keelstone_client::Object;

use super::{LogWish, stream};
use crate::{
    materials,
    pod::logged_run,
    server::{Body, Call, Query, text},
};

fn empty() -> Response<Body> {
    text(StatusCode::OK, "")
}

/// A container's log, as text without an end known beforehand.
pub async fn container_logs(call: Call) -> Response<Body> {
    let (shared, name) = (&call.shared, call.part(3));
    let wish = match wish(&call.query, shared.now_unix_s()) {
        Ok(wish) => wish,
        Err(said) => return text(StatusCode::BAD_REQUEST, said),
    };
    let Some(pod) = shared.pod_named(call.part(1), call.part(2)) else {
        return text(StatusCode::NOT_FOUND, format!("pod {:?} does not exist", call.part(2)));
    };
    let status = shared.status_of(&pod);
    let lists = [&status.init_container_statuses, &status.container_statuses, &status.ephemeral_container_statuses];
    let run = match lists.into_iter().flatten().flatten().find(|c| c.name == name) {
        Some(status) => logged_run(pod.name(), status, call.query.flag("previous")),
        None => Err(format!("container {name:?} in pod {:?} is not available", pod.name())),
    };
    let run = match run {
        Ok(run) => run,
        Err(said) => return text(StatusCode::BAD_REQUEST, said),
    };
    if !shared.runtime.has_files() {
        return empty();
    }
    let path = shared.logs.of_pod(&pod).join(materials::log_path(name, run));
    let (watched, uid, name) = (shared.clone(), pod.uid().to_owned(), name.to_owned());
    let ended = move || {
        let sandboxes = watched.sandboxes_of(&uid);
        !sandboxes.iter().flat_map(|s| &s.containers).any(|c| c.name == name && c.attempt == run && c.is_running())
    };
    match stream(shared.env.clone(), &path, wish, ended) {
        Ok(lines) => Response::new(StreamBody::new(lines.map(|piece| piece.map(Frame::data))).boxed_unsync()),
        // Nothing has been written yet, or the runtime writes no logs.
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => empty(),
        Err(error) => text(StatusCode::INTERNAL_SERVER_ERROR, format!("the log cannot be read: {error}")),
    }
}

/// The part of the log that a client asks for, by the parameters of PodLogOptions.
fn wish(query: &Query, now_unix_s: i64) -> Result<LogWish, String> {
    let since = match (query.find("sinceTime"), number::<i64>(query, "sinceSeconds")?) {
        (Some(time), _) => Some(time.to_owned()),
        (None, Some(seconds)) => {
            let at = Timestamp::from_second(now_unix_s.saturating_sub(seconds));
            // Before all time: everything is newer.
            at.ok().map(|at| at.to_string())
        }
        (None, None) => None,
    };
    if let Some(time) = since.as_deref().filter(|time| time.parse::<Timestamp>().is_err()) {
        return Err(format!("sinceTime: {time:?} is not a valid time"));
    }
    // An earlier name of the same, with `all` for everything.
    let tail = query.find("tail").filter(|tail| *tail != "all").map(|tail| tail.parse().map_err(|_| wrong("tail")));
    Ok(LogWish {
        follow: query.flag("follow"),
        timestamps: query.flag("timestamps"),
        tail_lines: tail.transpose()?.or(number(query, "tailLines")?),
        limit_bytes: number(query, "limitBytes")?,
        since,
    })
}

fn wrong(name: &str) -> String {
    format!("{name} is not a valid number")
}

fn number<T: FromStr>(query: &Query, name: &str) -> Result<Option<T>, String> {
    query.find(name).map(|text| text.parse().map_err(|_| wrong(name))).transpose()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wishes_are_read_from_queries() {
        let wish = |text: &str| wish(&Query::parse(text), 100);
        let all = LogWish::default();
        assert_eq!(wish(""), Ok(all.clone()));
        assert_eq!(wish("tail=all"), Ok(all.clone()));
        let seconds = LogWish { since: Some("1970-01-01T00:01:30Z".into()), follow: true, ..all.clone() };
        assert_eq!(wish("sinceSeconds=10&follow=true"), Ok(seconds));
        assert_eq!(wish(&format!("sinceSeconds={}", i64::MAX)), Ok(all.clone()));
        let some = LogWish { tail_lines: Some(0), limit_bytes: Some(7), timestamps: true, ..all };
        assert_eq!(wish("tailLines=0&limitBytes=7&timestamps=1"), Ok(some));
        for wrong in ["sinceTime=yesterday", "tailLines=-1", "limitBytes=x", "tail=some"] {
            assert!(wish(wrong).is_err(), "{wrong}");
        }
    }
}
