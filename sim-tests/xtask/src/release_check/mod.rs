//! `make release-check`: runs the release's checklist in parts that can be resumed, and writes one table.

mod parts;
mod table;

use std::{
    env,
    fs::{self, File},
    io,
    path::Path,
    process::{Command, ExitCode, Stdio},
    time::Instant,
};

use parts::Part;
use table::{Row, Table, Verdict};

/// Takes its options from the environment, as `make` passes them.
pub fn run(dir: Option<String>) -> ExitCode {
    match check(Path::new(&dir.unwrap_or("run/release-check".into()))) {
        Ok(0) => ExitCode::SUCCESS,
        Ok(open) => {
            eprintln!("{open} parts have failed or have not run; `make release-check` continues with them");
            ExitCode::FAILURE
        }
        Err(error) => {
            eprintln!("release-check: {error}");
            ExitCode::from(2)
        }
    }
}

/// Returns the number of open parts.
fn check(dir: &Path) -> io::Result<usize> {
    let [chosen, reason, minutes] = ["PARTS", "SKIP", "MINUTES"].map(|name| env::var(name).unwrap_or_default());
    let minutes_max = if minutes.is_empty() { Ok(u64::MAX) } else { minutes.parse() };
    let minutes_max = minutes_max.map_err(|_| io::Error::other("MINUTES must be a whole number"))?;
    let (chosen, revision): (Vec<&str>, _) = (chosen.split_whitespace().collect(), clean_revision()?);
    let parts = parts::all(&fs::read_to_string("Makefile")?, &revision);
    if let Some(unknown) = chosen.iter().find(|name| parts.iter().all(|part| part.name != **name)) {
        return Err(io::Error::other(format!("there is no part {unknown}; `make release-check MINUTES=0` lists them")));
    }
    if chosen.is_empty() && !reason.is_empty() {
        return Err(io::Error::other("SKIP needs the PARTS to which its reason applies"));
    }
    fs::create_dir_all(dir)?;
    let (file, begun) = (dir.join("table.md"), Instant::now());
    let mut table = if file.exists() { Table::parse(&fs::read_to_string(&file)?) } else { Table::default() };
    let is_due = |part: &&Part| if chosen.is_empty() { table.is_open(part) } else { chosen.contains(&&*part.name) };
    let due: Vec<&Part> = parts.iter().filter(is_due).collect();
    for (part, number) in due.iter().zip(1..).take_while(|_| begun.elapsed().as_secs() / 60 < minutes_max) {
        let row = match reason.is_empty() {
            true => {
                let log = dir.join(format!("{}.log", part.name));
                println!("{number} of {}: make {} > {}", due.len(), part.arguments, log.display());
                make(part, &log, &revision)?
            }
            false => Row { verdict: Verdict::Skipped, revision: revision.clone(), minutes: 0, note: reason.clone() },
        };
        println!("{}: {:?}", part.name, row.verdict);
        table.set(&part.name, row);
        // An interrupted check must not lose the earlier hours.
        fs::write(file.with_extension("part"), table.render(&parts))?;
        fs::rename(file.with_extension("part"), &file)?;
    }
    print!("\n{}", table.render(&parts));
    Ok(parts.iter().filter(|part| table.is_open(part)).count())
}

fn make(part: &Part, log: &Path, revision: &str) -> io::Result<Row> {
    let (output, begun, mut make) = (File::create(log)?, Instant::now(), Command::new("make"));
    // A part may skip nothing, and some parts have options with the same names as ours.
    make.arg("--no-print-directory").args(part.arguments.split(' ')).env("COMPLETE", "1");
    for name in ["MAKEFLAGS", "PARTS", "SKIP", "MINUTES"] {
        make.env_remove(name);
    }
    let status = make.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output).status()?;
    if clean_revision()? != revision {
        return Err(io::Error::other(format!("the revision changed while {} ran; its result is dropped", part.name)));
    }
    let printed = String::from_utf8_lossy(&fs::read(log)?).into_owned();
    let note = printed.lines().rfind(|line| !line.trim().is_empty() && !line.starts_with("make")).unwrap_or_default();
    let verdict = if status.success() { Verdict::Passed } else { Verdict::Failed };
    Ok(Row { verdict, revision: revision.into(), minutes: begun.elapsed().as_secs().div_ceil(60), note: note.into() })
}

/// The commit that is checked out. Some parts record their results in the docs and in `.tsv` files.
fn clean_revision() -> io::Result<String> {
    let git = |arguments: &[&str]| {
        let output = Command::new("git").args(arguments).stderr(Stdio::inherit()).output()?;
        let printed = String::from_utf8_lossy(&output.stdout).trim().to_owned();
        output.status.success().then_some(printed).ok_or_else(|| io::Error::other("it needs a Git clone"))
    };
    match git(&["status", "--porcelain", "--", ".", ":!docs", ":!README.md", ":!chaos/e2e/*.tsv"])?.lines().next() {
        Some(change) => Err(io::Error::other(format!("results belong to a commit: commit or remove `{change}`"))),
        None => git(&["rev-parse", "--short=8", "HEAD"]),
    }
}
