//! etcdctl, run by tests.

use std::{
    path::PathBuf,
    process::{Command, Stdio},
};

/// etcdctl on some endpoints; `None`, said on the output, if there is no etcdctl.
pub struct Ctl {
    binary: PathBuf,
    arguments: Vec<String>,
}

impl Ctl {
    pub fn find(endpoints: &[String]) -> Option<Self> {
        let binary = PathBuf::from(std::env::var_os("ETCDCTL").unwrap_or_else(|| "/usr/bin/etcdctl".into()));
        if !binary.exists() {
            keelstone_skip::test(format!("{} is missing (set $ETCDCTL)", binary.display()));
            return None;
        }
        Some(Self { binary, arguments: endpoints.iter().map(|endpoint| format!("--endpoints={endpoint}")).collect() })
    }

    pub fn with(mut self, arguments: &[String]) -> Self {
        self.arguments.extend_from_slice(arguments);
        self
    }

    /// Whether it succeeded, and all that it said.
    pub fn try_run(&self, arguments: &[&str]) -> (bool, String) {
        let mut command = Command::new(&self.binary);
        command.env("ETCDCTL_API", "3").args(&self.arguments).args(arguments).stdin(Stdio::null());
        let output = command.output().unwrap();
        let text = [output.stdout, output.stderr].concat();
        (output.status.success(), String::from_utf8(text).unwrap())
    }

    /// The output of a command that must succeed.
    pub fn run(&self, arguments: &[&str]) -> String {
        let (success, text) = self.try_run(arguments);
        assert!(success, "{arguments:?}: {text}");
        text
    }
}
