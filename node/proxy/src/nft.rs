//! The program `nft`, which changes the kernel's packet filter.

use std::{io, process::Output};

use async_trait::async_trait;
use keelstone_env::Env;
use keelstone_programs::output;

use crate::{
    bridge::{self, BridgePort},
    constants::ERROR_BYTES_MAX,
};

/// Where tables are kept.
#[async_trait]
pub trait PacketFilter: Send + Sync {
    /// Runs a transaction: all of it or nothing.
    async fn run(&self, transaction: String) -> io::Result<()>;

    /// The object of this name (`table ip keelstone`, `chain ip keelstone services`), as JSON; `None` if it is not
    /// there.
    async fn list(&self, what: &str) -> io::Result<Option<String>>;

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

    async fn filter_bridged_traffic(&self) -> io::Result<()> {
        bridge::filter_bridged_traffic().await
    }

    async fn bridge_ports(&self, known: &[BridgePort]) -> io::Result<Vec<BridgePort>> {
        let known = known.to_vec();
        Env::os().offload(move || bridge::ports(&known)).await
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
