//! The requests of a program. They do not depend on responses, so that any of them can be left out.

use std::collections::{BTreeMap, BTreeSet};

use rand::{
    Rng,
    rngs::StdRng,
    seq::{IndexedRandom, IteratorRandom},
};
use serde_json::{Value, json};

use super::{
    CATALOG, Kind, directives,
    extras::Extras,
    focus::Focus,
    managers,
    odd::{self, pointers},
    policy,
    template::{Extent, sample},
    url_of,
};
use crate::program::Step;

pub(super) const APPLY: &str = "apply-patch+yaml";
pub(super) const MERGE: &str = "merge-patch+json";
const STRATEGIC: &str = "strategic-merge-patch+json";
pub(super) const JSON_PATCH: &str = "json-patch+json";
/// The API server has special rules for `kubectl`.
pub(super) const MANAGERS: [&str; 3] = ["one", "two", "kubectl"];
/// The chance that a program has extra fields, and the number of bodies that show which fields its templates have.
const EXTRAS_CHANCE: f64 = 0.7;
const SAMPLES: usize = 8;
/// The chance that a whole object is sent and returned as protobuf, which client-go does for built-in kinds.
const PROTOBUF_CHANCE: f64 = 0.3;

pub(super) struct Steps<'a> {
    random: StdRng,
    focus: Focus,
    extras: Extras,
    kind: &'a Kind,
    /// The version and the object of the current step.
    api_version: &'a str,
    name: String,
    /// The last whole body for each object that was probably created. Changing little of it passes validation more often.
    last: BTreeMap<String, Value>,
    deleted: BTreeSet<String>,
    /// After a deletion, a first write may meet an older object.
    has_deleted: bool,
    /// The last number that was written to `scale`; at first the highest one of the templates.
    replicas: u32,
}

impl<'a> Steps<'a> {
    pub fn new(random: StdRng, focus: Focus, kind: &'a Kind) -> Self {
        let mut steps = Self {
            random,
            focus,
            extras: Extras::default(),
            kind,
            api_version: "",
            name: String::new(),
            last: BTreeMap::new(),
            deleted: BTreeSet::new(),
            has_deleted: false,
            replicas: 2,
        };
        steps.last.extend(kind.dry_name.clone().zip(kind.dry_object().cloned()));
        if !kind.is_custom && steps.random.random_bool(EXTRAS_CHANCE) {
            steps.choose_target();
            let bodies = (0..SAMPLES).map(|_| steps.plain(Extent::Whole)).collect();
            steps.extras = Extras::choose(&mut steps.random, bodies, &kind.annotations);
        }
        steps
    }

    /// Kubernetes stores what an apply has sent without pruning it. The next write does that, with an event that shows no
    /// change. The comparison can only overlook such an event after another one, so it must come before the watch starts.
    pub fn rewrite_all(&self) -> Vec<Step> {
        self.urls().map(|url| Step::new("empty patch", "PATCH", &url).body(MERGE, json!({}))).collect()
    }

    /// Goes on with another revision of the kind's definition. Its schema may add defaults to the stored objects or prune
    /// them, so they are read again: later writes are judged by what they change.
    pub fn follow(&mut self, kind: &'a Kind) -> Vec<Step> {
        self.kind = kind;
        self.choose_target();
        self.urls().map(|url| Step::new("get", "GET", &url)).collect()
    }

    pub fn requests(&mut self, count: usize) -> Vec<Step> {
        let mut steps = Vec::new();
        while steps.len() < count {
            self.choose_target();
            steps.extend(self.next());
        }
        steps
    }

    /// The last reads. Objects without a namespace and a program's own definition would slow down the later programs.
    pub fn end(&mut self, owns_definition: bool) -> Vec<Step> {
        let mut steps = Vec::new();
        let deletes = owns_definition || (self.kind.is_global && self.kind.dry_name.is_none());
        for name in self.last.keys().filter(|_| deletes).cloned().collect::<Vec<_>>() {
            self.name = name;
            steps.extend([self.remove_finalizers(), Step::new("delete", "DELETE", &self.url())]);
        }
        steps.extend(self.kind.policies.iter().any(|kind| kind == "ResourceQuota").then(policy::read_usage));
        self.choose_target();
        if self.kind.policies.iter().any(|kind| kind == "PodDisruptionBudget") {
            let url = self.url();
            steps.extend(policy::evict(&mut self.random, &url, &self.name));
        }
        steps.push(self.watch());
        for (plural, definition) in self.kind.needs.iter().filter(|_| owns_definition) {
            steps.push(Step::new("delete the definition", "DELETE", &url_of(plural, definition)));
        }
        steps
    }

    fn choose_target(&mut self) {
        self.api_version = self.kind.versions.keys().choose(&mut self.random).map_or("", String::as_str);
        let [usual, other] = self.kind.names();
        self.name = self.kind.dry_name.clone().unwrap_or(if self.random.random_bool(0.9) { usual } else { other });
    }

    fn next(&mut self) -> Vec<Step> {
        if self.kind.dry_name.is_some() && self.kind.dry_object().is_none() {
            return vec![self.dry_create()];
        }
        let choice = self.focus.request.make(&mut self.random);
        if let Some(kind) = self.kind.policies.choose(&mut self.random).filter(|_| self.random.random_bool(0.15)) {
            return policy::change(&mut self.random, kind);
        }
        if !self.last.contains_key(&self.name) {
            return self.first_write();
        }
        if self.deleted.contains(&self.name) && choice < 40 {
            self.deleted.remove(&self.name);
            self.last.remove(&self.name);
            return vec![self.remove_finalizers()];
        }
        let subresource = self.kind.subresources.choose(&mut self.random).map_or("", String::as_str);
        let action = self.kind.actions.iter().choose(&mut self.random);
        vec![match (choice, action) {
            (0..=9, _) => self.merge_patch(""),
            (10..=17, _) if !self.kind.is_custom => self.strategic_patch(""),
            (18..=24, _) => self.json_patch(),
            (25..=32, _) => return self.update(""),
            // The response does not show the object's managers, which later steps are judged by.
            (33..=54, _) if subresource == "scale" => return vec![self.scale(), Step::new("get", "GET", &self.url())],
            (33..=37, _) => self.merge_patch(subresource),
            (38..=40, _) if !self.kind.is_custom => self.strategic_patch(subresource),
            (41..=45, _) => return self.update(subresource),
            (46..=54, _) => self.apply(subresource, Extent::Part),
            (55..=60, _) => self.delete(),
            (61, _) => self.edit_managers(),
            (62..=64, _) => self.read(subresource),
            (65..=74, Some((name, template))) => self.act(name, template),
            (65..=79, _) => self.apply("", Extent::Whole),
            _ => self.apply("", Extent::Part),
        }]
    }

    fn collection(&self) -> String {
        self.kind.collection(self.api_version)
    }

    fn url(&self) -> String {
        self.url_of(&self.name)
    }

    fn url_of(&self, name: &str) -> String {
        format!("{}/{name}", self.collection())
    }

    /// The URLs of all objects that the program has written.
    fn urls(&self) -> impl Iterator<Item = String> + '_ {
        self.last.keys().map(|name| self.url_of(name))
    }

    fn pick<T: Copy + Default>(&mut self, choices: &[T]) -> T {
        choices.choose(&mut self.random).copied().unwrap_or_default()
    }

    fn plain(&mut self, extent: Extent) -> Value {
        let mut object = sample(&mut self.random, &self.kind.versions[self.api_version], extent);
        object["metadata"] = sample(&mut self.random, &CATALOG.metadata, extent);
        object["metadata"]["name"] = self.name.as_str().into();
        (object["apiVersion"], object["kind"]) = (self.api_version.into(), self.kind.kind.as_str().into());
        object
    }

    fn body(&mut self, subresource: &str, extent: Extent) -> Value {
        let mut object = self.plain(extent);
        let last = self.last.get(&self.name).filter(|last| last["apiVersion"] == self.api_version);
        if let Some(spec) = last.and_then(|last| last.get("spec")).filter(|_| self.random.random_bool(0.3)) {
            object["spec"] = spec.clone();
        }
        if let Some(template) = self.kind.bodies.get(subresource) {
            let change = sample(&mut self.random, template, Extent::Whole);
            object["spec"] = change["spec"].clone();
        } else if let Some(template) =
            self.kind.versions[self.api_version].get("status").filter(|_| !subresource.is_empty())
        {
            object["status"] = sample(&mut self.random, template, Extent::Whole);
        }
        if extent == Extent::Whole && subresource.is_empty() {
            self.last.insert(self.name.clone(), object.clone());
        }
        self.extras.add_to(&mut self.random, &mut object);
        if self.random.random_bool(self.focus.odd_chance) {
            let other = self.plain(Extent::Whole);
            odd::spoil(&mut self.random, &self.focus.oddity, &mut object, &other);
        }
        object
    }

    /// A write by any manager, with any options.
    fn write(&mut self, title: &str, method: &str, subresource: &str, content_type: &str, body: Value) -> Step {
        let (title, url) = match (subresource, method) {
            ("", "POST") => (title.to_owned(), self.collection()),
            ("", _) => (title.to_owned(), self.url()),
            _ => (format!("{title} {subresource}"), format!("{}/{subresource}", self.url())),
        };
        let manager = self.pick(&MANAGERS);
        let force = if content_type == APPLY && self.random.random_bool(0.6) { "&force=true" } else { "" };
        let option = match self.focus.option.make(&mut self.random) {
            // From a dry run that creates the object, Kubernetes returns the version that was sent.
            0 if body["metadata"]["resourceVersion"] != "1" => "&dryRun=All",
            1..=3 => "&fieldValidation=Strict",
            4 => "&fieldValidation=Ignore",
            _ => "",
        };
        let mut step = Step::new(&title, method, &format!("{url}?fieldManager={manager}{force}{option}"));
        if content_type == "json" && !self.kind.is_custom && self.random.random_bool(PROTOBUF_CHANCE) {
            step = step.header("Encode", "protobuf");
        }
        if self.kind.dry_name.is_some() {
            step = dry(step);
        }
        step.body(content_type, body)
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
            _ if first.body != self.last[&self.name] || first.line.contains("dryRun") => {
                let body = self.last[&self.name].clone();
                Some(self.write("create", "POST", "", "json", body))
            }
            0 if !self.has_deleted => Some(self.write("age", "PATCH", "", JSON_PATCH, age)),
            _ => None,
        };
        let ready = self.kind.ready.as_ref().filter(|_| self.random.random_bool(0.5)).map(|template| {
            let status = sample(&mut self.random, template, Extent::Whole);
            self.write("merge patch", "PATCH", "status", MERGE, json!({"status": status}))
        });
        std::iter::once(first).chain(second).chain(ready).collect()
    }

    fn dry_create(&mut self) -> Step {
        let mut body = self.body("", Extent::Whole);
        // Kubernetes would return it.
        odd::remove(&mut body, "/metadata/resourceVersion");
        let (title, method, content_type) = self.pick(&[("create", "POST", "json"), ("apply", "PATCH", APPLY)]);
        self.write(title, method, "", content_type, body)
    }

    /// What `kubectl apply` creates without `--server-side`.
    fn client_side_apply(&mut self) -> Step {
        let mut object = self.plain(Extent::Whole);
        let applied = object.to_string();
        object["metadata"]["annotations"]["kubectl.kubernetes.io/last-applied-configuration"] = applied.into();
        self.last.insert(self.name.clone(), object.clone());
        let url = format!("{}?fieldManager=kubectl-client-side-apply", self.collection());
        Step::new("client-side apply", "POST", &url).body("json", object)
    }

    fn apply(&mut self, subresource: &str, extent: Extent) -> Step {
        let mut body = self.body(subresource, extent);
        // Kubernetes stores an applied object without pruning it, and another schema would show what it has kept.
        if self.kind.has_other_schemas() {
            let is_empty = |at: &String| body.pointer(at).is_some_and(|field| odd::is_empty_metadata(at, field));
            let empty: Vec<String> = pointers(&body).into_iter().filter(is_empty).collect();
            empty.iter().rev().for_each(|at| odd::remove(&mut body, at));
        }
        self.write("apply", "PATCH", subresource, APPLY, body)
    }

    fn update(&mut self, subresource: &str) -> Vec<Step> {
        let read = Step::new("get", "GET", &self.url()).header("Save", "version /metadata/resourceVersion");
        let mut body = self.body(subresource, Extent::Whole);
        body["metadata"]["resourceVersion"] = self.pick(&["${version}", "${version}", "${version}", "", "1"]).into();
        vec![read, self.write("update", "PUT", subresource, "json", body)]
    }

    fn merge_patch(&mut self, subresource: &str) -> Step {
        let body = self.body(subresource, Extent::Part);
        self.write("merge patch", "PATCH", subresource, MERGE, body)
    }

    fn strategic_patch(&mut self, subresource: &str) -> Step {
        let mut body = self.body(subresource, Extent::Part);
        match (self.random.random_range(0..3), self.last.get(&self.name)) {
            (0, _) => directives::add_one(&mut self.random, &mut body),
            (1, Some(last)) => directives::add_orders(&mut self.random, &mut body, last),
            _ => {}
        }
        self.write("strategic patch", "PATCH", subresource, STRATEGIC, body)
    }

    fn json_patch(&mut self) -> Step {
        let (known, values) = (self.last[&self.name].clone(), self.body("", Extent::Part));
        let mut paths = pointers(&known);
        paths.extend(pointers(&values).into_iter().take(3));
        // Ours have one more entry, which is an intended difference.
        paths.retain(|path| self.kind.kind != "Ingress" || path != "/metadata/annotations");
        let operation = |steps: &mut Self| {
            let path = paths.choose(&mut steps.random)?;
            let value = values.pointer(path).or(known.pointer(path))?;
            Some(match steps.pick(&["add", "add", "replace", "replace", "remove", "remove", "test", "move", "copy"]) {
                operation @ ("move" | "copy") => {
                    // The servers' versions differ, and are masked only in their own field.
                    let from = paths.choose(&mut steps.random).filter(|from| *from != "/metadata/resourceVersion")?;
                    json!({"op": operation, "from": from, "path": path})
                }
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
        let mut body = sample(&mut self.random, &CATALOG.scale, Extent::Whole);
        (body["metadata"]["name"], body["spec"]["replicas"]) = (self.name.as_str().into(), self.replicas.into());
        let (method, content_type) =
            self.pick(&[("PUT", "json"), ("PATCH", MERGE), ("PATCH", STRATEGIC), ("PATCH", APPLY)]);
        if method == "PUT" && self.random.random_bool(0.3) {
            body["metadata"][self.pick(&["uid", "resourceVersion"])] = "1".into();
        }
        if self.random.random_bool(self.focus.odd_chance) {
            odd::spoil(&mut self.random, &self.focus.oddity, &mut body, &Value::Null);
        }
        let step = Step { title: "scale".into(), ..self.write("", method, "scale", content_type, body) };
        if step.body["spec"]["replicas"] == self.replicas { step } else { dry(step) }
    }

    /// A POST to a subresource.
    fn act(&mut self, subresource: &str, template: &Value) -> Step {
        let [mut body, other] = [(); 2].map(|()| sample(&mut self.random, template, Extent::Whole));
        body["metadata"]["name"] = self.name.as_str().into();
        if self.random.random_bool(self.focus.odd_chance) {
            odd::spoil(&mut self.random, &self.focus.oddity, &mut body, &other);
        }
        Step { title: subresource.into(), ..self.write("", "POST", subresource, "json", body) }
    }

    fn edit_managers(&mut self) -> Step {
        let body = json!({"metadata": {"managedFields": managers::list(&mut self.random, self.kind)}});
        self.write("edit managers", "PATCH", "", MERGE, body)
    }

    fn remove_finalizers(&mut self) -> Step {
        self.write("remove finalizers", "PATCH", "", MERGE, json!({"metadata": {"finalizers": null}}))
    }

    fn delete(&mut self) -> Step {
        let options = json!({"any": [
            {},
            {"propagationPolicy": {"any": ["Foreground", "Orphan", "Background"]}, "gracePeriodSeconds": {"any": [0, 0, 5]}},
            {"any": [{"orphanDependents!": {"any": [true, false]}}, {"dryRun!": ["All"]}, {"preconditions!": {"uid!": "x"}}]},
        ]});
        let mut options = sample(&mut self.random, &options, Extent::Whole);
        if self.kind.dry_name.is_some() {
            options["dryRun"] = json!(["All"]);
        } else {
            self.deleted.insert(self.name.clone());
            self.has_deleted = true;
        }
        match self.random.random_range(0..8) {
            0 => Step::new("delete all", "DELETE", &format!("{}?{}", self.collection(), self.selector())),
            _ => Step::new("delete", "DELETE", &self.url()),
        }
        .body("json", options)
    }

    fn read(&mut self, subresource: &str) -> Step {
        let form = |kind| format!("application/json;as={kind};g=meta.k8s.io;v=v1");
        let list = format!("{}?{}", self.collection(), self.selector());
        match self.random.random_range(0..4) {
            0 => Step::new("table", "GET", &format!("{list}&includeObject=None")).header("Accept", &form("Table")),
            1 => Step::new("metadata", "GET", &self.url()).header("Accept", &form("PartialObjectMetadata")),
            2 if !subresource.is_empty() => {
                Step::new("get subresource", "GET", &format!("{}/{subresource}", self.url()))
            }
            _ => Step::new("list", "GET", &list),
        }
    }

    /// All events of the program.
    fn watch(&mut self) -> Step {
        let query = format!("watch=true&resourceVersion=${{start}}&timeoutSeconds=1&{}", self.selector());
        Step::new("watch", "GET", &format!("{}?{query}", self.collection()))
    }

    /// The query for all of the program's objects, for those with a label, or for those with a field.
    fn selector(&mut self) -> String {
        let own =
            if self.kind.is_global { format!("fieldSelector=metadata.name={}", self.name) } else { String::new() };
        match (self.random.random_range(0..4), self.kind.selectors.get(self.api_version)) {
            (0, _) => format!("labelSelector=tier=x&{own}"),
            (1..=2, Some(selector)) => format!("fieldSelector={selector}"),
            _ => own,
        }
    }
}

fn dry(write: Step) -> Step {
    Step { line: format!("{}&dryRun=All", write.line), ..write }
}
