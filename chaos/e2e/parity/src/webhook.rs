//! The conversion webhook of all generated CustomResourceDefinitions.
//!
//! It needs no schema: `v2` differs from `v1` in that some fields of `spec` have a suffix.

use std::io;

use base64::{engine::general_purpose::STANDARD, Engine};
use bytes::Bytes;
use http::{header, Request, Response};
use http_body_util::{BodyExt, Full};
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use keelstone_env::{Env, ServerTls};
use serde_json::{json, Value};

const SUFFIX: &str = "V2";

/// The name in `v2` of a field of `spec`. About half of the names stay the same.
pub(crate) fn name_in_v2(name: &str) -> String {
    match name.starts_with(['a', 'c', 'e', 's']) {
        true => format!("{name}{SUFFIX}"),
        false => name.to_owned(),
    }
}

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
    let body = request.into_body().collect().await.map_err(io::Error::other)?.to_bytes();
    let mut review: Value = serde_json::from_slice(&body)?;
    let mut asked = review["request"].take();
    let mut objects = asked["objects"].take();
    for object in objects.as_array_mut().into_iter().flatten() {
        convert(object, asked["desiredAPIVersion"].as_str().unwrap_or_default());
    }
    review["response"] = json!({"uid": asked["uid"], "result": {"status": "Success"}, "convertedObjects": objects});
    let response = Response::builder().header(header::CONTENT_TYPE, "application/json");
    response.body(review.to_string().into()).map_err(io::Error::other)
}

pub(crate) fn convert(object: &mut Value, api_version: &str) {
    if object["apiVersion"] == api_version {
        return;
    }
    object["apiVersion"] = api_version.into();
    let Some(spec) = object.get_mut("spec").and_then(Value::as_object_mut) else { return };
    let rename = |name: &str| match api_version.ends_with("/v2") {
        true => name_in_v2(name),
        false => name.strip_suffix(SUFFIX).unwrap_or(name).to_owned(),
    };
    *spec = std::mem::take(spec).into_iter().map(|(name, value)| (rename(&name), value)).collect();
}
