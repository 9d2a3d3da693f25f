use keelstone_env::{ChannelOptions, Env, channel};
use keelstone_etcd_api::{
    ApiError,
    pb::{self, maintenance_client::MaintenanceClient},
};
use keelstone_store_server::constants::SNAPSHOTS_MAX;

use super::{
    client::{Client, fails, get, put, said},
    holds, rows, same,
};

async fn alarm(client: &Client, action: i32, alarm: i32) -> Result<Vec<pb::AlarmMember>, String> {
    let request = pb::AlarmRequest { action, member_id: 0, alarm };
    Ok(said(client.maintenance().alarm(request).await)?.alarms)
}

rows! {
    "Status: version, sizes, leader, indexes, storage version, quota, downgrade" => |client| {
        let status = said(client.maintenance().status(pb::StatusRequest {}).await)?;
        let version: Vec<u64> = status.version.split('.').filter_map(|part| part.parse().ok()).collect();
        // A kube-apiserver asks for progress only from versions that answer it rightly.
        holds!(version.len() == 3 && version >= vec![3, 7, 4], status.version);
        holds!(status.leader != 0 && status.raft_term > 0 && status.raft_index > 0, status);
        holds!(status.raft_applied_index > 0 && status.db_size > 0 && status.db_size_quota > 0, status);
        holds!(!status.storage_version.is_empty() && status.downgrade_info.is_some() && !status.is_learner, status);
        Ok(())
    }
    "Alarm: GET, ACTIVATE, DEACTIVATE; NOSPACE refuses writes and is shown" => |client| {
        same!(alarm(&client, 0, 0).await?.len(), 0);
        let member = said(client.maintenance().status(pb::StatusRequest {}).await)?.leader;
        let activate = pb::AlarmRequest { action: 1, member_id: member, alarm: 1 };
        said(client.maintenance().alarm(activate).await)?;
        same!(alarm(&client, 0, 1).await?.len(), 1);
        let refused = client.kv().put(put("m1", "x")).await;
        let status = said(client.maintenance().status(pb::StatusRequest {}).await)?;
        let deactivate = pb::AlarmRequest { action: 2, member_id: member, alarm: 1 };
        said(client.maintenance().alarm(deactivate).await)?;
        same!(alarm(&client, 0, 0).await?.len(), 0);
        holds!(status.errors.iter().any(|error| error.contains("NOSPACE")), status.errors);
        fails(refused, ApiError::NoSpace)?;
        client.put("m1", "x").await.map(drop)
    }
    "Alarm: CORRUPT of the whole cluster refuses everything but its end" => |client| {
        let corrupt = |action| pb::AlarmRequest { action, member_id: 0, alarm: 2 };
        said(client.maintenance().alarm(corrupt(1)).await)?;
        let refused = (client.kv().range(get("m1")).await, client.kv().put(put("m1", "x")).await);
        said(client.maintenance().alarm(corrupt(2)).await)?;
        fails(refused.0, ApiError::Corrupt)?;
        fails(refused.1, ApiError::Corrupt)?;
        client.put("m1", "x").await.map(drop)
    }
    "Defragment answers and loses nothing" => |client| {
        client.put("m2", "x").await?;
        said(client.maintenance().defragment(pb::DefragmentRequest {}).await)?;
        same!(client.get("m2").await?.count, 1);
        Ok(())
    }
    "Hash" => |client| {
        said(client.maintenance().hash(pb::HashRequest {}).await).map(drop)
    }
    "HashKV: equal on all members at one revision; with hash_revision" => |client| {
        let revision = client.put("m3", "x").await?;
        let mut hashes = Vec::new();
        for endpoint in &client.endpoints {
            let channel = channel(&Env::os(), endpoint, ChannelOptions::default()).unwrap();
            // Reading there first, so that it has applied the write.
            Client { channel: channel.clone(), ..client.clone() }.get("m3").await?;
            let answer = said(MaintenanceClient::new(channel).hash_kv(pb::HashKvRequest { revision }).await)?;
            same!(answer.hash_revision, revision);
            hashes.push((answer.hash, answer.compact_revision));
        }
        hashes.dedup();
        same!(hashes.len(), 1);
        Ok(())
    }
    "HashKV: a future and a compacted revision" => |client| {
        let revision = client.put("m4", "x").await?;
        let future = pb::HashKvRequest { revision: revision + 1_000_000 };
        fails(client.maintenance().hash_kv(future).await, ApiError::FutureRevision)?;
        said(client.kv().compact(pb::CompactionRequest { revision, physical: true }).await)?;
        let compacted = pb::HashKvRequest { revision: revision - 1 };
        fails(client.maintenance().hash_kv(compacted).await, ApiError::Compacted)
    }
    "Snapshot: chunks with what remains, and a checksum at the end" => |client| {
        let mut stream = said(client.maintenance().snapshot(pb::SnapshotRequest {}).await)?;
        let (mut bytes, mut remaining) = (0, 1);
        while let Some(chunk) = stream.message().await.map_err(|status| said::<()>(Err(status)).unwrap_err())? {
            bytes += chunk.blob.len();
            remaining = chunk.remaining_bytes;
        }
        holds!(bytes > 32 && remaining == 0, bytes, remaining);
        Ok(())
    }
    "Snapshot: so many at one time, the next one is refused" => |client| {
        // Too narrow for any of them to end.
        let options = ChannelOptions { stream_window_bytes: 1_024, ..ChannelOptions::default() };
        let channel = channel(&Env::os(), client.endpoint(), options).unwrap();
        let snapshot = || async { MaintenanceClient::new(channel.clone()).snapshot(pb::SnapshotRequest {}).await };
        let mut open = Vec::new();
        for _ in 0..SNAPSHOTS_MAX {
            open.push(said(snapshot().await)?);
        }
        fails(snapshot().await, ApiError::TooManyRequests)
    }
    "MoveLeader: to a voter alone; to itself is nothing" => |client| {
        let mut leader = MaintenanceClient::new(client.leader.clone());
        let target_id = said(leader.status(pb::StatusRequest {}).await)?.leader;
        fails(leader.move_leader(pb::MoveLeaderRequest { target_id: 5 }).await, ApiError::BadLeaderTransferee)?;
        said(leader.move_leader(pb::MoveLeaderRequest { target_id }).await).map(drop)
    }
    "MoveLeader: hands leadership to another member, and is refused by who does not lead" => |client| {
        if client.members == 1 {
            return Ok(());
        }
        let mut leader = MaintenanceClient::new(client.leader.clone());
        let old = said(leader.status(pb::StatusRequest {}).await)?.leader;
        let members = said(client.cluster().member_list(pb::MemberListRequest::default()).await)?.members;
        let target_id = members.iter().map(|member| member.id).find(|id| *id != old).unwrap_or_default();
        said(leader.move_leader(pb::MoveLeaderRequest { target_id }).await)?;
        same!(said(leader.status(pb::StatusRequest {}).await)?.leader, target_id);
        fails(leader.move_leader(pb::MoveLeaderRequest { target_id: old }).await, ApiError::NotLeader)
    }
    "Downgrade: VALIDATE of the version below; others are refused" => |client| {
        let validate = |version: &str| pb::DowngradeRequest { action: 0, version: version.into() };
        let answer = said(client.maintenance().downgrade(validate("3.6.0")).await)?;
        same!(answer.version, "3.7");
        fails(client.maintenance().downgrade(validate("3.2.0")).await, ApiError::InvalidDowngradeTarget)?;
        fails(client.maintenance().downgrade(validate("x")).await, ApiError::WrongDowngradeFormat)
    }
    "Downgrade: CANCEL succeeds, also without one going on" => |client| {
        let cancel = pb::DowngradeRequest { action: 2, ..Default::default() };
        same!(said(client.maintenance().downgrade(cancel).await)?.version, "3.7");
        Ok(())
    }
}
