//! The operations and faults of a running experiment, on one clock.

use std::{
    cell::{Cell, RefCell},
    time::Duration,
};

use keelstone_consistency::{
    Call, Operation, Outcome,
    line::{Class, Line, NEMESIS, SUITE},
};
use keelstone_env::Env;
use serde_json::{Value, json};
use tokio::{sync::watch, time::Instant};

use crate::constants::{OPERATIONS_MAX, OPERATIONS_PER_KEYS_MAX, UNKNOWN_PER_KEYS_MAX};

/// The source of the clients' lines, and the name of their check.
pub const CHECK: &str = "linearizability";

/// An operation with the master that was called.
pub type Served = (String, Operation);

pub struct Record {
    env: Env,
    start: Instant,
    operations: RefCell<Vec<Served>>,
    /// Faults and remarks.
    events: RefCell<Vec<Line>>,
    keys: Cell<Keys>,
    is_over: watch::Sender<bool>,
}

/// The registers that are in use, and what has happened to them.
#[derive(Clone, Copy, Default)]
struct Keys {
    generation: usize,
    operations: usize,
    unknown: usize,
}

impl Record {
    pub fn new(env: &Env) -> Self {
        let (operations, events, keys, is_over) = Default::default();
        Self { env: env.clone(), start: env.now(), operations, events, keys, is_over }
    }

    pub fn elapsed(&self) -> Duration {
        self.env.now() - self.start
    }

    pub fn now_us(&self) -> u64 {
        u64::try_from(self.elapsed().as_micros()).unwrap_or(u64::MAX)
    }

    pub fn generation(&self) -> usize {
        self.keys.get().generation
    }

    pub fn count(&self) -> usize {
        self.operations.borrow().len()
    }

    pub fn add(&self, master: &str, operation: Operation) {
        let mut keys = self.keys.get();
        keys.operations += 1;
        keys.unknown += usize::from(matches!(operation.outcome, Outcome::Unknown { .. }));
        if keys.operations >= OPERATIONS_PER_KEYS_MAX || keys.unknown >= UNKNOWN_PER_KEYS_MAX {
            keys = Keys { generation: keys.generation + 1, ..Keys::default() };
        }
        self.keys.set(keys);
        self.operations.borrow_mut().push((master.to_owned(), operation));
        if self.count() == OPERATIONS_MAX {
            self.remark(&format!("the experiment ends early, at its limit of {OPERATIONS_MAX} operations"));
            self.end();
        }
    }

    /// A fault that ends now.
    pub fn fault(&self, kind: &str, description: &str, start_us: u64) {
        self.event(NEMESIS, kind, start_us, json!({"told": description}));
    }

    /// Prints a text that the report shows too.
    pub fn remark(&self, text: &str) {
        self.progress(text);
        self.event(SUITE, "note", self.now_us(), text.into());
    }

    pub fn progress(&self, text: &str) {
        use std::io::Write;
        // `eprintln!` would panic once the terminal is closed, and leave a fault in place.
        let _ = writeln!(std::io::stderr(), "{:5.1} s  {text}", self.elapsed().as_secs_f64());
    }

    fn event(&self, source: &str, kind: &str, start_us: u64, what: Value) {
        let (source, kind, host, end_us) = (source.into(), kind.into(), String::new(), self.now_us());
        let line = Line { source, client: 0, host, start_us, end_us, kind, class: Class::Info, writes: false, what };
        self.events.borrow_mut().push(line);
    }

    pub fn end(&self) {
        self.is_over.send_replace(true);
    }

    pub fn is_over(&self) -> bool {
        *self.is_over.borrow()
    }

    /// Runs `work`, unless the experiment ends first.
    pub async fn unless_over<T>(&self, work: impl std::future::Future<Output = T>) -> Option<T> {
        let mut is_over = self.is_over.subscribe();
        tokio::select! {
            biased;
            _ = is_over.wait_for(|is_over| *is_over) => None,
            result = work => Some(result),
        }
    }

    /// The operations in the order of their starts, and all lines for the report.
    pub fn finish(self) -> (Vec<Served>, Vec<Line>) {
        let (mut operations, mut lines) = (self.operations.into_inner(), self.events.into_inner());
        operations.sort_by_key(|(_, operation)| operation.start_us);
        lines.extend(operations.iter().map(line));
        (operations, lines)
    }
}

fn line((master, operation): &Served) -> Line {
    let Operation { client, start_us, end_us, .. } = *operation;
    let kind = match operation.call {
        Call::Read { .. } => "read",
        Call::CompareAndSet { .. } => "cas",
        Call::Write { .. } | Call::Delete { .. } => "write",
    };
    let class = match operation.outcome {
        Outcome::Failed { .. } => Class::Failed,
        Outcome::Unknown { .. } => Class::Unknown,
        Outcome::Read { .. } | Outcome::Written { .. } | Outcome::Refused { .. } => Class::Ok,
    };
    let writes = matches!(operation.outcome, Outcome::Written { .. });
    let what = json!({"call": operation.call, "outcome": operation.outcome});
    Line {
        source: CHECK.into(),
        client,
        host: master.clone(),
        start_us,
        end_us,
        kind: kind.into(),
        class,
        writes,
        what,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add(record: &Record, count: usize, outcome: &Outcome) {
        for _ in 0..count {
            let (call, outcome) = (Call::Read { key: String::new() }, outcome.clone());
            record.add("", Operation { client: 0, start_us: 0, end_us: 0, call, outcome });
        }
    }

    #[test]
    fn clients_move_to_new_keys_at_either_limit() {
        let (known, unknown) = (Outcome::Written { revision: 1 }, Outcome::Unknown { error: String::new() });
        for (limit, outcome) in [(OPERATIONS_PER_KEYS_MAX, known), (UNKNOWN_PER_KEYS_MAX, unknown)] {
            let record = Record::new(&Env::os());
            add(&record, limit - 1, &outcome);
            assert_eq!(record.generation(), 0);
            add(&record, 1, &outcome);
            assert_eq!(record.generation(), 1);
        }
    }

    #[test]
    fn a_full_record_ends_the_experiment_and_keeps_the_calls_under_way() {
        let (record, outcome) = (Record::new(&Env::os()), Outcome::Written { revision: 1 });
        add(&record, OPERATIONS_MAX - 1, &outcome);
        assert!(!record.is_over());
        add(&record, 2, &outcome);
        assert!(record.is_over());
        assert_eq!((record.count(), record.events.borrow().len()), (OPERATIONS_MAX + 1, 1));
    }
}
