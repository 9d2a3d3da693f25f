//! Random edits of a namespace, and an undo whose writes are lost, unanswered or interrupted at random.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU32, Ordering},
    },
};

use async_trait::async_trait;
use bytes::Bytes;
use http::{Method, Request, Response};
use keelstone_client::{Body, Transport, TransportError};
use keelstone_env::Env;
use keelstone_machinery::meta;
use keelstone_undo::Cluster;
use proptest::prelude::*;
use serde_json::{Value, json};
use tokio::sync::Notify;

use crate::world::{ADMIN, World, pruning, reference, steps, target, template, workload};

/// An object may be owned by one that comes later here, so that owners are often restored after their dependents.
const OBJECTS: [&str; 8] = [
    "ConfigMap/a",
    "Secret/a",
    "ConfigMap/b",
    "Service/a",
    "Job/a",
    "Deployment/a",
    "Widget/a",
    "PersistentVolumeClaim/a",
];
const CLAIM: usize = 7;

#[derive(Clone, Debug)]
enum Edit {
    Apply { object: usize, value: u32, owner: Option<usize> },
    Delete(usize),
    DeleteNamespace,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    None,
    LostRequest,
    LostAnswer,
    /// The write takes effect, and the undo's process ends.
    Interrupt,
}

fn apply() -> impl Strategy<Value = Edit> {
    let edit = |(object, value, owner): (_, _, Option<usize>)| Edit::Apply {
        object,
        value,
        owner: owner.filter(|owner| *owner > object),
    };
    (0..CLAIM, 0..3_u32, prop::option::weighted(0.7, 0..CLAIM)).prop_map(edit)
}

fn edit() -> impl Strategy<Value = Edit> {
    prop_oneof![5 => apply(), 4 => (0..=CLAIM).prop_map(Edit::Delete), 1 => Just(Edit::DeleteNamespace)]
}

fn fault() -> impl Strategy<Value = Fault> {
    prop_oneof![5 => Just(Fault::None), 1 => Just(Fault::LostRequest), 1 => Just(Fault::LostAnswer), 1 => Just(Fault::Interrupt)]
}

struct Faulty<T> {
    inner: T,
    /// One for each write.
    faults: Mutex<Vec<Fault>>,
    interrupted: Arc<Notify>,
}

#[async_trait]
impl<T: Transport> Transport for Faulty<T> {
    async fn send(&self, request: Request<Bytes>) -> Result<Response<Body>, TransportError> {
        let fault = (request.method() != Method::GET).then(|| self.faults.lock().unwrap().pop()).flatten();
        if fault == Some(Fault::LostRequest) {
            return Err(TransportError::Unanswered("lost".into()));
        }
        let answer = self.inner.send(request).await;
        match fault {
            Some(Fault::LostAnswer) => Err(TransportError::Unanswered("lost".into())),
            Some(Fault::Interrupt) => {
                self.interrupted.notify_one();
                std::future::pending().await
            }
            _ => answer,
        }
    }
}

struct Case<'a> {
    world: &'a World,
    namespace: String,
}

impl Case<'_> {
    fn object(&self, index: usize) -> String {
        format!("{}/{}", self.namespace, OBJECTS[index])
    }

    fn itself(&self) -> String {
        format!("Namespace/{}", self.namespace)
    }

    async fn edit(&self, edit: &Edit) {
        let &Edit::Apply { object, value, owner } = edit else {
            let object = if let Edit::Delete(object) = edit { self.object(*object) } else { self.itself() };
            self.world.delete(&object).await;
            return drop(self.at_rest().await);
        };
        self.world.namespace(&self.namespace).await;
        let mut body = match OBJECTS[object].split('/').next().unwrap() {
            "Service" => {
                json!({"spec": {"type": "NodePort", "selector": {"app": "a"}, "ports": [{"port": 80, "targetPort": value + 1}]}})
            }
            "Job" => {
                let mut template = template();
                template["spec"]["restartPolicy"] = "Never".into();
                json!({"spec": {"suspend": true, "parallelism": value, "template": template}})
            }
            "Deployment" => workload(value % 2),
            _ => json!({"data": {format!("key{value}"): format!("{value:04}")}}),
        };
        body["metadata"]["labels"] = json!({"value": value.to_string()});
        if let Some(owner) = owner {
            let owner = self.world.get(&self.object(owner)).await;
            body["metadata"]["ownerReferences"] = Value::from_iter(owner.is_object().then(|| reference(&owner, false)));
        }
        self.world.apply(&self.object(object), body).await;
    }

    /// What the user sees of each object, once every owner exists and the claim is bound.
    async fn at_rest(&self) -> BTreeMap<&'static str, Value> {
        let read = async || {
            let mut all = Vec::new();
            for (index, name) in OBJECTS.into_iter().enumerate() {
                all.extend(
                    Some((name, self.world.get(&self.object(index)).await)).filter(|(_, found)| found.is_object()),
                );
            }
            all
        };
        let is_at_rest = async || {
            let all = read().await;
            let exists = |owner: &Value| all.iter().any(|(_, other)| meta::uid(other) == owner["uid"]);
            all.iter().all(|(name, object)| {
                let is_bound = *name != OBJECTS[CLAIM] || object["status"]["phase"] == "Bound";
                is_bound
                    && meta::deletion_timestamp(object).is_none()
                    && meta::owner_references(object).iter().all(exists)
            })
        };
        self.world.until("the namespace is at rest", is_at_rest).await;
        let seen = |(name, object): (_, Value)| {
            let owners = Value::from_iter(
                meta::owner_references(&object).iter().map(|owner| json!([owner["kind"], owner["name"]])),
            );
            let is_writer = |entry: &&Value| entry["manager"] == "helm" || entry["manager"] == "keelstone-undo";
            let writers = Value::from_iter(
                meta::managed_fields(&object).iter().filter(is_writer).map(|entry| entry["manager"].clone()),
            );
            let spec = ["replicas", "parallelism", "volumeName", "ports"].map(|field| &object["spec"][field]);
            (name, json!([object["metadata"]["labels"]["value"], object["data"], spec, owners, writers]))
        };
        read().await.into_iter().map(seen).collect()
    }

    /// Repeats an interrupted undo, as its user would.
    async fn undo(&self, revision: i64, had_namespace: bool, faults: Vec<Fault>) {
        let interrupted = Arc::new(Notify::new());
        let faulty =
            Faulty { inner: self.world.transport(ADMIN), faults: Mutex::new(faults), interrupted: interrupted.clone() };
        let cluster = Cluster::new(&Env::os(), faulty, vec![Arc::new(self.world.transport(ADMIN))]);
        loop {
            let plan = match cluster.plan(&target(&self.itself()), &revision.to_string(), pruning()).await {
                Err(error) if error.to_string().contains("does not exist, and did not exist") => return,
                plan => plan.unwrap(),
            };
            if !plan.terminating.is_empty() {
                continue;
            }
            assert_eq!(plan.losses, [""; 0]);
            if plan.steps.is_empty() {
                return;
            }
            tokio::select! {
                biased;
                () = interrupted.notified() => continue,
                outcome = cluster.apply(&plan, &|_| {}) => assert_eq!(outcome.failures, [], "{:?}", steps(&plan)),
            }
            // The interrupted undo may be the one that has deleted the namespace.
            if !had_namespace {
                let is_gone = async || self.world.get(&self.itself()).await.is_null();
                return self.world.until("the namespace is gone", is_gone).await;
            }
            return assert_eq!(steps(&self.world.plan(&self.itself(), revision, pruning()).await), [""; 0]);
        }
    }

    async fn run(&self, before: &[Edit], after: &[Edit], faults: [Vec<Fault>; 2]) {
        self.world.namespace(&self.namespace).await;
        self.world.claim(&self.namespace, "a", "Retain").await;
        let mut moments = Vec::new();
        for edits in [before, after] {
            for edit in edits {
                self.edit(edit).await;
            }
            let has_namespace = self.world.get(&self.itself()).await.is_object();
            moments.push((self.at_rest().await, self.world.revision(), has_namespace));
        }
        // The second one undoes the undo.
        for ((wanted, revision, had_namespace), faults) in moments.into_iter().zip(faults) {
            self.undo(revision, had_namespace, faults).await;
            assert_eq!(self.at_rest().await, wanted);
        }
        self.world.delete(&self.itself()).await;
    }
}

#[test]
fn an_undo_brings_back_what_was_there_and_can_be_undone() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let (world, cases) = (runtime.block_on(World::start()), AtomicU32::new(0));
    runtime.block_on(world.define_widgets());
    let edits = (prop::collection::vec(apply(), 4..14), prop::collection::vec(edit(), 1..7));
    let faults = || prop::collection::vec(fault(), 0..20);
    let config =
        ProptestConfig { cases: 3, max_shrink_iters: 30, failure_persistence: None, ..ProptestConfig::default() };
    proptest!(config, |((before, after) in edits, faults in [faults(), faults()])| {
        let case = Case { world: &world, namespace: format!("n{}", cases.fetch_add(1, Ordering::Relaxed)) };
        runtime.block_on(case.run(&before, &after, faults));
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_answer_is_no_conflict_while_the_owner_is_still_missing() {
    let (world, job) = (World::start().await, 4);
    world.define_widgets().await;
    let apply = |object, value, owner| Edit::Apply { object, value, owner };
    let (before, after) = ([apply(job, 0, None), apply(0, 0, Some(job))], [apply(0, 1, None), Edit::Delete(job)]);
    Case { world: &world, namespace: "n".into() }.run(&before, &after, [vec![Fault::LostAnswer], Vec::new()]).await;
}
