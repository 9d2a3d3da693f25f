//! The calls of the join service. A connection carries one line of JSON in each direction, over TLS.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    time::Duration,
};

use keelstone_env::{BoxedIo, ClientTls, Env};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    time::timeout,
};

use crate::{
    Error, Identity, JOIN_PORT,
    config::ClusterConfig,
    hash,
    pki::{Authority, subjects::MASTERS_GROUP},
    record::{RECORD_BYTES_MAX, Record, Settings},
    refuse,
};

pub const CALL_BYTES_MAX: usize = 16 << 10;
const ANSWER_BYTES_MAX: usize = 4 * RECORD_BYTES_MAX;
/// How long a master holds a worker's call while it has no news.
pub const HOLD_TIME_MAX: Duration = Duration::from_secs(20);
/// How long a connection, with its handshake, may take to come about.
pub const CONNECT_TIME_MAX: Duration = Duration::from_secs(5);
/// How long a master may work on a call.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(15);

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Call {
    /// For the API's CAs, as a `String`. Anybody may ask.
    Authorities,
    /// For the [`Settings`] that a machine would have; changes nothing.
    Check { who: Identity, token: Option<String> },
    /// Admits a machine, and answers with a [`Welcome`].
    Join { who: Identity, token: Option<String> },
    /// A worker's call for an [`Update`].
    Sync(Sync),
    /// For what the master is [`Running`]. Anybody may ask.
    Release,
    /// Whether the master can dial the worker's agent at this port, as a `bool`.
    Reach { who: Identity, port: u16 },
    /// Offers the connection for a [tunnel](crate::tunnel). The answer is an address, once the master has a call for it.
    Tunnel { who: Identity },
}

#[derive(Serialize, Deserialize)]
pub struct Running {
    pub release: String,
    pub now_unix_s: i64,
}

impl Call {
    /// How long the answer may take.
    pub fn time_max(&self) -> Duration {
        ANSWER_TIME_MAX + if matches!(self, Self::Sync(_)) { HOLD_TIME_MAX } else { Duration::ZERO }
    }
}

#[derive(Serialize, Deserialize)]
pub struct Sync {
    pub who: Identity,
    /// The last step of the keys that the worker has taken.
    pub step: u64,
    /// The [`View::digest`] of the worker's view. The master holds the call while it is current and nothing is requested.
    pub digest: String,
    /// Certificate requests in PEM, by their files.
    pub requests: BTreeMap<String, String>,
    /// As `digest`, for the worker's [`ClusterConfig`]. 0.2.0 has none.
    #[serde(default)]
    pub config_digest: Option<String>,
}

#[derive(Serialize, Deserialize)]
pub struct Welcome {
    pub settings: Settings,
    /// For a master that has a token or has not started yet: the record, and the recovery key.
    pub keys: Option<(Record, String)>,
}

#[derive(Serialize, Deserialize)]
pub struct Update {
    pub view: View,
    /// By their files.
    pub certificates: BTreeMap<String, String>,
    /// Renewals go by the masters' clock, so that a worker's wrong one asks for none.
    pub now_unix_s: i64,
    /// The serial numbers of the worker's certificates that a removal would revoke. The worker replaces any other one.
    #[serde(default)]
    pub listed: Option<BTreeSet<String>>,
    /// The record has the worker's next secret.
    #[serde(default)]
    pub has_next_secret: bool,
    /// Not part of the view, whose digest a worker of 0.2.0 must be able to compute. A master of 0.2.0 sends none.
    #[serde(default)]
    pub config: Option<ClusterConfig>,
}

/// What a worker knows of the record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct View {
    pub settings: Settings,
    pub step: u64,
    /// The name of the CA that signs.
    pub signer: String,
    pub authorities: String,
    pub crls: String,
}

impl View {
    pub fn of(record: &Record, worker: &str) -> Self {
        let keys = &record.keys;
        Self {
            settings: record.settings_for(worker),
            step: keys.step,
            signer: keys.signer(Authority::Api).name.clone(),
            authorities: keys.bundle(Authority::Api),
            crls: keys.crls(Authority::Api),
        }
    }

    pub fn digest(&self) -> String {
        hash(serde_json::to_vec(self).unwrap_or_default())
    }
}

pub async fn send(io: &mut BoxedIo, message: &impl Serialize) -> io::Result<()> {
    let mut line = serde_json::to_vec(message)?;
    line.push(b'\n');
    io.write_all(&line).await?;
    io.flush().await
}

pub async fn receive<T: DeserializeOwned>(io: &mut BoxedIo, bytes_max: usize) -> io::Result<T> {
    let mut line = Vec::new();
    BufReader::new(io.take(bytes_max as u64)).read_until(b'\n', &mut line).await?;
    match line.last() {
        Some(b'\n') => Ok(serde_json::from_slice(&line)?),
        _ => Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the message is truncated or too long")),
    }
}

fn silent(host: &str, error: &io::Error) -> Error {
    Error::Unavailable(format!("no master answers at {host}, port {JOIN_PORT}: {error}"))
}

/// Connects to the master at `host`, which must have a master's certificate of the `authorities`. Without these it is not
/// verified.
pub async fn connect(env: &Env, host: &str, authorities: Option<&str>) -> Result<BoxedIo, Error> {
    let connect = async {
        let tls = match authorities {
            Some(ca) => env.tls().client(&ClientTls { ca: ca.to_owned(), ..ClientTls::default() })?,
            None => env.tls().unverified()?,
        };
        tls.connect(env.net().connect(host, JOIN_PORT).await?, host).await
    };
    let session = timeout(CONNECT_TIME_MAX, connect).await.unwrap_or_else(|late| Err(late.into()));
    let session = session.map_err(|error| silent(host, &error))?;
    // Workers have server certificates of the same CA.
    let is_master = session.peer.is_some_and(|peer| peer.organizations == [MASTERS_GROUP]);
    if authorities.is_some() && !is_master {
        return refuse(format!("{host} is not a master"));
    }
    Ok(session.io)
}

pub async fn call<T: DeserializeOwned>(
    env: &Env,
    host: &str,
    authorities: Option<&str>,
    call: &Call,
) -> Result<T, Error> {
    let mut io = connect(env, host, authorities).await?;
    let exchange = async {
        send(&mut io, call).await?;
        receive(&mut io, ANSWER_BYTES_MAX).await
    };
    let answer = timeout(call.time_max(), exchange).await.unwrap_or_else(|late| Err(late.into()));
    answer.map_err(|error| silent(host, &error))?
}
