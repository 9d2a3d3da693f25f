//! How the commands on a master reach their cluster.

use std::sync::Arc;

use keelstone_client::{Client, TcpOptions};
use keelstone_env::{ClientTls, Env};
use keelstone_store_client::{GrpcKv, GrpcKvOptions};
use keelstone_store_server::MemberAdmin;

use super::{master::MasterKeys, store::RecordStore};
use crate::{
    commands::PkiFolder,
    host::{self, Role},
    machines::plan::STORE_CLIENT_PORT,
    Failure,
};

impl MasterKeys {
    /// The keys of this machine's master.
    pub(super) fn installed() -> Result<Self, Failure> {
        host::require_root("it reads a master's keys")?;
        let missing = "run this command on a master that `keelstone init` or `keelstone join` has installed";
        Self::open(&Role::Master.pki_dir())?.ok_or_else(|| Failure::Usage(missing.into()))
    }

    /// The client addresses of the store's members but for one, this master's first.
    fn endpoints(&self, without: &str) -> Vec<String> {
        let mut masters = self.record.settings.plan.masters.clone();
        masters.retain(|master| master.name != without);
        masters.sort_by_key(|master| *master != self.machine);
        masters.iter().map(|master| master.at(STORE_CLIENT_PORT)).collect()
    }

    pub(super) fn tls(&self, user: &str, authority: &str) -> Result<ClientTls, Failure> {
        PkiFolder(self.pki.dir()).client(user, authority)
    }

    pub(super) fn store(&self) -> Result<RecordStore, Failure> {
        let tls = Some(self.tls("store-client", "store-ca")?);
        let kv = GrpcKv::new(&Env::os(), GrpcKvOptions { tls, ..GrpcKvOptions::new(self.endpoints("")) })?;
        Ok(RecordStore::new(Arc::new(kv), self.seal.clone(), self.record.clone()))
    }

    /// The store's membership, through all masters but the one that comes or goes.
    pub(super) fn members(&self, without: &str) -> Result<MemberAdmin, Failure> {
        Ok(MemberAdmin::new(&Env::os(), &self.endpoints(without), Some(&self.tls("store-client", "store-ca")?), None)?)
    }

    pub(super) fn api(&self) -> Result<Client, Failure> {
        Ok(Client::tcp(&Env::os(), TcpOptions::new(self.masters()).tls(self.tls("admin", "ca")?))?.named("keelstone"))
    }
}
