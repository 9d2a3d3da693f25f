//! What a start finds out from the disk alone: whose folder this is, and whether its log can be trusted.

use keelstone_env::{
    Env,
    bug::{self, Bug},
};
use keelstone_mvcc::Mvcc;
use keelstone_wal::Wal;

use crate::{MemberInfo, RaftConfig, RaftError, members::data_dir::DataOwner, types::StoredMembership};

/// Makes the folder that of the member in `config`, and returns its owner. The folder is locked and its log is open. Blocks.
///
/// # Errors
/// If the folder is another member's, or this member has lost its log.
pub(crate) fn take(env: &Env, config: &RaftConfig, wal: &Wal, mvcc: &Mvcc) -> Result<DataOwner, RaftError> {
    let log_birth_ns = env.disk().birth_time_ns(&config.wal_dir()).unwrap_or(0);
    let mut new = DataOwner::new(config.cluster_id, config.id).among(&config.members);
    new.log_birth_ns = log_birth_ns;
    if wal.state().is_blank() {
        check_first_start(env, config, mvcc)?;
        // A founder has a name and a vote before its first start. A member that was added has neither.
        new.catching_up = !config.bootstrap && config.members.get(&config.id).is_some_and(MemberInfo::has_started);
        new.write(env, &config.data_dir)?;
        return Ok(new);
    }
    let found = new.claim(env, &config.data_dir)?;
    let mut owner = found.clone();
    let record = config.member_record.as_ref().and_then(|path| DataOwner::read_file(env, path).ok().flatten());
    // The record also tells the original from the copy on which the member has gone on.
    let own_record = record.iter().filter(|last| (last.cluster_id, last.member_id) == (config.cluster_id, config.id));
    let mut known = own_record.chain([&found]).map(|known| known.log_birth_ns);
    let is_copy = log_birth_ns != 0 && known.any(|birth_ns| ![0, log_birth_ns].contains(&birth_ns));
    if is_copy && !bug::planted(Bug::OldFolderVotes) {
        tracing::warn!(
            dir = %config.data_dir.display(),
            "the data directory is a copy and may be out of date: this member will not vote until it has compared its \
             log with the others'"
        );
        owner.catching_up = true;
    }
    owner.log_birth_ns = log_birth_ns;
    if let Some(old) = record.as_ref().filter(|_| found.old_members().is_some()) {
        owner.succeed(old);
    }
    if owner != found {
        // The next start finds the same again, so a full disk need not stop this one.
        if let Err(error) = owner.write(env, &config.data_dir) {
            tracing::warn!(%error, "the file `member` could not be brought up to date");
        }
    }
    Ok(owner)
}

/// Refuses a blank log if the disk shows that this member has had another.
fn check_first_start(env: &Env, config: &RaftConfig, mvcc: &Mvcc) -> Result<(), RaftError> {
    if !mvcc.applied().log_id.is_empty() {
        return Err(RaftError::Fatal(format!(
            "the log in {} is gone and the database is still there: put the log back, or empty the data directory and \
             replace this member (`keelstone store member replace`); `keelstone store export` saves what the \
             database has",
            config.wal_dir().display()
        )));
    }
    let founds = config.bootstrap && !bug::planted(Bug::FoundsAgain);
    match config.member_record.as_ref().filter(|path| founds && env.disk().exists(path)) {
        None => Ok(()),
        Some(record) => Err(RaftError::Fatal(format!(
            "{} has been a member of a cluster and its data in {} is gone: replace it (`keelstone machines --replace` \
             or `keelstone store member replace`), or restore a backup. To create a new, empty cluster, remove {}",
            config.name,
            config.data_dir.display(),
            record.display()
        ))),
    }
}

/// Refuses the folder of another member, by the names in its own list of `members`. A member may change its name, but not
/// for another's; and a master that is one of several needs a folder that was restored for it.
///
/// # Errors
/// Says whose folder it is.
pub(crate) fn check_name(config: &RaftConfig, owner: &DataOwner, members: &StoredMembership) -> Result<(), RaftError> {
    let own = members.membership().get_node(&config.id).map_or("", |info| &info.name);
    if own.is_empty() || own == config.name {
        return Ok(());
    }
    let is_taken = members.nodes().any(|(_, info)| info.name == config.name);
    let (dir, name) = (config.data_dir.display(), &config.name);
    match owner.old_members().is_some() {
        true if is_taken || config.witnesses.len() > 1 => Err(RaftError::Fatal(format!(
            "{dir} was restored or recovered for the member {own}, not for {name}: restore it with --name {name} and with all \
             members in --initial-cluster"
        ))),
        false if is_taken => Err(RaftError::Fatal(format!(
            "{dir} holds the data of {own}, not of {name}: put the data directory of {name} back, or empty it and \
             replace {name}"
        ))),
        _ => Ok(()),
    }
}
