//! Membership as clients and operators see it: the Cluster service, joining, learners, damaged members.

use std::{sync::Arc, time::Duration};

use keelstone_engine::{MemEngine, MemOptions};
use keelstone_env::Env;
use keelstone_etcd_api::{
    ApiError,
    pb::{self, cluster_client::ClusterClient, kv_client::KvClient, maintenance_client::MaintenanceClient},
};
use keelstone_raft::constants::AUTOPILOT_INTERVAL;
use keelstone_store_server::{
    InitialMember, MemberAdmin, RunningStore, StoreConfig, StoreError, StoreOptions, StoreServer,
};
use tonic::Status;

use crate::common::{Cluster, dial, etcd, get, put};

fn error<T: std::fmt::Debug>(result: Result<T, Status>) -> ApiError {
    let status = result.unwrap_err();
    ApiError::from_status(&status).unwrap_or_else(|| panic!("{status:?}"))
}

async fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    let (limit, interval) = (Duration::from_secs(20), Duration::from_millis(20));
    let held = keelstone_env::eventually(limit, interval, || std::future::ready(holds())).await;
    assert!(held, "not in time: {what}");
}

/// Starts a member of its own folder.
async fn start(config: StoreConfig) -> Result<RunningStore, StoreError> {
    let engine = MemEngine::open(Env::os(), config.data_dir.join("engine"), MemOptions::default()).unwrap();
    StoreServer::start(Env::os(), config, Arc::new(engine)).await
}

/// The configuration of a member that joins `members` under `peer_url`.
fn joining(name: &str, peer_url: &str, members: &[pb::Member], dir: &std::path::Path) -> StoreConfig {
    let mut initial: Vec<InitialMember> = members
        .iter()
        .filter(|member| !member.peer_ur_ls.contains(&peer_url.to_owned()))
        .map(|member| InitialMember { name: member.name.clone(), peer_url: member.peer_ur_ls[0].clone() })
        .collect();
    initial.push(InitialMember { name: name.to_owned(), peer_url: peer_url.to_owned() });
    let mut config = StoreConfig::new(name, initial, dir.join(name));
    config.bootstrap = false;
    config
}

fn free_url() -> String {
    format!("http://127.0.0.1:{}", etcd::free_ports(1)[0])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_joins_is_promoted_by_itself_and_is_removed() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(1).await;
    let first = cluster.members[0].as_ref().unwrap();
    first.kv().put(put("a", "1")).await.unwrap();
    let mut client = ClusterClient::new(dial(first));
    let url = free_url();
    let add = |url: &str, is_learner| pb::MemberAddRequest { peer_ur_ls: vec![url.to_owned()], is_learner };

    let added = client.member_add(add(&url, false)).await.unwrap().into_inner();
    let member = added.member.unwrap();
    assert!(member.name.is_empty() && !member.is_learner && added.members.len() == 2);
    assert_eq!(error(client.member_add(add(&url, false)).await), ApiError::PeerUrlExists);
    assert_eq!(error(client.member_add(add("nonsense", false)).await), ApiError::BadMemberUrls);
    assert_eq!(error(client.member_add(add(&free_url(), false)).await), ApiError::NotEnoughStarted);
    assert_eq!(error(client.member_promote(pb::MemberPromoteRequest { id: 77 }).await), ApiError::MemberNotFound);

    // A member that was not added cannot join.
    let stranger = joining("stranger", &free_url(), &added.members, dir.path());
    let refused = tokio::time::timeout(Duration::from_millis(500), start(stranger)).await;
    assert!(refused.is_err(), "it goes on looking for a while");

    let config = joining("second", &url, &added.members, dir.path());
    let second = start(config.clone()).await.unwrap();
    assert_eq!((second.member_id(), second.cluster_id()), (member.id, first.cluster_id()));
    tokio::time::timeout(Duration::from_secs(20), second.wait_until_ready()).await.expect("it gets ready");
    assert_eq!((second.status().voters.len(), second.mvcc().revision()), (2, 2), "it is ready once it votes");
    assert_eq!(second.kv().range(get("a")).await.unwrap().kvs[0].value, "1");
    let list = client.member_list(pb::MemberListRequest { linearizable: true }).await.unwrap().into_inner().members;
    let shown = list.iter().find(|listed| listed.id == member.id).unwrap();
    assert_eq!((shown.name.as_str(), shown.is_learner), ("second", false));
    assert_eq!(shown.client_ur_ls, [format!("http://{}", second.client_address())]);

    // It finds itself again, and any member carries changes out.
    second.shutdown().await;
    let second = start(config.clone()).await.unwrap();
    second.wait_for_leader().await;
    let mut client = ClusterClient::new(dial(&second));
    let moved = pb::MemberUpdateRequest { id: first.member_id(), peer_ur_ls: vec![url.clone()] };
    assert_eq!(error(client.member_update(moved).await), ApiError::PeerUrlExists);
    eventually("both are heard", || first.status().leader.is_some()).await;
    let mut client = ClusterClient::new(dial(first));
    client.member_remove(pb::MemberRemoveRequest { id: member.id }).await.unwrap();
    let why = tokio::time::timeout(Duration::from_secs(10), second.ended()).await.expect("it notices");
    assert!(why.contains("removed"), "{why}");
    let late = second.kv().put(put("b", "1")).await;
    assert!(late.is_err(), "{late:?}");
    second.shutdown().await;
    let again = start(config).await.map(|_| ()).unwrap_err();
    assert!(again.to_string().contains("was removed from cluster"), "{again}");
    first.kv().put(put("a", "2")).await.unwrap();
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_client_of_a_new_member_can_wait_until_it_is_ready() {
    let (dir, url, cluster) = (tempfile::tempdir().unwrap(), free_url(), Cluster::start(1).await);
    let first = cluster.members[0].as_ref().unwrap();
    first.kv().put(put("a", "1")).await.unwrap();
    let add = pb::MemberAddRequest { peer_ur_ls: vec![url.clone()], is_learner: false };
    let members = ClusterClient::new(dial(first)).member_add(add).await.unwrap().into_inner().members;
    let mut options = StoreOptions::default();
    options.clients_wait_until_ready = true;
    let config = joining("second", &url, &members, dir.path());
    let second = StoreServer::start_with(Env::os(), config, Arc::new(MemEngine::volatile()), &options).await.unwrap();
    let status = MaintenanceClient::new(dial(&second)).status(pb::StatusRequest {}).await.unwrap().into_inner();
    assert_eq!((status.header.unwrap().revision, status.is_learner), (2, false));
    second.shutdown().await;
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_strict_check_refuses_changes_right_after_a_start() {
    let mut cluster = Cluster::start(3).await;
    cluster.stop(0).await;
    let mut options = StoreOptions::default();
    options.strict_reconfig_check = true;
    cluster.restart_with(0, &options).await;
    let [strict, other] = [0, 1].map(|index| cluster.members[index].as_ref().unwrap());
    let mut client = ClusterClient::new(dial(strict));
    let add = pb::MemberAddRequest { peer_ur_ls: vec![free_url()], is_learner: true };
    assert_eq!(error(client.member_add(add).await), ApiError::Unhealthy);
    assert_eq!(
        error(client.member_remove(pb::MemberRemoveRequest { id: other.member_id() }).await),
        ApiError::Unhealthy
    );
    // The store's own tools do not wait.
    let admin = MemberAdmin::new(&Env::os(), &[strict.client_address().to_owned()], None, None).unwrap();
    let id = admin.add("learner", &free_url(), true).await.unwrap().id;
    client.member_remove(pb::MemberRemoveRequest { id }).await.unwrap();
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_moves_is_reached_by_the_same_leader() {
    let (dir, old, new) = (tempfile::tempdir().unwrap(), free_url(), free_url());
    // As a learner it causes no election, after which a new leader would find it anyway.
    let cluster = Cluster::start(1).await;
    let first = cluster.members[0].as_ref().unwrap();
    let mut client = ClusterClient::new(dial(first));
    let add = pb::MemberAddRequest { peer_ur_ls: vec![old.clone()], is_learner: true };
    let added = client.member_add(add).await.unwrap().into_inner();
    let second = start(joining("second", &old, &added.members, dir.path())).await.unwrap();
    first.kv().put(put("a", "1")).await.unwrap();
    eventually("it has the data", || second.mvcc().revision() == 2).await;
    second.shutdown().await;

    let update = pb::MemberUpdateRequest { id: added.member.unwrap().id, peer_ur_ls: vec![new.clone()] };
    let members = client.member_update(update).await.unwrap().into_inner().members;
    let second = start(joining("second", &new, &members, dir.path())).await.unwrap();
    first.kv().put(put("a", "2")).await.unwrap();
    eventually("it follows at its new address", || second.mvcc().revision() == 3).await;
    second.shutdown().await;
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_learner_serves_only_its_status_and_what_may_be_stale() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(1).await;
    let first = cluster.members[0].as_ref().unwrap();
    first.kv().put(put("a", "1")).await.unwrap();
    let mut client = ClusterClient::new(dial(first));
    let url = free_url();
    let add = pb::MemberAddRequest { peer_ur_ls: vec![url.clone()], is_learner: true };
    let added = client.member_add(add).await.unwrap().into_inner();
    assert!(added.member.as_ref().unwrap().is_learner);
    let another = pb::MemberAddRequest { peer_ur_ls: vec![free_url()], is_learner: true };
    assert_eq!(error(client.member_add(another).await), ApiError::TooManyLearners);
    let id = added.member.unwrap().id;
    assert_eq!(error(client.member_promote(pb::MemberPromoteRequest { id }).await), ApiError::LearnerNotReady);

    let learner = start(joining("learner", &url, &added.members, dir.path())).await.unwrap();
    tokio::time::timeout(Duration::from_secs(20), learner.wait_until_ready()).await.expect("it gets ready");
    tokio::time::sleep(3 * AUTOPILOT_INTERVAL).await;
    assert_eq!((first.status().voters.len(), learner.mvcc().revision()), (1, 2), "it has the data, and no vote");
    let mut kv = KvClient::new(dial(&learner));
    assert_eq!(error(kv.range(get("a")).await), ApiError::NotSupportedForLearner);
    assert_eq!(error(kv.put(put("a", "2")).await), ApiError::NotSupportedForLearner);
    let stale = kv.range(pb::RangeRequest { serializable: true, ..get("a") }).await.unwrap().into_inner();
    assert_eq!(stale.kvs[0].value, "1");
    let status = MaintenanceClient::new(dial(&learner)).status(pb::StatusRequest {}).await.unwrap().into_inner();
    assert!(status.is_learner);
    let list = ClusterClient::new(dial(&learner)).member_list(pb::MemberListRequest::default()).await;
    assert_eq!(error(list), ApiError::NotSupportedForLearner);
    let mut maintenance = MaintenanceClient::new(dial(first));
    let target_id = learner.member_id();
    let moved = maintenance.move_leader(pb::MoveLeaderRequest { target_id }).await;
    assert_eq!(error(moved), ApiError::BadLeaderTransferee);

    let promoted = async {
        while client.member_promote(pb::MemberPromoteRequest { id }).await.is_err() {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(10), promoted).await.expect("it comes to be in sync");
    assert_eq!(error(client.member_promote(pb::MemberPromoteRequest { id }).await), ApiError::MemberNotLearner);
    eventually("it serves all", || !learner.status().is_learner).await;
    assert_eq!(kv.range(get("a")).await.unwrap().into_inner().kvs[0].value, "1");
    learner.shutdown().await;
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn downgrades_are_answered_as_etcd_does() {
    use pb::downgrade_request::DowngradeAction::{Cancel, Enable, Validate};
    let cluster = Cluster::start(1).await;
    let mut client = MaintenanceClient::new(dial(cluster.members[0].as_ref().unwrap()));
    let mut ask = async |action: pb::downgrade_request::DowngradeAction, version: &str| {
        let request = pb::DowngradeRequest { action: action.into(), version: version.to_owned() };
        error(client.downgrade(request).await)
    };
    assert_eq!(ask(Validate, "three").await, ApiError::WrongDowngradeFormat);
    assert_eq!(ask(Validate, "3.4").await, ApiError::InvalidDowngradeTarget);
    assert_eq!(ask(Enable, "3.6.0").await, ApiError::InvalidDowngradeTarget);
    let cancel = pb::DowngradeRequest { action: Cancel.into(), ..Default::default() };
    assert_eq!(client.downgrade(cancel).await.unwrap().into_inner().version, "3.7");
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_folder_is_of_one_process_and_one_member() {
    let dir = tempfile::tempdir().unwrap();
    let initial = InitialMember::parse_list(&format!("a={}", free_url())).unwrap();
    let config = StoreConfig::new("a", initial.clone(), dir.path().join("a"));
    let running = start(config.clone()).await.unwrap();
    let engine = MemEngine::open(Env::os(), dir.path().join("other engine"), MemOptions::default()).unwrap();
    let mut same_folder = config.clone();
    same_folder.listen_peer = "127.0.0.1:0".into();
    let second = StoreServer::start(Env::os(), same_folder, Arc::new(engine)).await.map(|_| ()).unwrap_err();
    assert!(second.to_string().contains("another process uses the data"), "{second}");
    let ids = (running.cluster_id(), running.member_id());
    running.shutdown().await;
    // As with etcd, data knows better than flags.
    let mut renamed = config.clone();
    renamed.cluster_token = "another".into();
    let same = start(renamed).await.unwrap();
    assert_eq!((same.cluster_id(), same.member_id()), ids);
    same.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_founder_that_has_lost_its_machine_founds_nothing_beside_its_cluster() {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start(3).await;
    cluster.members[1].as_ref().unwrap().kv().put(put("a", "1")).await.unwrap();
    let old_id = cluster.members[0].as_ref().unwrap().cluster_id();
    cluster.stop(0).await;
    let alone =
        |folder: &str| StoreConfig::new("m0", cluster.config(0).initial_cluster[..1].to_vec(), dir.path().join(folder));

    let witnesses = vec![cluster.config(1).listen_peer.clone(), cluster.config(2).listen_peer.clone()];
    let refused = start(StoreConfig { witnesses, ..alone("first") }).await.unwrap();
    let why = tokio::time::timeout(Duration::from_secs(20), refused.ended()).await.expect("it is refused");
    assert!(why.contains(&format!("a second cluster in addition to cluster {old_id:x}")), "{why}");
    assert_eq!(refused.status().last_index, 0);
    refused.shutdown().await;

    // Where nobody can warn it, the same flags never make the same cluster twice.
    let mut ids = Vec::new();
    for folder in ["second", "third"] {
        let founded = start(alone(folder)).await.unwrap();
        ids.push(founded.cluster_id());
        founded.shutdown().await;
    }
    assert_ne!(ids[0], ids[1]);
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_master_that_returns_to_the_original_of_its_folder_waits_for_the_others() {
    let mut cluster =
        Cluster::start_with(3, |config| config.member_record = Some(config.data_dir.with_extension("member"))).await;
    let (env, dir) = (Env::os(), cluster.config(0).data_dir.clone());
    let (disk, record, original) = (env.disk(), dir.with_extension("member"), dir.with_extension("original"));
    eventually("the membership is recorded", || disk.exists(&record)).await;
    cluster.stop(0).await;
    let before = disk.read(&record).unwrap();
    disk.rename(&dir, &original).unwrap();
    disk.create_dir_all(&dir.join("wal")).unwrap();
    for file in disk.list(&original.join("wal")).unwrap().into_iter().chain([original.join("member")]) {
        disk.write_atomically(&dir.join(file.strip_prefix(&original).unwrap()), &disk.read(&file).unwrap()).unwrap();
    }
    cluster.restart(0).await;
    eventually("the copy is recorded", || disk.read(&record).unwrap() != before).await;

    cluster.stop(0).await;
    cluster.stop(1).await;
    disk.remove_dir_all(&dir).unwrap();
    disk.rename(&original, &dir).unwrap();
    cluster.restart(0).await;
    let third = cluster.members[2].as_ref().unwrap().kv();
    let written = tokio::time::timeout(Duration::from_secs(3), third.put(put("a", "1"))).await;
    assert!(!matches!(written, Ok(Ok(_))), "the old folder is part of a quorum");
    cluster.stop_all().await;
}
