//! A table of cases against machines that another program has set up, as `chaos/e2e/machines/run` does.

use std::{
    io::Write,
    path::PathBuf,
    time::{Duration, Instant},
};

use clap::Args;

use super::{cases, shell::Shell};
use crate::failure::{Failure, Outcome};

/// An emulated machine is slow, and more so on a crowded one.
const CASE_MAX: Duration = Duration::from_secs(900);
/// Quicker tries would take the processors from it.
const PAUSE: Duration = Duration::from_secs(4);

#[derive(Args)]
pub struct CasesArguments {
    /// The file of cases.
    table: PathBuf,
    /// Only cases whose title contains this.
    #[arg(long, default_value = "")]
    only: String,
}

/// Runs the cases in this folder and with this process' variables. A failed `setup:` ends the run.
pub async fn run(arguments: &CasesArguments) -> Outcome<()> {
    let file = arguments.table.display();
    let text = std::fs::read_to_string(&arguments.table).map_err(|e| Failure::impossible(format!("{file}: {e}")))?;
    let mut table = cases::parse(&text).map_err(Failure::Impossible)?;
    table.retain(|case| case.title.contains(&arguments.only));
    if table.is_empty() {
        return Err(Failure::impossible(format!("no title in {file} contains {:?}", arguments.only)));
    }
    let shell =
        Shell { folder: ".".into(), variables: Vec::new(), environment: Vec::new(), limit: CASE_MAX, pause: PAUSE };
    let mut failed = Vec::new();
    for (number, case) in table.iter().enumerate() {
        print!("{:2}/{} {} ... ", number + 1, table.len(), case.title);
        std::io::stdout().flush()?;
        let begun = Instant::now();
        let ended = shell.try_case(case).await;
        println!("{} ({} s)", if ended.is_ok() { "ok" } else { "FAILED" }, begun.elapsed().as_secs());
        if let Err(story) = ended {
            println!("{story}");
            failed.push(case.title.as_str());
            if case.setup {
                break;
            }
        }
    }
    match failed.is_empty() {
        true => Ok(()),
        false => Err(Failure::broken(format!("these cases failed: {}", failed.join("; ")))),
    }
}
