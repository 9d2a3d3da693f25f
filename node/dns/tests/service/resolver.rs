//! A resolver of `.test`, over UDP and TCP.

use std::{
    net::SocketAddr,
    sync::{Arc, Mutex},
    time::Duration,
};

use domain::{
    base::{Message, MessageBuilder, Name, Serial, Ttl, iana::Rcode},
    rdata::{A, Cname, Soa},
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, UdpSocket},
};

use crate::bed::free_port;

#[derive(Clone)]
pub struct Resolver {
    pub at: SocketAddr,
    asked: Arc<Mutex<Vec<String>>>,
}

/// More than a packet holds.
pub const MANY: u8 = 150;

impl Resolver {
    pub async fn start() -> Self {
        let resolver = Self { at: free_port(), asked: Arc::default() };
        let packets = Arc::new(UdpSocket::bind(resolver.at).await.unwrap());
        let connections = TcpListener::bind(resolver.at).await.unwrap();
        let by_udp = resolver.clone();
        tokio::spawn(async move {
            let mut packet = [0; 1500];
            while let Ok((length, peer)) = packets.recv_from(&mut packet).await {
                let (question, resolver, packets) = (packet[..length].to_vec(), by_udp.clone(), packets.clone());
                tokio::spawn(async move {
                    let answer = resolver.answer(&question, 1232).await;
                    packets.send_to(&answer, peer).await.unwrap();
                });
            }
        });
        let by_tcp = resolver.clone();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = connections.accept().await {
                let mut question = vec![0; stream.read_u16().await.unwrap().into()];
                stream.read_exact(&mut question).await.unwrap();
                let answer = by_tcp.answer(&question, usize::MAX - 1).await;
                stream.write_u16(answer.len() as u16).await.unwrap();
                stream.write_all(&answer).await.unwrap();
            }
        });
        resolver
    }

    /// How often a name was asked for.
    pub fn asked(&self, name: &str) -> usize {
        self.asked.lock().unwrap().iter().filter(|asked| *asked == name).count()
    }

    async fn answer(&self, packet: &[u8], bytes_max: usize) -> Vec<u8> {
        let question = Message::from_slice(packet).unwrap();
        let name = question.sole_question().unwrap().into_qname().to_string();
        self.asked.lock().unwrap().push(name.clone());
        if name == "slow.test" {
            tokio::time::sleep(Duration::from_millis(300)).await;
        }
        let mut message = MessageBuilder::new_vec();
        message.set_push_limit(bytes_max + 1);
        let owner = Name::vec_from_str(&name).unwrap();
        let ttl = |s| Ttl::from_secs(s);
        let address = |n| A::from_octets(192, 0, 2, n);
        if name.starts_with("gone") {
            let mut authority = message.start_answer(question, Rcode::NXDOMAIN).unwrap().authority();
            let zone = Name::vec_from_str("test").unwrap();
            let soa = Soa::new(zone.clone(), zone.clone(), Serial(1), ttl(1), ttl(1), ttl(1), ttl(60));
            authority.push((zone, ttl(60), soa)).unwrap();
            return authority.finish();
        }
        let mut answer = message.start_answer(question, Rcode::NOERROR).unwrap();
        match name.as_str() {
            "alias.test" => {
                let target = Name::vec_from_str("plain.test").unwrap();
                answer.push((owner, ttl(60), Cname::new(target.clone()))).unwrap();
                answer.push((target, ttl(60), address(1))).unwrap();
            }
            "many.test" => {
                let whole = (1..=MANY).all(|n| answer.push((&owner, ttl(60), address(n))).is_ok());
                answer.header_mut().set_tc(!whole);
            }
            "short.test" => answer.push((owner, ttl(1), address(2))).unwrap(),
            _ => answer.push((owner, ttl(60), address(1))).unwrap(),
        }
        answer.finish()
    }
}
