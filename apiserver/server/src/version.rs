//! The version that `/version` and the metric `kubernetes_build_info` report.

use keelstone_metrics::Scrape;
use serde_json::{Value, json};

use crate::constants::{GIT_VERSION, VERSION_MAJOR, VERSION_MINOR};

/// The build of the program that runs the API server.
///
/// The program passes this in, so that a new commit recompiles no library and changes no simulation. What is unknown is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct BuildInfo {
    /// Keelstone's version, such as `0.2.0`.
    pub version: String,
    /// The full hash of the git commit.
    pub commit: String,
    /// The time of that commit, in RFC 3339.
    pub date: String,
}

impl BuildInfo {
    /// Kubernetes' version with Keelstone's as build metadata, such as `v1.37.0+keelstone.0.2.0`.
    pub fn git_version(&self) -> String {
        match self.version.as_str() {
            "" => GIT_VERSION.to_owned(),
            version => format!("{GIT_VERSION}.{version}"),
        }
    }

    /// Adds `kubernetes_build_info`, with the labels that it has in Kubernetes.
    pub fn collect(&self, scrape: &mut Scrape) {
        let labels = [
            ("build_date", self.date.clone()),
            ("compiler", COMPILER.to_owned()),
            ("git_commit", self.commit.clone()),
            ("git_tree_state", String::new()),
            ("git_version", self.git_version()),
            ("go_version", String::new()),
            ("major", VERSION_MAJOR.to_owned()),
            ("minor", VERSION_MINOR.to_owned()),
            ("platform", platform()),
        ];
        let labels: Vec<_> = labels.iter().map(|(name, value)| (*name, value.as_str())).collect();
        scrape.gauge("kubernetes_build_info", "The version and the commit, in the labels.").sample(&labels, 1.0);
    }

    /// The body of `/version`.
    pub(crate) fn to_json(&self) -> Value {
        json!({
            "major": VERSION_MAJOR, "minor": VERSION_MINOR,
            "emulationMajor": VERSION_MAJOR, "emulationMinor": VERSION_MINOR,
            "minCompatibilityMajor": VERSION_MAJOR, "minCompatibilityMinor": VERSION_MINOR,
            "gitVersion": self.git_version(), "gitCommit": self.commit, "gitTreeState": "", "buildDate": self.date,
            "goVersion": "", "compiler": COMPILER, "platform": platform(),
        })
    }
}

const COMPILER: &str = "rustc";

/// The system and the architecture under the names that container images use.
fn platform() -> String {
    let arch = match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    };
    format!("{}/{arch}", std::env::consts::OS)
}
