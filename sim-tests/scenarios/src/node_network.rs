//! A node's packet filter and DNS server as a pod meets them. The proxy writes into the model of nftables that its own
//! tests use; DNS is asked over TCP.

#[path = "../../../node/proxy/tests/rules/model.rs"]
mod model;

use std::io;

use async_trait::async_trait;
use domain::{
    base::{Message, MessageBuilder, Name, Rtype},
    rdata::A,
};
use keelstone_dns::{DnsConfig, Resolvers};
use keelstone_env::Env;
use keelstone_proxy::PacketFilter;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

const DNS_PORT: u16 = 53;
/// The longer names first, because the others are parts of them.
const TABLES: [&str; 4] = ["ip keelstone-policy", "ip6 keelstone-policy", "ip keelstone", "ip6 keelstone"];
const POLICIES: usize = 0;
const SERVICES: usize = 2;

/// The proxy's [`TABLES`].
#[derive(Default)]
pub struct Kernel([model::Model; 4]);

impl Kernel {
    fn table(&self, text: &str) -> Option<&model::Model> {
        TABLES.iter().position(|name| text.contains(name)).map(|at| &self.0[at])
    }

    /// The addresses and ports to which new connections to Services go.
    pub fn endpoints(&self) -> Vec<(String, u16)> {
        let table = self.0[SERVICES].table.lock().expect("no panic under this lock");
        let targets = table.iter().flat_map(|table| table.sets.values()).flat_map(|set| set.values());
        let parts = targets.filter_map(|target| target.rsplit_once(" . "));
        parts.filter_map(|(address, port)| Some((address.to_owned(), port.parse().ok()?))).collect()
    }

    /// The single TCP ports that policies open.
    pub fn policy_ports(&self) -> Vec<u16> {
        let table = self.0[POLICIES].table.lock().expect("no panic under this lock");
        let rules = table.iter().flat_map(|table| table.chains.values()).flatten();
        rules.filter_map(|rule| rule.split_once("tcp dport ")?.1.split(' ').next()?.parse().ok()).collect()
    }
}

#[async_trait]
impl PacketFilter for Kernel {
    async fn run(&self, transaction: String) -> io::Result<()> {
        self.table(&transaction).ok_or(io::ErrorKind::NotFound)?.run(transaction).await
    }

    async fn list(&self, what: &str) -> io::Result<Option<String>> {
        let Some(table) = self.table(what) else { return Ok(None) };
        table.list(what).await
    }
}

/// A DNS server that knows only the cluster's names.
pub fn dns_config() -> DnsConfig {
    DnsConfig {
        domain: "cluster.local".into(),
        addresses: Vec::new(),
        listen: vec![([0, 0, 0, 0], DNS_PORT).into()],
        ranges: Vec::new(),
        resolvers: Resolvers::These(Vec::new()),
        state: Some("dns/state".into()),
        http: Vec::new(),
    }
}

/// The IPv4 addresses of `name`, by the DNS server of `host`.
pub async fn resolve(env: &Env, host: &str, name: &str) -> turmoil::Result<Vec<String>> {
    let mut question = MessageBuilder::new_stream_vec().question();
    question.push((Name::vec_from_str(name)?, Rtype::A))?;
    let mut connection = env.net().connect(host, DNS_PORT).await?;
    connection.write_all(question.finish().as_stream_slice()).await?;
    let mut answer = vec![0; connection.read_u16().await?.into()];
    connection.read_exact(&mut answer).await?;
    let answer = Message::from_octets(answer)?;
    Ok(answer.answer()?.limit_to::<A>().flatten().map(|record| record.data().to_string()).collect())
}
