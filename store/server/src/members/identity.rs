//! Ids of the cluster and its members, and the addresses in their URLs.

use std::{collections::BTreeMap, net::SocketAddr, time::Duration};

use keelstone_env::{
    ClientTls, Env,
    bug::{self, Bug},
};
use keelstone_raft::{DataOwner, MemberInfo, RaftError, discover, has_log};
use sha2::{Digest, Sha256};

use crate::{StoreConfig, StoreError, constants::JOIN_TIME_MAX};

/// A member's identity, and the members that it starts with.
pub(crate) struct Identity {
    pub cluster_id: u64,
    pub member_id: u64,
    pub members: BTreeMap<u64, MemberInfo>,
    /// Whether it is one of the first members, which form the cluster.
    pub forms: bool,
}

/// Derives the ids as etcd does: a member's from its peer URL and the cluster's token, the cluster's from its
/// first members' ids. (etcd hashes with SHA-1; only that every member derives the same ids matters.)
pub(crate) fn derive(config: &StoreConfig) -> Result<Identity, StoreError> {
    let mut members = BTreeMap::new();
    let mut own = None;
    for member in &config.initial_cluster {
        let Some(peer_address) = host_port(&member.peer_url) else {
            return Err(StoreError::Config(format!("peer URL {:?} is not http(s)://host:port", member.peer_url)));
        };
        let id = first_u64(&[member.peer_url.as_bytes(), config.cluster_token.as_bytes()]);
        if member.name == config.name {
            own = Some(id);
        }
        let info = MemberInfo {
            name: member.name.clone(),
            peer_address,
            peer_urls: vec![member.peer_url.clone()],
            ..MemberInfo::default()
        };
        if members.insert(id, info).is_some() {
            return Err(StoreError::Config(format!("peer URL {:?} is given twice", member.peer_url)));
        }
    }
    let Some(member_id) = own else {
        return Err(StoreError::Config(format!("member {:?} is not in the initial cluster", config.name)));
    };
    let ids: Vec<[u8; 8]> = members.keys().map(|id| id.to_be_bytes()).collect();
    let parts: Vec<&[u8]> = ids.iter().map(|id| &id[..]).collect();
    Ok(Identity { cluster_id: first_u64(&parts), member_id, members, forms: true })
}

/// The member's identity: from its data folder if that has a log; else, in a new cluster, from its configuration, or, in a running one,
/// from the other members.
pub(crate) async fn resolve(env: &Env, config: &StoreConfig) -> Result<Identity, StoreError> {
    let (disk, dir) = (env.clone(), config.data_dir.clone());
    let read = move || Ok::<_, RaftError>((has_log(&disk, &dir)?, DataOwner::read(&disk, &dir)?));
    match env.offload(read).await? {
        // A file that a refused start has left, or that has outlived the log, gives nobody the right to vote.
        (has_log, Some(owner)) if has_log || bug::planted(Bug::EmptyLogVotes) => of_data(config, &owner),
        // Older releases did not always write that file.
        (true, _) if config.bootstrap => derive(config),
        (false, _) if config.bootstrap => found(env, config),
        _ => join(env, config).await,
    }
}

/// The identity of a founder. A founder that is alone needs to agree with nobody, so its cluster gets a random id: if the
/// same flags found a cluster again, the members of the first one do not take it for theirs.
fn found(env: &Env, config: &StoreConfig) -> Result<Identity, StoreError> {
    let mut identity = derive(config)?;
    if identity.members.len() == 1 && !bug::planted(Bug::FoundsAgain) {
        identity.cluster_id = env.random().next_u64().max(1);
    }
    Ok(identity)
}

/// The id of a cluster that is restored from a state with `state_hash`. It differs from the id of the old cluster, whose
/// members must not reach the new ones, and from that of members which were restored from another backup.
pub(crate) fn restored_cluster_id(derived: &Identity, revision: i64, state_hash: u64) -> u64 {
    first_u64(&[&derived.cluster_id.to_be_bytes(), &revision.to_be_bytes(), &state_hash.to_be_bytes()])
}

/// How long a founder that is alone listens for members that it has forgotten: within two election time-outs their leader
/// or a candidate calls. On a loopback address, where tests start thousands of stores, no other machine can.
pub(crate) fn founding_delay(config: &StoreConfig) -> Duration {
    let is_local = |address: String| {
        address.starts_with("localhost:") || address.parse::<SocketAddr>().is_ok_and(|at| at.ip().is_loopback())
    };
    match config.initial_cluster.iter().filter_map(|member| host_port(&member.peer_url)).all(is_local) {
        true => Duration::ZERO,
        false => 2 * config.timing.election_timeout(),
    }
}

/// The identity of a member that has data. As with etcd, the flags of its first start do not matter then: the member
/// may have been added later, and its peer URL may have changed. But the folder of another first member is a mistake.
fn of_data(config: &StoreConfig, owner: &DataOwner) -> Result<Identity, StoreError> {
    let (cluster_id, member_id) = (owner.cluster_id, owner.member_id);
    let derived = if config.bootstrap { derive(config).ok() } else { None };
    match derived {
        // It may have stopped before the cluster was formed.
        Some(derived) if derived.member_id == member_id => Ok(Identity { cluster_id, ..derived }),
        Some(derived) if derived.cluster_id == cluster_id && derived.members.contains_key(&member_id) => {
            Err(StoreError::Config(format!(
                "{} holds the data of member {member_id:x} of cluster {cluster_id:x}, the flags are for member {:x}",
                config.data_dir.display(),
                derived.member_id
            )))
        }
        _ => {
            let (member, cluster) = (format!("{member_id:x}"), format!("{cluster_id:x}"));
            tracing::info!(member, cluster, "using the member identity from the data directory");
            Ok(Identity { cluster_id, member_id, members: BTreeMap::new(), forms: false })
        }
    }
}

/// Asks a running cluster for the member's identity.
async fn join(env: &Env, config: &StoreConfig) -> Result<Identity, StoreError> {
    let (own, others): (Vec<_>, Vec<_>) = config.initial_cluster.iter().partition(|member| member.name == config.name);
    let own_urls: Vec<String> = own.iter().map(|member| member.peer_url.clone()).collect();
    if own_urls.is_empty() {
        return Err(StoreError::Config(format!("member {:?} is not in the initial cluster", config.name)));
    }
    let mut addresses: Vec<String> = others.iter().filter_map(|member| host_port(&member.peer_url)).collect();
    let more: Vec<String> = config.witnesses.iter().filter(|witness| !addresses.contains(witness)).cloned().collect();
    addresses.extend(more);
    let tls = config.peer_tls.as_ref().map(|tls| ClientTls { alpn: vec!["h2".into()], ..tls.client.clone() });
    let tls = tls.as_ref().map(|tls| (tls, config.calling_tls_files()));
    let found = discover(env, tls, &addresses, &own_urls, JOIN_TIME_MAX).await?;
    Ok(Identity { cluster_id: found.cluster_id, member_id: found.member_id, members: found.members, forms: false })
}

/// `host:port` of a peer URL, which has no path. With `unix://` or `unixs://` that is the name of a socket.
pub(crate) fn host_port(url: &str) -> Option<String> {
    let uri: http::Uri = url.parse().ok()?;
    if !matches!(uri.scheme_str(), Some("http" | "https" | "unix" | "unixs")) || !matches!(uri.path(), "" | "/") {
        return None;
    }
    uri.port_u16()?;
    Some(uri.authority()?.as_str().to_owned())
}

fn first_u64(parts: &[&[u8]]) -> u64 {
    let mut hash = Sha256::new();
    for part in parts {
        hash.update(part);
    }
    let digest = hash.finalize();
    let mut bytes = [0; 8];
    bytes.copy_from_slice(&digest[..8]);
    // 0 means "no member" on the wire.
    u64::from_be_bytes(bytes).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::InitialMember;

    fn config(name: &str, cluster: &str) -> StoreConfig {
        StoreConfig::new(name, InitialMember::parse_list(cluster).unwrap(), "/nowhere")
    }

    #[test]
    fn every_member_derives_the_same_ids() {
        let a = derive(&config("a", "a=http://h1:2380,b=http://h2:2380")).unwrap();
        let b = derive(&config("b", "b=http://h2:2380,a=http://h1:2380")).unwrap();
        assert_eq!((a.cluster_id, &a.members), (b.cluster_id, &b.members));
        assert_ne!(a.member_id, b.member_id);
        let mut other = config("a", "a=http://h1:2380,b=http://h2:2380");
        other.cluster_token = "other".into();
        assert_ne!(derive(&other).unwrap().cluster_id, a.cluster_id);
    }

    #[tokio::test]
    async fn the_folder_knows_who_it_is_whatever_the_flags_say() {
        let (env, dir) = (Env::os(), tempfile::tempdir().unwrap());
        let mut config = config("a", "a=http://h1:2380,b=http://h2:2380");
        config.data_dir = dir.path().to_owned();
        let first = resolve(&env, &config).await.unwrap();
        assert!(first.forms);
        let (cluster_id, member_id) = (first.cluster_id, first.member_id);
        DataOwner::new(cluster_id, 5).write(&env, dir.path()).unwrap();
        assert_eq!(resolve(&env, &config).await.unwrap().member_id, member_id, "without a log the file says nothing");
        keelstone_raft::seed_log(&env, dir.path(), member_id, first.members.clone()).await.unwrap();
        DataOwner::new(cluster_id, member_id).write(&env, dir.path()).unwrap();
        assert!(resolve(&env, &config).await.unwrap().forms, "it may have stopped before there was a cluster");
        // Since then it has moved, or the flags have another token.
        let mut moved = config.clone();
        moved.initial_cluster[0].peer_url = "http://h3:2380".into();
        let mut renamed = config.clone();
        renamed.cluster_token = "another".into();
        let nowhere = StoreConfig { initial_cluster: Vec::new(), ..config.clone() };
        for changed in [moved, renamed, nowhere] {
            let found = resolve(&env, &changed).await.unwrap();
            assert_eq!((found.cluster_id, found.member_id, found.forms), (cluster_id, member_id, false));
        }
        // The member was added later: it resolves alike with the flags of the first start and with the flags for
        // joining.
        DataOwner::new(cluster_id, 5).write(&env, dir.path()).unwrap();
        for bootstrap in [true, false] {
            config.bootstrap = bootstrap;
            let joined = resolve(&env, &config).await.unwrap();
            assert_eq!((joined.cluster_id, joined.member_id, joined.forms), (cluster_id, 5, false));
        }
        config.bootstrap = true;
        let another = *first.members.keys().find(|id| **id != member_id).unwrap();
        DataOwner::new(cluster_id, another).write(&env, dir.path()).unwrap();
        let refused = resolve(&env, &config).await.err().unwrap().to_string();
        assert!(refused.contains(&format!("holds the data of member {another:x}")), "{refused}");
    }

    #[test]
    fn wrong_clusters_are_refused() {
        assert!(derive(&config("c", "a=http://h1:2380")).is_err());
        assert!(derive(&config("a", "a=h1:2380")).is_err());
        assert!(derive(&config("a", "a=http://h1")).is_err());
        assert!(derive(&config("a", "a=http://h1:1,b=http://h1:1")).is_err());
    }
}
