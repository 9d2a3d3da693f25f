//! Availability and staleness under partitions: what probes at each master have seen, as figures, CSV and a page.

mod page;

use keelstone_consistency::figures::FaultFigures;
pub use page::page;

use crate::Extra;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Probe {
    Write,
    /// A list without a resourceVersion.
    Read,
    /// A list at resourceVersion 0.
    CachedRead,
    /// The newest event that a watch has brought.
    Watch,
}

impl Probe {
    pub const REQUESTS: [Self; 3] = [Self::Write, Self::Read, Self::CachedRead];

    fn name(self) -> &'static str {
        match self {
            Self::Write => "write",
            Self::Read => "read",
            Self::CachedRead => "cached-read",
            Self::Watch => "watch",
        }
    }
}

#[derive(Clone, Debug)]
pub struct Sample {
    pub master: String,
    pub probe: Probe,
    pub start_us: u64,
    pub end_us: u64,
    /// The newest revision of the probed objects that it has shown; `None`: it has failed.
    pub revision: Option<i64>,
}

/// The samples of one system.
pub struct Run {
    system: &'static str,
    faults: Vec<FaultFigures>,
    /// In the order of their starts, each with its staleness if it has read something.
    samples: Vec<(Sample, Option<u64>)>,
}

impl Run {
    /// A read is as stale as the time from the acknowledgement of the first write that it lacks to its own start.
    pub fn new(system: &'static str, faults: Vec<FaultFigures>, mut samples: Vec<Sample>) -> Self {
        samples.sort_by_key(|sample| sample.start_us);
        let writes = samples.iter().filter(|sample| sample.probe == Probe::Write);
        let writes: Vec<_> = writes.filter_map(|write| Some((write.revision?, write.end_us))).collect();
        let staleness_us = |sample: &Sample| {
            let shown = sample.revision.filter(|_| sample.probe != Probe::Write)?;
            let lacked = writes.iter().filter(|(revision, _)| *revision > shown);
            Some(lacked.map(|(_, end_us)| sample.start_us.saturating_sub(*end_us)).max().unwrap_or(0))
        };
        Self { system, faults, samples: samples.iter().map(|sample| (sample.clone(), staleness_us(sample))).collect() }
    }

    /// A read that had to be linearizable, and was not.
    pub fn stale_read(&self) -> Option<&Sample> {
        self.of(Probe::Read).find(|(_, staleness_us)| *staleness_us > Some(0)).map(|(sample, _)| sample)
    }

    fn of(&self, probe: Probe) -> impl Iterator<Item = &(Sample, Option<u64>)> {
        self.samples.iter().filter(move |(sample, _)| sample.probe == probe)
    }

    /// The cells of [`summary`] for one fault. What follows until the next fault counts too.
    fn figures(&self, at: usize) -> Option<[String; 4]> {
        let (fault, last_us) = (self.faults.get(at)?, self.samples.last()?.0.end_us);
        let span = fault.start_us..self.faults.get(at + 1).map_or(last_us, |next| next.start_us);
        let writes = || self.of(Probe::Write).map(|(write, _)| write).filter(|write| span.contains(&write.end_us));
        let mut moments = vec![span.start, span.end];
        moments.extend(writes().filter(|write| write.revision.is_some()).map(|write| write.end_us));
        moments.sort_unstable();
        let gap = moments.windows(2).map(|pair| pair[1] - pair[0]).max();
        let failed = writes().filter(|write| write.revision.is_none());
        let recovery = failed.map(|write| write.end_us.saturating_sub(fault.end_us)).max();
        let stalest = |probe| self.of(probe).filter(|(s, _)| span.contains(&s.start_us)).filter_map(|s| s.1).max();
        let seconds = |us: Option<u64>| format!("{:.1}", us.unwrap_or(0) as f64 / 1e6);
        Some([gap, recovery, stalest(Probe::CachedRead), stalest(Probe::Watch)].map(seconds))
    }
}

/// A row for each fault, with the systems side by side in each cell.
pub fn summary(runs: &[Run]) -> Extra {
    let heads =
        ["partition", "no master takes writes", "writes fail after its end", "stalest cached read", "stalest watch"];
    let row = |(at, fault): (usize, &FaultFigures)| {
        let figures: Vec<_> = runs.iter().filter_map(|run| run.figures(at)).collect();
        let cell = |column: usize| Vec::from_iter(figures.iter().map(|cells| cells[column].as_str())).join(" / ");
        [fault.nemesis.clone()].into_iter().chain((0..heads.len() - 1).map(cell)).collect()
    };
    Extra {
        title: format!("Seconds: {}", Vec::from_iter(runs.iter().map(|run| run.system)).join(" / ")),
        heads: heads.map(str::to_owned).into(),
        rows: runs.iter().take(1).flat_map(|run| &run.faults).enumerate().map(row).collect(),
    }
}

pub fn samples_csv(runs: &[Run]) -> String {
    let mut text = "system,master,probe,start_us,end_us,revision,staleness_us\n".to_owned();
    for Run { system, samples, .. } in runs {
        for (Sample { master, probe, start_us, end_us, revision }, staleness_us) in samples {
            let revision = revision.map(|revision| revision.to_string()).unwrap_or_default();
            let staleness_us = staleness_us.map(|us| us.to_string()).unwrap_or_default();
            text += &format!("{system},{master},{},{start_us},{end_us},{revision},{staleness_us}\n", probe.name());
        }
    }
    text
}

pub fn faults_csv(runs: &[Run]) -> String {
    let mut text = "system,partition,start_us,end_us,lost_packets\n".to_owned();
    for Run { system, faults, .. } in runs {
        for FaultFigures { nemesis, told, start_us, end_us, .. } in faults {
            text += &format!("{system},{nemesis},{start_us},{end_us},{told}\n");
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(more: &[(Probe, u64, Option<i64>)]) -> Run {
        let writes = [(Probe::Write, 0, Some(5)), (Probe::Write, 4, Some(7)), (Probe::Write, 6, None)];
        let sample = |&(probe, start_s, revision): &(Probe, u64, _)| Sample {
            master: "m1".into(),
            probe,
            start_us: start_s * 1_000_000,
            end_us: (start_s + 1) * 1_000_000,
            revision,
        };
        let fault = FaultFigures { nemesis: "cut".into(), start_us: 500_000, end_us: 5_500_000, ..Default::default() };
        Run::new("A", vec![fault], writes.iter().chain(more).map(sample).collect())
    }

    #[test]
    fn staleness_counts_from_the_first_write_that_is_lacking() {
        let runs = [run(&[(Probe::CachedRead, 7, Some(4)), (Probe::Watch, 7, Some(5)), (Probe::Read, 7, None)])];
        assert_eq!(summary(&runs).rows, [["cut", "4.0", "1.5", "6.0", "2.0"]]);
        assert!(samples_csv(&runs).ends_with("A,m1,watch,7000000,8000000,5,2000000\nA,m1,read,7000000,8000000,,\n"));
    }

    #[test]
    fn a_read_may_lack_only_writes_that_end_after_its_start() {
        assert!(run(&[(Probe::Read, 4, Some(5))]).stale_read().is_none());
        assert!(run(&[(Probe::Read, 6, Some(5))]).stale_read().is_some());
    }
}
