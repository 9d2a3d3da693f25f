//! The resources that can run short on a node, and the thresholds at which they count as short. Pure.

use std::{collections::BTreeMap, time::Duration};

use keelstone_machinery::quantity::Quantity;
use tokio::time::Instant;

use crate::constants::PRESSURE_S_MIN;

/// The default thresholds, which are the kubelet's.
pub const DEFAULT: &str =
    "memory.available<100Mi,nodefs.available<10%,nodefs.inodesFree<5%,imagefs.available<15%,imagefs.inodesFree<5%";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Signal {
    Memory,
    Disk,
    Inodes,
    ImageDisk,
    ImageInodes,
    Processes,
}

const NAMES: [(&str, Signal); 6] = [
    ("memory.available", Signal::Memory),
    ("nodefs.available", Signal::Disk),
    ("nodefs.inodesFree", Signal::Inodes),
    ("imagefs.available", Signal::ImageDisk),
    ("imagefs.inodesFree", Signal::ImageInodes),
    ("pid.available", Signal::Processes),
];

impl Signal {
    pub fn name(self) -> &'static str {
        NAMES.iter().find(|(_, signal)| *signal == self).map_or("", |(name, _)| name)
    }

    /// The resource that pods are measured by when this signal shows a shortage.
    pub fn resource(self) -> &'static str {
        match self {
            Self::Memory => "memory",
            Self::Disk | Self::ImageDisk => "ephemeral-storage",
            Self::Inodes | Self::ImageInodes => "inodes",
            Self::Processes => "pids",
        }
    }

    /// For people: `100Mi`, or a number of things.
    pub fn amount(self, number: u64) -> Quantity {
        let number = i64::try_from(number).unwrap_or(i64::MAX);
        match self {
            Self::Memory | Self::Disk | Self::ImageDisk => Quantity::from_bytes(number),
            Self::Inodes | Self::ImageInodes | Self::Processes => Quantity::from_units(number),
        }
    }

    pub fn condition(self) -> Condition {
        match self {
            Self::Memory => Condition::Memory,
            Self::Processes => Condition::Processes,
            _ => Condition::Disk,
        }
    }
}

/// A condition of the node, while it lasts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Condition {
    Memory,
    Disk,
    Processes,
}

impl Condition {
    pub fn name(self) -> &'static str {
        match self {
            Self::Memory => "MemoryPressure",
            Self::Disk => "DiskPressure",
            Self::Processes => "PIDPressure",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Least {
    Amount(u64),
    Percent(f64),
}

/// Less than this is too little.
#[derive(Clone, Debug, PartialEq)]
pub struct Threshold {
    pub signal: Signal,
    least: Least,
}

/// The total amount of a resource, and the amount that is free.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stock {
    pub total: u64,
    pub free: u64,
}

/// There is less of something than there has to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Shortage {
    pub signal: Signal,
    pub least: u64,
    pub free: u64,
}

impl Threshold {
    /// `memory.available<100Mi,nodefs.available<10%`; an empty text: nothing is ever short.
    ///
    /// # Errors
    /// If a part is none.
    pub fn parse_all(text: &str) -> Result<Vec<Self>, String> {
        text.split(',').map(str::trim).filter(|part| !part.is_empty()).map(Self::parse).collect()
    }

    fn parse(text: &str) -> Result<Self, String> {
        let wrong = || format!("{text}: expected a threshold such as memory.available<100Mi or nodefs.available<10%");
        let (name, least) = text.split_once('<').ok_or_else(wrong)?;
        let signal = NAMES.iter().find(|(known, _)| *known == name).ok_or_else(wrong)?.1;
        let least = match least.strip_suffix('%') {
            Some(percent) => {
                let percent: f64 = percent.parse().map_err(|_| wrong())?;
                Some(percent).filter(|p| (0.0..100.0).contains(p)).map(Least::Percent)
            }
            None => Quantity::parse(least).ok().and_then(|q| u64::try_from(q.units()).ok()).map(Least::Amount),
        };
        Ok(Self { signal, least: least.ok_or_else(wrong)? })
    }

    /// The amount that has to be free out of `total`.
    pub fn least(&self, total: u64) -> u64 {
        match self.least {
            Least::Amount(amount) => amount,
            #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, clippy::cast_precision_loss)]
            Least::Percent(percent) => (total as f64 * percent / 100.0) as u64,
        }
    }

    fn shortage(&self, stock: Stock) -> Option<Shortage> {
        let least = self.least(stock.total);
        // A file system without a count of inodes is never short of them.
        let is_short = stock.total > 0 && stock.free < least;
        is_short.then_some(Shortage { signal: self.signal, least, free: stock.free })
    }
}

/// The node's pressure conditions. A condition stays for a while after its last sign, so that it does not come and go.
#[derive(Debug, Default)]
pub struct Pressure {
    seen: BTreeMap<Condition, Instant>,
}

impl Pressure {
    /// Notes the current shortages, and returns one of them: memory first.
    pub fn note(
        &mut self,
        thresholds: &[Threshold],
        stocks: &BTreeMap<Signal, Stock>,
        now: Instant,
    ) -> Option<Shortage> {
        let short = thresholds.iter().filter_map(|threshold| threshold.shortage(*stocks.get(&threshold.signal)?));
        let short: Vec<Shortage> = short.collect();
        self.seen.extend(short.iter().map(|shortage| (shortage.signal.condition(), now)));
        short.into_iter().min()
    }

    pub fn conditions(&self, now: Instant) -> Vec<Condition> {
        let lasts = |at: &Instant| now.saturating_duration_since(*at) < Duration::from_secs(PRESSURE_S_MIN);
        self.seen.iter().filter(|(_, at)| lasts(at)).map(|(condition, _)| *condition).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thresholds_are_read_or_refused() {
        assert_eq!(Threshold::parse_all(DEFAULT).unwrap().len(), 5);
        assert_eq!(Threshold::parse_all("").unwrap(), []);
        for wrong in ["memory.available", "cpu.available<1", "nodefs.available<200%", "memory.available<much"] {
            assert!(Threshold::parse_all(wrong).unwrap_err().starts_with(wrong));
        }
    }

    #[test]
    fn a_condition_outlasts_its_last_sign() {
        let thresholds =
            Threshold::parse_all("memory.available<100,nodefs.available<10%,nodefs.inodesFree<5%").unwrap();
        let stocks = |memory: u64, disk: u64| {
            let stock = |total, free| Stock { total, free };
            BTreeMap::from([
                (Signal::Memory, stock(1000, memory)),
                (Signal::Disk, stock(1000, disk)),
                (Signal::Inodes, stock(0, 0)),
            ])
        };
        let (mut pressure, begin) = (Pressure::default(), Instant::now());
        let after = |seconds| begin + Duration::from_secs(seconds);
        assert_eq!(pressure.note(&thresholds, &stocks(100, 100), begin), None);
        assert_eq!(pressure.conditions(begin), []);
        assert_eq!(
            pressure.note(&thresholds, &stocks(99, 99), begin),
            Some(Shortage { signal: Signal::Memory, least: 100, free: 99 })
        );
        assert_eq!(
            pressure.note(&thresholds, &stocks(100, 99), after(10)),
            Some(Shortage { signal: Signal::Disk, least: 100, free: 99 })
        );
        let both = [Condition::Memory, Condition::Disk];
        assert_eq!(pressure.conditions(after(PRESSURE_S_MIN - 1)), both);
        assert_eq!(pressure.conditions(after(PRESSURE_S_MIN)), [Condition::Disk]);
        assert_eq!(pressure.conditions(after(PRESSURE_S_MIN + 10)), []);
    }
}
