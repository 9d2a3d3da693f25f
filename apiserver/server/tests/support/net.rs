//! A network in memory, on which time can stand still, and clients that write HTTP byte by byte.

use std::{
    collections::BTreeMap,
    io,
    sync::{Arc, Mutex},
};

use async_trait::async_trait;
use keelstone_env::{BoxedIo, Env, Listener, Net};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWriteExt, DuplexStream},
    sync::{Mutex as AsyncMutex, mpsc},
};

const BUFFER_BYTES: usize = 64 * 1024;

type Arriving = (BoxedIo, String);

/// The ports and their listeners.
#[derive(Default)]
pub struct MemoryNet(Mutex<BTreeMap<u16, mpsc::UnboundedSender<Arriving>>>);

struct MemoryListener(u16, AsyncMutex<mpsc::UnboundedReceiver<Arriving>>);

impl MemoryNet {
    /// The real world with this network.
    pub fn env() -> (Env, Arc<Self>) {
        let net = Arc::new(Self::default());
        (Env::os().with_net(net.clone()), net)
    }

    /// Connects as a client with this address.
    pub fn dial(&self, from: &str, port: u16) -> io::Result<DuplexStream> {
        let (client, server) = tokio::io::duplex(BUFFER_BYTES);
        let ports = self.0.lock().unwrap();
        let listener = ports.get(&port).ok_or(io::ErrorKind::ConnectionRefused)?;
        listener.send((Box::new(server), from.to_owned())).map_err(|_| io::ErrorKind::ConnectionRefused)?;
        Ok(client)
    }
}

#[async_trait]
impl Net for MemoryNet {
    async fn connect(&self, _host: &str, port: u16) -> io::Result<BoxedIo> {
        Ok(Box::new(self.dial("10.0.0.1:1", port)?))
    }

    async fn bind(&self, _address: &str) -> io::Result<Box<dyn Listener>> {
        let (sender, receiver) = mpsc::unbounded_channel();
        let mut ports = self.0.lock().unwrap();
        let port = ports.keys().next_back().map_or(1, |last| last + 1);
        ports.insert(port, sender);
        Ok(Box::new(MemoryListener(port, AsyncMutex::new(receiver))))
    }
}

#[async_trait]
impl Listener for MemoryListener {
    async fn accept(&self) -> io::Result<Arriving> {
        self.1.lock().await.recv().await.ok_or_else(|| io::ErrorKind::ConnectionAborted.into())
    }

    fn port(&self) -> u16 {
        self.0
    }

    fn address(&self) -> String {
        format!("10.0.0.1:{}", self.0)
    }
}

/// The head of a request on a connection that ends with it. `headers` are whole lines.
pub fn head(method: &str, path: &str, token: &str, headers: &str) -> String {
    format!(
        "{method} {path} HTTP/1.1\r\nhost: x\r\nconnection: close\r\nauthorization: Bearer {token}\r\n{headers}\r\n"
    )
}

/// Sends bytes and reads the whole answer: its code, and all of it as text.
pub async fn exchange(mut io: DuplexStream, request: &[u8]) -> (u16, String) {
    io.write_all(request).await.unwrap();
    answer(&mut io).await
}

/// The head of the next request or answer of a connection.
pub async fn read_head(io: &mut (impl AsyncRead + Unpin + ?Sized)) -> io::Result<String> {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(io.read_u8().await?);
    }
    Ok(String::from_utf8(head).unwrap())
}

/// Reads until the connection ends; code 0 without an answer.
pub async fn answer(io: &mut (impl AsyncRead + Unpin)) -> (u16, String) {
    let mut bytes = Vec::new();
    io.read_to_end(&mut bytes).await.unwrap();
    let text = String::from_utf8_lossy(&bytes).into_owned();
    (text.split(' ').nth(1).and_then(|code| code.parse().ok()).unwrap_or(0), text)
}
