//! The program `nft`, which changes the kernel's packet filter.
#![allow(clippy::disallowed_methods)] // a leaf: it changes settings of the kernel

use std::{io, process::Output};

use async_trait::async_trait;
use keelstone_programs::output;

use crate::constants::ERROR_BYTES_MAX;

/// Where tables are kept.
#[async_trait]
pub trait PacketFilter: Send + Sync {
    /// Runs a transaction: all of it or nothing.
    async fn run(&self, transaction: String) -> io::Result<()>;

    /// The object of this name (`table ip keelstone`, `chain ip keelstone services`), as JSON; `None` if it is not
    /// there.
    async fn list(&self, what: &str) -> io::Result<Option<String>>;
}

/// The packet filter of the network namespace that this process is in.
pub struct Nft;

#[async_trait]
impl PacketFilter for Nft {
    async fn run(&self, transaction: String) -> io::Result<()> {
        let output = output("nft", &["-f", "-"], transaction).await?;
        match output.status.success() {
            true => Ok(()),
            false => Err(said(&output)),
        }
    }

    async fn list(&self, what: &str) -> io::Result<Option<String>> {
        let arguments: Vec<&str> = ["--json", "list"].into_iter().chain(what.split(' ')).collect();
        let output = output("nft", &arguments, String::new()).await?;
        if output.status.success() {
            return String::from_utf8(output.stdout).map(Some).map_err(io::Error::other);
        }
        let error = said(&output);
        match error.to_string().contains("No such file or directory") {
            true => Ok(None),
            false => Err(error),
        }
    }
}

/// Lets the packet filter see traffic between ports of one bridge, as between two pods of a node: else answers to what
/// went through a Service would come from an address that the client does not know.
pub fn see_bridged_traffic() {
    for name in ["iptables", "ip6tables"] {
        let setting = format!("/proc/sys/net/bridge/bridge-nf-call-{name}");
        if let Err(error) = std::fs::write(&setting, "1") {
            tracing::warn!(setting, %error, "pods of this node may not reach each other through Services");
        }
    }
}

fn said(output: &Output) -> io::Error {
    let mut text = String::from_utf8_lossy(&output.stderr).trim().to_owned();
    let end = (0..=ERROR_BYTES_MAX.min(text.len())).rev().find(|end| text.is_char_boundary(*end));
    text.truncate(end.unwrap_or_default());
    io::Error::other(format!("nft: {text}"))
}
