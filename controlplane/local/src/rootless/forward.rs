//! Forwards the load balancer's port from the machine's network into the cluster's own.

use std::{sync::Arc, time::Duration};

use tokio::{
    io::copy_bidirectional,
    net::{TcpListener, TcpStream},
    sync::Semaphore,
};

use super::join;
use crate::{ClusterArguments, Error, commands::existing};

/// Later connections wait. Each takes two of the 1,024 files that a process may usually open.
const CONNECTIONS_MAX: usize = 500;
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Runs until the process is stopped.
///
/// # Errors
/// If the port is taken, or the cluster's namespaces cannot be entered.
pub fn forward(arguments: &ClusterArguments) -> Result<(), Error> {
    let (dir, spec, processes) = existing(&arguments.dir)?;
    // A socket stays in the network in which it was created.
    let listener = std::net::TcpListener::bind(spec.balancer_address())?;
    listener.set_nonblocking(true)?;
    join(&dir, &spec, &processes)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async { serve(TcpListener::from_std(listener)?, spec.balancer_address(), CONNECTIONS_MAX).await })
}

async fn serve(listener: TcpListener, to: String, connections_max: usize) -> Result<(), Error> {
    let places = Arc::new(Semaphore::new(connections_max));
    while let Ok(place) = places.clone().acquire_owned().await {
        let Ok((mut client, _)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let to = to.clone();
        tokio::spawn(async move {
            let (_place, mut server) = (place, TcpStream::connect(to).await?);
            client.set_nodelay(true).and(server.set_nodelay(true))?;
            copy_bidirectional(&mut client, &mut server).await
        });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        time::timeout,
    };

    use super::*;

    #[tokio::test]
    async fn a_connection_beyond_the_limit_waits_for_another_to_close() {
        let bind = || TcpListener::bind("127.0.0.1:0");
        let (front, back) = (bind().await.unwrap(), bind().await.unwrap());
        let address = front.local_addr().unwrap();
        tokio::spawn(serve(front, back.local_addr().unwrap().to_string(), 1));
        let first = (TcpStream::connect(address).await.unwrap(), back.accept().await.unwrap());
        let mut second = TcpStream::connect(address).await.unwrap();
        second.write_u8(7).await.unwrap();
        assert!(timeout(ACCEPT_PAUSE, back.accept()).await.is_err());
        drop(first);
        assert_eq!(back.accept().await.unwrap().0.read_u8().await.unwrap(), 7);
    }
}
