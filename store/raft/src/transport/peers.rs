//! The connection pool: two framed connections and a gRPC channel to each other member, shared by all callers.

use std::{
    collections::BTreeMap,
    io,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use keelstone_env::{ChannelOptions, ClientTls, Env, TlsConnector, TlsFiles, following_connector};
use tonic::{Request, Status, metadata::MetadataValue, service::Interceptor};

use crate::{
    RaftConfig, Timing,
    constants::{DESCRIBE_TIME_MAX, MESSAGE_BYTES_MAX},
    pace::Pacer,
    peer::peer_client::PeerClient,
    transport::{
        client::Client,
        connection::{CONNECT_TIME_MAX, Destination, never_connected},
        contacts::Contacts,
    },
};

/// The addressee of a call: cluster id and member id. A call that reached the wrong member is refused.
pub(crate) const CLUSTER_HEADER: &str = "keelstone-cluster";
pub(crate) const MEMBER_HEADER: &str = "keelstone-member";

/// The time-out of a `Describe` call that has to connect first, over a link that was never measured: three long round trips.
const FIRST_DESCRIBE_TIME_MAX: Duration = Duration::from_secs(3);
/// The time-out of a ping on the connection of a snapshot.
const SNAPSHOT_PING_TIME_MAX: Duration = Duration::from_secs(10);

/// The gRPC interceptor that adds the ids of the cluster and of the called member to a call.
#[derive(Clone)]
pub(crate) struct Address {
    cluster: u64,
    member: u64,
}

impl Interceptor for Address {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        request.metadata_mut().insert(CLUSTER_HEADER, MetadataValue::from(self.cluster));
        request.metadata_mut().insert(MEMBER_HEADER, MetadataValue::from(self.member));
        Ok(request)
    }
}

/// The connections to the other members. Clones share them.
#[derive(Clone)]
pub(crate) struct Peers {
    env: Env,
    cluster: u64,
    tls: Option<Arc<dyn TlsConnector>>,
    /// By member and address: a member that moved gets a new one.
    clients: Arc<Mutex<BTreeMap<u64, (String, Client)>>>,
    /// The least time for an answer to `Describe`.
    describe_time_min: Duration,
    pub contacts: Contacts,
    pub pacer: Pacer,
}

impl Peers {
    pub(crate) fn new(env: &Env, config: &RaftConfig) -> io::Result<Self> {
        let peers = Self::of(env, config.cluster_id, config.peer_tls.as_ref(), config.peer_tls_files.as_ref())?;
        Ok(Self { describe_time_min: DESCRIBE_TIME_MAX, pacer: Pacer::new(env.clone(), config.timing), ..peers })
    }

    /// The members of `cluster`; `files` is where `tls` comes from, if from files.
    pub(crate) fn of(env: &Env, cluster: u64, tls: Option<&ClientTls>, files: Option<&TlsFiles>) -> io::Result<Self> {
        let tls = tls.map(|tls| following_connector(env, tls, files)).transpose()?;
        let (contacts, pacer) = (Contacts::new(env.clone()), Pacer::new(env.clone(), Timing::default()));
        let (clients, describe_time_min) = (Arc::default(), FIRST_DESCRIBE_TIME_MAX);
        Ok(Self { env: env.clone(), cluster, tls, clients, describe_time_min, contacts, pacer })
    }

    /// The same settings with connections of their own.
    pub(crate) fn unshared(&self) -> Self {
        Self { clients: Arc::default(), describe_time_min: FIRST_DESCRIBE_TIME_MAX, ..self.clone() }
    }

    pub(crate) fn describe_time_max(&self) -> Duration {
        self.describe_time_min.max(self.pacer.timing().election_timeout())
    }

    /// The client for `member` at `address`, which connects at first use and reconnects by itself.
    pub(crate) fn client(&self, member: u64, address: &str) -> io::Result<Client> {
        let mut clients = self.clients.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((known, client)) = clients.get(&member)
            && known == address
        {
            return Ok(client.clone());
        }
        let client = self.new_client(member, address, ChannelOptions::default())?;
        clients.insert(member, (address.to_owned(), client.clone()));
        Ok(client)
    }

    /// A client of its own for a snapshot. On a thin link, other calls would wait behind the snapshot's bytes.
    pub(crate) fn snapshot_client(&self, member: u64, address: &str) -> io::Result<Client> {
        let options = ChannelOptions { keep_alive_timeout: SNAPSHOT_PING_TIME_MAX, ..ChannelOptions::default() };
        self.new_client(member, address, options)
    }

    fn new_client(&self, member: u64, address: &str, options: ChannelOptions) -> io::Result<Client> {
        let options = ChannelOptions { tls: self.tls.clone(), connect_timeout: CONNECT_TIME_MAX, ..options };
        let channel = keelstone_env::channel(&self.env, address, options)?;
        let grpc = PeerClient::with_interceptor(channel, Address { cluster: self.cluster, member })
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX);
        let to = Destination {
            env: self.env.clone(),
            address: address.to_owned(),
            tls: self.tls.clone(),
            cluster: self.cluster,
            member,
            ended: self.contacts.connection_ended.clone(),
            pacer: self.pacer.clone(),
        };
        Ok(Client::new(grpc, to))
    }
}

/// True if the call certainly never left this member: no connection could be made.
pub(crate) fn never_sent(status: &Status) -> bool {
    let mut cause = std::error::Error::source(status);
    while let Some(error) = cause {
        if error.is::<tonic::ConnectError>() || never_connected(error) {
            return true;
        }
        cause = error.source();
    }
    false
}
