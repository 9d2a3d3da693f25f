//! The program `nft`, which changes the kernel's packet filter.

use std::{io, process::Output};

use async_trait::async_trait;
use keelstone_env::Env;
use keelstone_programs::output;

use crate::{
    bridge::{self, BridgePort},
    constants::ERROR_BYTES_MAX,
    netlink::{ACKNOWLEDGE, Netlink, attribute},
};

/// Where tables are kept.
#[async_trait]
pub trait PacketFilter: Send + Sync {
    /// Runs a transaction: all of it or nothing.
    async fn run(&self, transaction: String) -> io::Result<()>;

    /// The object of this name (`table ip keelstone`, `chain ip keelstone services`), as JSON; `None` if it is not
    /// there.
    async fn list(&self, what: &str) -> io::Result<Option<String>>;

    /// Whether `table` (`ip keelstone`) is there and has this chain.
    async fn has_chain(&self, table: &str, chain: &str) -> io::Result<bool> {
        Ok(self.list(&format!("chain {table} {chain}")).await?.is_some())
    }

    /// Makes the filter see traffic between the ports of one bridge, as between two pods of a node.
    async fn filter_bridged_traffic(&self) -> io::Result<()> {
        Ok(())
    }

    /// The ports of all bridges. Those that are `known` are taken as they are.
    async fn bridge_ports(&self, _known: &[BridgePort]) -> io::Result<Vec<BridgePort>> {
        Ok(Vec::new())
    }
}

/// The packet filter of the network namespace that this process is in.
pub struct Nft;

#[async_trait]
impl PacketFilter for Nft {
    async fn run(&self, transaction: String) -> io::Result<()> {
        let output = output("nft", &["-f", "-"], transaction).await?;
        match output.status.success() {
            true => Ok(()),
            false => Err(said("nft", &output)),
        }
    }

    async fn list(&self, what: &str) -> io::Result<Option<String>> {
        let arguments: Vec<&str> = ["--json", "list"].into_iter().chain(what.split(' ')).collect();
        let output = output("nft", &arguments, String::new()).await?;
        if output.status.success() {
            return String::from_utf8(output.stdout).map(Some).map_err(io::Error::other);
        }
        let error = said("nft", &output);
        match error.to_string().contains("No such file or directory") {
            true => Ok(None),
            false => Err(error),
        }
    }

    async fn has_chain(&self, table: &str, chain: &str) -> io::Result<bool> {
        let (table, chain) = (table.to_owned(), chain.to_owned());
        Env::os().offload(move || kernel_has_chain(&table, &chain)).await
    }

    async fn filter_bridged_traffic(&self) -> io::Result<()> {
        bridge::filter_bridged_traffic().await
    }

    async fn bridge_ports(&self, known: &[BridgePort]) -> io::Result<Vec<BridgePort>> {
        let known = known.to_vec();
        Env::os().offload(move || bridge::ports(&known)).await
    }
}

/// Asks over netlink (linux/netfilter/nf_tables.h). To list one chain, `nft` first fetches the elements of all sets of
/// its table, which takes seconds with thousands of Services.
fn kernel_has_chain(table: &str, chain: &str) -> io::Result<bool> {
    const GET_CHAIN: u16 = 10 << 8 | 4;
    const CHAIN_TABLE: u16 = 1;
    const CHAIN_NAME: u16 = 3;
    let (family, table) = match table.split_once(' ') {
        Some(("ip", name)) => (libc::NFPROTO_IPV4, name),
        Some(("ip6", name)) => (libc::NFPROTO_IPV6, name),
        Some(("inet", name)) => (libc::NFPROTO_INET, name),
        Some(("bridge", name)) => (libc::NFPROTO_BRIDGE, name),
        _ => return Err(io::Error::other(format!("the table {table:?} is of no known family"))),
    };
    let names =
        [(CHAIN_TABLE, table), (CHAIN_NAME, chain)].map(|(kind, name)| attribute(kind, format!("{name}\0").as_bytes()));
    let mut kernel = Netlink::open(libc::NETLINK_NETFILTER)?;
    match kernel.call((GET_CHAIN, ACKNOWLEDGE), &[family as u8, 0, 0, 0], &names.concat(), |_, _| {}) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        answer => answer.map(|()| true),
    }
}

/// Runs a program without input and returns its output.
pub async fn succeed(program: &str, arguments: &[&str]) -> io::Result<String> {
    let output = output(program, arguments, String::new()).await?;
    match output.status.success() {
        true => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        false => Err(said(program, &output)),
    }
}

pub fn said(program: &str, output: &Output) -> io::Error {
    let mut text = String::from_utf8_lossy(&output.stderr).trim().to_owned();
    let end = (0..=ERROR_BYTES_MAX.min(text.len())).rev().find(|end| text.is_char_boundary(*end));
    text.truncate(end.unwrap_or_default());
    io::Error::other(format!("{program}: {text}"))
}
