//! The question that gRPC servers answer about their health: `grpc.health.v1.Health/Check`.

use std::time::Duration;

use http::uri::PathAndQuery;
use hyper_util::rt::TokioIo;
use k8s_openapi::api::core::v1::GRPCAction;
use keelstone_env::Env;
use tokio::time::timeout;
use tonic::{
    Code, Request, Status,
    client::Grpc,
    transport::{Endpoint, Uri},
};
use tonic_prost::ProstCodec;

#[derive(Clone, PartialEq, prost::Message)]
struct Question {
    #[prost(string, tag = "1")]
    service: String,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Answer {
    #[prost(int32, tag = "1")]
    status: i32,
}

/// The states of a service, by their numbers.
const STATES: [&str; 4] = ["UNKNOWN", "SERVING", "NOT_SERVING", "SERVICE_UNKNOWN"];

/// Asks the server at the pod's address whether it serves.
///
/// # Errors
/// If it does not, or does not answer in time.
pub async fn ask(env: &Env, host: &str, action: &GRPCAction, limit: Duration) -> Result<(), String> {
    let port = u16::try_from(action.port).map_err(|_| format!("invalid port number: {}", action.port))?;
    let address = if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
    let endpoint = Endpoint::from_shared(format!("http://{address}")).and_then(|e| e.user_agent("kube-probe/1.37"));
    let endpoint = endpoint.map_err(|e| e.to_string())?;
    let (net, host) = (env.net().clone(), host.to_owned());
    let connector = tower::service_fn(move |_: Uri| {
        let (net, host) = (net.clone(), host.clone());
        async move { net.connect(&host, port).await.map(TokioIo::new) }
    });
    let asked = async {
        let channel = endpoint.connect_with_connector(connector).await;
        let channel =
            channel.map_err(|e| format!("error: failed to connect service at \"{address}\": {}", causes(&e)))?;
        let mut client = Grpc::new(channel);
        client.ready().await.map_err(|e| e.to_string())?;
        let question = Question { service: action.service.clone().unwrap_or_default() };
        let path = PathAndQuery::from_static("/grpc.health.v1.Health/Check");
        let codec = ProstCodec::<Question, Answer>::default();
        let answer = client.unary(Request::new(question), path, codec).await.map_err(|status| refused(&status))?;
        Ok::<i32, String>(answer.into_inner().status)
    };
    let late = || format!("timeout: health rpc did not complete within {}s", limit.as_secs_f64());
    match timeout(limit, asked).await.map_err(|_| late())?? {
        1 => Ok(()),
        state => {
            let name = usize::try_from(state).ok().and_then(|state| STATES.get(state));
            let name = name.map_or_else(|| state.to_string(), |name| (*name).to_owned());
            Err(format!("service unhealthy (responded with \"{name}\")"))
        }
    }
}

fn refused(status: &Status) -> String {
    match status.code() {
        Code::Unimplemented => {
            let what = "this server does not implement the grpc health protocol (grpc.health.v1.Health)";
            format!("error: {what}: {}", status.message())
        }
        code => format!("error: health rpc probe failed: {code:?}: {}", status.message()),
    }
}

/// An error with what it comes from.
fn causes(error: &dyn std::error::Error) -> String {
    let mut said = vec![error.to_string()];
    let mut next = error.source();
    while let Some(cause) = next {
        said.push(cause.to_string());
        next = cause.source();
    }
    said.dedup();
    said.join(": ")
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use bytes::Bytes;
    use http::{HeaderMap, HeaderValue, Response};
    use http_body_util::{BodyExt, StreamBody};
    use hyper::{body::Frame, service::service_fn};
    use hyper_util::rt::TokioExecutor;
    use prost::Message;

    use super::*;

    /// A server for one connection. It answers with this state, or with this gRPC status alone.
    async fn server(state: i32, status: &'static str) -> GRPCAction {
        let listener = Env::os().net().bind("127.0.0.1:0").await.unwrap();
        let port = i32::from(listener.port());
        tokio::spawn(async move {
            let (io, _) = listener.accept().await.unwrap();
            let answer = service_fn(move |request: http::Request<hyper::body::Incoming>| async move {
                assert_eq!(request.uri().path(), "/grpc.health.v1.Health/Check");
                assert!(request.headers()["user-agent"].to_str().unwrap().starts_with("kube-probe/1.37"));
                let question = request.into_body().collect().await.unwrap().to_bytes();
                assert_eq!(Question::decode(&question[5..]).unwrap().service, "web");
                let message = Answer { status: state }.encode_to_vec();
                let mut body = vec![0, 0, 0, 0, u8::try_from(message.len()).unwrap()];
                body.extend(message);
                let trailers =
                    HeaderMap::from_iter([("grpc-status".parse().unwrap(), HeaderValue::from_static(status))]);
                let data = (status == "0").then(|| Frame::data(Bytes::from(body)));
                let frames = data.into_iter().chain([Frame::trailers(trailers)]).map(Ok::<_, Infallible>);
                let response = Response::builder().header("content-type", "application/grpc");
                response.body(StreamBody::new(futures::stream::iter(frames)))
            });
            let _ = hyper::server::conn::http2::Builder::new(TokioExecutor::new())
                .serve_connection(TokioIo::new(io), answer)
                .await;
        });
        GRPCAction { port, service: Some("web".into()), ..GRPCAction::default() }
    }

    #[tokio::test]
    async fn only_a_server_that_serves_is_well() {
        let said = |state, status| async move {
            let action = server(state, status).await;
            ask(&Env::os(), "127.0.0.1", &action, Duration::from_secs(5)).await.err().unwrap_or_default()
        };
        assert_eq!(said(1, "0").await, "");
        assert_eq!(said(2, "0").await, "service unhealthy (responded with \"NOT_SERVING\")");
        assert!(said(0, "12").await.contains("does not implement the grpc health protocol"));
        // The listener is gone with this line.
        let port = i32::from(Env::os().net().bind("127.0.0.1:0").await.unwrap().port());
        let nobody = GRPCAction { port, ..GRPCAction::default() };
        let refused = ask(&Env::os(), "127.0.0.1", &nobody, Duration::from_secs(5)).await.unwrap_err();
        assert!(refused.starts_with("error: failed to connect service at \"127.0.0.1:"), "{refused}");
    }
}
