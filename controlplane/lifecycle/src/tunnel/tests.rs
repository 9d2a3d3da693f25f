//! Both ends of a tunnel, joined by pipes. The simulation's life cycles run it with TLS and the join service.

use std::{
    io::{self, ErrorKind},
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use futures::future::BoxFuture;
use keelstone_env::{
    BoxedIo, ClientTls, Env, Listener, Net, Offload, Random, ServerTls, Tls, TlsAcceptor, TlsConnector, TlsStream,
    WallClock,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, duplex},
    sync::{Semaphore, oneshot, watch},
    time::{Instant, sleep},
};

use super::{
    CONNECTED, FAILED, OPEN_TIME_MAX, Tunnels, USABLE_TIME, keep_tunnels,
    master::PARKED_MAX,
    worker::{CONNECTIONS_MAX, Link},
};
use crate::{
    Error, Identity, JOIN_PORT,
    pki::subjects::MASTERS_GROUP,
    protocol::{self, CALL_BYTES_MAX, Call, View},
    record::{
        Record,
        tests::{admit, founded, now, who},
    },
    worker::Known,
};

const CLOSED_PORT: u16 = 1;

/// Every host answers with the name of this network and its own.
struct Naming(&'static str);

#[async_trait]
impl Net for Naming {
    async fn connect(&self, host: &str, port: u16) -> io::Result<BoxedIo> {
        if port == CLOSED_PORT {
            return Err(ErrorKind::ConnectionRefused.into());
        }
        let (near, mut far) = duplex(100);
        far.write_all(format!("{} {host}", self.0).as_bytes()).await?;
        Ok(Box::new(near))
    }

    async fn bind(&self, _: &str) -> io::Result<Box<dyn Listener>> {
        Err(ErrorKind::Unsupported.into())
    }
}

/// A worker's world, in which a master's join service cannot dial it. Thousands of real handshakes would take seconds.
#[derive(Clone)]
struct BehindNat(Tunnels);

impl BehindNat {
    fn env(self) -> Env {
        let (all, disk) = (Arc::new(self), Arc::clone(Env::os().disk()));
        Env::from_parts(all.clone(), all.clone(), all.clone(), disk, all.clone(), all)
    }
}

#[async_trait]
impl Net for BehindNat {
    async fn connect(&self, host: &str, port: u16) -> io::Result<BoxedIo> {
        if port != JOIN_PORT {
            return Naming("w1").connect(host, port).await;
        }
        let ((near, far), tunnels) = (duplex(1_000), self.0.clone());
        Env::os().spawn(async move {
            let mut io: BoxedIo = Box::new(far);
            match protocol::receive(&mut io, CALL_BYTES_MAX).await.unwrap() {
                Call::Tunnel { who } => tunnels.park(who, io, Instant::now()),
                _ => protocol::send(&mut io, &Ok::<_, Error>(false)).await.unwrap(),
            }
        });
        Ok(Box::new(near))
    }

    async fn bind(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        Naming("w1").bind(address).await
    }
}

impl Tls for BehindNat {
    fn server(&self, _: &ServerTls) -> io::Result<Arc<dyn TlsAcceptor>> {
        Err(ErrorKind::Unsupported.into())
    }

    fn client(&self, _: &ClientTls) -> io::Result<Arc<dyn TlsConnector>> {
        Ok(Arc::new(self.clone()))
    }
}

#[async_trait]
impl TlsConnector for BehindNat {
    async fn connect(&self, io: BoxedIo, _: &str) -> io::Result<TlsStream> {
        let master = keelstone_env::Identity { organizations: vec![MASTERS_GROUP.into()], ..Default::default() };
        Ok(TlsStream { io, peer: Some(master), alpn: None })
    }
}

impl WallClock for BehindNat {
    fn since_unix_epoch(&self) -> Duration {
        Duration::ZERO
    }
}

impl Random for BehindNat {
    fn fill(&self, _: &mut [u8]) {}
}

impl Offload for BehindNat {
    fn run(&self, work: Box<dyn FnOnce() + Send>) -> BoxFuture<'static, ()> {
        Box::pin(async { work() })
    }
}

struct Site {
    records: watch::Sender<Record>,
    tunnels: Tunnels,
    /// At 192.168.1.5, with the pods 10.88.1.0/24. The worker w2 has 10.0.0.22 and 10.88.2.0/24.
    hidden: Identity,
}

impl Site {
    fn new() -> Self {
        let (mut record, tunnels) = (founded(), Tunnels::default());
        let hidden = admit(&mut record, "w1=192.168.1.5");
        admit(&mut record, "w2=10.0.0.22");
        let records = watch::Sender::new(record);
        tunnels.follow(records.subscribe());
        Self { records, tunnels, hidden }
    }

    /// Returns the worker's end of an idle connection.
    fn park(&self) -> BoxedIo {
        let (near, far) = duplex(100);
        self.tunnels.park(self.hidden.clone(), Box::new(near), Instant::now());
        Box::new(far)
    }

    fn known(&self) -> Known {
        Known { who: self.hidden.clone(), view: View::of(&self.records.borrow(), "w1"), config: Default::default() }
    }

    fn serve(&self, io: BoxedIo) {
        let (env, known) = (Env::os().with_net(Arc::new(Naming("w1"))), watch::channel(self.known()).1);
        let link = Link { env, master: [127, 0, 0, 1].into(), known, seats: Arc::new(Semaphore::new(1)) };
        Env::os().spawn(async move { link.serve(io, oneshot::channel().0).await });
    }

    async fn call(&self, host: &str, port: u16) -> Result<String, ErrorKind> {
        let (env, mut answer) = (self.tunnels.env(&Env::os().with_net(Arc::new(Naming("direct")))), String::new());
        let mut io = env.net().connect(host, port).await.map_err(|error| error.kind())?;
        io.read_to_string(&mut answer).await.unwrap();
        Ok(answer)
    }
}

#[tokio::test(start_paused = true)]
async fn a_worker_gets_only_the_calls_for_itself_and_its_pods() {
    let site = Site::new();
    for (host, way) in [
        ("192.168.1.5", "w1"),
        ("10.88.1.7", "w1"),
        ("192.168.1.6", "direct"),
        ("10.0.0.22", "direct"),
        ("10.88.2.7", "direct"),
        ("127.0.0.1", "direct"),
        ("w1", "direct"),
    ] {
        site.serve(site.park());
        assert_eq!(site.call(host, 80).await, Ok(format!("{way} {host}")));
    }
    assert!(site.tunnels.admits(&site.hidden).is_ok() && site.tunnels.admits(&who("w1=192.168.1.5")).is_err());
}

#[tokio::test(start_paused = true)]
async fn a_removed_worker_gets_nothing_although_its_name_and_address_are_used_again() {
    let site = Site::new();
    site.serve(site.park());
    site.records.send_modify(|record| {
        record.remove("w1", now()).unwrap();
        admit(record, "w1=192.168.1.5");
    });
    assert!(site.tunnels.admits(&site.hidden).is_err());
    assert_eq!(site.call("192.168.1.5", 80).await.as_deref(), Ok("direct 192.168.1.5"));
}

#[tokio::test(start_paused = true)]
async fn a_master_cannot_reach_the_rest_of_the_private_network() {
    let site = Site::new();
    for (target, outcome) in [("192.168.1.5:80", CONNECTED), ("192.168.1.1:80", FAILED), ("127.0.0.1:80", FAILED)] {
        let (near, far) = duplex(100);
        site.serve(Box::new(far));
        let mut io: BoxedIo = Box::new(near);
        protocol::send(&mut io, &Ok::<_, Error>(target)).await.unwrap();
        assert_eq!(io.read_u8().await.unwrap(), outcome, "{target}");
    }
}

/// The probes for dead workers depend on these two kinds of errors.
#[tokio::test(start_paused = true)]
async fn a_stopped_agent_refuses_and_a_dead_machine_is_silent() {
    let (site, begun) = (Site::new(), Instant::now());
    site.serve(site.park());
    assert_eq!(site.call("192.168.1.5", CLOSED_PORT).await, Err(ErrorKind::ConnectionRefused));
    drop(site.park());
    for _ in 0..2 {
        assert_eq!(site.call("192.168.1.5", 80).await, Err(ErrorKind::ConnectionRefused));
    }
    assert_eq!(Instant::now(), begun);
    let _unanswered = site.park();
    for _ in 0..2 {
        assert_eq!(site.call("192.168.1.5", 80).await, Err(ErrorKind::HostUnreachable));
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_waits_for_a_fresh_connection() {
    let site = Site::new();
    let _forgotten_by_the_nat = site.park();
    sleep(USABLE_TIME).await;
    let replace = async {
        sleep(OPEN_TIME_MAX / 2).await;
        site.serve(site.park());
    };
    assert_eq!(tokio::join!(biased; site.call("10.88.1.7", 80), replace).0.as_deref(), Ok("w1 10.88.1.7"));
}

#[tokio::test(start_paused = true)]
async fn a_master_keeps_only_so_many_connections_of_a_worker() {
    let site = Site::new();
    let mut ends: Vec<BoxedIo> = (0..=PARKED_MAX).map(|_| site.park()).collect();
    assert!(ends[0].write_u8(0).await.is_err() && ends[1].write_u8(0).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_call_beyond_the_workers_connections_waits_for_another_to_end_and_then_fails() {
    let site = Site::new();
    let (known, worker) = (watch::Sender::new(site.known()), BehindNat(site.tunnels.clone()).env());
    worker.spawn(keep_tunnels(worker.clone(), known.subscribe(), 10_250));
    sleep(Duration::from_secs(1)).await;
    let (master, mut calls) = (site.tunnels.env(&Env::os().with_net(Arc::new(Naming("direct")))), Vec::new());
    for _ in 0..CONNECTIONS_MAX {
        calls.push(master.net().connect("10.88.1.7", 80).await.unwrap());
    }
    assert_eq!(site.call("10.88.1.7", 80).await, Err(ErrorKind::HostUnreachable));
    let end_one = async {
        sleep(OPEN_TIME_MAX / 2).await;
        calls.pop();
    };
    assert_eq!(tokio::join!(biased; site.call("10.88.1.7", 80), end_one).0.as_deref(), Ok("w1 10.88.1.7"));
}
