//! The requests of a program. They do not depend on responses, so that any of them can be left out.

use std::collections::{BTreeMap, BTreeSet};

use rand::{
    rngs::StdRng,
    seq::{IndexedRandom, IteratorRandom},
    Rng,
};
use serde_json::{json, Value};

use super::{
    focus::Focus,
    odd::{self, pointers},
    template::{sample, Extent},
    Kind, CATALOG,
};
use crate::program::Step;

pub(super) const APPLY: &str = "apply-patch+yaml";
const MERGE: &str = "merge-patch+json";
const JSON_PATCH: &str = "json-patch+json";
/// The API server has special rules for `kubectl`.
const MANAGERS: [&str; 3] = ["one", "two", "kubectl"];
/// The time for a policy to reach the caches of admission.
const POLICY_PAUSE: &str = "300ms";

pub(super) struct Steps<'a> {
    random: StdRng,
    focus: Focus,
    kind: &'a Kind,
    /// The version and the object of the current step.
    api_version: &'a str,
    name: &'static str,
    /// The last whole body for each object that was probably created. Changing little of it passes validation more often.
    last: BTreeMap<&'static str, Value>,
    deleted: BTreeSet<&'static str>,
    /// The last number that was written to `scale`; at first the highest one of the templates.
    replicas: u32,
}

impl<'a> Steps<'a> {
    pub fn new(random: StdRng, focus: Focus, kind: &'a Kind) -> Self {
        Self {
            random,
            focus,
            kind,
            api_version: "",
            name: "",
            last: BTreeMap::new(),
            deleted: BTreeSet::new(),
            replicas: 2,
        }
    }

    /// Waits until the kind is served, and notes where the watch starts.
    pub fn first_list(&mut self) -> Step {
        self.choose_target();
        Step::new("the first list", "GET", &self.collection()).header("Save", "start /metadata/resourceVersion")
    }

    pub fn make(&mut self, count: usize) -> Vec<Step> {
        let mut steps = Vec::new();
        while steps.len() < count {
            self.choose_target();
            steps.extend(self.next());
        }
        self.choose_target();
        steps.push(self.watch());
        steps
    }

    fn choose_target(&mut self) {
        self.api_version = self.kind.versions.keys().choose(&mut self.random).map_or("", String::as_str);
        self.name = if self.random.random_bool(0.9) { "a" } else { "b" };
    }

    fn next(&mut self) -> Vec<Step> {
        let choice = self.focus.request.make(&mut self.random);
        if self.kind.is_limited && self.random.random_bool(0.15) {
            return self.policy();
        }
        if !self.last.contains_key(self.name) {
            return self.first_write();
        }
        if self.deleted.contains(self.name) && choice < 40 {
            self.deleted.remove(self.name);
            self.last.remove(self.name);
            return vec![self.write(
                "remove finalizers",
                "PATCH",
                "",
                MERGE,
                json!({"metadata": {"finalizers": null}}),
            )];
        }
        vec![match choice {
            0..=11 => self.merge_patch(""),
            12..=21 if !self.kind.is_custom => self.strategic_patch(),
            22..=29 => self.json_patch(),
            30..=37 => return self.update(),
            38..=42 if self.kind.has_status => self.merge_patch("status"),
            43..=49 if self.kind.has_status => self.apply("status", Extent::Part),
            50..=54 if self.kind.has_scale => self.scale(),
            55..=59 => self.delete(),
            60..=61 => self.write("reset managers", "PATCH", "", MERGE, json!({"metadata": {"managedFields": [{}]}})),
            62..=75 => self.apply("", Extent::Whole),
            _ => self.apply("", Extent::Part),
        }]
    }

    fn collection(&self) -> String {
        self.kind.collection(self.api_version)
    }

    fn url(&self) -> String {
        format!("{}/{}", self.collection(), self.name)
    }

    fn pick<T: Copy + Default>(&mut self, choices: &[T]) -> T {
        choices.choose(&mut self.random).copied().unwrap_or_default()
    }

    fn plain(&mut self, extent: Extent) -> Value {
        let mut object = sample(&mut self.random, &self.kind.versions[self.api_version], extent);
        object["metadata"] = sample(&mut self.random, &CATALOG.metadata, extent);
        object["metadata"]["name"] = self.name.into();
        (object["apiVersion"], object["kind"]) = (self.api_version.into(), self.kind.kind.as_str().into());
        object
    }

    fn body(&mut self, subresource: &str, extent: Extent) -> Value {
        let mut object = self.plain(extent);
        let last = self.last.get(self.name).filter(|last| last["apiVersion"] == self.api_version);
        if let Some(spec) = last.and_then(|last| last.get("spec")).filter(|_| self.random.random_bool(0.3)) {
            object["spec"] = spec.clone();
        }
        if subresource == "status" {
            let template = &self.kind.versions[self.api_version]["status"];
            object["status"] = sample(&mut self.random, template, Extent::Whole);
        }
        if extent == Extent::Whole {
            self.last.insert(self.name, object.clone());
        }
        if self.random.random_bool(self.focus.odd_chance) {
            let other = self.plain(Extent::Whole);
            odd::spoil(&mut self.random, &self.focus.oddity, &mut object, &other);
        }
        object
    }

    /// A write by any manager, with any options.
    fn write(&mut self, title: &str, method: &str, subresource: &str, content_type: &str, body: Value) -> Step {
        let (mut title, mut url) = (title.to_owned(), if method == "POST" { self.collection() } else { self.url() });
        if !subresource.is_empty() {
            (title, url) = (format!("{title} {subresource}"), format!("{url}/{subresource}"));
        }
        let manager = self.pick(&MANAGERS);
        let force = if content_type == APPLY && self.random.random_bool(0.6) { "&force=true" } else { "" };
        let option = match self.focus.option.make(&mut self.random) {
            0 => "&dryRun=All",
            1..=3 => "&fieldValidation=Strict",
            4 => "&fieldValidation=Ignore",
            _ => "",
        };
        Step::new(&title, method, &format!("{url}?fieldManager={manager}{force}{option}")).body(content_type, body)
    }

    fn first_write(&mut self) -> Vec<Step> {
        let first = match self.random.random_range(0..10) {
            0..=4 => self.apply("", Extent::Whole),
            5 => self.client_side_apply(),
            _ => {
                let body = self.body("", Extent::Whole);
                self.write("create", "POST", "", "json", body)
            }
        };
        // The times of a run are not compared. This one is, so that it shows which writes replace it.
        let age = json!([{"op": "add", "path": "/metadata/managedFields/0/time", "value": "2001-01-01T00:00:00Z"}]);
        let second = match self.random.random_range(0..4) {
            // Otherwise, after a first write that fails, the rest would only meet 404s.
            _ if first.body != self.last[self.name] || first.line.contains("dryRun") => {
                let body = self.last[self.name].clone();
                Some(self.write("create", "POST", "", "json", body))
            }
            0 if self.deleted.is_empty() => Some(self.write("age", "PATCH", "", JSON_PATCH, age)),
            _ => None,
        };
        std::iter::once(first).chain(second).collect()
    }

    /// What `kubectl apply` creates without `--server-side`.
    fn client_side_apply(&mut self) -> Step {
        let mut object = self.plain(Extent::Whole);
        let applied = object.to_string();
        object["metadata"]["annotations"]["kubectl.kubernetes.io/last-applied-configuration"] = applied.into();
        self.last.insert(self.name, object.clone());
        let url = format!("{}?fieldManager=kubectl-client-side-apply", self.collection());
        Step::new("client-side apply", "POST", &url).body("json", object)
    }

    fn apply(&mut self, subresource: &str, extent: Extent) -> Step {
        let body = self.body(subresource, extent);
        self.write("apply", "PATCH", subresource, APPLY, body)
    }

    fn update(&mut self) -> Vec<Step> {
        let read = Step::new("get", "GET", &self.url()).header("Save", "version /metadata/resourceVersion");
        let mut body = self.body("", Extent::Whole);
        body["metadata"]["resourceVersion"] = "${version}".into();
        vec![read, self.write("update", "PUT", "", "json", body)]
    }

    fn merge_patch(&mut self, subresource: &str) -> Step {
        let body = self.body(subresource, Extent::Part);
        self.write("merge patch", "PATCH", subresource, MERGE, body)
    }

    fn strategic_patch(&mut self) -> Step {
        let mut body = self.body("", Extent::Part);
        if self.random.random_bool(0.5) {
            odd::direct(&mut self.random, &mut body);
        }
        self.write("strategic patch", "PATCH", "", "strategic-merge-patch+json", body)
    }

    fn json_patch(&mut self) -> Step {
        let (known, values) = (self.last[self.name].clone(), self.body("", Extent::Part));
        let mut paths = pointers(&known);
        paths.extend(pointers(&values).into_iter().take(3));
        let operation = |steps: &mut Self| {
            let path = paths.choose(&mut steps.random)?;
            let value = values.pointer(path).or(known.pointer(path))?;
            Some(match steps.pick(&["add", "add", "replace", "replace", "remove", "remove", "test"]) {
                "remove" => json!({"op": "remove", "path": path}),
                operation => json!({"op": operation, "path": path, "value": value}),
            })
        };
        let body = (0..self.random.random_range(1..=2)).filter_map(|_| operation(self)).collect();
        self.write("JSON patch", "PATCH", "", JSON_PATCH, body)
    }

    fn scale(&mut self) -> Step {
        // Always another number: otherwise kube-apiserver splits the entry of its owner, which is an intended difference.
        self.replicas += 1;
        let (metadata, spec) = (json!({"name": self.name}), json!({"replicas": self.replicas}));
        let body = json!({"apiVersion": "autoscaling/v1", "kind": "Scale", "metadata": metadata, "spec": spec});
        let (method, content_type) = self.pick(&[("PUT", "json"), ("PATCH", MERGE), ("PATCH", APPLY)]);
        Step { title: "scale".into(), ..self.write("", method, "scale", content_type, body) }
    }

    fn delete(&mut self) -> Step {
        self.deleted.insert(self.name);
        let options = ["", "", "?propagationPolicy=Foreground", "?propagationPolicy=Orphan", "?gracePeriodSeconds=0"];
        let option = self.pick(&options);
        Step::new("delete", "DELETE", &format!("{}{option}", self.url()))
    }

    /// A quota or a LimitRange comes, changes or goes.
    fn policy(&mut self) -> Vec<Step> {
        let policy = &CATALOG.policies[self.random.random_range(0..CATALOG.policies.len())];
        let (title, url) = (format!("the {}", policy.kind), format!("{}/policy", policy.collection("v1")));
        if self.random.random_bool(0.2) {
            return vec![Step::new(&title, "DELETE", &url).header("Pause", POLICY_PAUSE)];
        }
        let mut object = sample(&mut self.random, &policy.versions["v1"], Extent::Whole);
        (object["apiVersion"], object["kind"]) = ("v1".into(), policy.kind.as_str().into());
        object["metadata"]["name"] = "policy".into();
        let hard = object["spec"]["hard"].clone();
        let mut steps = vec![Step::new(&title, "PATCH", &format!("{url}?fieldManager=policy")).body(APPLY, object)];
        // The part of the quota controller, which does not run here.
        if let Some(names) = hard.as_object() {
            let used = Value::Object(names.keys().map(|name| (name.clone(), "0".into())).collect());
            let patch = json!([{"op": "add", "path": "/status", "value": {"hard": hard, "used": used}}]);
            let url = format!("{url}/status?fieldManager=controller");
            steps.push(Step::new("the quota's status", "PATCH", &url).body(JSON_PATCH, patch));
        }
        steps.into_iter().map(|step| step.header("Pause", POLICY_PAUSE)).collect()
    }

    /// All events of the program: of all objects, of those with a label, or of those with a field.
    fn watch(&mut self) -> Step {
        let selector = match (self.random.random_range(0..4), self.kind.selectors.get(self.api_version)) {
            (0, _) => "&labelSelector=tier=x".to_owned(),
            (1..=2, Some(selector)) => format!("&fieldSelector={selector}"),
            _ => String::new(),
        };
        let query = format!("watch=true&resourceVersion=${{start}}&timeoutSeconds=1{selector}");
        Step::new("watch", "GET", &format!("{}?{query}", self.collection()))
    }
}
