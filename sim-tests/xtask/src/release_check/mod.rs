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

/// A page of the docs, so that a commit carries the results to the next machine.
const TABLE: &str = "docs/contributing/release-table.md";
const INTRODUCTION: &str =
    "# Release table\n\n[`make release-check`](releases.md#the-release-check) writes this page.\n\n";
/// As Git's pathspecs: all files except those in which parts record their results.
const CODE: [&str; 4] = [".", ":!docs", ":!README.md", ":!chaos/e2e/*.tsv"];
/// Not passed on, because some parts have options with the same names.
const OWN_OPTIONS: [&str; 3] = ["PARTS", "SKIP", "MINUTES"];
/// Options that fit the check to a machine, and cannot make a part test less.
const MACHINE_OPTIONS: [&str; 9] =
    ["CACHE", "CHAOS", "COMPLETE", "DIR", "DIST", "KUBECTL_MIRROR", "KUBE_PROMETHEUS", "PORT", "PROCS"];

/// Writes the logs to `dir`. Takes its options from the environment, as `make` passes them.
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
    let [chosen, reason, minutes] = OWN_OPTIONS.map(|name| env::var(name).unwrap_or_default());
    let minutes_max = if minutes.is_empty() { Ok(u64::MAX) } else { minutes.parse() };
    let minutes_max = minutes_max.map_err(|_| io::Error::other("MINUTES must be a whole number"))?;
    let (chosen, revision): (Vec<&str>, _) = (chosen.split_whitespace().collect(), clean_revision(Path::new("."))?);
    let makefile = fs::read_to_string("Makefile")?;
    let parts = parts::all(&makefile);
    if let Some(name) = narrowing_option(&makefile, |name| env::var_os(name).is_some()) {
        return Err(io::Error::other(format!(
            "{name} changes what a part tests: unset it, or run that target directly"
        )));
    }
    if let Some(unknown) = chosen.iter().find(|name| parts.iter().all(|part| part.name != **name)) {
        return Err(io::Error::other(format!("there is no part {unknown}; `make release-check MINUTES=0` lists them")));
    }
    if chosen.is_empty() && !reason.is_empty() {
        return Err(io::Error::other("SKIP needs the PARTS to which its reason applies"));
    }
    fs::create_dir_all(dir)?;
    let (mut table, begun) = (read_table()?, Instant::now());
    let is_due = |part: &&Part| if chosen.is_empty() { table.is_open(part) } else { chosen.contains(&&*part.name) };
    let due: Vec<&Part> = parts.iter().filter(is_due).collect();
    for (part, number) in due.iter().zip(1..).take_while(|_| begun.elapsed().as_secs() / 60 < minutes_max) {
        let (seeds_of, started) = (table.seeds_of(part, &revision).to_owned(), Instant::now());
        let (verdict, note) = match reason.is_empty() {
            true => {
                let (arguments, log) = (part.arguments(&seeds_of), dir.join(format!("{}.log", part.name)));
                println!("{number} of {}: make {arguments} > {}", due.len(), log.display());
                make(&arguments, &log)?
            }
            false => (Verdict::Skipped, reason.clone()),
        };
        let minutes = started.elapsed().as_secs().div_ceil(60);
        if clean_revision(Path::new("."))? != revision {
            return Err(io::Error::other(format!(
                "the revision changed while {} ran; its result is dropped",
                part.name
            )));
        }
        println!("{}: {verdict:?}", part.name);
        table = record(&parts, part, Row { verdict, revision: revision.clone(), seeds_of, minutes, note })?;
    }
    print!("\n{}", table.render(&parts));
    Ok(parts.iter().filter(|part| table.is_open(part)).count())
}

fn read_table() -> io::Result<Table> {
    match fs::read_to_string(TABLE) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Table::default()),
        text => Ok(Table::parse(&text?)),
    }
}

/// Adds a row to the latest table, because other checks may run other parts at the same time.
fn record(parts: &[Part], part: &Part, row: Row) -> io::Result<Table> {
    let (directory, new) = (File::open("docs")?, format!("{TABLE}.part"));
    directory.lock()?;
    let mut table = read_table()?;
    table.set(&part.name, row);
    // An interrupted check must not lose the earlier hours.
    fs::write(&new, format!("{INTRODUCTION}{}", table.render(parts)))?;
    fs::rename(new, TABLE).map(|()| table)
}

/// Returns the verdict and the last line of the output.
fn make(arguments: &str, log: &Path) -> io::Result<(Verdict, String)> {
    let (output, mut make) = (File::create(log)?, Command::new("make"));
    // A part may skip nothing.
    make.arg("--no-print-directory").args(arguments.split(' ')).env("COMPLETE", "1");
    for name in OWN_OPTIONS.into_iter().chain(["MAKEFLAGS"]) {
        make.env_remove(name);
    }
    let status = make.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output).status()?;
    let printed = String::from_utf8_lossy(&fs::read(log)?).into_owned();
    let note = last_line(&printed, &env::current_dir()?, &env::home_dir().unwrap_or_default());
    Ok((if status.success() { Verdict::Passed } else { Verdict::Failed }, note))
}

/// An option with which a partial run would pass for a whole one.
fn narrowing_option(makefile: &str, is_set: impl Fn(&str) -> bool) -> Option<&str> {
    let is_allowed = |name| OWN_OPTIONS.contains(&name) || MACHINE_OPTIONS.contains(&name);
    parts::options(makefile).into_iter().find(|name| is_set(name) && !is_allowed(*name))
}

/// What a part has printed last, without the directories of this machine.
fn last_line(printed: &str, clone: &Path, home: &Path) -> String {
    let has_words = |line: &&str| line.contains(char::is_alphabetic) && !line.starts_with("make");
    let line = printed.lines().rfind(has_words).unwrap_or_default();
    line.replace(&format!("{}/", clone.display()), "").replace(&format!("{}/.cache/", home.display()), "~/.cache/")
}

/// The last commit that changed the code. Commits of results therefore leave all rows with the same revision.
fn clean_revision(clone: &Path) -> io::Result<String> {
    let git = |arguments: &[&str]| {
        let mut git = Command::new("git");
        let output = git.current_dir(clone).args(arguments).arg("--").args(CODE).stderr(Stdio::inherit()).output()?;
        let printed = String::from_utf8_lossy(&output.stdout).trim().to_owned();
        output.status.success().then_some(printed).ok_or_else(|| io::Error::other("it needs a Git clone"))
    };
    match git(&["status", "--porcelain"])?.lines().next() {
        Some(change) => Err(io::Error::other(format!("results belong to a commit: commit or remove `{change}`"))),
        None => git(&["rev-list", "--max-count=1", "--abbrev-commit", "--abbrev=8", "HEAD"]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_options_that_can_narrow_a_part_are_refused() {
        let makefile = include_str!("../../../../Makefile");
        for option in ["CASES", "DIFFERENTIAL_PROGRAMS", "FOCUS", "OLD", "PROGRAM", "QUICK", "SEEDS", "SEEDS_LIFECYCLE"]
        {
            assert_eq!(narrowing_option(makefile, |name| name == option), Some(option));
        }
        for other in ["CARGO_TARGET_DIR", "COMPLETE", "DIR", "PARTS", "PATH", "PROCS", "SHELL"] {
            assert_eq!(narrowing_option(makefile, |name| name == other), None);
        }
    }

    #[test]
    fn only_a_change_of_the_code_changes_the_revision() {
        let directory = tempfile::tempdir().unwrap();
        let clone = directory.path();
        let git = |arguments: &str| {
            let mut git = Command::new("git");
            git.current_dir(clone).env("GIT_CONFIG_GLOBAL", "/dev/null");
            git.args(["-c", "user.name=test", "-c", "user.email=test@example.com"]).args(arguments.split(' '));
            assert!(git.output().unwrap().status.success(), "git {arguments}");
        };
        let commit = |file: &str| {
            fs::write(clone.join(file), "text").unwrap();
            let while_uncommitted = clean_revision(clone).ok();
            git("add .");
            git("commit --message=change");
            (while_uncommitted, clean_revision(clone).unwrap())
        };
        git("init");
        for results in ["docs", "chaos/e2e/etcd"] {
            fs::create_dir_all(clone.join(results)).unwrap();
        }
        let (_, first) = commit("Makefile");
        for results in ["docs/page.md", "README.md", "chaos/e2e/etcd/results.tsv"] {
            assert_eq!(commit(results), (Some(first.clone()), first.clone()), "{results}");
        }
        let (while_uncommitted, second) = commit("chaos/e2e/etcd/run");
        assert_eq!(while_uncommitted, None);
        assert_ne!(second, first);
    }

    #[test]
    fn a_row_names_no_directory_of_the_machine() {
        let printed = "first\n/home/a/.cache/x wrote /home/a/src/run/y\n}\n\nmake: *** [Makefile:1: z] Error 1\n";
        assert_eq!(last_line(printed, Path::new("/home/a/src"), Path::new("/home/a")), "~/.cache/x wrote run/y");
    }
}
