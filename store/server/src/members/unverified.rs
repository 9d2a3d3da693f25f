//! TLS to members whose certificates are self-signed (`--peer-auto-tls`): it encrypts, and authenticates nobody.

use std::{io, path::Path, sync::Arc};

use async_trait::async_trait;
use keelstone_env::{BoxedIo, Env, Listener, Net, TlsConnector};

use crate::StoreError;

/// `env` with TLS on every outgoing connection. A member connects to nothing but other members.
pub(crate) fn calling_with_tls(env: &Env) -> Result<Env, StoreError> {
    let tls = env.tls().unverified().map_err(|cause| StoreError::Tls { whom: "calls to other members", cause })?;
    Ok(env.with_net(Arc::new(UnverifiedNet { net: Arc::clone(env.net()), tls })))
}

struct UnverifiedNet {
    net: Arc<dyn Net>,
    tls: Arc<dyn TlsConnector>,
}

#[async_trait]
impl Net for UnverifiedNet {
    async fn connect(&self, host: &str, port: u16) -> io::Result<BoxedIo> {
        let io = self.net.connect(host, port).await?;
        Ok(self.tls.connect(io, host).await?.io)
    }

    async fn connect_unix(&self, path: &Path) -> io::Result<BoxedIo> {
        self.net.connect_unix(path).await
    }

    async fn bind(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        self.net.bind(address).await
    }
}
