use std::{sync::Arc, sync::atomic::Ordering::Relaxed};

use keelstone_engine::Engine;
use keelstone_env::{Env, Listener, ServerTls, TlsAcceptor, TlsFiles, following_acceptor};
use keelstone_mvcc::{Mvcc, MvccOptions};
use keelstone_raft::{DamageNote, RaftConfig, RaftNode};

use crate::{
    StoreConfig, StoreError, StoreOptions,
    auth::Authenticator,
    constants::*,
    grpc::Services,
    listeners::{client_listener::ClientListener, peer_listener, ports},
    member::{Member, ServiceLimits},
    members::{identity, peer_probe, quorum, replaced_state, unverified},
    metered::{MeteredEngine, MeteredListener, MeteredNet, Meters},
    running::RunningStore,
    upkeep::{auto_compaction, retention, space},
};

/// Starts members of the store.
pub struct StoreServer;

impl StoreServer {
    /// Opens the state, joins the log and serves. Returns when the listeners accept; a leader may not be
    /// elected yet.
    ///
    /// # Errors
    /// If the configuration is wrong, an address cannot be listened on, TLS material cannot be used, or what
    /// lies on the disk is damaged.
    pub async fn start(env: Env, config: StoreConfig, engine: Arc<dyn Engine>) -> Result<RunningStore, StoreError> {
        Self::start_with(env, config, engine, &StoreOptions::default()).await
    }

    /// As [`StoreServer::start`], with `options`.
    ///
    /// # Errors
    /// As [`StoreServer::start`].
    pub async fn start_with(
        mut env: Env,
        mut config: StoreConfig,
        engine: Arc<dyn Engine>,
        options: &StoreOptions,
    ) -> Result<RunningStore, StoreError> {
        let meters = Arc::<Meters>::default();
        let engine: Arc<dyn Engine> = Arc::new(MeteredEngine { engine, meters: Arc::clone(&meters) });
        let tls = TlsSides::prepare(&env, &config)?;
        if options.unverified_peers {
            (config.peer_tls, config.peer_tls_files) = (None, None);
            env = unverified::calling_with_tls(&env)?;
        }
        let identity = identity::resolve(&env, &config).await?;
        let auth = Authenticator::new(&env, &config)?;
        let mut clients = Vec::new();
        for port in ports::of(&config) {
            clients.push((listen(&env, &port.address).await?, port));
        }
        let peer = listen(&env, &config.listen_peer).await?;
        let (client_address, client_port) = (clients[0].0.address(), clients[0].0.port());
        let peer_address = peer.address();

        let mvcc_options = MvccOptions {
            env: Some(env.clone()),
            quota_bytes: config.quota_bytes,
            watch_window_events_max: config.watch_window_events_max,
            watch_batch_events_max: config.watch_batch_events_max,
        };
        let opened = env.offload(move || Mvcc::open(engine, mvcc_options)).await;
        let mvcc = Arc::new(opened.map_err(|error| noted(&env, &config, error.is_damage(), error.into()))?);
        let mut raft_config =
            RaftConfig::new(identity.member_id, identity.cluster_id, &config.data_dir, identity.members.clone());
        raft_config.bootstrap = identity.forms;
        raft_config.witnesses = config.witnesses.clone();
        raft_config.member_record = config.member_record.clone();
        raft_config.founding_delay = identity::founding_delay(&config);
        raft_config.name = config.name.clone();
        raft_config.client_urls = advertised(&config, &client_address, client_port);
        raft_config.promote_learners = config.promote_learners;
        raft_config.level = config.feature_level;
        raft_config.timing = config.timing;
        raft_config.timing.request_max = config.request_time_max();
        raft_config.limits = config.limits;
        raft_config.peer_tls = config.peer_tls.as_ref().map(|tls| tls.client.clone());
        raft_config.peer_tls_files = config.calling_tls_files().cloned();
        let keeper = replaced_state::keeper(&env, &mvcc, &config.data_dir);
        let raft = RaftNode::start_with(metered(&env, &meters), raft_config, Arc::clone(&mvcc), Some(keeper)).await;
        let raft = raft.map_err(|error| noted(&env, &config, mvcc.is_damaged(), error.into()))?;

        let ids = (identity.cluster_id, identity.member_id);
        let counted = (Arc::clone(&meters), auth);
        let member = Arc::new(Member::new(env.clone(), mvcc, raft, ids, limits(&config, options), counted));

        let counted = |listener| Box::new(MeteredListener { listener, traffic: Arc::clone(&meters.clients) });
        let services = Services::new(Arc::clone(&member));
        let mut serving = Vec::new();
        let listener = ClientListener::new(Arc::clone(&member), Some(services.clone()));
        for (bound, port) in clients {
            let tls = port.acceptor(tls.client.as_ref());
            serving.push(match port.metrics_only {
                true => env.spawn(ClientListener::new(Arc::clone(&member), None).run(bound, tls)),
                false if options.clients_wait_until_ready => {
                    env.spawn(listener.clone().run_when_ready(counted(bound), tls))
                }
                false => env.spawn(listener.clone().run(counted(bound), tls)),
            });
        }
        let peer = Box::new(MeteredListener { listener: peer, traffic: Arc::clone(&meters.peers) });
        let peer_server = peer_listener::serve(&env, &member, peer, tls.peer_server, config.non_member_names.clone());
        let mut background = vec![
            env.spawn(end_once_removed(Arc::clone(&member))),
            env.spawn(count_leader_changes(Arc::clone(&member))),
            env.spawn(quorum::probe(Arc::clone(&member))),
            env.spawn(peer_probe::run(Arc::clone(&member))),
            env.spawn(compact_in_background(Arc::clone(&member))),
            env.spawn(space::watch(Arc::clone(&member))),
        ];
        if let Some(retention) = config.history_retention {
            background.push(env.spawn(retention::note_moments(Arc::clone(&member), retention)));
        }
        if let Some(options) = config.backup.clone() {
            background.push(env.spawn(crate::upkeep::backup::keep(Arc::clone(&member), options)));
        }
        if let Some(mode) = config.auto_compaction {
            background.push(env.spawn(auto_compaction::run(Arc::clone(&member), mode)));
        }
        tracing::info!(
            member = format!("{:x}", ids.1), cluster = format!("{:x}", ids.0), name = %config.name,
            client = %client_address, peer = %peer_address, "store member started"
        );
        Ok(RunningStore { member, client_address, peer_address, serving, peer_server, background })
    }
}

/// Damage of the state that is met while a member starts is noted for its next start; see [`crate::StateFolder`].
fn noted(env: &Env, config: &StoreConfig, is_damage: bool, error: StoreError) -> StoreError {
    if is_damage {
        let written = DamageNote::new(env, &config.data_dir).write(&error.to_string());
        tracing::error!(noted = written.is_ok(), "the state is damaged: the next start replaces it, if others have it");
    }
    error
}

/// The world of the log, measured.
fn metered(env: &Env, meters: &Arc<Meters>) -> Env {
    let net = MeteredNet { net: Arc::clone(env.net()), traffic: Arc::clone(&meters.peers) };
    env.with_file_hooks(meters.clone()).with_net(Arc::new(net))
}

/// The TLS configurations, read once.
struct TlsSides {
    client: Option<Arc<dyn TlsAcceptor>>,
    peer_server: Option<Arc<dyn TlsAcceptor>>,
}

impl TlsSides {
    fn prepare(env: &Env, config: &StoreConfig) -> Result<Self, StoreError> {
        let acceptor = |whom, tls: &ServerTls, files: &Option<TlsFiles>, alpn: &[&str]| {
            let alpn = alpn.iter().map(|name| (*name).to_owned()).collect();
            let tls = ServerTls { alpn, ..tls.clone() };
            following_acceptor(env, &tls, files.as_ref()).map_err(|cause| StoreError::Tls { whom, cause })
        };
        let client = config.client_tls.as_ref();
        let client =
            client.map(|tls| acceptor("the client listener", tls, &config.client_tls_files, &["h2", "http/1.1"]));
        let peer = config.peer_tls.as_ref();
        let peer_server = peer.map(|tls| acceptor("the peer listener", &tls.server, &config.peer_tls_files, &["h2"]));
        Ok(Self { client: client.transpose()?, peer_server: peer_server.transpose()? })
    }
}

async fn listen(env: &Env, address: &str) -> Result<Box<dyn Listener>, StoreError> {
    let bound = env.net().bind(address).await;
    bound.map_err(|cause| StoreError::Listen { address: address.to_owned(), cause })
}

fn limits(config: &StoreConfig, options: &StoreOptions) -> ServiceLimits {
    ServiceLimits {
        // The log's own bound comes first; this one is for what waits outside of it.
        request_time_max: config.request_time_max() + REQUEST_GRACE,
        election_max: config.timing.election_timeout(),
        lease_ttl_s_min: config.lease_ttl_s_min(),
        txn_ops_max: config.txn_ops_max,
        request_bytes_max: config.request_bytes_max,
        quota_bytes: config.quota_bytes,
        history_retention: config.history_retention,
        watch_progress_interval: config.watch_progress_interval,
        strict_reconfig_check: options.strict_reconfig_check,
    }
}

fn advertised(config: &StoreConfig, client_address: &str, client_port: u16) -> Vec<String> {
    if !config.advertise_client_urls.is_empty() {
        return config.advertise_client_urls.clone();
    }
    let scheme = if config.client_tls.is_some() { "https" } else { "http" };
    // The host as it was asked for: a name in a certificate, where the bound address would be a number.
    match config.listen_client.rsplit_once(':') {
        Some((host, _)) if !host.is_empty() => vec![format!("{scheme}://{host}:{client_port}")],
        _ => vec![format!("{scheme}://{client_address}")],
    }
}

/// Notices that the cluster has removed this member: then it ends.
async fn end_once_removed(member: Arc<Member>) {
    let mut status = member.raft.status_watch();
    let is_removed = async { status.wait_for(|status| status.removed).await.is_ok() };
    if member.stopping.run_until_cancelled(is_removed).await == Some(true) {
        member.stopping.cancel();
    }
}

async fn count_leader_changes(member: Arc<Member>) {
    let mut status = member.status_watch();
    let mut last = None;
    loop {
        let leader = status.borrow_and_update().leader;
        if leader.is_some() && leader != last {
            last = leader;
            member.metrics.leader_changes_seen.fetch_add(1, Relaxed);
        }
        tokio::select! {
            biased;
            () = member.stopping.cancelled() => return,
            changed = status.changed() => if changed.is_err() {
                return;
            },
        }
    }
}

/// Compacts physically what the log compacted logically, on every member for itself.
async fn compact_in_background(member: Arc<Member>) {
    loop {
        // Whatever is left: from before a restart, from the sender of a snapshot, of a compaction by any member.
        if let Err(error) = member.compact_physically().await {
            tracing::error!(%error, "compaction failed; it will be tried again");
        }
        tokio::select! {
            biased;
            () = member.stopping.cancelled() => return,
            () = member.env.next_tick(COMPACT_POLL_INTERVAL) => {}
        }
    }
}
