//! (3), (8) After the rest all masters lose their disks and are restored from a snapshot that is older than what clients
//! have seen, as docs/guides/backup.md says. No client sees an older state than before, and all comes to be as it
//! should.

use std::{path::Path, sync::Arc, time::Duration};

use keelstone_backup::{
    archive::{GrpcSource, GrpcSourceOptions},
    constants::EPOCH_REVISIONS,
    etcd::{self, Epoch, EtcdFile, ImportPlace},
};
use keelstone_checkers::{Violation, rewind::Newest};
use keelstone_client::{DynamicApi, ListOptions};
use keelstone_engine::{MemEngine, MemOptions};
use keelstone_env::Env;
use keelstone_mvcc::{Applied, Mvcc};
use keelstone_store_server::restore_member;
use tokio::time::Instant;

use super::{
    Scenario,
    master::client_tls,
    settle,
    workloads::{configs::config_map, web::api},
};
use crate::{constants::*, member};

const SNAPSHOT: &str = "/snapshot.db";
/// So many writes are lost: more than what happens by itself until a client can ask again.
const LOST_WRITES: u64 = 200;
const OUTAGE: Duration = Duration::from_secs(5);
/// The processes have ended after this.
const ENDED_AFTER: Duration = Duration::from_millis(100);
const RETRY_PAUSE: Duration = Duration::from_millis(20);
const CLIENT: &str = "a client that was there before the restore";

fn failed(error: impl std::fmt::Display) -> Violation {
    Violation::new("restore", error.to_string())
}

/// # Errors
/// An older state, one that does not settle, and whatever keeps the members from being restored.
pub async fn check(scenario: &Scenario) -> Result<(), Violation> {
    let endpoints = scenario.masters.iter().map(|name| format!("{name}:{STORE_CLIENT_PORT}")).collect();
    let options = GrpcSourceOptions { endpoints, tls: Some(client_tls("operator", &[])), token: None };
    let source = GrpcSource::new(&scenario.env, options).map_err(failed)?;
    etcd::save(&scenario.env, &source, Path::new(SNAPSHOT)).await.map_err(failed)?;
    let maps = api(&scenario.user(0), "", "configmaps");
    for number in 0..LOST_WRITES {
        maps.create(&config_map(&format!("lost-{number}"), 0, "")).await.map_err(failed)?;
    }
    let mut newest = Newest::default();
    newest.observe(CLIENT, version(&maps).await?)?;
    scenario.masters.iter().for_each(|master| scenario.shared.ask_outage(master, OUTAGE));
    tokio::time::sleep(ENDED_AFTER).await;
    scenario.members.begin_anew();
    for master in &scenario.masters {
        let revision = restore(scenario, master).await?;
        scenario.log.go_on_after(revision);
    }
    scenario.shared.saw("restored");
    newest.observe(CLIENT, version(&maps).await?)?;
    settle::settled(scenario).await
}

/// The resourceVersion of the newest state, as soon as somebody tells it.
async fn version(maps: &DynamicApi) -> Result<i64, Violation> {
    let end = Instant::now() + LIVENESS_TIME_MAX;
    loop {
        match maps.list(&ListOptions::default().fields("metadata.name=none")).await {
            Ok(list) => return list.resource_version.parse().map_err(failed),
            Err(error) if Instant::now() > end => return Err(failed(error)),
            Err(_) => tokio::time::sleep(RETRY_PAUSE).await,
        }
    }
}

/// Gives a master an empty disk and fills it; returns the revision that it begins with.
async fn restore(scenario: &Scenario, master: &str) -> Result<i64, Violation> {
    let host = &scenario.hosts[master];
    host.disk.replace();
    let env: Env = host.env();
    let engine = MemEngine::open(env.clone(), member::STATE, MemOptions::default()).map_err(failed)?;
    let config = member::config(master, &scenario.masters, &scenario.plan.knobs);
    let (disk, epoch) = (scenario.env.disk().clone(), Epoch { bump_revisions: EPOCH_REVISIONS, mark_compacted: true });
    let fill = move |mvcc: &Mvcc, applied: Applied| {
        let file = EtcdFile::open(&*disk, Path::new(SNAPSHOT), false)?;
        etcd::import(&file, mvcc, ImportPlace { applied, epoch })
    };
    restore_member(&env, &config, Arc::new(engine), fill).await.map_err(failed)
}
