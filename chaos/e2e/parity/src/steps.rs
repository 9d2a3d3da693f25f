//! What the controllers' and the node's levels share: their programs take steps in systems that work concurrently.

use std::{
    io,
    sync::atomic::{AtomicU64, Ordering},
};

use keelstone_client::{ClientError, ClientResult};
use regex::Regex;
use serde_json::Value;

use crate::{
    alike::{self, Difference},
    level::{Level, Verdict},
};

const UNSTEADY: &str = "A difference that did not recur.";

pub(crate) struct Runs {
    /// Differences whose places match do not end a program, so that it can show others.
    ignored: Option<Regex>,
    count: AtomicU64,
}

impl Runs {
    pub fn new(ignored: Option<Regex>) -> Self {
        Self { ignored, count: AtomicU64::new(0) }
    }

    /// A name for the next run, which no earlier one had.
    pub fn name(&self, prefix: &str) -> String {
        format!("{prefix}-{}", self.count.fetch_add(1, Ordering::Relaxed))
    }

    pub fn differences(&self, ours: &Value, theirs: &Value) -> Vec<Difference> {
        let mut found = alike::between(ours, theirs);
        found.retain(|difference| !self.ignored.as_ref().is_some_and(|places| places.is_match(&difference.at)));
        found
    }
}

/// Runs the program. A difference counts only if this many runs show one at the same step.
pub(crate) async fn check<L: Level<Program: PartialEq>>(
    level: &L,
    program: &L::Program,
    name: &str,
    runs: usize,
) -> io::Result<Verdict<L::Program>> {
    let first = match level.run(program, name).await? {
        Verdict::Different(first) => first,
        verdict => return Ok(verdict),
    };
    for _ in 1..runs {
        match level.run(&first.program, name).await? {
            Verdict::Different(again) if again.program == first.program => {}
            _ => return Ok(Verdict::Ended(UNSTEADY)),
        }
    }
    Ok(Verdict::Different(first))
}

/// The status code with which a step was refused, which becomes part of the state. A budget refuses an eviction with
/// 429; for any other request, 429 means overload, and the step was not tested.
pub(crate) fn refusal(sent: ClientResult<()>, is_eviction: bool) -> Result<Option<u16>, ClientError> {
    match sent {
        Err(error) if (400..429).contains(&error.code()) || is_eviction && error.code() == 429 => {
            Ok(Some(error.code()))
        }
        sent => sent.map(|()| None),
    }
}

/// A timeout, a lost connection or an overload becomes [`io::ErrorKind::TimedOut`], after which the program is run again.
pub(crate) fn failure(error: ClientError) -> io::Error {
    let is_slow = matches!(error, ClientError::OutcomeUnknown(_))
        || error.code() == 429
        || is_timeout(error.code(), &error.to_string());
    io::Error::new(if is_slow { io::ErrorKind::TimedOut } else { io::ErrorKind::Other }, error)
}

/// Such a response says that the machine is busy, and nothing about the request.
pub(crate) fn is_timeout(code: u16, message: &str) -> bool {
    code == 504 || ["timed out", "deadline exceeded", "(no answer)"].iter().any(|words| message.contains(words))
}

/// Any number picks an item, unless there is none.
pub(crate) fn picked<T>(all: impl Iterator<Item = T>, pick: usize) -> Option<T> {
    let all: Vec<T> = all.collect();
    let index = pick.checked_rem(all.len())?;
    all.into_iter().nth(index)
}
