//! Serves a bounded number of the operator's connections.

use std::future::Future;

use tokio::{
    net::{TcpListener, TcpStream},
    task::JoinSet,
};

/// Further connections wait while `connections_max` are open. All end when the returned future is dropped.
pub async fn serve<F>(listener: TcpListener, connections_max: usize, each: impl Fn(TcpStream) -> F)
where
    F: Future<Output: Send + 'static> + Send + 'static,
{
    let mut connections = JoinSet::new();
    while let Ok((stream, _)) = listener.accept().await {
        while connections.try_join_next().is_some() {}
        if connections.len() >= connections_max {
            connections.join_next().await;
        }
        connections.spawn(each(stream));
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        time::timeout,
    };

    use super::*;

    #[tokio::test]
    async fn a_connection_above_the_limit_waits_for_another_to_end() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(serve(
            listener,
            1,
            |mut stream| async move { stream.write_u8(7).await.and(stream.read_u8().await) },
        ));
        let mut first = TcpStream::connect(address).await.unwrap();
        assert_eq!(first.read_u8().await.unwrap(), 7);
        let mut second = TcpStream::connect(address).await.unwrap();
        assert!(timeout(Duration::from_millis(50), second.read_u8()).await.is_err());
        drop(first);
        assert_eq!(second.read_u8().await.unwrap(), 7);
    }
}
