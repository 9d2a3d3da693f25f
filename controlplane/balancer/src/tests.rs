//! Checks and connections together, in paused time, on a network in memory.

use std::sync::Mutex;

use async_trait::async_trait;
use keelstone_env::{Listener, TlsConnector, TlsStream};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex},
    time::{Instant, sleep},
};

use super::*;

const HOSTS: [&str; 2] = ["a", "b"];
const BUFFER_BYTES: usize = 4_096;
const MINUTE: Duration = Duration::from_secs(60);

/// How master `a` behaves; `b` is always ready.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Condition {
    Ready,
    Unready,
    Stopping,
    /// Sends a byte of each check's answer every 2 s.
    Busy,
    Frozen,
    Unreachable,
    /// Refuses new connections and serves the open ones.
    Refusing,
    /// Takes connections and closes them unanswered.
    Dying,
}

/// Masters that answer checks, and any other bytes with their name.
struct FakeNet(Arc<Mutex<Condition>>);

#[async_trait]
impl Net for FakeNet {
    async fn connect(&self, host: &str, _port: u16) -> io::Result<BoxedIo> {
        let condition = if host == "a" { self.0.clone() } else { Arc::new(Mutex::new(Condition::Ready)) };
        let (near, far) = duplex(BUFFER_BYTES);
        let now = *condition.lock().unwrap();
        match now {
            Condition::Unreachable => std::future::pending().await,
            Condition::Refusing => return Err(io::ErrorKind::ConnectionRefused.into()),
            _ => drop(tokio::spawn(serve(host.to_owned(), far, condition))),
        }
        Ok(Box::new(near))
    }

    async fn bind(&self, _address: &str) -> io::Result<Box<dyn Listener>> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

async fn serve(name: String, mut io: DuplexStream, condition: Arc<Mutex<Condition>>) -> io::Result<()> {
    let now = || *condition.lock().unwrap();
    let mut request = Vec::with_capacity(BUFFER_BYTES);
    while io.read_buf(&mut request).await? > 0 {
        while matches!(now(), Condition::Frozen | Condition::Unreachable) {
            sleep(Duration::from_millis(10)).await;
        }
        match now() {
            Condition::Dying => break,
            _ if !request.starts_with(b"GET /readyz") => io.write_all(name.as_bytes()).await?,
            Condition::Busy => {
                io.write_all(b"HTTP/1.1 200 ").await?;
                loop {
                    io.write_all(b"O").await?;
                    sleep(Duration::from_secs(2)).await;
                }
            }
            Condition::Unready => return io.write_all(b"HTTP/1.1 500 \r\n\r\n[-]etcd failed").await,
            Condition::Stopping => return io.write_all(b"HTTP/1.1 500 \r\n\r\n[-]shutdown failed").await,
            _ => io.write_all(b"HTTP/1.1 200 \r\nContent-Length: 2\r\n\r\nok").await?,
        }
        request.clear();
    }
    Ok(())
}

struct NoTls;

#[async_trait]
impl TlsConnector for NoTls {
    async fn connect(&self, io: BoxedIo, _server_name: &str) -> io::Result<TlsStream> {
        Ok(TlsStream { io, peer: None, alpn: None })
    }
}

struct Balancer {
    masters: Arc<Masters>,
    condition: Arc<Mutex<Condition>>,
}

impl Balancer {
    /// Returns just after a check of both masters, so that the next one is as far away as can be.
    async fn start() -> Self {
        let condition = Arc::new(Mutex::new(Condition::Ready));
        let addresses = HOSTS.map(|host| format!("{host}:1"));
        let masters = Arc::new(Masters::new(Arc::new(FakeNet(condition.clone())), &addresses));
        for address in addresses {
            tokio::spawn(check::forever(masters.clone(), Arc::new(NoTls), address));
        }
        sleep(Duration::from_millis(1)).await;
        Self { masters, condition }
    }

    fn set(&self, condition: Condition) {
        *self.condition.lock().unwrap() = condition;
    }

    /// A connection whose turn is that of master `a`, and the master that has answered it.
    async fn connect(&self) -> (DuplexStream, char) {
        let (mut client, accepted) = duplex(BUFFER_BYTES);
        tokio::spawn(forward::forward(self.masters.clone(), Box::new(accepted), 0));
        client.write_all(b"hello").await.unwrap();
        let name = client.read_u8().await.unwrap();
        (client, name.into())
    }
}

/// After how many milliseconds the connection is cut; `None` if it lasts for `limit`.
async fn cut_after_ms(client: &mut DuplexStream, limit: Duration) -> Option<u128> {
    let began = Instant::now();
    timeout(limit, client.read_u8()).await.ok()?.unwrap_err();
    Some(began.elapsed().as_millis())
}

#[tokio::test(start_paused = true)]
async fn a_new_connection_passes_a_master_that_has_just_gone() {
    for (condition, ms_max) in
        [(Condition::Refusing, 0), (Condition::Dying, 0), (Condition::Frozen, 450), (Condition::Unreachable, 450)]
    {
        let balancer = Balancer::start().await;
        balancer.set(condition);
        let began = Instant::now();
        assert_eq!(balancer.connect().await.1, 'b', "{condition:?}");
        assert!(began.elapsed().as_millis() <= ms_max, "{condition:?}: {:?}", began.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn without_clients_no_master_is_checked_and_the_next_client_still_gets_a_ready_one() {
    use Condition::{Dying, Frozen, Refusing, Stopping, Unreachable, Unready};
    for condition in [Unready, Stopping, Frozen, Unreachable, Refusing, Dying] {
        let balancer = Balancer::start().await;
        drop(balancer.connect().await);
        sleep(clients::PAUSE_AFTER + check::CHECK_INTERVAL).await;
        balancer.masters.heard["a:1"].store(false, Ordering::Relaxed);
        sleep(MINUTE).await;
        assert!(!balancer.masters.heard["a:1"].load(Ordering::Relaxed), "a check was answered");
        balancer.set(condition);
        let began = Instant::now();
        let (mut client, master) = balancer.connect().await;
        assert_eq!((master, began.elapsed()), ('b', Duration::ZERO), "{condition:?}");
        balancer.set(Condition::Ready);
        assert_eq!(cut_after_ms(&mut client, MINUTE).await, None);
        assert_eq!(balancer.connect().await.1, 'a', "checks go on while a connection is open");
    }
}

#[tokio::test(start_paused = true)]
async fn open_connections_are_cut_by_what_is_known_of_their_master() {
    for (condition, expected_ms) in [
        (Condition::Unready, Some(800)),
        // The last step of each attempt that times out is not counted.
        (Condition::Unreachable, Some(1_500)),
        (Condition::Frozen, Some(3_200)),
        // The kept connection serves nine more checks.
        (Condition::Refusing, Some(7_000)),
        (Condition::Busy, None),
        (Condition::Stopping, None),
    ] {
        let balancer = Balancer::start().await;
        let (mut client, master) = balancer.connect().await;
        assert_eq!(master, 'a');
        balancer.set(condition);
        let cut_ms = cut_after_ms(&mut client, MINUTE).await;
        assert_eq!(cut_ms.map(|ms| ms.next_multiple_of(100)), expected_ms, "{condition:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_master_that_stalls_keeps_its_connections() {
    let balancer = Balancer::start().await;
    let (mut client, _) = balancer.connect().await;
    for condition in [Condition::Frozen, Condition::Ready].repeat(3) {
        balancer.set(condition);
        assert_eq!(cut_after_ms(&mut client, Duration::from_millis(2_900)).await, None);
    }
    assert_eq!(balancer.connect().await.1, 'a');
}

#[tokio::test(start_paused = true)]
async fn a_master_that_restarts_finishes_its_requests_and_gets_no_connection_until_it_is_ready() {
    let balancer = Balancer::start().await;
    let (mut client, _) = balancer.connect().await;
    for (condition, lasts_ms) in [(Condition::Stopping, 200), (Condition::Refusing, 3_500)] {
        balancer.set(condition);
        assert_eq!(cut_after_ms(&mut client, Duration::from_millis(lasts_ms)).await, None, "{condition:?}");
        assert_eq!(balancer.connect().await.1, 'b', "{condition:?}");
    }
    for (condition, master) in [(Condition::Unready, 'b'), (Condition::Ready, 'a')] {
        balancer.set(condition);
        sleep(check::CHECK_INTERVAL).await;
        assert_eq!(balancer.connect().await.1, master, "{condition:?}");
    }
}
