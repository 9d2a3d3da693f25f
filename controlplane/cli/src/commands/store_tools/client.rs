use std::path::PathBuf;

use clap::Args;
use keelstone_backup::archive::{GrpcSource, GrpcSourceOptions};
use keelstone_env::{ClientTls, Env};
use keelstone_etcd_api::pb::{self, auth_client::AuthClient};
use keelstone_lifecycle::layout::SERVER_UNIT;
use keelstone_store_client::{GrpcKv, GrpcKvOptions, User};

use crate::{commands::read, failure::Failure, host};

const DEFAULT_ENDPOINT: &str = "127.0.0.1:2379";

/// How to reach a running store; flags as etcdctl's, before or behind a subcommand.
#[derive(Args)]
pub struct ClientFlags {
    /// The members' client endpoints, host:port,... (with or without http:// or https://).
    #[arg(global = true, long, value_delimiter = ',', default_value = DEFAULT_ENDPOINT, env = "ETCDCTL_ENDPOINTS")]
    endpoints: Vec<String>,
    /// The CA certificate that verifies the members; enables TLS.
    #[arg(global = true, long, env = "ETCDCTL_CACERT")]
    cacert: Option<PathBuf>,
    /// The client certificate.
    #[arg(global = true, long, requires = "key", env = "ETCDCTL_CERT")]
    cert: Option<PathBuf>,
    /// The private key of --cert.
    #[arg(global = true, long, requires = "cert", env = "ETCDCTL_KEY")]
    key: Option<PathBuf>,
    /// name:password, for a store with authentication enabled.
    #[arg(global = true, long, env = "ETCDCTL_USER")]
    user: Option<String>,
}

/// The connection settings from the flags, with a token for the user.
pub struct Connection {
    pub endpoints: Vec<String>,
    pub tls: Option<ClientTls>,
    pub token: Option<String>,
}

impl ClientFlags {
    /// These flags; if none is given and this machine is a master, those that reach its member. Only for commands that read:
    /// one that changes a store must not get to a cluster by default.
    pub fn or_of_this_master(self) -> Self {
        let is_default = self.endpoints == [DEFAULT_ENDPOINT] && self.cacert.is_none() && self.cert.is_none();
        // A user who cannot read the unit cannot read the keys either.
        match is_default.then(|| host::installed(SERVER_UNIT).ok().flatten()).flatten() {
            Some(server) => self.of_master(&server),
            None => self,
        }
    }

    fn of_master(self, server: &host::service::Service) -> Self {
        let (pki, name) = (PathBuf::from(server.value("pki-dir")), server.value("name"));
        let [cacert, cert, key] = ["store-ca.crt".to_owned(), format!("{name}-store.crt"), format!("{name}-store.key")]
            .map(|file| Some(pki.join(file)));
        Self { endpoints: vec![server.value("listen-store-client")], cacert, cert, key, ..self }
    }

    pub async fn source(&self, env: &Env) -> Result<GrpcSource, Failure> {
        let Connection { endpoints, tls, token } = self.connection(env).await?;
        GrpcSource::new(env, GrpcSourceOptions { endpoints, tls, token })
            .map_err(|error| Failure::Usage(format!("--endpoints: {error}")))
    }

    pub async fn kv(&self, env: &Env) -> Result<GrpcKv, Failure> {
        let Connection { endpoints, tls, .. } = self.connection(env).await?;
        let user = self.user.as_ref().and_then(|user| user.split_once(':'));
        let user = user.map(|(name, password)| User { name: name.to_owned(), password: password.to_owned() });
        GrpcKv::new(env, GrpcKvOptions { tls, user, ..GrpcKvOptions::new(endpoints) })
            .map_err(|error| Failure::Usage(format!("--endpoints: {error}")))
    }

    pub async fn connection(&self, env: &Env) -> Result<Connection, Failure> {
        let bare = |endpoint: &String| {
            let endpoint = endpoint.trim();
            endpoint.strip_prefix("https://").or(endpoint.strip_prefix("http://")).unwrap_or(endpoint).to_owned()
        };
        let endpoints: Vec<String> = self.endpoints.iter().map(bare).collect();
        let tls = match &self.cacert {
            None => None,
            Some(ca) => {
                let identity = match (&self.cert, &self.key) {
                    (Some(cert), Some(key)) => Some((read(cert)?, read(key)?)),
                    _ => None,
                };
                Some(ClientTls { ca: read(ca)?, identity, alpn: vec!["h2".into()] })
            }
        };
        let token = match &self.user {
            Some(user) => Some(self.token(env, &endpoints[0], tls.as_ref(), user).await?),
            None => None,
        };
        Ok(Connection { endpoints, tls, token })
    }

    async fn token(&self, env: &Env, endpoint: &str, tls: Option<&ClientTls>, user: &str) -> Result<String, Failure> {
        let Some((name, password)) = user.split_once(':') else {
            return Err(Failure::Usage("--user must be name:password".into()));
        };
        let tls = tls.map(|tls| env.tls().client(tls)).transpose()?;
        let options = keelstone_env::ChannelOptions { tls, ..Default::default() };
        let channel = keelstone_env::channel(env, endpoint, options)?;
        let request = pb::AuthenticateRequest { name: name.to_owned(), password: password.to_owned() };
        Ok(AuthClient::new(channel).authenticate(request).await?.into_inner().token)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_master_is_reached_at_its_own_address_with_its_own_certificate() {
        let server =
            host::service::Service::new("server", "--name m1 --pki-dir /pki --listen-store-client 10.0.0.1:2379");
        let none = ClientFlags { endpoints: Vec::new(), cacert: None, cert: None, key: None, user: None };
        let flags = none.of_master(&server);
        assert_eq!(flags.endpoints, ["10.0.0.1:2379"]);
        let files = ["/pki/store-ca.crt", "/pki/m1-store.crt", "/pki/m1-store.key"].map(|file| Some(file.into()));
        assert_eq!([flags.cacert, flags.cert, flags.key], files);
    }
}
