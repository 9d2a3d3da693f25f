//! The three calls of a KMS v2 plugin, over gRPC on its Unix socket.

use std::{collections::BTreeMap, path::PathBuf};

use async_trait::async_trait;
use keelstone_env::{Env, unix_channel};
use prost::Message;
use tonic::{Request, client::Grpc, codegen::http::uri::PathAndQuery};
use tonic_prost::ProstCodec;

use super::format::{EncryptedSeed, Seed};

#[async_trait]
pub trait Plugin: Send + Sync {
    /// The ID of the key with which the plugin encrypts now, if it is healthy.
    async fn key_id(&self) -> Result<String, String>;
    async fn encrypt(&self, seed: &Seed) -> Result<EncryptedSeed, String>;
    async fn decrypt(&self, seed: &EncryptedSeed) -> Result<Seed, String>;
}

#[derive(Clone, PartialEq, Message)]
struct StatusResponse {
    #[prost(string, tag = "1")]
    version: String,
    #[prost(string, tag = "2")]
    healthz: String,
    #[prost(string, tag = "3")]
    key_id: String,
}

/// An `EncryptRequest`, or with all fields a `DecryptRequest`.
#[derive(Clone, PartialEq, Message)]
struct Question {
    #[prost(bytes = "vec", tag = "1")]
    text: Vec<u8>,
    #[prost(string, tag = "2")]
    uid: String,
    #[prost(string, tag = "3")]
    key_id: String,
    #[prost(btree_map = "string, bytes", tag = "4")]
    annotations: BTreeMap<String, Vec<u8>>,
}

/// A `DecryptResponse`, or with all fields an `EncryptResponse`.
#[derive(Clone, PartialEq, Message)]
struct Answer {
    #[prost(bytes = "vec", tag = "1")]
    text: Vec<u8>,
    #[prost(string, tag = "2")]
    key_id: String,
    #[prost(btree_map = "string, bytes", tag = "3")]
    annotations: BTreeMap<String, Vec<u8>>,
}

pub struct SocketPlugin {
    pub env: Env,
    pub socket: PathBuf,
}

impl SocketPlugin {
    /// Calls are rare, so each has its own connection, and a restarted plugin needs no special case.
    async fn call<Q, A>(&self, method: &'static str, question: Q) -> Result<A, String>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
    {
        let mut client = Grpc::new(unix_channel(&self.env, &self.socket));
        client.ready().await.map_err(|error| error.to_string())?;
        let answer = client.unary(Request::new(question), PathAndQuery::from_static(method), ProstCodec::default());
        answer.await.map(tonic::Response::into_inner).map_err(|status| status.message().to_owned())
    }
}

#[async_trait]
impl Plugin for SocketPlugin {
    async fn key_id(&self) -> Result<String, String> {
        let status: StatusResponse = self.call("/v2.KeyManagementService/Status", ()).await?;
        match (status.version.as_str(), status.healthz.as_str()) {
            ("v2" | "v2beta1", "ok") => Ok(status.key_id),
            ("v2" | "v2beta1", health) => Err(format!("it reports {health:?}")),
            (version, _) => Err(format!("it has the API version {version:?}, not v2")),
        }
    }

    async fn encrypt(&self, seed: &Seed) -> Result<EncryptedSeed, String> {
        let question = Question { text: seed.to_vec(), uid: self.env.random().uuid(), ..Question::default() };
        let answer: Answer = self.call("/v2.KeyManagementService/Encrypt", question).await?;
        EncryptedSeed::new(answer.key_id, answer.text, answer.annotations)
    }

    async fn decrypt(&self, seed: &EncryptedSeed) -> Result<Seed, String> {
        let EncryptedSeed { key_id, ciphertext: text, annotations, .. } = seed.clone();
        let question = Question { text, uid: self.env.random().uuid(), key_id, annotations };
        let answer: Answer = self.call("/v2.KeyManagementService/Decrypt", question).await?;
        answer.text.try_into().map_err(|text: Vec<u8>| format!("it has returned a seed of {} bytes", text.len()))
    }
}
