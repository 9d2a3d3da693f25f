//! Histories for other people's checkers, as docs/guides/consistency.md describes them.
//!
//! Each key is a register with read, write and compare-and-set. A deletion writes nothing in a value's place. As every
//! value is written once, comparing a revision is comparing the value that has this revision.

use std::{collections::BTreeMap, fs, io, path::Path};

use serde_json::{Value, json};

use crate::{Call, History, Operation, Outcome, linearizability};

struct Register<'a> {
    operation: &'a Operation,
    function: &'static str,
    /// What is read or written.
    value: Option<&'a str>,
    expected: Option<&'a str>,
    /// Jepsen's `ok`, `fail` or `info`.
    ending: &'static str,
}

/// # Errors
/// If the folder cannot be made or written.
#[allow(clippy::disallowed_methods, reason = "the files lie outside of the simulated world")]
pub fn write(history: &History, folder: &Path) -> io::Result<()> {
    fs::create_dir_all(folder)?;
    files(history).into_iter().try_for_each(|(name, text)| fs::write(folder.join(name), text))
}

fn files(history: &History) -> [(&'static str, String); 3] {
    let registers = registers(history);
    let verdict = linearizability::check(history)
        .map_or_else(|wrong| format!("not linearizable: {}", wrong.story), |()| "linearizable".into());
    [("history.jsonl", porcupine(&registers)), ("history.edn", jepsen(&registers)), ("verdict.txt", verdict + "\n")]
}

fn registers<'a>(history: &'a History) -> Vec<Register<'a>> {
    let values: BTreeMap<_, _> = history.operations.iter().filter_map(known_value).collect();
    let register = |operation: &'a Operation| {
        let Operation { call, outcome, .. } = operation;
        let (function, value, expected) = match (call, outcome) {
            (Call::Read { .. }, Outcome::Read { value, .. }) => ("read", value.as_deref(), None),
            (Call::Read { .. }, _) => ("read", None, None),
            (Call::Write { value, .. }, _) => ("write", Some(value.as_str()), None),
            (Call::Delete { .. }, _) => ("write", None, None),
            (Call::CompareAndSet { key, expected, value }, _) => {
                // No write has the empty value, and none has a revision that nobody was told.
                let old = values.get(&(key.as_str(), *expected)).copied().unwrap_or_default();
                ("cas", Some(value.as_str()), (*expected != 0).then_some(old))
            }
        };
        let ending = match outcome {
            Outcome::Read { .. } | Outcome::Written { .. } => "ok",
            Outcome::Unknown { .. } if !call.is_read() => "info",
            _ => "fail",
        };
        Register { operation, function, value, expected, ending }
    };
    history.operations.iter().map(register).collect()
}

fn known_value(operation: &Operation) -> Option<((&str, i64), &str)> {
    match (&operation.call, &operation.outcome) {
        (Call::Read { key }, Outcome::Read { value: Some(value), mod_revision: revision, .. })
        | (Call::Write { key, value } | Call::CompareAndSet { key, value, .. }, Outcome::Written { revision }) => {
            Some(((key, *revision), value))
        }
        _ => None,
    }
}

fn porcupine(registers: &[Register<'_>]) -> String {
    let line = |Register { operation, function, value, expected, ending }: &Register<'_>| {
        let is_refused = matches!(operation.outcome, Outcome::Refused { .. });
        let end_us = if *ending == "info" { i64::MAX.unsigned_abs() } else { operation.end_us };
        let line = json!({
            "ClientId": operation.client, "Call": operation.start_us, "Return": end_us,
            "Input": {"F": function, "Key": operation.call.key(), "Expected": expected, "Value": value},
            "Output": if is_refused { "refused" } else { ending },
        });
        (is_refused || *ending != "fail").then(|| format!("{line}\n"))
    };
    registers.iter().filter_map(line).collect()
}

fn jepsen(registers: &[Register<'_>]) -> String {
    let mut calls: Vec<_> = registers.iter().collect();
    calls.sort_by_key(|register| register.operation.start_us);
    // A process has one call at a time, and none after one of unknown outcome. Each has the time from which it is idle.
    let (mut processes, mut events) = (Vec::new(), Vec::new());
    for register in calls {
        let Operation { start_us, end_us, .. } = *register.operation;
        let process = processes.iter().position(|idle_us| *idle_us < start_us).unwrap_or(processes.len());
        processes.resize(processes.len().max(process + 1), 0);
        processes[process] = if register.ending == "info" { u64::MAX } else { end_us };
        events.extend([(start_us, false, process, register), (end_us, true, process, register)]);
    }
    events.sort_by_key(|(us, is_end, ..)| (*us, *is_end));
    let edn = |text: Option<&str>| text.map_or("nil".into(), |text| Value::from(text).to_string());
    let line = |(index, (us, is_end, process, register)): (usize, (u64, bool, usize, &Register<'_>))| {
        let value = match register.function {
            "cas" => format!("[{} {}]", edn(register.expected), edn(register.value)),
            "read" if !is_end => edn(None),
            _ => edn(register.value),
        };
        let (kind, key) = (if is_end { register.ending } else { "invoke" }, edn(Some(register.operation.call.key())));
        let (ns, f) = (us * 1_000, register.function);
        format!("{{:index {index}, :time {ns}, :process {process}, :type :{kind}, :f :{f}, :value [{key} {value}]}}\n")
    };
    events.into_iter().enumerate().map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_revision_becomes_its_value_and_an_unknown_outcome_ends_its_process() {
        let key = || "k".to_owned();
        let operation =
            |start_us, call, outcome| Operation { client: 7, start_us, end_us: start_us + 1, call, outcome };
        let operations = vec![
            operation(1, Call::Write { key: key(), value: "a".into() }, Outcome::Written { revision: 5 }),
            operation(
                3,
                Call::CompareAndSet { key: key(), expected: 5, value: "b".into() },
                Outcome::Unknown { error: key() },
            ),
            operation(
                5,
                Call::Read { key: key() },
                Outcome::Read { value: Some("b".into()), mod_revision: 6, revision: 6 },
            ),
            operation(7, Call::Delete { key: key() }, Outcome::Failed { error: key() }),
        ];
        let [(_, porcupine), (_, jepsen), _] = files(&History { operations });
        let expected = r#"{:index 0, :time 1000, :process 0, :type :invoke, :f :write, :value ["k" "a"]}
{:index 1, :time 2000, :process 0, :type :ok, :f :write, :value ["k" "a"]}
{:index 2, :time 3000, :process 0, :type :invoke, :f :cas, :value ["k" ["a" "b"]]}
{:index 3, :time 4000, :process 0, :type :info, :f :cas, :value ["k" ["a" "b"]]}
{:index 4, :time 5000, :process 1, :type :invoke, :f :read, :value ["k" nil]}
{:index 5, :time 6000, :process 1, :type :ok, :f :read, :value ["k" "b"]}
{:index 6, :time 7000, :process 1, :type :invoke, :f :write, :value ["k" nil]}
{:index 7, :time 8000, :process 1, :type :fail, :f :write, :value ["k" nil]}
"#;
        assert_eq!(jepsen, expected);
        let lines: Vec<Value> = porcupine.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        let input = json!({"F": "cas", "Key": "k", "Expected": "a", "Value": "b"});
        let unknown = json!({"ClientId": 7, "Call": 3, "Return": i64::MAX, "Input": input, "Output": "info"});
        assert_eq!((lines.len(), &lines[1]), (3, &unknown));
    }
}
