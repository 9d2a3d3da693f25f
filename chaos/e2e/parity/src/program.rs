//! A generated script in the form that can be shrunk: its bodies are values, and it has no name yet.

use std::{fmt::Write, iter::once};

use serde_json::Value;

use crate::script::Script;

/// Stands for the program's namespace. Each run needs a new one.
pub(crate) const NAMESPACE: &str = "@namespace@";
/// Ends a key that is sent without it, so that an object can have one key twice.
pub(crate) const TWICE: &str = "@twice@";

#[derive(Clone, Debug, PartialEq)]
pub struct Program {
    /// The kind that it writes, or the topic of its requests.
    pub(crate) kind: String,
    /// Set if `kind` is a topic, whose requests write objects of several kinds.
    pub(crate) is_topic: bool,
    /// Requests whose responses are not compared.
    pub(crate) setup: Vec<Step>,
    pub(crate) steps: Vec<Step>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Step {
    pub title: String,
    /// The method and the URL.
    pub line: String,
    pub headers: Vec<String>,
    /// Null is no body, and a string is sent without quotes.
    pub body: Value,
    /// Requests that succeed when this one has taken effect. Their responses are not compared.
    pub awaited: Vec<Step>,
}

impl Step {
    pub fn new(title: &str, method: &str, url: &str) -> Self {
        Self { title: title.into(), line: format!("{method} {url}"), ..Self::default() }
    }

    pub fn header(mut self, name: &str, value: &str) -> Self {
        self.headers.push(format!("{name}: {value}"));
        self
    }

    pub fn body(self, content_type: &str, body: Value) -> Self {
        Self { body, ..self.header("Content-Type", &format!("application/{content_type}")) }
    }
}

impl Program {
    pub fn script(&self, namespace: &str) -> Script {
        let as_setup = |step: &Step| step.clone().header("Setup", "true");
        let steps = self.steps.iter().flat_map(|step| once(step.clone()).chain(step.awaited.iter().map(as_setup)));
        let mut text = String::new();
        for step in self.setup.iter().map(as_setup).chain(steps) {
            let _ = writeln!(text, "=== {}\n{}", step.title, step.line);
            step.headers.iter().for_each(|header| text.extend([header, "\n"]));
            if !step.body.is_null() {
                let _ = writeln!(text, "\n{}", step.body.as_str().map_or_else(|| step.body.to_string(), String::from));
            }
        }
        Script::parse(&text.replace(NAMESPACE, namespace).replace(TWICE, ""))
    }
}
