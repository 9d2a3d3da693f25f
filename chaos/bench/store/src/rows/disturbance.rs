use std::{fmt, time::Duration};

use bytes::Bytes;
use futures::StreamExt;
use keelstone_etcd_api::pb;
use tokio::time::{Instant, sleep, sleep_until};

use super::calls::{get, key};
use crate::{
    Failure, Outcome,
    client::Connection,
    cluster::Cluster,
    constants::{GRANTED_PER_S_MIN, GRANTING_CLIENTS, LEADER_MOVE_INTERVAL, LEASE_LOOK_INTERVAL},
    plan::Plan,
};

const LEASED: &str = "leased/";
/// The key of the lease that ends last.
const LAST: &str = "leased/last";

/// The activity that goes on beside the puts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disturbance {
    Nothing,
    LeaderMoves,
    Snapshots,
    /// So many leases, each with a key, end within a second.
    LeasesEnd(u64),
    MemberJoins,
}

impl fmt::Display for Disturbance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Nothing => write!(f, "quiet"),
            Self::LeaderMoves => write!(f, "while leadership moves"),
            Self::Snapshots => write!(f, "while clients take snapshots"),
            Self::LeasesEnd(leases) => write!(f, "while {leases} leases end"),
            Self::MemberJoins => write!(f, "while a member joins and is removed"),
        }
    }
}

impl Disturbance {
    /// In their order: after the leases, logs no longer begin with the first entry, so that a member that joins is
    /// sent a snapshot.
    pub fn all(plan: &Plan) -> [Self; 5] {
        [Self::Nothing, Self::LeaderMoves, Self::Snapshots, Self::LeasesEnd(plan.leases), Self::MemberJoins]
    }

    /// Makes what it needs; returns when it is about to begin.
    pub async fn prepare(self, connections: &[Connection]) -> Outcome<()> {
        match self {
            Self::LeasesEnd(leases) => grant(connections, leases).await,
            _ => Ok(()),
        }
    }

    /// Goes on for `length`, and ends what it has begun by then. Leases take the time that they take.
    pub async fn run(self, cluster: &mut Cluster, length: Duration) {
        let end = Instant::now() + length;
        while Instant::now() < end {
            let done = match self {
                Self::Nothing => return sleep_until(end).await,
                Self::LeaderMoves => {
                    sleep(LEADER_MOVE_INTERVAL).await;
                    move_leader(cluster).await
                }
                Self::Snapshots => take_snapshot(cluster).await,
                Self::LeasesEnd(_) => last_lease_ends(cluster).await,
                Self::MemberJoins => join_and_leave(cluster).await,
            };
            match done {
                Ok(()) if matches!(self, Self::LeasesEnd(_)) => return,
                Ok(()) => {}
                Err(failure) => {
                    eprintln!("{self}: {}: {failure}", cluster.system.name);
                    sleep(LEADER_MOVE_INTERVAL).await;
                }
            }
        }
    }
}

async fn move_leader(cluster: &Cluster) -> Outcome<()> {
    let leader = cluster.leader().await?;
    let target = open_connection(cluster, (leader + 1) % cluster.members.len()).await?;
    let status = target.maintenance().status(pb::StatusRequest {}).await?.into_inner();
    let target_id = status.header.map_or(0, |header| header.member_id);
    let leader = open_connection(cluster, leader).await?;
    Ok(leader.maintenance().move_leader(pb::MoveLeaderRequest { target_id }).await.map(drop)?)
}

async fn take_snapshot(cluster: &Cluster) -> Outcome<()> {
    let connection = open_connection(cluster, 0).await?;
    let mut parts = connection.maintenance().snapshot(pb::SnapshotRequest {}).await?.into_inner();
    while let Some(part) = parts.next().await {
        part?;
    }
    Ok(())
}

async fn open_connection(cluster: &Cluster, member: usize) -> Outcome<Connection> {
    let opened = Connection::open(cluster.members[member].port).await;
    opened.map_err(|error| Failure::Failed(format!("connecting to a member: {error}")))
}

/// Grants leases from many clients; returns when they are about to end.
async fn grant(connections: &[Connection], leases: u64) -> Outcome<()> {
    let end = Instant::now() + Duration::from_secs(leases / GRANTED_PER_S_MIN);
    let clients = (0..GRANTING_CLIENTS).map(|client| async move {
        let connection = &connections[client as usize % connections.len()];
        for n in (client..leases).step_by(GRANTING_CLIENTS as usize) {
            lease_key(connection, key(LEASED, n), end).await?;
        }
        Ok::<(), Failure>(())
    });
    futures::future::try_join_all(clients).await?;
    if Instant::now() > end {
        return Err(Failure::Failed(format!("granting {leases} leases took too long")));
    }
    lease_key(&connections[0], LAST.into(), end + Duration::from_secs(1)).await?;
    sleep_until(end).await;
    Ok(())
}

/// Puts a key whose lease ends within a second after `end`.
async fn lease_key(connection: &Connection, key: Bytes, end: Instant) -> Outcome<()> {
    let ttl = end.duration_since(Instant::now()).as_secs() as i64 + 1;
    let lease = connection.lease().lease_grant(pb::LeaseGrantRequest { ttl, id: 0 }).await?.into_inner().id;
    let request = pb::PutRequest { key, lease, ..Default::default() };
    Ok(connection.kv().put(request).await.map(drop)?)
}

async fn last_lease_ends(cluster: &Cluster) -> Outcome<()> {
    let connection = open_connection(cluster, 0).await?;
    while get(&connection, LAST.into(), true).await? != 0 {
        sleep(LEASE_LOOK_INTERVAL).await;
    }
    Ok(())
}

async fn join_and_leave(cluster: &mut Cluster) -> Outcome<()> {
    let id = cluster.add().await?;
    cluster.remove_last(id).await
}
