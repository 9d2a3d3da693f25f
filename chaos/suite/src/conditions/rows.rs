//! The rows of the table. A row's name is made from its conditions, so it cannot differ from what is run.

use std::{fmt, time::Duration};

use crate::failure::{Failure, Outcome};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Who {
    Leader,
    Follower,
    All,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    RoundTripMs(u64),
    JitterMs(u64),
    LossPercent(u8),
    MbitPerS(u32),
    Tls,
    ResetEveryS(u64),
    ForgottenEveryS(u64),
    SyncMs(u64, Who),
    /// Syncs are slow for one second in five.
    SpikeMs(u64),
    HungDisk,
    FullDisks,
    MemoryMib(u64),
    /// Twice as many idle clients connect.
    OpenFiles(u32),
    /// SIGSTOP every four seconds.
    PauseMs(u64, Who),
    Killed,
    KilledForGood,
    KilledRepeatedly,
    FrozenRepeatedly,
    /// Disks and links were slow until a minute before the measurement.
    AfterSlowSpell,
    BacklogMb(u32),
    /// The backlog is no longer in the leader's log.
    Snapshot,
    /// In addition to the ordinary writes.
    LargeValues,
    ValueKb(usize),
    WriteEveryS(u64),
    PatientClients,
}

use Condition::*;
use Who::*;

pub const ROWS: &[Row] = &[
    Row(&[Killed]),
    Row(&[KilledRepeatedly]),
    Row(&[FrozenRepeatedly]),
    Row(&[KilledRepeatedly, AfterSlowSpell]),
    Row(&[FrozenRepeatedly, AfterSlowSpell]),
    Row(&[RoundTripMs(50)]),
    Row(&[RoundTripMs(150), Tls, KilledForGood]),
    Row(&[RoundTripMs(250)]),
    Row(&[RoundTripMs(250), WriteEveryS(3)]),
    Row(&[RoundTripMs(250), KilledForGood]),
    Row(&[RoundTripMs(300), Tls, Killed]),
    Row(&[RoundTripMs(400)]),
    Row(&[RoundTripMs(600), Tls, KilledForGood, PatientClients]),
    Row(&[RoundTripMs(10), JitterMs(200)]),
    Row(&[RoundTripMs(20), LossPercent(2)]),
    Row(&[RoundTripMs(20), LossPercent(5)]),
    Row(&[ResetEveryS(3)]),
    Row(&[ForgottenEveryS(8)]),
    Row(&[MbitPerS(10), LargeValues]),
    Row(&[MbitPerS(10), BacklogMb(4)]),
    Row(&[MbitPerS(10), BacklogMb(10), Snapshot]),
    Row(&[MbitPerS(1), BacklogMb(20), WriteEveryS(1), PatientClients]),
    Row(&[SyncMs(100, All), Killed]),
    Row(&[SyncMs(200, All), KilledForGood]),
    Row(&[SyncMs(300, All)]),
    Row(&[SyncMs(300, All), Killed]),
    Row(&[SyncMs(300, All), PauseMs(600, Leader)]),
    Row(&[SyncMs(600, All)]),
    Row(&[SyncMs(600, Leader)]),
    Row(&[SyncMs(600, Follower)]),
    Row(&[SyncMs(1_200, All)]),
    Row(&[SyncMs(2_000, All), KilledForGood, PatientClients]),
    Row(&[SpikeMs(600)]),
    Row(&[SpikeMs(1_500)]),
    Row(&[HungDisk]),
    Row(&[PauseMs(300, Leader)]),
    Row(&[PauseMs(600, Leader)]),
    Row(&[PauseMs(900, Leader)]),
    Row(&[PauseMs(900, All)]),
    Row(&[FullDisks, ValueKb(100)]),
    Row(&[MemoryMib(48), ValueKb(50)]),
    Row(&[OpenFiles(256)]),
];

impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RoundTripMs(ms) => write!(f, "round trip {ms} ms"),
            JitterMs(ms) => write!(f, "jitter {ms} ms"),
            LossPercent(percent) => write!(f, "{percent} % packet loss"),
            MbitPerS(mbit) => write!(f, "{mbit} Mbit/s"),
            Tls => write!(f, "TLS"),
            ResetEveryS(s) => write!(f, "connections reset every {s} s"),
            ForgottenEveryS(s) => write!(f, "connections silently dropped every {s} s"),
            SyncMs(ms, All) => write!(f, "fsync {ms} ms"),
            SyncMs(ms, Leader) => write!(f, "fsync {ms} ms on the leader"),
            SyncMs(ms, Follower) => write!(f, "fsync {ms} ms on a follower"),
            SpikeMs(ms) => write!(f, "fsync spikes of {ms} ms"),
            HungDisk => write!(f, "fsync hangs on the leader"),
            FullDisks => write!(f, "disks full for a while"),
            MemoryMib(mib) => write!(f, "{mib} MiB of memory"),
            OpenFiles(count) => write!(f, "{count} open files, {} idle clients", 2 * count),
            PauseMs(ms, Leader) => write!(f, "leader pauses for {ms} ms"),
            PauseMs(ms, Follower) => write!(f, "a follower pauses for {ms} ms"),
            PauseMs(ms, All) => write!(f, "all members pause for {ms} ms"),
            Killed => write!(f, "leader killed"),
            KilledForGood => write!(f, "leader killed for good"),
            KilledRepeatedly => write!(f, "leader killed repeatedly"),
            FrozenRepeatedly => write!(f, "leader frozen repeatedly"),
            AfterSlowSpell => write!(f, "a minute after a slow spell"),
            BacklogMb(mb) => write!(f, "follower {mb} MB behind"),
            Snapshot => write!(f, "needs a snapshot"),
            LargeValues => write!(f, "some values of 1 MB"),
            ValueKb(kb) => write!(f, "values of {kb} kB"),
            WriteEveryS(s) => write!(f, "a write every {s} s"),
            PatientClients => write!(f, "patient clients"),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Row(pub &'static [Condition]);

/// The parameter of the row's condition of this kind, if it has one.
macro_rules! parameter {
    ($row:expr, $kind:ident) => {
        $row.0.iter().find_map(|condition| match condition {
            $crate::conditions::rows::Condition::$kind(value) => Some(*value),
            _ => None,
        })
    };
}
pub(super) use parameter;

impl Row {
    pub fn name(self) -> String {
        self.0.iter().map(Condition::to_string).collect::<Vec<_>>().join(", ")
    }

    /// The name without spaces and punctuation.
    pub fn slug(self) -> String {
        slug(&self.name())
    }

    pub fn has(self, condition: Condition) -> bool {
        self.0.contains(&condition)
    }

    pub fn has_slow_links(self) -> bool {
        self.0.iter().any(|condition| matches!(condition, RoundTripMs(_) | JitterMs(_) | MbitPerS(_) | AfterSlowSpell))
    }

    pub fn has_slow_disks(self) -> bool {
        self.0.iter().any(|condition| matches!(condition, SyncMs(..) | SpikeMs(_) | HungDisk | AfterSlowSpell))
    }

    /// How long the load lasts, unless a follower is still catching up.
    pub fn length(self) -> Duration {
        let repeats = self.has(KilledRepeatedly) || self.has(FrozenRepeatedly);
        Duration::from_secs(if repeats || self.has(PatientClients) { 40 } else { 25 })
    }

    /// How long the load lasts at most: a follower gets a minute, and a quarter more than its link needs.
    pub fn length_max(self) -> Duration {
        match (parameter!(self, BacklogMb), parameter!(self, MbitPerS)) {
            (Some(mb), Some(mbit)) => Duration::from_secs(u64::from(60 + 10 * mb / mbit)),
            _ => self.length(),
        }
    }
}

fn slug(text: &str) -> String {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
    words.collect::<Vec<_>>().join("-").to_ascii_lowercase()
}

/// The rows that `texts` select, in the table's order; all if there is no text. A text selects the row of that name, or
/// else all rows whose names contain its words.
pub fn select(texts: &[String]) -> Outcome<Vec<Row>> {
    let mut selected = Vec::new();
    for text in texts {
        let words = slug(text);
        let contains = |row: &&Row| format!("-{}-", row.slug()).contains(&format!("-{words}-"));
        let found: Vec<&Row> = match ROWS.iter().find(|row| row.slug() == words) {
            Some(row) => vec![row],
            None => ROWS.iter().filter(contains).collect(),
        };
        if found.is_empty() {
            return Err(Failure::impossible(format!("no row has {text:?} in its name; --list prints the names")));
        }
        selected.extend(found);
    }
    Ok(ROWS.iter().filter(|row| texts.is_empty() || selected.contains(row)).copied().collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_row_can_be_selected_alone_by_its_name_and_by_its_directory() {
        for row in ROWS {
            assert_eq!(select(&[row.name()]).unwrap(), [*row]);
            assert_eq!(select(&[row.slug()]).unwrap(), [*row]);
        }
    }

    #[test]
    fn a_part_of_a_name_selects_by_whole_words() {
        let names = |text: &str| select(&[text.into()]).map(|rows| rows.into_iter().map(Row::name).collect::<Vec<_>>());
        assert_eq!(names("Spikes").unwrap(), ["fsync spikes of 600 ms", "fsync spikes of 1500 ms"]);
        assert_eq!(names("1 Mbit").unwrap().len(), 1);
        assert!(names("spik").is_err() && names("").is_err());
        assert_eq!(select(&[]).unwrap(), ROWS);
    }
}
