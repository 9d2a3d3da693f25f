//! Connections from within a network namespace, as an agent that lives there makes them.

use std::{io, sync::Arc};

use async_trait::async_trait;
use keelstone_env::{BoxedIo, Env, Listener, Net};
use nix::sched::{CloneFlags, setns};

struct InNamespace {
    namespace: String,
    outside: Arc<dyn Net>,
}

/// The real world, whose connections begin in this namespace.
pub fn env_in(namespace: &str) -> Env {
    let env = Env::os();
    let outside = env.net().clone();
    env.with_net(Arc::new(InNamespace { namespace: namespace.to_owned(), outside }))
}

#[async_trait]
impl Net for InNamespace {
    async fn connect(&self, host: &str, port: u16) -> io::Result<BoxedIo> {
        let (namespace, host) = (self.namespace.clone(), host.to_owned());
        // A socket stays where it was made, and a thread that ends takes its namespace with it.
        let connected = std::thread::spawn(move || {
            setns(std::fs::File::open(format!("/run/netns/{namespace}"))?, CloneFlags::CLONE_NEWNET)?;
            let stream = std::net::TcpStream::connect((host.as_str(), port))?;
            stream.set_nonblocking(true)?;
            Ok::<_, io::Error>(stream)
        });
        let stream = connected.join().map_err(|_| io::Error::other("the thread panicked"))??;
        Ok(Box::new(tokio::net::TcpStream::from_std(stream)?))
    }

    async fn bind(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        self.outside.bind(address).await
    }
}
