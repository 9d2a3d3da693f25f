//! The TLS settings that come from a directory of keys.

use keelstone_apiserver::ApiServerConfig;
use keelstone_controllers::AuthorityFiles;
use keelstone_env::{ClientTls, ServerTls, TlsFiles};
use keelstone_master::{ClientFiles, MasterConfig};
use keelstone_store_server::PeerTls;

use super::{Pki, PkiError};

impl Pki {
    /// Gives all parts of a master their certificates. Returns the files that the scheduler and the controllers follow.
    pub fn secure_master(&self, config: &mut MasterConfig) -> Result<ClientFiles, PkiError> {
        self.secure(&mut config.api)?;
        config.scheduler_tls = Some(self.client("scheduler", "ca")?);
        config.controllers_tls = Some(self.client("controller-manager", "ca")?);
        (config.controllers.root_ca, config.controllers.authority) = (self.read("ca.crt")?, self.authority("ca")?);

        // The store has a CA of its own: a certificate of the API does not open it.
        let (store, own) = (&mut config.store, format!("{}-store", config.api.name));
        let server = self.server(&own, "store-ca", true)?;
        store.client_tls = Some(server.clone());
        store.peer_tls = Some(PeerTls { server, client: self.client(&own, "store-ca")? });
        store.client_tls_files = Some(self.files(&own, "store-ca"));
        store.peer_tls_files = Some(self.files(&own, "store-ca"));
        store.member_record = Some(self.path(&format!("{}.member", config.api.name)));
        store.non_member_names = vec!["store-client".into()];

        let mut files = ClientFiles::default();
        files.scheduler = Some(self.files("scheduler", "ca"));
        files.controllers = Some(self.files("controller-manager", "ca"));
        files.controller_keys.root_ca = Some(self.path("ca.crt"));
        files.controller_keys.authority = Some((self.path("ca.crt"), self.path("ca.key")));
        files.controller_keys.account_key = Some(self.path("sa.key"));
        Ok(files)
    }

    /// A CA, if its key is there.
    pub fn authority(&self, name: &str) -> Result<Option<AuthorityFiles>, PkiError> {
        let key = format!("{name}.key");
        if !self.has(&key) {
            return Ok(None);
        }
        Ok(Some(AuthorityFiles { certificate: self.read(&format!("{name}.crt"))?, key: self.read(&key)? }))
    }

    /// Gives an API server its certificates and their files. The one for aggregated API servers is optional.
    pub fn secure(&self, api: &mut ApiServerConfig) -> Result<(), PkiError> {
        api.tls = Some(self.server(&api.name, "ca", false)?);
        api.tls_files = Some(self.files(&api.name, "ca"));
        api.node_client = Some(self.client("kubelet-client", "ca")?);
        api.node_client_files = Some(self.files("kubelet-client", "ca"));
        if self.has("front-proxy-client.crt") {
            api.front_proxy = Some(self.client("front-proxy-client", "front-proxy-ca")?);
            api.front_proxy_files = Some(self.files("front-proxy-client", "front-proxy-ca"));
        }
        Ok(())
    }

    /// The files of a server's or a client's side.
    pub fn files(&self, name: &str, ca: &str) -> TlsFiles {
        let path = |name: &str, ending: &str| Some(self.path(&format!("{name}.{ending}")));
        TlsFiles { certificate: path(name, "crt"), key: path(name, "key"), ca: path(ca, "crt") }
    }

    /// A server's side; clients may show a certificate of `ca`.
    pub fn server(&self, name: &str, ca: &str, client_certificate_required: bool) -> Result<ServerTls, PkiError> {
        Ok(ServerTls {
            certificate: self.read(&format!("{name}.crt"))?,
            key: self.read(&format!("{name}.key"))?,
            client_ca: Some(self.read(&format!("{ca}.crt"))?),
            client_certificate_required,
            alpn: vec!["h2".into(), "http/1.1".into()],
            only_version: None,
        })
    }

    /// A client's side, towards servers with a certificate of `ca`.
    pub fn client(&self, name: &str, ca: &str) -> Result<ClientTls, PkiError> {
        Ok(ClientTls {
            ca: self.read(&format!("{ca}.crt"))?,
            identity: Some((self.read(&format!("{name}.crt"))?, self.read(&format!("{name}.key"))?)),
            alpn: vec!["h2".into(), "http/1.1".into()],
        })
    }
}
