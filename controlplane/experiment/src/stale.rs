//! Finds stale reads, to explain a verdict in terms of values. The checker alone decides the verdict.

use std::collections::BTreeMap;

use keelstone_consistency::{Call, Operation, Outcome, report::Extra};

use crate::{constants::STALE_READS_SHOWN_MAX, record::Served};

/// A read that missed a write of its register, although that write was acknowledged before the read began.
pub struct StaleRead<'a> {
    master: &'a str,
    read: &'a Operation,
    /// The first such write.
    write: &'a Operation,
}

/// The stale reads, the stalest first.
pub fn find(operations: &[Served]) -> Vec<StaleRead<'_>> {
    let mut writes = BTreeMap::<&str, Vec<(i64, &Operation)>>::new();
    for (_, operation) in operations {
        if let Outcome::Written { revision } = operation.outcome {
            writes.entry(operation.call.key()).or_default().push((revision, operation));
        }
    }
    let mut found = Vec::new();
    for (master, read) in operations {
        let Outcome::Read { mod_revision, .. } = read.outcome else { continue };
        let newer = writes.get(read.call.key()).into_iter().flatten().filter(|(revision, _)| *revision > mod_revision);
        let first = newer.map(|(_, write)| *write).min_by_key(|write| write.end_us);
        found.extend(first.filter(|write| write.end_us < read.start_us).map(|write| StaleRead { master, read, write }));
    }
    found.sort_by_key(|stale| std::cmp::Reverse(stale.staleness_us()));
    found
}

pub fn table(found: &[StaleRead<'_>]) -> Extra {
    let title = match found.len() {
        count if count > STALE_READS_SHOWN_MAX => format!("The {STALE_READS_SHOWN_MAX} stalest of {count} stale reads"),
        _ => "Stale reads".to_owned(),
    };
    let row = |stale @ StaleRead { master, read, write }: &StaleRead<'_>| {
        let (key, staleness) = (read.call.key().to_owned(), milliseconds(stale.staleness_us()));
        vec![
            key,
            read.client.to_string(),
            (*master).into(),
            seconds(read.start_us),
            value(read),
            value(write),
            staleness,
        ]
    };
    let heads = ["register", "client", "master", "began at", "returned", "missed", "stale by"];
    Extra {
        title,
        heads: heads.map(str::to_owned).into(),
        rows: found.iter().take(STALE_READS_SHOWN_MAX).map(row).collect(),
    }
}

impl StaleRead<'_> {
    fn staleness_us(&self) -> u64 {
        self.read.start_us - self.write.end_us
    }

    pub fn sentence(&self) -> String {
        let Self { master, read, write } = self;
        format!(
            "At {}, client {} read {} from {} at {master}. Client {} had overwritten that with {} {} earlier.",
            seconds(read.start_us),
            read.client,
            value(read),
            read.call.key(),
            write.client,
            value(write),
            milliseconds(self.staleness_us()),
        )
    }

    /// With both operations in the form that the report's timeline marks.
    pub fn story(&self) -> String {
        format!("{}\n\n{:?}\n{:?}", self.sentence(), self.write, self.read)
    }
}

/// What an operation read or wrote.
fn value(operation: &Operation) -> String {
    match (&operation.call, &operation.outcome) {
        (Call::Write { value, .. } | Call::CompareAndSet { value, .. }, _)
        | (_, Outcome::Read { value: Some(value), .. }) => format!("{value:?}"),
        _ => "no value".into(),
    }
}

fn seconds(us: u64) -> String {
    format!("{:.3} s", us as f64 / 1e6)
}

fn milliseconds(us: u64) -> String {
    format!("{:.1} ms", us as f64 / 1e3)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn served(start_us: u64, call: Call, outcome: Outcome) -> Served {
        ("m1".into(), Operation { client: 1, start_us, end_us: start_us + 1_000, call, outcome })
    }

    fn write(start_us: u64, key: &str) -> Served {
        served(start_us, Call::Write { key: key.into(), value: "new".into() }, Outcome::Written { revision: 5 })
    }

    fn read(start_us: u64, mod_revision: i64) -> Served {
        served(start_us, Call::Read { key: "k".into() }, Outcome::Read { value: None, mod_revision, revision: 9 })
    }

    #[test]
    fn a_read_is_stale_only_after_a_newer_write_of_its_key_has_ended() {
        assert!(find(&[write(0, "k"), read(1_000, 0), read(2_000, 5)]).is_empty());
        assert!(find(&[write(0, "other"), read(2_000, 0)]).is_empty());
        let operations = [write(0, "k"), read(2_000, 0), read(4_000, 0)];
        assert_eq!(
            find(&operations)[0].sentence(),
            "At 0.004 s, client 1 read no value from k at m1. Client 1 had overwritten that with \"new\" 3.0 ms earlier."
        );
    }

    #[test]
    fn the_table_counts_the_reads_that_it_leaves_out() {
        let shown = |count: usize| {
            let Extra { title, rows, .. } = table(&find(&[vec![write(0, "k")], vec![read(2_000, 0); count]].concat()));
            (title, rows.len())
        };
        assert_eq!(shown(STALE_READS_SHOWN_MAX), ("Stale reads".into(), STALE_READS_SHOWN_MAX));
        assert_eq!(
            shown(STALE_READS_SHOWN_MAX + 1),
            ("The 10 stalest of 11 stale reads".into(), STALE_READS_SHOWN_MAX)
        );
    }
}
