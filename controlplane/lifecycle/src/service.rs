//! A master's join service: it admits machines, and keeps workers' certificates and lists of masters current.

use std::{
    collections::BTreeMap,
    io,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use ipnet::IpNet;
use k8s_openapi::api::core::v1::Node;
use keelstone_client::{Client, ListOptions, Object};
use keelstone_env::{BoxedIo, Env, Listener, TlsAcceptor};
use serde::Serialize;
use serde_json::Value;
use tokio::{
    sync::{Semaphore, watch},
    time::{sleep, timeout},
};

use crate::{
    Error, Identity, RETRY_PAUSE, Role,
    config::{ClusterConfig, RELEASE},
    pki::Authority,
    protocol::{self, CALL_BYTES_MAX, CONNECT_TIME_MAX, Call, HOLD_TIME_MAX, Running, Sync, Update, View, Welcome},
    record::{Caller, Record, store::RecordStore},
    refuse,
    tunnel::Tunnels,
};

/// More than the record has room for workers. Further connections wait to be accepted.
const CONNECTIONS_MAX: usize = 2_048;

pub struct JoinService {
    pub env: Env,
    /// An administrator's.
    pub client: Client,
    pub store: Arc<RecordStore>,
    /// The newest record that this master has seen.
    pub records: watch::Receiver<Record>,
    pub tunnels: Tunnels,
    /// No upgrade may be finalized beside a master that does not, so it tells no release, like one of 0.2.0.
    pub follows_config: bool,
}

impl JoinService {
    pub async fn serve(self, listener: Box<dyn Listener>, tls: Arc<dyn TlsAcceptor>) {
        let (service, seats) = (Arc::new(self), Arc::new(Semaphore::new(CONNECTIONS_MAX)));
        while let Ok(seat) = Arc::clone(&seats).acquire_owned().await {
            let Ok((io, peer)) = listener.accept().await else {
                sleep(RETRY_PAUSE).await;
                continue;
            };
            let (own, tls) = (Arc::clone(&service), Arc::clone(&tls));
            service.env.spawn(async move {
                if let Err(error) = own.connection(io, &peer, &*tls).await {
                    tracing::debug!(peer, %error, "a request to the join service failed");
                }
                drop(seat);
            });
        }
    }

    async fn connection(&self, io: BoxedIo, peer: &str, tls: &dyn TlsAcceptor) -> io::Result<()> {
        let source = peer.parse::<SocketAddr>().map_err(io::Error::other)?.ip().to_canonical();
        let mut io = timeout(CONNECT_TIME_MAX, tls.accept(io)).await??.io;
        let answer = match timeout(CONNECT_TIME_MAX, protocol::receive::<Call>(&mut io, CALL_BYTES_MAX)).await? {
            Ok(Call::Tunnel { who }) if self.tunnels.admits(&who).is_ok() => {
                self.tunnels.park(who, io, self.env.now());
                return Ok(());
            }
            // By then the caller has given up.
            Ok(call) => timeout(call.time_max(), self.answer(call, source)).await?,
            Err(error) => {
                refuse(format!("the master does not understand the request ({error}): does it run an older release?"))
            }
        };
        timeout(CONNECT_TIME_MAX, protocol::send(&mut io, &answer)).await?
    }

    async fn answer(&self, call: Call, source: IpAddr) -> Result<Value, Error> {
        match call {
            Call::Authorities => json(self.records.borrow().keys.bundle(Authority::Api)),
            Call::Check { who, token } => {
                json(self.check(&who, token.as_deref(), source).await?.0.settings_for(&who.machine.name))
            }
            Call::Join { who, token } => json(self.join(&who, token.as_deref(), source).await?),
            Call::Sync(sync) => json(self.sync(sync, source).await?),
            Call::Release if !self.follows_config => refuse("this master does not follow the cluster's settings"),
            Call::Release => json(Running { release: RELEASE.to_owned(), now_unix_s: self.env.unix_time_s() }),
            Call::Reach { who, port } => json(self.tunnels.reaches(&self.env, &who, port).await?),
            // Only a refused offer gets here. If the worker has been admitted since, it finds no address and offers again.
            Call::Tunnel { who } => json(self.tunnels.admits(&who)?),
        }
    }

    /// Returns the record as it would be with this machine, and the pod CIDRs of the Nodes if they matter for it.
    async fn check(
        &self,
        who: &Identity,
        token: Option<&str>,
        source: IpAddr,
    ) -> Result<(Record, BTreeMap<String, IpNet>), Error> {
        let (mut record, now, mut nodes) = (self.store.read().await?, self.env.unix_time_s(), BTreeMap::new());
        if who.role == Role::Worker && !record.knows(who) {
            // A caller without a token must not make the master list all Nodes.
            record.clone().admit(who, &Caller { token, source, now, nodes: &nodes })?;
            let range =
                |node: &Node| Some((node.name().to_owned(), node.spec.as_ref()?.pod_cidr.as_ref()?.parse().ok()?));
            nodes = self
                .client
                .resource::<Node>()
                .list_all(&ListOptions::default())
                .await?
                .items
                .iter()
                .filter_map(range)
                .collect();
        }
        record.admit(who, &Caller { token, source, now, nodes: &nodes })?;
        Ok((record, nodes))
    }

    async fn join(&self, who: &Identity, token: Option<&str>, source: IpAddr) -> Result<Welcome, Error> {
        let (_, nodes) = self.check(who, token, source).await?;
        let caller = Caller { token, source, now: self.env.unix_time_s(), nodes: &nodes };
        let record = self.store.update(|record| record.admit(who, &caller)).await?.record;
        tracing::info!(
            name = who.machine.name,
            address = %who.machine.address,
            role = %who.role,
            %source,
            "a machine is joining"
        );
        let settings = record.settings_for(&who.machine.name);
        Ok(Welcome {
            settings,
            keys: record.gives_keys(who, &caller).then(|| (record, self.store.seal().text.clone())),
        })
    }

    async fn sync(&self, sync: Sync, source: IpAddr) -> Result<Update, Error> {
        let Sync { who, step, digest, requests, config_digest } = sync;
        let (name, now) = (&who.machine.name, self.env.unix_time_s());
        let change = |record: &mut Record| {
            record.admit(&who, &Caller { token: None, source, now, nodes: &BTreeMap::new() })?;
            if who.role != Role::Worker {
                return refuse("masters sign their own certificates");
            }
            if config_digest.is_none() && !record.settings.plan.ranges.is_default() {
                return refuse(format!(
                    "0.2.0 does not know this cluster's address ranges: install {RELEASE} on {name}"
                ));
            }
            record.report(name, step, None);
            Ok((record.replace_secret(&who), record.sign(&who.machine, &requests, self.env.random(), now)?))
        };
        let updated = self.store.update(change).await?;
        let (has_next_secret, certificates) = updated.result;
        let listed = Some(updated.record.listed(name).map(|issued| issued.serial.clone()).collect());
        let (serial, mut news) = (updated.record.serial, news_for(&updated.record, name));
        let is_current = news.0.digest() == digest && config_digest.is_none_or(|digest| digest == news.1.digest());
        if requests.is_empty() && !has_next_secret && is_current {
            let hold = HOLD_TIME_MAX.min(news.0.settings.renewal_period());
            news = self.later_news(&who, serial, &news, hold).await.unwrap_or(news);
        }
        let (view, config) = (news.0, Some(news.1));
        Ok(Update { view, certificates, now_unix_s: self.env.unix_time_s(), listed, has_next_secret, config })
    }

    /// The worker's news once they differ from `known`, which are those of the record with this `serial`.
    async fn later_news(&self, who: &Identity, serial: u64, known: &News, hold: Duration) -> Option<News> {
        let (mut records, name) = (self.records.clone(), &who.machine.name);
        let differs = |record: &Record| record.serial > serial && record.knows(who) && news_for(record, name) != *known;
        let record = timeout(hold, records.wait_for(differs)).await.ok()?.ok()?;
        Some(news_for(&record, name))
    }
}

type News = (View, ClusterConfig);

fn news_for(record: &Record, worker: &str) -> News {
    (View::of(record, worker), record.config_for_workers())
}

fn json(answer: impl Serialize) -> Result<Value, Error> {
    serde_json::to_value(answer).map_err(|error| Error::Unavailable(error.to_string()))
}
