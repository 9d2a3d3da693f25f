//! A node's capacity and allocatable resources. Pure.

use std::{collections::BTreeMap, str::FromStr};

use keelstone_machinery::quantity::Quantity;

use crate::{
    config::{AgentConfig, Capacity},
    eviction::signals::Signal,
};

/// The resources that are reserved for the machine's own programs, beside pods.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Reserved {
    pub cpu_millis: u64,
    pub memory_bytes: u64,
    pub ephemeral_storage_bytes: u64,
}

impl FromStr for Reserved {
    type Err = String;

    /// `cpu=500m,memory=1Gi,ephemeral-storage=2Gi`, as the kubelet's flags have it.
    fn from_str(text: &str) -> Result<Self, String> {
        let mut reserved = Self::default();
        for part in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
            let (name, amount) = part.split_once('=').ok_or_else(|| format!("{part} is not of the form cpu=500m"))?;
            let amount = Quantity::parse(amount).map_err(|_| format!("{amount} is not a valid quantity"))?;
            let milli = u64::try_from(amount.milli()).map_err(|_| format!("{part} must not be negative"))?;
            match name {
                "cpu" => reserved.cpu_millis = milli,
                "memory" => reserved.memory_bytes = milli / 1000,
                "ephemeral-storage" => reserved.ephemeral_storage_bytes = milli / 1000,
                _ => return Err(format!("{name} cannot be reserved: cpu, memory and ephemeral-storage can")),
            }
        }
        Ok(reserved)
    }
}

/// Bytes in huge pages, by the size of a page.
pub type HugePages = BTreeMap<u64, u64>;

impl AgentConfig {
    /// The capacity for pods: without the reserved resources, and without the amount that has to stay free so that no
    /// pod is evicted.
    pub fn for_pods(&self) -> Capacity {
        let Capacity { cpu_millis, memory_bytes, ephemeral_storage_bytes, pods } = self.capacity;
        let kept = |signal: Signal, total: u64| {
            let thresholds = self.settings.eviction.iter().filter(|threshold| threshold.signal == signal);
            thresholds.map(|threshold| threshold.least(total)).max().unwrap_or(0)
        };
        let (memory_kept, disk_kept) =
            (kept(Signal::Memory, memory_bytes), kept(Signal::Disk, ephemeral_storage_bytes));
        let mut left = Capacity { cpu_millis, memory_bytes, ephemeral_storage_bytes, pods };
        left.memory_bytes = left.memory_bytes.saturating_sub(memory_kept);
        left.ephemeral_storage_bytes = left.ephemeral_storage_bytes.saturating_sub(disk_kept);
        for reserved in &self.settings.reserved {
            left.cpu_millis = left.cpu_millis.saturating_sub(reserved.cpu_millis);
            left.memory_bytes = left.memory_bytes.saturating_sub(reserved.memory_bytes);
            left.ephemeral_storage_bytes =
                left.ephemeral_storage_bytes.saturating_sub(reserved.ephemeral_storage_bytes);
        }
        left
    }
}

/// As a node's status has it: `capacity` and `allocatable`. The amounts are written as the API answers them: the node
/// compares its status with what the API has, and tells only news.
pub fn resources(config: &AgentConfig, huge_pages: &HugePages) -> [BTreeMap<String, String>; 2] {
    let in_huge_pages = huge_pages.values().fold(0_u64, |sum, bytes| sum.saturating_add(*bytes));
    let amount = |bytes: u64| Quantity::from_bytes(i64::try_from(bytes).unwrap_or(i64::MAX)).to_string();
    let list = |capacity: &Capacity| {
        let cpu = Quantity::from_milli(i64::try_from(capacity.cpu_millis).unwrap_or(i64::MAX));
        let mut all = BTreeMap::from([
            ("cpu".to_owned(), cpu.to_string()),
            ("memory".to_owned(), amount(capacity.memory_bytes / 1024 * 1024)),
            ("ephemeral-storage".to_owned(), amount(capacity.ephemeral_storage_bytes / 1024 * 1024)),
            ("pods".to_owned(), capacity.pods.to_string()),
        ]);
        all.extend(huge_pages.iter().map(|(page, bytes)| (format!("hugepages-{}", amount(*page)), amount(*bytes))));
        all
    };
    let mut left = config.for_pods();
    // Huge pages are taken out of the memory that all share.
    left.memory_bytes = left.memory_bytes.saturating_sub(in_huge_pages);
    [list(&config.capacity), list(&left)]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::eviction::signals::Threshold;

    #[test]
    fn pods_get_what_is_not_kept_for_others() {
        let mut config = AgentConfig::example();
        config.capacity =
            Capacity { cpu_millis: 4000, memory_bytes: 8 << 30, ephemeral_storage_bytes: 1 << 40, pods: 9 };
        config.settings.eviction = Threshold::parse_all("memory.available<1Gi,nodefs.available<50%").unwrap();
        config.settings.reserved =
            ["cpu=500m,memory=1Gi", "cpu=1,ephemeral-storage=256Gi"].map(|text| text.parse().unwrap()).into();
        let [capacity, allocatable] = resources(&config, &HugePages::from([(2 << 20, 1 << 30), (1 << 30, 0)]));
        for (name, has, gives) in [
            ("cpu", "4", "2500m"),
            ("memory", "8Gi", "5Gi"),
            ("ephemeral-storage", "1Ti", "256Gi"),
            ("pods", "9", "9"),
            ("hugepages-2Mi", "1Gi", "1Gi"),
            ("hugepages-1Gi", "0", "0"),
        ] {
            assert_eq!((capacity[name].as_str(), allocatable[name].as_str()), (has, gives), "{name}");
        }
    }

    #[test]
    fn what_cannot_be_reserved_is_said() {
        for (text, said) in
            [("cpu", "cpu=500m"), ("cpu=x", "not a valid quantity"), ("cpu=-1", "negative"), ("pods=1", "cannot")]
        {
            let error = text.parse::<Reserved>().unwrap_err();
            assert!(error.contains(said), "{error}");
        }
    }
}
