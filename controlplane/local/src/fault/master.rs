//! A master's part in faults: it dials from its own address, and its disk is as slow as the list says.

use std::{io, net::IpAddr, path::Path, sync::Arc, time::Duration};

use async_trait::async_trait;
use ipnet::IpNet;
use keelstone_env::{BoxedIo, DiskFile, Env, FileHooks, Listener, Net, follow_files};
use tokio::{net::TcpSocket, sync::watch};

use super::list::{self, Fault};
use crate::{Error, commands::existing};

/// The flag of `keelstone server` that names the cluster's folder.
pub const MASTER_FLAG: &str = "--faults-of";

pub type FollowedFaults = watch::Receiver<Vec<Fault>>;

/// Returns the world of the master `name`, and the faults of the cluster in `dir`. Without a folder there are none.
pub fn follow(env: Env, dir: Option<&Path>, name: &str) -> Result<(Env, FollowedFaults), Error> {
    let Some(dir) = dir else { return Ok((env, watch::channel(Vec::new()).1)) };
    let (dir, spec, _) = existing(dir)?;
    let file = list::file(&dir);
    let faults = follow_files(&env, vec![file.clone()], move |contents| list::parse(&file, contents.bytes(&file)))?;
    let mut env = env.with_file_hooks(Arc::new(SlowDisk { master: name.into(), faults: faults.clone() }));
    if let Some((network, master)) = spec.network.zip(spec.masters.iter().find(|master| master.name == name)) {
        let cluster = [network.node_cidr.parse()?, network.cluster_cidr.parse()?];
        env = env.with_net(Arc::new(FromOwnAddress { net: env.net().clone(), source: master.address, cluster }));
    }
    Ok((env, faults))
}

/// All masters share the machine's network, so only the source address tells a packet filter which one sends.
struct FromOwnAddress {
    net: Arc<dyn Net>,
    source: IpAddr,
    cluster: [IpNet; 2],
}

#[async_trait]
impl Net for FromOwnAddress {
    async fn connect(&self, host: &str, port: u16) -> io::Result<BoxedIo> {
        let is_inside = |address: &IpAddr| self.cluster.iter().any(|range| range.contains(address));
        let Some(address) = host.parse().ok().filter(is_inside) else { return self.net.connect(host, port).await };
        let socket = TcpSocket::new_v4()?;
        socket.set_nodelay(true)?;
        socket.bind((self.source, 0).into())?;
        Ok(Box::new(socket.connect((address, port).into()).await?))
    }

    async fn connect_unix(&self, path: &Path) -> io::Result<BoxedIo> {
        self.net.connect_unix(path).await
    }

    async fn bind(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        self.net.bind(address).await
    }
}

struct SlowDisk {
    master: String,
    faults: FollowedFaults,
}

impl FileHooks for SlowDisk {
    /// First waits for the longest delay of this master's disk, or until that fault is healed.
    fn sync(&self, file: &mut dyn DiskFile) -> io::Result<()> {
        const STEP: Duration = Duration::from_millis(100);
        let own = |fault: &Fault| match fault {
            Fault::SlowDisk { masters, delay_ms } if masters.contains(&self.master) => Some(*delay_ms),
            _ => None,
        };
        let delay = || self.faults.borrow().iter().filter_map(own).max().map(Duration::from_millis);
        let begun = std::time::Instant::now();
        while let Some(left) = delay().and_then(|delay| delay.checked_sub(begun.elapsed())) {
            std::thread::sleep(left.min(STEP));
        }
        file.sync()
    }
}
