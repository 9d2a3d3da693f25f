//! Streams of a CRI runtime: it prepares them and names a URL, at which a server of its own serves them.

use http::{HeaderValue, Uri};
use keelstone_env::BoxedIo;

use super::{CriRuntime, bare, calls::QUICK_CALL, pb};
use crate::runtime::{RuntimeError, StreamRequest, StreamServer};

impl CriRuntime {
    pub(super) async fn prepared(&self, request: &StreamRequest) -> Result<StreamServer, RuntimeError> {
        let mut runtime = self.runtime();
        let url = match request.clone() {
            StreamRequest::Exec { container, command, streams } => {
                let request = pb::ExecRequest {
                    container_id: bare(&container).to_owned(),
                    cmd: command,
                    tty: streams.tty,
                    stdin: streams.stdin,
                    stdout: streams.stdout,
                    stderr: streams.stderr,
                };
                self.call("exec", QUICK_CALL, runtime.exec(request)).await?.url
            }
            StreamRequest::Attach { container, streams } => {
                let request = pb::AttachRequest {
                    container_id: bare(&container).to_owned(),
                    stdin: streams.stdin,
                    tty: streams.tty,
                    stdout: streams.stdout,
                    stderr: streams.stderr,
                };
                self.call("attach", QUICK_CALL, runtime.attach(request)).await?.url
            }
            StreamRequest::PortForward { sandbox, ports } => {
                let port = ports.into_iter().map(i32::from).collect();
                self.call(
                    "port_forward",
                    QUICK_CALL,
                    runtime.port_forward(pb::PortForwardRequest { pod_sandbox_id: sandbox, port }),
                )
                .await?
                .url
            }
        };
        let failed = |why: String| RuntimeError::Failed(format!("the runtime's streaming server at {url}: {why}"));
        let address: Uri = url.parse().map_err(|error: http::uri::InvalidUri| failed(error.to_string()))?;
        self.connected(&address).await.map_err(failed)
    }

    async fn connected(&self, url: &Uri) -> Result<StreamServer, String> {
        let said = |error: std::io::Error| error.to_string();
        let authority = url.authority().ok_or("no address")?;
        let is_https = url.scheme_str() == Some("https");
        let host = authority.host().trim_matches(['[', ']']);
        let port = authority.port_u16().unwrap_or(if is_https { 443 } else { 80 });
        let io = self.env.net().connect(host, port).await.map_err(said)?;
        // The runtime itself has just named this address, and makes its certificate anew at each start.
        let io: BoxedIo = match is_https {
            true => self.env.tls().unverified().map_err(said)?.connect(io, host).await.map_err(said)?.io,
            false => io,
        };
        let path = url.path_and_query().map_or("/", |path| path.as_str());
        let path = path.parse().map_err(|error: http::uri::InvalidUri| error.to_string())?;
        let host = HeaderValue::from_str(authority.as_str()).map_err(|error| error.to_string())?;
        Ok(StreamServer { io, host, path })
    }
}
