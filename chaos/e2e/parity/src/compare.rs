//! Runs a program on both servers, up to the first difference.

use std::{
    collections::BTreeMap,
    io,
    sync::atomic::{AtomicU64, Ordering},
};

use futures::future::join;
use keelstone_machinery::meta;
use serde_json::Value;

use crate::{
    alike::{self, Difference},
    program::Program,
    script::{Answer, Script},
    server::{Server, Session},
    webhook::Webhook,
};

pub struct Pair<'a> {
    ours: &'a dyn Server,
    theirs: &'a dyn Server,
    webhook: &'a Webhook,
    /// The number of runs so far, which makes their namespaces unique.
    runs: AtomicU64,
}

#[non_exhaustive]
pub enum Verdict {
    /// With the status code of each step.
    Same(Vec<u16>),
    /// A difference from [`alike::INTENDED`] has made the stored objects differ, so the program ends there.
    Intended(&'static str),
    Different(Finding),
}

#[non_exhaustive]
pub struct Finding {
    /// Up to the step that differs.
    pub program: Program,
    /// The same, with kube-apiserver's responses.
    pub script: Script,
    /// Never empty.
    pub differences: Vec<Difference>,
}

impl Finding {
    /// The kind, the step and the start of the first place. Findings with one signature often have one cause.
    pub fn signature(&self) -> String {
        let title = self.program.steps.last().map_or("", |step| &step.title);
        format!("{}, {title}: {}", self.program.kind, self.differences[0].summary())
    }
}

impl<'a> Pair<'a> {
    pub fn new(ours: &'a dyn Server, theirs: &'a dyn Server, webhook: &'a Webhook) -> Self {
        Self { ours, theirs, webhook, runs: AtomicU64::new(0) }
    }

    /// A difference counts only if a second run shows it too: kube-apiserver's admission reads caches that may lag.
    ///
    /// # Errors
    /// If a server does not respond, or refuses the setup.
    pub async fn check(&self, program: &Program, name: &str) -> io::Result<Verdict> {
        match self.run(program, name).await? {
            Verdict::Different(_) => self.run(program, name).await,
            verdict => Ok(verdict),
        }
    }

    pub(crate) async fn run(&self, program: &Program, name: &str) -> io::Result<Verdict> {
        let mut script = program.script(&format!("{name}-{}", self.runs.fetch_add(1, Ordering::Relaxed)));
        let [mut ours, mut theirs] =
            [self.ours, self.theirs].map(|server| Session::new(server, &script).with_webhook(self.webhook));
        let (mut codes, mut objects) = (Vec::new(), BTreeMap::new());
        for (index, case) in script.cases.iter_mut().enumerate() {
            let (ours, theirs) = join(ours.ask(case), theirs.ask(case)).await;
            let failed = |who: &str, error| io::Error::other(format!("{who} did not answer `{}`: {error}", case.title));
            let ours = ours.map_err(|error| failed("Keelstone", error))?;
            let has_panicked = !case.waits() && theirs.as_ref().is_err_and(is_closed_connection);
            let theirs = match theirs {
                Err(_) if has_panicked => Some(Answer { code: 500, headers: Vec::new(), body: Vec::new() }),
                theirs => theirs.map_err(|error| failed("kube-apiserver", error))?,
            };
            let (Some(ours), Some(theirs)) = (ours, theirs) else { continue };
            let theirs = alike::without_wording(theirs);
            // Generated input reaches internal errors of any kind, so a refusal is enough. Recorded cases compare more.
            let both_fail = theirs.code == 500 && [400, 422, 500].contains(&ours.code);
            if both_fail && has_panicked {
                // It is not known what kube-apiserver has stored.
                return Ok(Verdict::Intended(alike::NO_500));
            }
            let differences = if both_fail { Vec::new() } else { alike::differences(&ours, &theirs) };
            codes.push(theirs.code);
            let before = ours.body.first().and_then(|object| objects.get(meta::name(object))).unwrap_or(&Value::Null);
            if let Some(sentence) = (!differences.is_empty()).then(|| alike::intended(&ours, &theirs, before)).flatten()
            {
                return Ok(Verdict::Intended(sentence));
            }
            let object = theirs.body.first().filter(|object| meta::kind(object) == program.kind && !case.is_dry_run());
            objects.extend(object.map(|object| (meta::name(object).to_owned(), object.clone())));
            case.answer = Some(theirs);
            if differences.is_empty() {
                continue;
            }
            script.cases.truncate(index + 1);
            let program = Program { steps: program.steps[..codes.len()].to_vec(), ..program.clone() };
            return Ok(Verdict::Different(Finding { program, script, differences }));
        }
        Ok(Verdict::Same(codes))
    }
}

/// kube-apiserver closes the connection if a request makes it panic.
fn is_closed_connection(error: &io::Error) -> bool {
    let is_incomplete =
        error.get_ref().and_then(|error| error.downcast_ref()).is_some_and(hyper::Error::is_incomplete_message);
    is_incomplete || matches!(error.kind(), io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset)
}
