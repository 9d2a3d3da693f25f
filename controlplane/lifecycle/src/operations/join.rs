use serde::de::DeserializeOwned;

use super::{
    installation::{Wanted, check_cluster, has_data, keys_of, known, move_master, set_master_aside},
    wait::{self, peer_url, retry},
};
use crate::{
    Error, Host, Identity, Role,
    master::MasterKeys,
    new_secret,
    pki::{Authority, Pki},
    plan::Machine,
    protocol::{Call, Welcome, call},
    record::{Record, Settings, keys::ca_hashes, store::Seal},
    refuse,
    worker::WorkerKeys,
};

const COMMAND: &str = "join";

/// A line that `keelstone token` has printed.
#[derive(Clone, Debug)]
pub struct JoinRequest {
    /// The address or name of a master, or the virtual IP.
    host: String,
    role: Role,
    token: String,
    ca_hash: String,
}

impl JoinRequest {
    pub fn new(host: &str, role: Role, token: &str, ca_hash: &str) -> Self {
        Self { host: host.to_owned(), role, token: token.trim().to_owned(), ca_hash: ca_hash.trim().to_owned() }
    }
}

impl std::fmt::Display for JoinRequest {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { host, role, token, ca_hash } = self;
        let flag = if *role == Role::Master { " --master" } else { "" };
        write!(formatter, "keelstone join {host}{flag} --token {token} --ca-hash {ca_hash}")
    }
}

/// Makes this machine a master or a worker. A machine of the same cluster may join again: with another address, after its
/// removal, or after a restore. A worker then keeps its data. Returns the machine and the cluster's settings.
pub async fn join(host: &dyn Host, wanted: &Wanted, request: &JoinRequest) -> Result<(Machine, Settings), Error> {
    let (env, role) = (host.env(), request.role);
    let known = known(host, role)?;
    let machine = wanted.machine(host, known.as_ref())?;
    let cluster = Cluster::verified(host, request).await?;
    check_cluster(host, role, &cluster.ca)?;
    let member = match &known {
        Some(known) if cluster.has(known).await? => Some(known),
        _ => None,
    };
    if let Some(member) = member {
        let name = &member.machine.name;
        if *name != machine.name {
            return Err(Error::Usage(format!(
                "this machine is the {role} {name}: to rename it, first run `keelstone remove {name}` on a master"
            )));
        }
        if role == Role::Master
            && has_data(env)?
            && (member.machine != machine || MasterKeys::installed(env)?.has_moved())
        {
            let keys = move_master(host, member, machine).await?;
            return Ok((keys.machine, keys.record.settings));
        }
    }
    let is_unchanged = member.is_some_and(|member| member.machine == machine);
    let who = match known.clone() {
        Some(known) if is_unchanged => known,
        // The old secret proves which worker moves. The new one shuts out earlier copies of its disk.
        Some(known) if role == Role::Worker => {
            let next_secret = known.next_secret.clone().or_else(|| Some(new_secret(env.random())));
            Identity { machine, next_secret, ..known }
        }
        _ => Identity::new(machine, role, COMMAND, env.random()),
    };
    let token = Some(request.token.clone());
    let settings: Settings = cluster.call(&Call::Check { who: who.clone(), token: token.clone() }).await?;
    host.check(&settings, &who, Some(&cluster.ca)).await?;
    if !is_unchanged {
        match (&known, role) {
            (None, _) => {}
            (Some(_), Role::Master) => set_master_aside(host)?,
            (Some(_), Role::Worker) => host.stop(role)?,
        }
        // Before the masters hear of the machine, so that a repetition is known to be the same one.
        who.write(&Pki::create(env, &role.pki_dir())?)?;
    }
    let Welcome { settings, keys } = cluster.call(&Call::Join { who: who.clone(), token }).await?;
    if role == Role::Master {
        let keys = master_keys(host, &who, keys).await?;
        host.install(&settings, &who)?;
        host.start(role)?;
        wait::for_master(host, &keys).await?;
    } else {
        let worker = WorkerKeys::new(keys_of(host, role), who.clone());
        retry(host, || worker.sync(&request.host, &cluster.ca, 0, String::new())).await?;
        host.install(&settings, &who)?;
        host.start(role)?;
        wait::for_agent(host).await?;
    }
    Ok((who.machine, settings))
}

/// The join service of the cluster that a request names.
struct Cluster<'a> {
    host: &'a dyn Host,
    address: &'a str,
    ca: String,
}

impl<'a> Cluster<'a> {
    /// Finds the one of the cluster's CAs that has the request's hash.
    async fn verified(host: &'a dyn Host, request: &'a JoinRequest) -> Result<Self, Error> {
        let address = request.host.as_str();
        let bundle: String = retry(host, || call(host.env(), address, None, &Call::Authorities)).await?;
        match ca_hashes(&bundle).into_iter().find(|(own, _)| own.eq_ignore_ascii_case(&request.ca_hash)) {
            Some((_, ca)) => Ok(Self { host, address, ca }),
            None => refuse(format!(
                "the CA of {address} does not match --ca-hash: it is another cluster, or its certificates were \
                 rotated; `keelstone token` on a master prints a new join command"
            )),
        }
    }

    async fn call<T: DeserializeOwned>(&self, message: &Call) -> Result<T, Error> {
        retry(self.host, || call(self.host.env(), self.address, Some(&self.ca), message)).await
    }

    /// Whether the record has this machine. A master whose move was interrupted is still listed at its earlier address.
    async fn has(&self, known: &Identity) -> Result<bool, Error> {
        let installed =
            MasterKeys::installed(self.host.env()).ok().filter(|keys| known.role == Role::Master && keys.has_moved());
        let earlier = installed.and_then(|keys| keys.record.find(&known.machine.name)).map(|(machine, _)| machine);
        for machine in std::iter::once(known.machine.clone()).chain(earlier) {
            match self.call::<Settings>(&Call::Check { who: Identity { machine, ..known.clone() }, token: None }).await
            {
                Err(Error::Refused(_)) => {}
                answer => return answer.map(|_| true),
            }
        }
        Ok(false)
    }
}

/// Writes the keys of a master. One without data gets a place in the store: as a learner, until it has the data.
async fn master_keys(host: &dyn Host, who: &Identity, given: Option<(Record, String)>) -> Result<MasterKeys, Error> {
    let env = host.env();
    if !has_data(env)? {
        // After a reboot the service starts automatically, and may join meanwhile.
        host.stop(Role::Master)?;
    }
    if has_data(env)? {
        let mut keys = MasterKeys::installed(env)?;
        let trusted = keys.record.keys.bundle(Authority::Api);
        // The disk is from before a rotation, so the master cannot reach the others to learn of it.
        if let Some((record, _)) =
            given.filter(|(record, _)| !trusted.contains(&record.keys.signer(Authority::Api).certificate))
        {
            host.stop(Role::Master)?;
            keys.record = record;
            keys.write_files(env.unix_time_s())?;
        }
        return Ok(keys);
    }
    let Some((record, recovery_key)) = given else {
        return refuse(
            "this master has lost its data, and needs a valid token: `keelstone token --master` prints a new join \
             command",
        );
    };
    let keys = MasterKeys::create(env, &Role::Master.pki_dir(), who, Seal::new(recovery_key)?, record)?;
    add_member(host, &keys).await?;
    Ok(keys)
}

/// Gives a master without data a place in the store.
pub(super) async fn add_member(host: &dyn Host, keys: &MasterKeys) -> Result<(), Error> {
    let (name, url) = (&keys.machine.name, peer_url(&keys.machine));
    let members = keys.members(name)?;
    let refused = |error| {
        Error::Unavailable(format!(
            "the store cannot add a member now ({error}): if a master is lost or its join was interrupted, `keelstone \
             remove` it"
        ))
    };
    retry(host, || async { members.join(name, &url).await.map_err(refused) }).await
}
