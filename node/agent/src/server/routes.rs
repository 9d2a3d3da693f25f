//! Every path that is served, the right that it takes, and its handler.

use futures::{FutureExt, future::BoxFuture};
use http::{HeaderValue, Method, Response, StatusCode, header};

use super::{
    Body, Call,
    access::{HEALTH, Peer, Reviews},
    node,
    places::Place,
    text,
};
use crate::{logs, metrics, streams, volumes::provisioned};

struct Route {
    /// The beginning of the path.
    path: &'static [&'static str],
    methods: &'static [Method],
    /// Subresources of this node. A client that may use one of them is answered.
    rights: &'static [&'static str],
    answer: fn(Call) -> BoxFuture<'static, Response<Body>>,
}

const GET: &[Method] = &[Method::GET];
const POST: &[Method] = &[Method::POST];
const DELETE: &[Method] = &[Method::DELETE];
const GET_OR_POST: &[Method] = &[Method::GET, Method::POST];

/// The first that fits is taken.
const ROUTES: &[Route] = &[
    Route { path: &["healthz"], methods: GET, rights: &[HEALTH, "proxy"], answer: |_| node::health().boxed() },
    Route { path: &["pods"], methods: GET, rights: &["pods", "proxy"], answer: |call| node::pods(call).boxed() },
    Route {
        path: &["runningpods"],
        methods: GET,
        rights: &["pods", "proxy"],
        answer: |call| node::running_pods(call).boxed(),
    },
    Route {
        path: &["configz"],
        methods: GET,
        rights: &["configz", "proxy"],
        answer: |call| node::config(call).boxed(),
    },
    Route {
        path: &["metrics", "resource"],
        methods: GET,
        rights: &["metrics"],
        answer: |call| metrics::of_resources(call).boxed(),
    },
    Route {
        path: &["metrics", "cadvisor"],
        methods: GET,
        rights: &["metrics"],
        answer: |call| metrics::of_containers(call).boxed(),
    },
    Route {
        path: &["metrics", "probes"],
        methods: GET,
        rights: &["metrics"],
        answer: |call| metrics::of_probes(call).boxed(),
    },
    Route {
        path: &["metrics", "slis"],
        methods: GET,
        rights: &["metrics"],
        answer: |_| metrics::of_health_checks().boxed(),
    },
    Route { path: &["metrics"], methods: GET, rights: &["metrics"], answer: |call| metrics::of_agent(call).boxed() },
    Route {
        path: &["stats", "summary"],
        methods: GET,
        rights: &["stats"],
        answer: |call| metrics::summary(call).boxed(),
    },
    Route { path: &["logs"], methods: GET, rights: &["log"], answer: |call| logs::node_logs(call).boxed() },
    Route {
        path: &["containerLogs"],
        methods: GET,
        rights: &["proxy"],
        answer: |call| logs::container_logs(call).boxed(),
    },
    Route { path: &["exec"], methods: GET_OR_POST, rights: &["proxy"], answer: |call| streams::exec(call).boxed() },
    Route { path: &["attach"], methods: GET_OR_POST, rights: &["proxy"], answer: |call| streams::attach(call).boxed() },
    Route {
        path: &["portForward"],
        methods: GET_OR_POST,
        rights: &["proxy"],
        answer: |call| streams::port_forward(call).boxed(),
    },
    Route { path: &["volumes"], methods: DELETE, rights: &["proxy"], answer: |call| provisioned::remove(call).boxed() },
    Route { path: &["run"], methods: POST, rights: &["proxy"], answer: |call| node::run(call).boxed() },
];

pub async fn answer(peer: &Peer, reviews: &Reviews, place: &Place, mut call: Call) -> Response<Body> {
    let fits =
        |route: &&Route| call.path.len() >= route.path.len() && call.path.iter().zip(route.path).all(|(a, b)| a == b);
    let route = ROUTES.iter().find(fits);
    // Strangers do not learn what is served.
    let rights = route.map_or(&["proxy"][..], |route| route.rights);
    match reviews.check(peer, &call, rights).await {
        Ok(Some(client)) => call.allow_upgrade(place.promote(client).await),
        Ok(None) => {}
        Err(refusal) => return refusal,
    }
    let Some(route) = route else { return text(StatusCode::NOT_FOUND, "404 page not found") };
    if !route.methods.contains(&call.method) {
        let mut response = text(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed");
        let allowed: Vec<&str> = route.methods.iter().map(Method::as_str).collect();
        if let Ok(allowed) = HeaderValue::from_str(&allowed.join(", ")) {
            response.headers_mut().insert(header::ALLOW, allowed);
        }
        return response;
    }
    (route.answer)(call).await
}
