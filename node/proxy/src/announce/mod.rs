//! Announces addresses of load balancers on the node's network.
//!
//! The node takes the addresses on its own interface, and the kernel answers neighbours that ask for them. They are
//! lent for [`ADDRESS_S`] and renewed: the addresses of a node whose proxy is gone end by
//! themselves, long after another node has taken over, but not while the proxy only restarts.
//!
//! [`FloatingAddress`] has the same means for one address whose holders take turns by themselves.

mod floating;
mod held;
mod interface;
mod kernel;
mod neighbours;

use std::{collections::BTreeSet, io, net::IpAddr, time::Duration};

pub use floating::FloatingAddress;
use held::{Held, Step};
use interface::Interfaces;
use keelstone_env::Env;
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
    let interfaces = Interfaces::list()?;
    for address in &step.take {
        let interface =
            interfaces.of(address, node).ok_or_else(|| io::Error::other(format!("{address}: no network")))?;
        kernel::lend(interface, address, ADDRESS_S as u32)?;
    }
    for address in &step.leave {
        interfaces.with(address).try_for_each(|interface| kernel::take_back(interface, address))?;
    }
    for address in &step.announce {
        if let Some(interface) = interfaces.of(address, node) {
            neighbours::tell(interface, address)?;
        }
    }
    Ok(())
}
