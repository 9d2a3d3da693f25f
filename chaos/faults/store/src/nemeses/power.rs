//! Loss of power: what was not synced is gone. The filesystem is shut down without a flush of its journal, and only then
//! the process is killed.

use std::time::Duration;

use async_trait::async_trait;
use keelstone_chaos_bed::Outcome;

use super::{Count, Harm, Nemesis, disk_full::own_disks};
use crate::{cluster::Cluster, schedule::Fault};

#[derive(Debug)]
pub struct PowerLoss {
    pub count: Count,
}

/// The time for a filesystem in front of the disk to close the files of a killed process.
const CLOSE_TIME: Duration = Duration::from_secs(1);

#[async_trait]
impl Nemesis for PowerLoss {
    fn name(&self) -> &'static str {
        match self.count {
            Count::One => "power-loss",
            Count::Two => "power-loss-2",
            Count::All => "power-loss-all",
        }
    }

    fn possible(&self, cluster: &Cluster) -> Result<(), String> {
        own_disks(cluster)
    }

    fn takes_filesystem(&self) -> bool {
        true
    }

    async fn start(&self, cluster: &Cluster, fault: &Fault) -> Outcome<Harm> {
        let hosts = self.count.of(cluster, fault.victim).await;
        // All disks first: the power goes everywhere at one moment.
        for name in &hosts {
            if let Some(disk) = &cluster.host(name)?.disk {
                disk.power_off()?;
            }
        }
        for name in &hosts {
            cluster.host(name)?.kill().await?;
        }
        Ok(Harm::new(hosts.clone(), format!("{} lost power, and what was not synced", hosts.join(", "))))
    }

    async fn stop(&self, cluster: &Cluster, harm: &Harm) -> Outcome<()> {
        for name in &harm.hosts {
            let host = cluster.host(name)?;
            // The end of a fault in the other lane may have started a process, which would keep the disk busy.
            while host.pid().is_some() {
                host.kill().await?;
                tokio::time::sleep(CLOSE_TIME).await;
            }
            if let Some(disk) = &host.disk {
                disk.power_on()?;
            }
            cluster.start(name)?;
        }
        Ok(())
    }
}
