//! People look into pods: `exec`, `attach`, `port-forward`. The runtime serves the streams; the agent finds the container
//! and joins the client's connection with the runtime's.
//!
//! | client speaks | runtime is spoken to in | what is done |
//! |---|---|---|
//! | WebSocket `v5.channel.k8s.io` | SPDY | `remote`: runtimes know no WebSocket protocol that can close input alone |
//! | WebSocket `SPDY/3.1+portforward.k8s.io` | SPDY | `tunnel`: messages become bytes |
//! | SPDY, WebSocket `v4.channel.k8s.io` and older | the same | bytes are passed on |

pub mod channels;
mod remote;
mod socket;
pub mod spdy;
mod tunnel;
mod upgrade;

use std::{future::Future, sync::Arc};

use http::{HeaderMap, Method, Response, StatusCode};
use k8s_openapi::api::core::v1::Pod;
use keelstone_client::Object;
use keelstone_env::BoxedIo;
pub use upgrade::Upgrade;

use crate::{
    runtime::{StreamRequest, Streams},
    server::{Body, Call, Refusal, text},
};

const REMOTE_PROTOCOL: &str = "v5.channel.k8s.io";
/// The protocol that the runtime is asked for in its place, over SPDY.
const REMOTE_STREAMS: &str = "v4.channel.k8s.io";
/// A tunnel's WebSocket protocol has this in front of the protocol of the streams in it.
const TUNNEL_PREFIX: &str = "SPDY/3.1+";

/// `/exec/<namespace>/<pod>/<container>?command=...&input=1&output=1&error=1&tty=1`
pub async fn exec(call: Call) -> Response<Body> {
    let command = call.query.all("command").map(str::to_owned).collect();
    remote_command(call, |container, streams| StreamRequest::Exec { container, command, streams }).await
}

/// `/attach/<namespace>/<pod>/<container>?input=1&output=1&error=1&tty=1`
pub async fn attach(call: Call) -> Response<Body> {
    remote_command(call, |container, streams| StreamRequest::Attach { container, streams }).await
}

async fn remote_command(call: Call, request: impl FnOnce(String, Streams) -> StreamRequest) -> Response<Body> {
    let prepared = wanted(&call).and_then(|streams| Ok((container(&call)?, streams)));
    let (container, streams) = match prepared {
        Ok(prepared) => prepared,
        Err(refusal) => return refusal.into(),
    };
    let request = request(container, streams);
    if !socket::offered(&call.headers).any(|offered| offered == REMOTE_PROTOCOL) {
        return passed_on(call, &request).await.unwrap_or_else(Response::from);
    }
    let joined = move |client, runtime| async move {
        let (to, from) = socket::open::<BoxedIo>(client).await;
        remote::join(to, from, runtime, streams).await;
    };
    translated(call, &request, REMOTE_PROTOCOL, REMOTE_STREAMS, joined).await.unwrap_or_else(Response::from)
}

/// `/portForward/<namespace>/<pod>`; clients of a WebSocket without a tunnel name their ports: `?port=80,443`.
pub async fn port_forward(call: Call) -> Response<Body> {
    let tunnel = socket::offered(&call.headers).find(|p| p.starts_with(TUNNEL_PREFIX)).map(str::to_owned);
    let ports = call.query.all("port").flat_map(|ports| ports.split(','));
    let ports: Result<Vec<u16>, _> = ports.map(|port| port.parse().map_err(|_| port.to_owned())).collect();
    let ports = match ports {
        Ok(ports) if !ports.contains(&0) => ports,
        Ok(_) => return bad("port \"0\" must be > 0").into(),
        Err(port) => return bad(format!("unable to parse {port:?} as a port")).into(),
    };
    let sandbox = pod(&call).and_then(|pod| {
        let sandboxes = call.shared.sandboxes_of(pod.uid());
        let ready = sandboxes.into_iter().filter(|s| s.ready).max_by_key(|s| s.attempt);
        ready.map(|s| s.id).ok_or_else(|| {
            let said = format!("unable to do port forwarding: pod {:?} is not running", pod.name());
            failed(said)
        })
    });
    let request = match sandbox {
        Ok(sandbox) => StreamRequest::PortForward { sandbox, ports },
        Err(refusal) => return refusal.into(),
    };
    let Some(protocol) = tunnel else {
        return passed_on(call, &request).await.unwrap_or_else(Response::from);
    };
    let joined = |client, runtime| async move {
        let (to, from) = socket::open::<BoxedIo>(client).await;
        tunnel::join(to, from, runtime).await;
    };
    let inside = protocol.trim_start_matches(TUNNEL_PREFIX).to_owned();
    translated(call, &request, &protocol, &inside, joined).await.unwrap_or_else(Response::from)
}

fn bad(said: impl Into<String>) -> Refusal {
    Refusal(StatusCode::BAD_REQUEST, said.into())
}

fn failed(said: String) -> Refusal {
    Refusal(StatusCode::INTERNAL_SERVER_ERROR, said)
}

/// The streams that a client wants to have.
fn wanted(call: &Call) -> Result<Streams, Refusal> {
    let flag = |name: &str| call.query.find(name) == Some("1");
    let tty = flag("tty");
    // A terminal has one output.
    let streams = Streams { stdin: flag("input"), stdout: flag("output"), stderr: flag("error") && !tty, tty };
    if !streams.stdin && !streams.stdout && !streams.stderr {
        return Err(bad("you must specify at least 1 of stdin, stdout, stderr"));
    }
    Ok(streams)
}

/// The path is `/<what>/<namespace>/<pod>`, and perhaps `/<uid>`.
fn pod(call: &Call) -> Result<Arc<Pod>, Refusal> {
    let pod = call.shared.pod_named(call.part(1), call.part(2));
    pod.ok_or_else(|| Refusal(StatusCode::NOT_FOUND, "pod does not exist".into()))
}

/// The running container that is meant.
pub fn container(call: &Call) -> Result<String, Refusal> {
    let (pod, name) = (pod(call)?, call.part(3));
    let sandboxes = call.shared.sandboxes_of(pod.uid());
    let running = sandboxes.iter().flat_map(|s| &s.containers).filter(|c| c.name == name && c.is_running());
    let found = running.max_by_key(|c| c.created_unix_ns).map(|c| c.id.clone());
    found.ok_or_else(|| failed(format!("container not found ({name:?})")))
}

/// Has the runtime prepare the streams, and asks its server for them in this protocol.
async fn ask(
    call: &Call,
    request: &StreamRequest,
    method: Method,
    headers: HeaderMap,
) -> Result<(HeaderMap, BoxedIo), Refusal> {
    let server = call.shared.runtime.streams(request).await.map_err(|error| failed(error.to_string()))?;
    upgrade::ask(&call.shared.env, server, method, headers).await
}

fn client(call: &mut Call) -> Result<Upgrade, Refusal> {
    call.upgrade.take().ok_or_else(|| bad("Upgrade request required"))
}

/// The client speaks with the runtime's server itself.
async fn passed_on(mut call: Call, request: &StreamRequest) -> Result<Response<Body>, Refusal> {
    let client = client(&mut call)?;
    let headers = upgrade::protocol_headers(&call.headers);
    let (headers, runtime) = ask(&call, request, call.method.clone(), headers).await?;
    let mut response = text(StatusCode::SWITCHING_PROTOCOLS, "");
    *response.headers_mut() = headers;
    call.shared.tasks.spawn(async move {
        if let Some((client, _permit)) = client.connection().await {
            upgrade::join(client, runtime).await;
        }
    });
    Ok(response)
}

/// The client has a WebSocket of this protocol, the runtime serves SPDY streams of another.
async fn translated<F: Future<Output = ()> + Send>(
    mut call: Call,
    request: &StreamRequest,
    protocol: &str,
    streams: &str,
    join: impl FnOnce(BoxedIo, BoxedIo) -> F + Send + 'static,
) -> Result<Response<Body>, Refusal> {
    let client = client(&mut call)?;
    let accepted = socket::accept(&call.headers, protocol);
    let accepted = accepted.ok_or_else(|| bad("not a WebSocket handshake"))?;
    let (_, runtime) = ask(&call, request, Method::POST, upgrade::spdy_headers(&[streams])).await?;
    call.shared.tasks.spawn(async move {
        if let Some((client, _permit)) = client.connection().await {
            join(client, runtime).await;
        }
    });
    Ok(accepted)
}
