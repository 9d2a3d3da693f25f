//! The server of the programs' webhooks. `${webhook}` converts, and `${webhook}/NAME` is an admission webhook.

mod admission;
mod conversion;

use std::io;

use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use http::{Request, Response, header};
use http_body_util::{BodyExt, Full};
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use keelstone_env::{Env, ServerTls};
use serde_json::Value;

pub(crate) use self::conversion::{convert, name_in_v2};

pub struct Webhook {
    port: u16,
    certificate: String,
}

impl Webhook {
    /// Serves on loopback until the runtime ends.
    ///
    /// # Errors
    /// If there is no free port.
    pub async fn start(env: &Env) -> io::Result<Self> {
        let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).map_err(io::Error::other)?;
        let (certificate, key) = (made.cert.pem(), made.signing_key.serialize_pem());
        let tls = env.tls().server(&ServerTls { certificate: certificate.clone(), key, ..ServerTls::default() })?;
        let (listener, spawner) = (env.net().bind("127.0.0.1:0").await?, env.clone());
        let port = listener.port();
        env.spawn(async move {
            while let Ok((io, _)) = listener.accept().await {
                let tls = tls.clone();
                // A connection that fails shows in the API server's response.
                spawner.spawn(async move {
                    let io = TokioIo::new(tls.accept(io).await?.io);
                    http1::Builder::new().serve_connection(io, service_fn(serve)).await.map_err(io::Error::other)
                });
            }
        });
        Ok(Self { port, certificate })
    }

    pub(crate) fn url(&self) -> String {
        format!("https://127.0.0.1:{}/convert", self.port)
    }

    pub(crate) fn ca_bundle(&self) -> String {
        STANDARD.encode(&self.certificate)
    }
}

async fn serve(request: Request<Incoming>) -> io::Result<Response<Full<Bytes>>> {
    let name = request.uri().path().strip_prefix("/convert/").map(str::to_owned);
    let body = request.into_body().collect().await.map_err(io::Error::other)?.to_bytes();
    let mut review: Value = serde_json::from_slice(&body)?;
    let asked = review["request"].take();
    review["response"] = match name {
        Some(name) => admission::respond(&name, &asked),
        None => conversion::respond(asked),
    };
    let response = Response::builder().header(header::CONTENT_TYPE, "application/json");
    response.body(review.to_string().into()).map_err(io::Error::other)
}
