//! Runs a program on both servers, up to the first difference.

use std::{
    collections::BTreeMap,
    io,
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use async_trait::async_trait;
use futures::future::join;
use keelstone_machinery::meta;
use serde_json::Value;

use crate::{
    alike::{self, Difference},
    generate::{self, pointers, remove},
    intended::{self, Mismatch},
    level::{Finding, Level, Verdict},
    program::{NAMESPACE, Program, Step},
    script::Answer,
    server::{Server, Session},
    steps::is_timeout,
    text,
    webhook::Webhook,
};

/// kube-apiserver first tries a write on its cached object, and keeps the warnings of that attempt.
const CACHE_LAG: Duration = Duration::from_millis(300);

pub struct Pair<'a> {
    ours: &'a dyn Server,
    theirs: &'a dyn Server,
    webhook: &'a Webhook,
    generate: fn(u64) -> Program,
    /// The number of runs so far, which makes their namespaces unique.
    runs: AtomicU64,
}

impl<'a> Pair<'a> {
    pub fn new(ours: &'a dyn Server, theirs: &'a dyn Server, webhook: &'a Webhook) -> Self {
        Self { ours, theirs, webhook, generate: generate::program, runs: AtomicU64::new(0) }
    }

    #[must_use]
    pub fn with_generator(self, generate: fn(u64) -> Program) -> Self {
        Self { generate, ..self }
    }
}

#[async_trait(?Send)]
impl Level for Pair<'_> {
    type Program = Program;
    const EXTENSION: &'static str = "http";

    fn program(&self, seed: u64) -> Program {
        (self.generate)(seed)
    }

    /// First whole steps, then the parts of each body, each before those within it.
    fn smaller(program: &Program) -> impl Iterator<Item = Program> {
        let changed = |change: &dyn Fn(&mut Program)| {
            let mut program = program.clone();
            change(&mut program);
            program
        };
        let steps =
            (1..program.steps.len()).map(move |after| changed(&|program| drop(program.steps.remove(after - 1))));
        let parts = program.steps.iter().enumerate().flat_map(move |(index, step)| {
            let without = move |pointer: String| changed(&|program| remove(&mut program.steps[index].body, &pointer));
            removable(step).into_iter().map(without)
        });
        steps.chain(parts)
    }

    /// A difference counts only if a second run shows it too: kube-apiserver's admission reads caches that may lag.
    async fn check(&self, program: &Program, name: &str) -> io::Result<Verdict<Program>> {
        match self.run(program, name).await? {
            Verdict::Different(found) => {
                self.compare(&with_more_time(program), name, found.program.steps.len().checked_sub(1)).await
            }
            verdict => Ok(verdict),
        }
    }

    async fn run(&self, program: &Program, name: &str) -> io::Result<Verdict<Program>> {
        self.compare(program, name, None).await
    }
}

impl Pair<'_> {
    /// `suspect` is the index of the step at which an earlier run has differed. kube-apiserver then gets time before that
    /// step and after each deletion. Keelstone does not, so that a stale read of ours still shows.
    async fn compare(&self, program: &Program, name: &str, suspect: Option<usize>) -> io::Result<Verdict<Program>> {
        let namespace = format!("{name}-{}", self.runs.fetch_add(1, Ordering::Relaxed));
        let mut script = program.script(&namespace);
        let [mut ours, mut theirs] =
            [self.ours, self.theirs].map(|server| Session::new(server, &script).with_webhook(self.webhook));
        let (mut codes, mut objects, mut definition) = (Vec::new(), Returned::default(), Value::Null);
        for (index, case) in script.cases.iter_mut().enumerate() {
            let their_turn = async {
                let has_deleted =
                    program.steps[..codes.len()].last().is_some_and(|step| step.line.starts_with("DELETE "));
                if suspect.is_some_and(|suspect| has_deleted || suspect == codes.len()) {
                    tokio::time::sleep(CACHE_LAG).await;
                }
                theirs.ask(case).await
            };
            let (ours, theirs) = join(ours.ask(case), their_turn).await;
            let failed = |who: &str, error| io::Error::other(format!("{who} did not answer `{}`: {error}", case.title));
            let ours = ours.map_err(|error| failed("Keelstone", error))?;
            let has_panicked = !case.waits() && theirs.as_ref().is_err_and(is_closed_connection);
            let theirs = match theirs {
                Err(_) if has_panicked => Some(Answer { code: 500, headers: Vec::new(), body: Vec::new() }),
                theirs => theirs.map_err(|error| failed("kube-apiserver", error))?,
            };
            let (Some(ours), Some(theirs)) = (ours, theirs) else { continue };
            if let Some(slow) = [&ours, &theirs].into_iter().find(|answer| has_timed_out(answer)) {
                return Err(io::Error::new(
                    io::ErrorKind::TimedOut,
                    format!("`{}` got {}", case.title, slow.as_value()),
                ));
            }
            let worded = theirs.body.first().cloned().unwrap_or_default();
            let theirs = alike::without_wording(theirs);
            // Generated input reaches internal errors of any kind, so a refusal is enough. Recorded cases compare more.
            let both_fail = theirs.code == 500 && [400, 422, 500].contains(&ours.code);
            if both_fail && has_panicked {
                // It is not known what kube-apiserver has stored.
                return Ok(Verdict::Ended(intended::NO_500));
            }
            let step = &program.steps[codes.len()];
            if let Some(sentence) = has_panicked.then_some(step).and_then(intended::explain_panic) {
                return Ok(Verdict::Ended(sentence));
            }
            let mut differences = if both_fail { Vec::new() } else { alike::differences(&ours, &theirs) };
            codes.push(theirs.code.to_string());
            let existing = ours.body.first().filter(|_| ours.code != 201);
            let name = existing.map(|object| object["details"]["name"].as_str().unwrap_or(meta::name(object)));
            // A conflict between managers names no object.
            let line = step.line.replace(NAMESPACE, &namespace);
            let is_meant =
                |key: &str| name == Some(key) || name == Some("") && line.split(['/', '?']).any(|part| part == key);
            let before = objects.find(program, &worded, is_meant);
            let mismatch = Mismatch {
                step,
                setup: &program.setup,
                earlier: &program.steps[..codes.len() - 1],
                codes: (ours.code, theirs.code),
                ours: ours.body.first().unwrap_or(&Value::Null),
                theirs: &worded,
                before,
                definition: &definition,
                differences: &differences,
            };
            let divergence = intended::hidden_divergence(&mismatch);
            if let Some(sentence) = intended::explain(&mismatch) {
                return Ok(Verdict::Ended(sentence));
            }
            if let Some(object) = theirs.body.first().filter(|_| !case.is_dry_run()) {
                objects.insert(object);
            }
            if !step.awaited.is_empty() {
                definition = worded.clone();
            }
            case.answer = Some(theirs);
            match divergence {
                _ if !differences.is_empty() => {}
                Some(sentence) => return Ok(Verdict::Ended(sentence)),
                None => continue,
            }
            let signature = format!("{}, {}: {}", program.kind, case.title, differences[0].summary());
            // It is not compared, but often explains the difference.
            let message =
                |theirs: &Value| Difference { at: "message".into(), ours: None, theirs: Some(theirs.clone()) };
            differences.extend(worded.get("message").filter(|_| worded["status"] == "Failure").map(message));
            script.cases.truncate(index + 1);
            let program = Program { steps: program.steps[..codes.len()].to_vec(), ..program.clone() };
            return Ok(Verdict::Different(Finding { program, signature, recorded: script.to_string(), differences }));
        }
        Ok(Verdict::Same(codes))
    }
}

/// The objects as kube-apiserver last returned them, by kind and name.
#[derive(Default)]
struct Returned(BTreeMap<String, BTreeMap<String, Value>>);

impl Returned {
    fn insert(&mut self, object: &Value) {
        // A Status or a list has no name.
        if !meta::name(object).is_empty() {
            let by_name = self.0.entry(meta::kind(object).to_owned()).or_default();
            by_name.insert(meta::name(object).to_owned(), as_in_json(object));
        }
    }

    /// The first object of the program's kind whose name is meant, or null. In a topic, the response's kind also counts.
    fn find(&self, program: &Program, response: &Value, is_meant: impl Fn(&str) -> bool) -> &Value {
        let kinds = std::iter::once(program.kind.as_str()).chain(program.is_topic.then(|| meta::kind(response)));
        let mut objects = kinds.filter_map(|kind| self.0.get(kind)).flatten();
        objects.find(|(name, _)| is_meant(name)).map_or(&Value::Null, |(_, object)| object)
    }
}

/// On a busy machine, a watch may end before it has all events, and a policy may take effect late.
fn with_more_time(program: &Program) -> Program {
    let mut program = program.clone();
    for step in &mut program.steps {
        step.line = step.line.replace("timeoutSeconds=1", "timeoutSeconds=5");
    }
    let pauses = program.setup.iter_mut().flat_map(|step| &mut step.headers).filter(|line| line.starts_with("Pause:"));
    pauses.for_each(|line| *line = "Pause: 15s".into());
    program
}

/// The operations of a JSON patch stay whole, and so does a body whose effect is awaited.
fn removable(Step { body, awaited, .. }: &Step) -> Vec<String> {
    let is_part = |pointer: &String| awaited.is_empty() && (!body.is_array() || pointer.rfind('/') == Some(0));
    pointers(body).into_iter().filter(is_part).collect()
}

/// A response in protobuf lacks the type of a StatefulSet's claim templates, which a later write would seem to add.
fn as_in_json(object: &Value) -> Value {
    let mut object = object.clone();
    let is_set = meta::kind(&object) == "StatefulSet";
    if let Some(Value::Array(claims)) = object.pointer_mut("/spec/volumeClaimTemplates").filter(|_| is_set) {
        for claim in claims {
            (claim["apiVersion"], claim["kind"]) = ("v1".into(), "PersistentVolumeClaim".into());
        }
    }
    object
}

fn has_timed_out(answer: &Answer) -> bool {
    is_timeout(answer.code, answer.body.first().map_or("", |status| text(&status["message"])))
}

/// kube-apiserver closes the connection if a request makes it panic.
fn is_closed_connection(error: &io::Error) -> bool {
    let is_incomplete =
        error.get_ref().and_then(|error| error.downcast_ref()).is_some_and(hyper::Error::is_incomplete_message);
    is_incomplete || matches!(error.kind(), io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_earlier_object_has_the_programs_kind_or_in_a_topic_that_of_the_response() {
        let object = |kind: &str| json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": "a"}});
        let mut objects = Returned::default();
        for kind in ["Service", "Pod"] {
            objects.insert(&object(kind));
        }
        for (kind, is_topic, response, name, expected) in [
            ("Service", false, "Pod", "a", "Service"),
            ("Secret", false, "Pod", "a", ""),
            ("Managers", true, "Pod", "a", "Pod"),
            ("Managers", true, "Status", "a", ""),
            ("Managers", true, "Pod", "b", ""),
        ] {
            let program = Program { kind: kind.into(), is_topic, setup: Vec::new(), steps: Vec::new() };
            let found = objects.find(&program, &object(response), |known| known == name);
            assert_eq!(meta::kind(found), expected, "{kind}, {response}, {name}");
        }
    }

    #[test]
    fn a_timeout_is_no_answer_and_another_internal_error_is_one() {
        let answer = |code, message| Answer { code, headers: Vec::new(), body: vec![json!({"message": message})] };
        assert!(has_timed_out(&answer(504, "")));
        assert!(has_timed_out(&answer(500, "Internal error occurred: resource quota evaluation timed out")));
        assert!(has_timed_out(&answer(503, "the store cannot be read or written (no answer)")));
        assert!(!has_timed_out(&answer(500, "resource name may not be empty")));
    }
}
