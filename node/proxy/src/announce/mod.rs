//! Announces addresses of load balancers on the node's network.
//!
//! The node takes the addresses on its own interface, and the kernel answers neighbours that ask for them. They are
//! lent for [`ADDRESS_S`] and renewed: the addresses of a node whose proxy is gone end by
//! themselves, long after another node has taken over, but not while the proxy only restarts.

mod held;
mod interface;
mod neighbours;

use std::{collections::BTreeSet, io, net::IpAddr, time::Duration};

use held::{Held, Step};
use interface::Interfaces;
use keelstone_env::Env;
use keelstone_programs::{ip, run as run_program};
use tokio::{sync::watch, time::sleep_until};

use crate::constants::{ADDRESS_S, ANNOUNCE_RETRY_MS};

/// The addresses that a node is to announce.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Announced {
    pub addresses: BTreeSet<IpAddr>,
    /// The node's own addresses: where they are, addresses of other networks are announced too.
    pub node: Vec<IpAddr>,
}

/// Announces what is wanted until nobody can want anything any more. What was announced then ends by itself.
pub async fn run(env: Env, mut wanted: watch::Receiver<Announced>) {
    let mut held = Held::default();
    loop {
        let now = env.now();
        let wanted_now = wanted.borrow_and_update().clone();
        let step = held.step(&wanted_now.addresses, now);
        let mut next = held.next();
        if !step.is_empty() {
            let done = env.offload(move || carry_out(&step, &wanted_now.node)).await;
            if let Err(error) = done {
                tracing::warn!(%error, "addresses of load balancers are not announced");
                held = Held::default();
                next = Some(now + Duration::from_millis(ANNOUNCE_RETRY_MS));
            }
        }
        let due = async {
            match next {
                Some(next) => sleep_until(next).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            changed = wanted.changed() => if changed.is_err() { return },
            () = due => {}
        }
    }
}

fn carry_out(step: &Step, node: &[IpAddr]) -> io::Result<()> {
    let interfaces = Interfaces::read(&ip(&["-o", "address", "show"])?, &ip(&["-o", "link", "show"])?);
    let mut commands = String::new();
    for address in &step.take {
        let interface =
            interfaces.of(address, node).ok_or_else(|| io::Error::other(format!("{address}: no network")))?;
        // Without a preferred time the kernel never takes it for connections of the node's own.
        let flags = if address.is_ipv4() { "" } else { " nodad" };
        let one = interface::single(address);
        let name = &interface.name;
        commands += &format!("address replace {one} dev {name} valid_lft {ADDRESS_S} preferred_lft 0{flags}\n");
    }
    run_program("ip", &["-batch", "-"], &commands)?;
    for address in &step.leave {
        for interface in interfaces.with(address) {
            // It may have ended just now.
            let _ = ip(&["address", "del", &interface::single(address).to_string(), "dev", &interface.name]);
        }
    }
    for address in &step.announce {
        if let Some(interface) = interfaces.of(address, node) {
            neighbours::tell(interface, address)?;
        }
    }
    Ok(())
}
