//! Runs the suite and reads what it said of each test.

use std::{
    cell::Cell,
    fs::File,
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use keelstone_chaos_bed::{interrupt::interruption, shell, Failure, Outcome};
use serde::Deserialize;
use tokio::process::{Child, Command};

use crate::results::{Verdict, Verdicts};

/// For all tests together.
const SUITE_MAX: &str = "6h";
/// The time that an interrupted suite is given to clean up and to write its report.
const LAST_WORDS_S_MAX: u64 = 90;
/// The first line of a test's failure is shown up to here.
const WHY_CHARS_MAX: usize = 300;

pub struct Suite {
    programs: PathBuf,
    report: PathBuf,
    kubeconfig: PathBuf,
    /// The folder for files that tests and kubectl write beside their output; none of them is kept.
    home: PathBuf,
    interrupted: Cell<bool>,
}

impl Suite {
    pub fn new(programs: &Path, report: &Path, kubeconfig: PathBuf, home: &Path) -> Outcome<Self> {
        std::fs::create_dir_all(report)?;
        let (report, interrupted) = (report.canonicalize()?, Cell::new(false));
        let suite = Self { programs: programs.into(), report, kubeconfig, home: home.into(), interrupted };
        File::create(suite.log())?;
        Ok(suite)
    }

    /// The file with the suite's output.
    pub fn log(&self) -> PathBuf {
        self.report.join("suite.log")
    }

    /// True if it was asked to end before all tests had run.
    pub fn was_interrupted(&self) -> bool {
        self.interrupted.get()
    }

    /// The verdict of each test of `names`. Tests that disturb whatever runs beside them come last.
    pub async fn run(&self, names: &[String], procs: u32) -> Outcome<Verdicts> {
        let (disruptive, others): (Vec<&String>, Vec<&String>) = names.iter().partition(|n| n.contains("[Disruptive]"));
        let mut verdicts: Verdicts = names.iter().map(|name| (name.clone(), Verdict::NotRun)).collect();
        let log = File::options().append(true).open(self.log())?;
        for (tests, procs) in [(others, procs), (disruptive, 1)] {
            if !tests.is_empty() && !self.was_interrupted() {
                self.run_beside(&tests, procs, &log, &mut verdicts).await?;
            }
        }
        Ok(verdicts)
    }

    async fn run_beside(&self, tests: &[&String], procs: u32, log: &File, verdicts: &mut Verdicts) -> Outcome<()> {
        let report = self.report.join("report.json");
        let _ = std::fs::remove_file(&report);
        let focus: Vec<String> = tests.iter().map(|name| literally(name)).collect();
        let mut suite = Command::new(self.programs.join("ginkgo"));
        suite.arg(format!("--procs={procs}")).args(["--no-color", "--timeout", SUITE_MAX]);
        suite.arg(format!("--focus={}", focus.join("|")));
        suite.arg("--output-dir").arg(&self.report).args(["--json-report", "report.json"]);
        suite.arg(self.programs.join("e2e.test")).args(["--", "--provider=skeleton", "--dump-logs-on-failure=false"]);
        suite.arg("--kubeconfig").arg(&self.kubeconfig).arg("--kubectl-path").arg(self.programs.join("kubectl"));
        // The cluster's own parts are processes, not pods.
        suite.arg("--minStartupPods=-1");
        suite.env("HOME", &self.home).env("TMPDIR", &self.home).current_dir(&self.home).kill_on_drop(true);
        suite.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log.try_clone()?);
        // A group of its own: a terminal's Ctrl-C reaches it through us alone, once.
        let suite = suite.process_group(0).spawn().map_err(|e| Failure::impossible(format!("ginkgo: {e}")))?;
        self.wait(suite).await?;
        let said = std::fs::read(&report).map_err(|e| self.broken(&format!("{}: {e}", report.display())))?;
        let said: Vec<Report> = serde_json::from_slice(&said).map_err(|e| self.broken(&e.to_string()))?;
        let before = verdicts.values().filter(|v| **v != Verdict::NotRun).count();
        for spec in said.into_iter().flat_map(|r| r.spec_reports) {
            match spec.verdict() {
                Some(verdict) if spec.leaf_node_type == "It" => {
                    verdicts.entry(spec.name()).and_modify(|v| *v = verdict);
                }
                Some(Verdict::Failed(why)) => eprintln!("{}: {why}", spec.leaf_node_type),
                _ => {}
            }
        }
        if verdicts.values().filter(|v| **v != Verdict::NotRun).count() == before {
            return Err(self.broken("no test ran"));
        }
        Ok(())
    }

    /// Its exit code says that a test failed, or that it could not begin: the report tells them apart.
    async fn wait(&self, mut suite: Child) -> Outcome<()> {
        let Some(group) = suite.id() else { return Ok(()) };
        tokio::select! {
            _ = suite.wait() => {}
            why = interruption() => {
                println!("{}: the tests that run are ended", why?);
                self.interrupted.set(true);
                shell(&["kill", "-INT", &group.to_string()])?;
                let _ = tokio::time::timeout(Duration::from_secs(LAST_WORDS_S_MAX), suite.wait()).await;
            }
        }
        // Kills the processes that the suite started and left behind.
        let _ = shell(&["kill", "-KILL", "--", &format!("-{group}")]);
        Ok(())
    }

    fn broken(&self, why: &str) -> Failure {
        Failure::impossible(format!("the suite: {why}; its output is in {}", self.log().display()))
    }
}

/// A regular expression that matches the text itself.
fn literally(text: &str) -> String {
    let special = |c: char| r"\.+*?()|[]{}^$".contains(c);
    text.chars().flat_map(|c| special(c).then_some('\\').into_iter().chain([c])).collect()
}

/// A run as ginkgo reports it, and each of its tests.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Report {
    spec_reports: Vec<Spec>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Spec {
    container_hierarchy_texts: Option<Vec<String>>,
    leaf_node_type: String,
    leaf_node_text: String,
    state: String,
    failure: Option<Reason>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Reason {
    message: String,
}

impl Spec {
    fn name(&self) -> String {
        let containers = self.container_hierarchy_texts.iter().flatten();
        let texts: Vec<&str> = containers.chain([&self.leaf_node_text]).map(String::as_str).collect();
        texts.join(" ")
    }

    /// None: the suite did not come to it, or was not asked to.
    fn verdict(&self) -> Option<Verdict> {
        match (self.state.as_str(), &self.failure) {
            ("passed", _) => Some(Verdict::Passed),
            ("skipped" | "pending", None) | ("interrupted" | "aborted", _) => None,
            ("skipped", Some(_)) => Some(Verdict::Skipped),
            (_, failure) => {
                let message = failure.as_ref().map_or(self.state.as_str(), |f| f.message.trim());
                let line = message.lines().next().unwrap_or_default();
                Some(Verdict::Failed(line.chars().take(WHY_CHARS_MAX).collect()))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_is_read() {
        let text = r#"[{"SpecReports": [
            {"ContainerHierarchyTexts": null, "LeafNodeType": "SynchronizedBeforeSuite", "LeafNodeText": "", "State": "passed"},
            {"ContainerHierarchyTexts": ["[sig-node] Pods", "when"], "LeafNodeType": "It", "LeafNodeText": "run", "State": "passed"},
            {"ContainerHierarchyTexts": ["a"], "LeafNodeType": "It", "LeafNodeText": "b", "State": "timedout",
             "Failure": {"Message": "it took\nlong"}},
            {"ContainerHierarchyTexts": ["a"], "LeafNodeType": "It", "LeafNodeText": "c", "State": "skipped"},
            {"ContainerHierarchyTexts": ["a"], "LeafNodeType": "It", "LeafNodeText": "d", "State": "skipped",
             "Failure": {"Message": "needs a cloud"}}
        ]}]"#;
        let reports: Vec<Report> = serde_json::from_str(text).unwrap();
        let said: Vec<_> = reports[0].spec_reports.iter().map(|s| (s.name(), s.verdict())).collect();
        assert_eq!(said[1], ("[sig-node] Pods when run".into(), Some(Verdict::Passed)));
        assert_eq!(said[2], ("a b".into(), Some(Verdict::Failed("it took".into()))));
        assert_eq!([&said[3].1, &said[4].1], [&None, &Some(Verdict::Skipped)]);
    }

    #[test]
    fn a_name_is_taken_literally() {
        assert_eq!(literally("[a] b-c $_ (d)"), r"\[a\] b-c \$_ \(d\)");
    }
}
