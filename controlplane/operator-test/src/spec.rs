//! The test's file, with the manifests that it names.
#![allow(clippy::disallowed_methods)] // the user's files, before any cluster

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use keelstone_machinery::codec;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{
    constants::{IGNORED_RESOURCES, NODES_MAX},
    image::Image,
    shipped::{self, Shipped},
};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    operator: FileOperator,
    #[serde(default)]
    outside: Outside,
    #[serde(default)]
    manifests: Vec<PathBuf>,
    steps: Vec<FileStep>,
    #[serde(default)]
    invariants: Vec<String>,
    #[serde(default)]
    ignore: Vec<String>,
    nodes: Option<u32>,
    rest: Option<String>,
    timeout: Option<String>,
}

/// The value of an action is a file's name or an object.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct FileStep {
    apply: Option<Value>,
    patch: Option<Value>,
    delete: Option<Value>,
    wait: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct FileOperator {
    command: Vec<String>,
    deployment: Option<String>,
    container: Option<String>,
    image_archive: Option<PathBuf>,
    env: BTreeMap<String, String>,
    service_account: Option<String>,
    webhook_port: Option<u16>,
    restart_when_idle: bool,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Operator {
    /// Empty if the image runs.
    pub command: Vec<String>,
    pub env: BTreeMap<String, String>,
    /// `namespace/name`; `None`: an administrator in the namespace `default`.
    pub service_account: Option<String>,
    pub webhook_port: Option<u16>,
    pub(crate) shipped: Option<Shipped>,
    pub(crate) image_archive: Option<PathBuf>,
    /// Set by [`Spec::unpack_image`].
    pub(crate) image: Option<Image>,
    /// A restart stands for the operator's periodic resync.
    pub(crate) restart_when_idle: bool,
    pub(crate) outside: Outside,
    /// The objects of the manifests that are not applied, each with the reason.
    pub(crate) skipped: Vec<String>,
}

/// A system outside the cluster that the operator manages.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Outside {
    pub command: Vec<String>,
    pub ports: Vec<u16>,
    pub check: Vec<String>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Spec {
    /// The folder of the test's file, in which the operator runs.
    pub folder: PathBuf,
    pub operator: Operator,
    pub manifests: Vec<Value>,
    /// The first is the operator's start.
    pub steps: Vec<Step>,
    pub invariants: Vec<String>,
    /// Plurals with a path, which is empty for the whole resource.
    pub ignored: Vec<(String, String)>,
    pub nodes: u32,
    /// The operator is at rest when nothing has changed for so long.
    pub rest: Duration,
    pub timeout: Duration,
}

/// An action with the waits that follow it: the operator's writes during these belong to the action.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Step {
    /// The action's place in the file, from 1.
    pub number: usize,
    pub actions: Vec<(Action, Value)>,
    pub waits: Vec<(usize, String)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    Apply,
    Patch,
    Delete,
}

impl Spec {
    /// # Errors
    /// One line that names the file and the mistake.
    pub fn read(path: &Path) -> Result<Self, String> {
        let (text, named) = (read(path)?, |mistake: String| format!("{}: {mistake}", path.display()));
        let file = serde_yaml_ng::from_str(&text).map_err(|error| named(error.to_string()))?;
        let whole = std::path::absolute(path).map_err(|error| named(error.to_string()))?;
        Self::new(file, whole.parent().unwrap_or(&whole)).map_err(named)
    }

    fn new(file: File, folder: &Path) -> Result<Self, String> {
        file.operator.check()?;
        if file.outside.command.is_empty() && !file.outside.ports.is_empty() {
            return Err("outside.ports needs outside.command, the server that listens on them".into());
        }
        if file.nodes > Some(NODES_MAX) {
            return Err(format!("nodes: at most {NODES_MAX} are possible"));
        }
        let mut steps = vec![Step::default()];
        for (step, number) in file.steps.into_iter().zip(1..) {
            add_step(&mut steps, step, number, folder).map_err(|mistake| format!("step {number}: {mistake}"))?;
        }
        let mut manifests = all_objects(folder, &file.manifests)?;
        let operator = file.operator.resolve(file.outside, &mut manifests, folder)?;
        let ignored = file.ignore.iter().map(String::as_str).chain(IGNORED_RESOURCES);
        let ignored = ignored.map(|entry| entry.split_once(':').unwrap_or((entry, "")));
        Ok(Self {
            folder: folder.to_owned(),
            operator,
            manifests,
            steps,
            invariants: file.invariants,
            ignored: ignored.map(|(plural, path)| (plural.to_owned(), path.to_owned())).collect(),
            nodes: file.nodes.unwrap_or(3),
            rest: duration(file.rest.as_deref().unwrap_or("1s")).map_err(|mistake| format!("rest: {mistake}"))?,
            timeout: duration(file.timeout.as_deref().unwrap_or("15s"))
                .map_err(|mistake| format!("timeout: {mistake}"))?,
        })
    }

    /// Whether the resource of a key is left out as a whole.
    pub fn ignores(&self, key: &str) -> bool {
        self.ignored.iter().any(|(plural, path)| path.is_empty() && plural == crate::recording::plural(key))
    }
}

impl FileOperator {
    fn check(&self) -> Result<(), &'static str> {
        let (has_command, is_shipped) = (!self.command.is_empty(), self.deployment.is_some());
        let mistakes = [
            (
                !has_command && !is_shipped,
                "operator.command is empty: list the program and its arguments, or set operator.deployment",
            ),
            (has_command && self.image_archive.is_some(), "set operator.command or operator.imageArchive, not both"),
            (!is_shipped && self.container.is_some(), "operator.container needs operator.deployment"),
            (
                is_shipped && (self.service_account.is_some() || self.webhook_port.is_some()),
                "remove operator.serviceAccount and operator.webhookPort: they come from operator.deployment",
            ),
            (
                self.service_account.as_ref().is_some_and(|account| !account.contains('/')),
                "operator.serviceAccount: write namespace/name",
            ),
        ];
        mistakes.into_iter().find(|(is_made, _)| *is_made).map_or(Ok(()), |(_, mistake)| Err(mistake))
    }

    fn resolve(self, outside: Outside, manifests: &mut Vec<Value>, folder: &Path) -> Result<Operator, String> {
        let mut skipped = shipped::remove_unneeded(manifests);
        let adopt = |name: &String| Shipped::adopt(manifests, name, self.container.as_deref(), &mut skipped);
        let shipped = self.deployment.as_ref().map(adopt).transpose()?;
        Ok(Operator {
            command: self.command,
            env: self.env,
            service_account: shipped.as_ref().map(Shipped::service_account).or(self.service_account),
            webhook_port: self.webhook_port,
            shipped,
            image_archive: self.image_archive.map(|path| folder.join(path)),
            image: None,
            restart_when_idle: self.restart_when_idle,
            outside,
            skipped,
        })
    }
}

/// # Errors
/// If the text is no positive duration in Go's notation.
pub fn duration(text: &str) -> Result<Duration, String> {
    let ns = codec::parse_duration(text).filter(|ns| *ns > 0);
    ns.map(|ns| Duration::from_nanos(ns.unsigned_abs()))
        .ok_or_else(|| format!("{text:?} is not a duration such as 30s"))
}

fn add_step(steps: &mut Vec<Step>, step: FileStep, number: usize, folder: &Path) -> Result<(), String> {
    let given = [(Action::Apply, step.apply), (Action::Patch, step.patch), (Action::Delete, step.delete)];
    let mut given = given.into_iter().filter_map(|(action, value)| Some((action, value?)));
    match (given.next(), given.next()) {
        (None, _) if step.wait.is_none() => return Err("it is empty: write apply, patch, delete or wait".into()),
        (None, _) => {}
        (Some(_), Some(_)) => return Err("it has two actions: give each a step of its own".into()),
        (Some((action, value)), None) => {
            let objects = match value {
                Value::String(file) => objects(&folder.join(file))?,
                object => codec::decode_manifests(object.to_string().as_bytes())?,
            };
            let actions = objects.into_iter().map(|object| (action, object)).collect();
            steps.push(Step { number, actions, waits: Vec::new() });
        }
    }
    if let Some(last) = steps.last_mut() {
        last.waits.extend(step.wait.map(|wait| (number, wait)));
    }
    Ok(())
}

fn read(path: &Path) -> Result<String, String> {
    let text = fs::read(path).and_then(|bytes| keelstone_env::text::of_file(path, &bytes));
    text.map_err(|error| format!("{}: {error}", path.display()))
}

pub fn all_objects(folder: &Path, paths: &[PathBuf]) -> Result<Vec<Value>, String> {
    Ok(paths.iter().map(|path| objects(&folder.join(path))).collect::<Result<Vec<_>, _>>()?.concat())
}

/// The objects of a file, or of the manifests in a folder.
fn objects(path: &Path) -> Result<Vec<Value>, String> {
    let Ok(entries) = fs::read_dir(path) else { return documents(path) };
    let is_manifest = |file: &PathBuf| {
        file.extension().is_some_and(|ending| ["yaml", "yml", "json"].iter().any(|known| ending == *known))
            && file.file_stem().is_some_and(|stem| stem != "kustomization" && stem != "kustomizeconfig")
    };
    let mut files: Vec<_> = entries.flatten().map(|entry| entry.path()).filter(is_manifest).collect();
    files.sort();
    Ok(files.iter().map(|file| documents(file)).collect::<Result<Vec<_>, _>>()?.concat())
}

fn documents(path: &Path) -> Result<Vec<Value>, String> {
    codec::decode_manifests(read(path)?.as_bytes()).map_err(|mistake| format!("{}: {mistake}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spec(text: &str) -> Result<Spec, String> {
        let folder = tempfile::tempdir().unwrap();
        let secret = "apiVersion: v1\r\nkind: Secret\r\nmetadata: {name: a}\r\n";
        fs::write(
            folder.path().join("two.yaml"),
            format!("\u{feff}# both\r\n---\r\n{secret}--- # next\r\n{secret}---\r\n"),
        )
        .unwrap();
        let operator = if text.contains("operator:") { "" } else { "operator: {command: [a]}" };
        fs::write(folder.path().join("test"), format!("{operator}\n{text}")).unwrap();
        Spec::read(&folder.path().join("test"))
    }

    #[test]
    fn waits_belong_to_the_action_before_them() {
        let spec =
            spec("manifests: [.]\nsteps: [{wait: a}, {apply: two.yaml, wait: b}, {wait: c}, {delete: two.yaml}]")
                .unwrap();
        let shape: Vec<_> = spec.steps.iter().map(|step| (step.number, step.actions.len(), step.waits.len())).collect();
        assert_eq!((shape, spec.manifests.len()), (vec![(0, 0, 1), (2, 2, 2), (4, 2, 0)], 2));
    }

    #[test]
    fn a_mistake_is_named_in_one_line() {
        let too_many = format!("steps: []\nnodes: {}", NODES_MAX + 1);
        for (text, said) in [
            ("steps: [{aply: a}]", "unknown field `aply`"),
            ("steps: [{wait: a}, {apply: none.yaml}]", "step 2: "),
            ("steps: [{apply: {kind: Pod}}]", "step 1: each object needs apiVersion, kind and metadata.name"),
            ("steps: [{apply: two.yaml, delete: two.yaml}]", "step 1: it has two actions"),
            ("steps: [{}]", "step 1: it is empty"),
            ("steps: []\nrest: soon", "rest: \"soon\" is not a duration such as 30s"),
            ("steps: []\noperator: {}", "operator.command is empty"),
            ("steps: []\noperator: {command: [a], imageArchive: b}", "not both"),
            ("steps: []\noperator: {command: [a], container: b}", "needs operator.deployment"),
            ("steps: []\noperator: {deployment: a, webhookPort: 1}", "they come from operator.deployment"),
            ("steps: []\noperator: {deployment: a}", "the manifests have no Deployment a"),
            ("steps: []\noutside: {ports: [1]}", "needs outside.command"),
            (&too_many, "nodes: at most 100"),
        ] {
            let error = spec(text).unwrap_err();
            assert!(error.contains(said) && !error.contains('\n'), "{error}");
        }
        assert!(spec(&format!("steps: []\nnodes: {NODES_MAX}")).is_ok());
    }
}
