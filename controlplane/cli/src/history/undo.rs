//! `keelstone undo`.

use std::time::Duration;

use clap::Args;
use keelstone_undo::{Options, Plan, Progress, Target, show};
use tokio::time::{Instant, sleep};

use super::{Common, Session, kind_and_name};
use crate::{
    commands::duration,
    failure::{Failure, confirm},
    output,
};

/// The exit code if all writes have succeeded, but something could not be restored.
const INCOMPLETE: u8 = 3;
const WAIT_PAUSE: Duration = Duration::from_secs(2);

#[derive(Args)]
pub struct UndoArguments {
    /// An object as KIND/NAME. For namespace/NAME, also everything in it. With --selector, a KIND or nothing.
    #[arg(num_args = 0..=2, required_unless_present = "selector")]
    object: Vec<String>,
    /// Selects the objects that have these labels or had them then, such as app=web.
    #[arg(short = 'l', long)]
    selector: Option<String>,
    /// The time to go back to: 10m (ago), 14:05, "2026-01-31 14:05", 2026-01-31T13:05:00Z or a revision.
    #[arg(long, value_name = "TIME")]
    to: String,
    /// Shows the plan and changes nothing.
    #[arg(long)]
    dry_run: bool,
    /// Skips the confirmation.
    #[arg(short, long)]
    yes: bool,
    /// Also deletes the selected objects that were created after that time.
    #[arg(long)]
    prune: bool,
    /// Also restores claims whose data is gone, with new volumes.
    #[arg(long)]
    empty_volumes: bool,
    /// How long to wait for objects that are still being deleted.
    #[arg(long, value_name = "DURATION", default_value = "2m", value_parser = duration)]
    wait: Duration,
    #[command(flatten)]
    common: Common,
}

/// Returns the exit code.
pub async fn run(arguments: UndoArguments) -> Result<u8, Failure> {
    let mut target = Target::default();
    (target.kind, target.name) = kind_and_name(&arguments.object);
    target.selector = arguments.selector.clone().unwrap_or_default();
    if target.name.is_empty() == target.selector.is_empty() {
        return Err(Failure::Usage("name either one object, as in deployment/web, or labels with --selector".into()));
    }
    let session = arguments.common.connect().await?;
    target.namespace.clone_from(&session.namespace);
    let plan = plan(&arguments, &session, &target).await?;
    print(&show::plan(&plan, arguments.common.show_secrets, &session.zone))?;
    let code = if plan.losses.is_empty() { 0 } else { INCOMPLETE };
    if arguments.dry_run || plan.steps.is_empty() {
        return Ok(code);
    }
    if !arguments.yes {
        confirm()?;
    }
    // Before the writes, because an interrupted undo may have to be undone too.
    let selector = arguments.selector.iter().flat_map(|selector| ["-l", selector]);
    let words =
        Vec::from_iter(arguments.object.iter().map(String::as_str).chain(selector).map(keelstone_status::shell_word));
    let namespace = arguments.common.namespace.as_deref().unwrap_or_default();
    let command = |revision| session.undo_command(&words.join(" "), namespace, revision);
    let prune = if plan.steps.iter().any(|step| step.before.is_null()) { " --prune" } else { "" };
    print(&format!("To undo this undo: {}{prune}\n", command(plan.from.revision)))?;

    let outcome = session.cluster.apply(&plan, &tell).await;
    for warning in &outcome.warnings {
        print(&format!("Note: {warning}.\n"))?;
    }
    for (id, why) in &outcome.failures {
        print(&format!("FAILED: {id}: {why}\n"))?;
    }
    match (outcome.failures.len(), plan.losses.len()) {
        (0, 0) => print("The undo is complete.\n")?,
        (0, _) => print("The undo is complete, except for what the plan lists as NOT RESTORED.\n")?,
        (failed, _) => {
            let (all, revision) = (plan.steps.len(), plan.to.revision);
            let advice = format!("fix the causes, and repeat the undo with --to {revision}");
            return Err(Failure::Failed(format!("{failed} of {all} objects have failed: {advice}")));
        }
    }
    Ok(code)
}

/// People undo a deletion as soon as they notice it, which is often before it has finished.
async fn plan(arguments: &UndoArguments, session: &Session, target: &Target) -> Result<Plan, Failure> {
    let mut options = Options::default();
    (options.prunes, options.allows_empty_volumes) = (arguments.prune, arguments.empty_volumes);
    let (mut time, deadline, mut told) = (session.time(&arguments.to)?, Instant::now() + arguments.wait, None);
    loop {
        let plan = session.cluster.plan(target, &time, options).await?;
        let Some(going) = plan.terminating.first().filter(|_| Instant::now() < deadline) else { return Ok(plan) };
        if told.as_ref() != Some(going) {
            eprintln!("Waiting until {} is deleted.", show::plain(&going.to_string()));
            told = Some(going.clone());
        }
        // A duration would name a later time in each round.
        time = plan.to.revision.to_string();
        sleep(WAIT_PAUSE).await;
    }
}

/// Prints text that may come from the cluster.
fn print(text: &str) -> std::io::Result<()> {
    output::print(show::plain(text))
}

fn tell(progress: Progress) {
    let line = match progress {
        Progress::Done(step) => format!("{} {}\n", step.id, step.verb()[1]),
        Progress::Waiting(count, step, why) => format!("Retrying {count} objects, such as {}: {why}\n", step.id),
        _ => return,
    };
    // A closed output must not interrupt the writes.
    drop(print(&line));
}
