//! Runs the suite and reads what it said of each test.

use std::{
    cell::Cell,
    fs::File,
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use keelstone_chaos_bed::{Failure, Outcome, interrupt::interruption, shell};
use serde::Deserialize;
use tokio::process::{Child, Command};

use crate::{
    cluster::succeed,
    results::{Verdict, Verdicts},
};

/// For all tests together.
const SUITE_MAX: &str = "6h";
/// The time that an interrupted suite is given to clean up and to write its report.
const LAST_WORDS_S_MAX: u64 = 90;
/// The first line of a test's failure is shown up to here.
const WHY_CHARS_MAX: usize = 300;
/// Of the name of a file with a test's output.
const FILE_CHARS_MAX: usize = 200;
const REPORT: &str = "report.json";

pub struct Suite {
    programs: PathBuf,
    report: PathBuf,
    kubeconfig: PathBuf,
    /// The folder for files that tests and kubectl write beside their output; none of them is kept.
    home: PathBuf,
    /// More flags of the tests.
    flags: Vec<String>,
    interrupted: Cell<bool>,
    /// Two runs in one directory would read each other's verdicts.
    _lock: File,
}

impl Suite {
    pub fn new(programs: &Path, report: &Path, kubeconfig: PathBuf, home: &Path) -> Outcome<Self> {
        std::fs::create_dir_all(report.join("failed"))?;
        let (report, interrupted) = (report.canonicalize()?, Cell::new(false));
        let _lock = File::open(&report)?;
        _lock.try_lock().map_err(|error| {
            Failure::impossible(format!("cannot lock {} ({error}): wait for the run that uses it", report.display()))
        })?;
        let (programs, home) = (programs.into(), home.into());
        let suite = Self { programs, report, kubeconfig, home, flags: Vec::new(), interrupted, _lock };
        File::create(suite.log())?;
        Ok(suite)
    }

    /// Without the number of nodes, tests that need several skip themselves.
    pub fn with_nodes(self, nodes: u32) -> Self {
        Self { flags: vec![format!("--num-nodes={nodes}")], ..self }
    }

    /// The names of all tests that the suite has.
    pub async fn names(&self) -> Outcome<Vec<String>> {
        let mut list = Command::new(self.programs.join("e2e.test"));
        list.arg("--ginkgo.dry-run").arg("--ginkgo.json-report").arg(self.report.join(REPORT));
        succeed(list.arg("--kubeconfig").arg(&self.kubeconfig).stdout(Stdio::null()).stderr(Stdio::null())).await?;
        Ok(self.specs()?.iter().filter(|spec| spec.leaf_node_type == "It").map(Spec::name).collect())
    }

    /// The file with what a test printed when it last failed.
    pub fn output(&self, name: &str) -> PathBuf {
        let words: Vec<&str> = name.split(|c: char| !c.is_ascii_alphanumeric()).filter(|w| !w.is_empty()).collect();
        let file = words.join("-");
        // Tests of one table differ in their last words.
        let file = &file[file.len().saturating_sub(FILE_CHARS_MAX)..];
        self.report.join("failed").join(format!("{}.log", file.trim_start_matches('-')))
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
        let _ = std::fs::remove_file(self.report.join(REPORT));
        // One name may be the beginning of another.
        let focus: Vec<String> = tests.iter().map(|name| literally(name) + "$").collect();
        let mut suite = Command::new(self.programs.join("ginkgo"));
        suite.arg(format!("--procs={procs}")).args(["--no-color", "--timeout", SUITE_MAX]);
        suite.arg(format!("--focus={}", focus.join("|")));
        suite.arg("--output-dir").arg(&self.report).args(["--json-report", REPORT]);
        suite.arg(self.programs.join("e2e.test")).args(["--", "--provider=skeleton", "--dump-logs-on-failure=false"]);
        suite.arg("--kubeconfig").arg(&self.kubeconfig).arg("--kubectl-path").arg(self.programs.join("kubectl"));
        // The cluster's own parts are processes, not pods.
        suite.arg("--minStartupPods=-1").args(&self.flags);
        suite.env("HOME", &self.home).env("TMPDIR", &self.home).current_dir(&self.home).kill_on_drop(true);
        suite.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log.try_clone()?);
        // A group of its own: a terminal's Ctrl-C reaches it through us alone, once.
        let suite = suite.process_group(0).spawn().map_err(|e| Failure::impossible(format!("ginkgo: {e}")))?;
        self.wait(suite).await?;
        let before = verdicts.values().filter(|v| **v != Verdict::NotRun).count();
        for spec in self.specs()? {
            match spec.verdict() {
                Some(verdict) if spec.leaf_node_type == "It" => {
                    if matches!(verdict, Verdict::Failed(_)) {
                        std::fs::write(self.output(&spec.name()), spec.output())?;
                    }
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

    /// The tests of the last report.
    fn specs(&self) -> Outcome<Vec<Spec>> {
        let report = self.report.join(REPORT);
        let said = std::fs::read(&report).map_err(|e| self.broken(&format!("{}: {e}", report.display())))?;
        let said: Vec<Report> = serde_json::from_slice(&said).map_err(|e| self.broken(&e.to_string()))?;
        Ok(said.into_iter().flat_map(|r| r.spec_reports).collect())
    }

    /// Its exit code says that a test failed, or that it could not begin: the report tells them apart.
    async fn wait(&self, mut suite: Child) -> Outcome<()> {
        let Some(group) = suite.id() else { return Ok(()) };
        tokio::select! {
            _ = suite.wait() => {}
            why = interruption() => {
                println!("{}: the tests that run are ended", why?);
                self.interrupted.set(true);
                // Ginkgo does not forward the signal to the processes that run the tests.
                shell(&["kill", "-INT", "--", &format!("-{group}")])?;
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
    #[serde(default)]
    captured_ginkgo_writer_output: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Reason {
    message: String,
    #[serde(default)]
    location: Location,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Location {
    full_stack_trace: String,
}

impl Spec {
    fn name(&self) -> String {
        let containers = self.container_hierarchy_texts.iter().flatten();
        let texts = containers.chain([&self.leaf_node_text]).filter(|text| !text.is_empty());
        texts.map(String::as_str).collect::<Vec<_>>().join(" ")
    }

    /// The name, the failure with its place, and all that the test logged.
    fn output(&self) -> String {
        let failure = self.failure.as_ref().map(|f| format!("{}\n\n{}", f.message, f.location.full_stack_trace));
        format!("{}\n\n{}\n\n{}", self.name(), failure.unwrap_or_default(), self.captured_ginkgo_writer_output)
    }

    /// None: the suite did not come to it, or was not asked to.
    fn verdict(&self) -> Option<Verdict> {
        let message = self.failure.as_ref().map_or(self.state.as_str(), |f| f.message.trim());
        let why = message.lines().next().unwrap_or_default().chars().take(WHY_CHARS_MAX).collect();
        match (self.state.as_str(), &self.failure) {
            ("passed", _) => Some(Verdict::Passed),
            ("skipped" | "pending", None) | ("interrupted" | "aborted", _) => None,
            ("skipped", Some(_)) => Some(Verdict::Skipped(why)),
            _ => Some(Verdict::Failed(why)),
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
        assert_eq!([&said[3].1, &said[4].1], [&None, &Some(Verdict::Skipped("needs a cloud".into()))]);
    }

    #[test]
    fn two_runs_do_not_share_a_report() {
        let dir = tempfile::tempdir().unwrap();
        let suite = || Suite::new(dir.path(), dir.path(), PathBuf::new(), dir.path());
        let first = suite().unwrap();
        assert!(suite().is_err_and(|failure| failure.text().contains("wait for the run")));
        drop(first);
        assert!(suite().is_ok());
    }

    #[test]
    fn a_name_is_taken_literally() {
        assert_eq!(literally("[a] b-c $_ (d)"), r"\[a\] b-c \$_ \(d\)");
    }
}
