//! `unix://` and `unixs://` URLs. As in etcd, `unix://host:port` is a socket of that name in the working directory.

use std::{fs, io, os::unix::fs::FileTypeExt, path::Path, sync::Arc};

use async_trait::async_trait;
use keelstone_env::{BoxedIo, Env, Listener, Net};
use keelstone_store_server::{StoreConfig, flags::UNIX_PREFIX};
use tokio::net::{UnixListener, UnixStream};

/// `env` with listeners on sockets. A member that serves its peers on a socket calls them on sockets too.
pub fn added_to(env: &Env, config: &StoreConfig) -> Env {
    let calls_sockets = config.listen_peer.starts_with(UNIX_PREFIX);
    env.with_net(Arc::new(WithSockets { net: Arc::clone(env.net()), calls_sockets }))
}

struct WithSockets {
    net: Arc<dyn Net>,
    calls_sockets: bool,
}

#[async_trait]
impl Net for WithSockets {
    async fn connect(&self, host: &str, port: u16) -> io::Result<BoxedIo> {
        if !self.calls_sockets {
            return self.net.connect(host, port).await;
        }
        match UnixStream::connect(format!("{host}:{port}")).await {
            Ok(stream) => Ok(Box::new(stream)),
            // The refusal is how the others learn at once that a leader is gone.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Err(io::ErrorKind::ConnectionRefused.into()),
            Err(error) => Err(error),
        }
    }

    async fn connect_unix(&self, path: &Path) -> io::Result<BoxedIo> {
        self.net.connect_unix(path).await
    }

    async fn bind(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        let Some(path) = address.strip_prefix(UNIX_PREFIX) else { return self.net.bind(address).await };
        if is_abandoned(path).await {
            fs::remove_file(path)?;
        }
        Ok(Box::new(Socket { listener: UnixListener::bind(path)?, address: address.to_owned() }))
    }
}

/// Whether `path` is a socket on which nobody listens any more.
async fn is_abandoned(path: &str) -> bool {
    fs::symlink_metadata(path).is_ok_and(|found| found.file_type().is_socket())
        && UnixStream::connect(path).await.is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
}

struct Socket {
    listener: UnixListener,
    address: String,
}

#[async_trait]
impl Listener for Socket {
    async fn accept(&self) -> io::Result<(BoxedIo, String)> {
        Ok((Box::new(self.listener.accept().await?.0), self.address.clone()))
    }

    fn port(&self) -> u16 {
        0
    }

    fn address(&self) -> String {
        self.address.clone()
    }
}
