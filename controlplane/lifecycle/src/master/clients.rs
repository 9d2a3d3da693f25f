//! How the commands on a master reach their cluster.

use std::sync::Arc;

use keelstone_client::{Client, TcpOptions};
use keelstone_store_client::{GrpcKv, GrpcKvOptions};
use keelstone_store_server::MemberAdmin;

use super::MasterKeys;
use crate::{Error, plan::STORE_CLIENT_PORT, record::store::RecordStore};

impl MasterKeys {
    /// The client addresses of the store's members but for one, this master's first.
    fn endpoints(&self, without: &str) -> Vec<String> {
        let others = self.record.settings.plan.masters.iter().filter(|master| master.name != self.machine.name);
        let all = std::iter::once(&self.machine).chain(others);
        all.filter(|master| master.name != without).map(|master| master.at(STORE_CLIENT_PORT)).collect()
    }

    pub(crate) fn store(&self) -> Result<RecordStore, Error> {
        let (env, tls) = (self.pki.env(), Some(self.pki.client("store-client", "store-ca")?));
        let kv =
            GrpcKv::new(env, GrpcKvOptions { tls, ..GrpcKvOptions::new(self.endpoints("")) }).map_err(Error::of)?;
        Ok(RecordStore::new(env, Arc::new(kv), self.seal.clone(), self.record.clone()))
    }

    /// The store's membership, through all masters but the one that comes or goes.
    pub(crate) fn members(&self, without: &str) -> Result<MemberAdmin, Error> {
        let tls = self.pki.client("store-client", "store-ca")?;
        MemberAdmin::new(self.pki.env(), &self.endpoints(without), Some(&tls), None).map_err(Error::of)
    }

    pub(crate) fn api(&self) -> Result<Client, Error> {
        let options = TcpOptions::new(self.masters()).tls(self.pki.client("admin", "ca")?);
        Ok(Client::tcp(self.pki.env(), options).map_err(Error::of)?.named("keelstone"))
    }
}
