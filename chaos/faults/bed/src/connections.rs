//! Faults of a host's open TCP connections, as a firewall or NAT gateway causes them when it loses its state.

use crate::{Failure, Host, Outcome};

/// Deletes the table, whether it exists or not.
const DELETE_TABLE: &str = "table ip forgetful {}\ndelete table ip forgetful\n";

impl Host {
    /// Resets both ends of the connections that this host has opened to `port`, and returns their number.
    ///
    /// # Errors
    /// `ss` is missing, or the kernel cannot close the sockets of other processes.
    pub fn reset_connections(&self, port: u16) -> Outcome<usize> {
        let filter = format!("dport = :{port}");
        let ss = |options| self.inside(&["ss", options, "state", "established", &filter]);
        let closed = ss("-HtnK")?;
        // Without the kernel's support, `ss` closes nothing and reports no error.
        if closed.is_empty() && !ss("-Htn")?.is_empty() && ss("-HtnK")?.is_empty() {
            return Err(Failure::impossible("resetting connections needs a kernel with CONFIG_INET_DIAG_DESTROY"));
        }
        Ok(closed.lines().count())
    }

    /// Silently drops the incoming packets of all connections from or to `port` that are open now. New connections
    /// work until a call with another `generation`, which must not be 0.
    ///
    /// # Errors
    /// nft refused the rules.
    pub fn forget_connections(&self, port: u16, generation: u32) -> Outcome<()> {
        let remember = format!("tcp flags & (syn | ack) == syn ct mark set {generation}");
        let drop_others =
            |side| format!("tcp {side} {port} ct state invalid drop\ntcp {side} {port} ct mark != {generation} drop\n");
        let rules = format!(
            "{DELETE_TABLE}table ip forgetful {{\n\
             chain output {{\ntype filter hook output priority 0;\n{remember}\n}}\n\
             chain input {{\ntype filter hook input priority 0;\niif lo accept\n{remember}\n{}{}}}\n}}",
            drop_others("sport"),
            drop_others("dport"),
        );
        self.inside(&["nft", &rules]).map(drop)
    }

    /// Undoes [`Host::forget_connections`].
    ///
    /// # Errors
    /// nft refused the rules.
    pub fn remember_connections(&self) -> Outcome<()> {
        self.inside(&["nft", DELETE_TABLE]).map(drop)
    }
}
