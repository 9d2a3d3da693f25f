//! Writes and deletes objects that refer to one another, in any order. The templates are in `churn.yaml`.

use std::{collections::BTreeMap, fmt, sync::LazyLock};

use keelstone_client::{
    Client, ClientResult, DeleteOptions, DynamicApi, ListOptions, Object, Patch, PatchOptions, Propagation,
};
use keelstone_machinery::meta;
use rand::{Rng, SeedableRng, rngs::StdRng, seq::IteratorRandom};
use serde::Deserialize;
use serde_json::{Value, json};

use super::cluster::api_of;
use crate::{
    generate::{
        pointers,
        template::{Extent, catalog, sample},
    },
    text,
};

/// Stands for the namespace in a template. Only the names of cluster-scoped objects start with it.
const NAMESPACE: &str = "NS";
const DELETION_CHANCE: f64 = 0.3;
/// The chance that an object which a controller may have created is copied instead of changed.
const COPY_CHANCE: f64 = 0.25;
/// The chance that a write follows another one before the controllers have reacted.
const BURST_CHANCE: f64 = 0.3;

#[derive(Deserialize)]
struct Catalog {
    topics: BTreeMap<String, Vec<Value>>,
}

static TOPICS: LazyLock<Vec<Vec<Value>>> =
    LazyLock::new(|| catalog::<Catalog>(include_str!("churn.yaml")).topics.into_values().collect());

/// An endless program on one topic. It displays the writes that have succeeded.
pub struct Churn {
    client: Client,
    namespace: String,
    templates: &'static [Value],
    random: StdRng,
    /// The UID of each name that has been used.
    uids: BTreeMap<String, String>,
    history: String,
}

impl Churn {
    /// This many consecutive seeds cover all topics.
    pub fn topics() -> u32 {
        u32::try_from(TOPICS.len()).unwrap_or(u32::MAX)
    }

    /// Creates the program's namespace.
    ///
    /// # Errors
    /// If that fails.
    pub async fn begin(client: &Client, seed: u32) -> ClientResult<Self> {
        let namespace = format!("s{seed}x");
        api_of(client, "v1", "Namespace").create(&json!({"metadata": {"name": namespace}}).into()).await?;
        let (templates, random) = (&TOPICS[seed as usize % TOPICS.len()], StdRng::seed_from_u64(seed.into()));
        Ok(Self { client: client.clone(), namespace, templates, random, uids: BTreeMap::new(), history: String::new() })
    }

    /// It is a part of the key of each object of this program.
    pub fn namespace(&self) -> &str {
        &self.namespace
    }

    /// Makes a few writes.
    ///
    /// # Errors
    /// If a template is invalid. Other refusals are normal, for example of a change to an immutable field.
    pub async fn step(&mut self) -> ClientResult<()> {
        self.history.push('\n');
        self.write().await?;
        while self.random.random_bool(BURST_CHANCE) {
            self.write().await?;
        }
        Ok(())
    }

    async fn write(&mut self) -> ClientResult<()> {
        let mut object = self.object();
        let namespace = if meta::name(&object).starts_with(&self.namespace) { "" } else { &self.namespace };
        let api = api_of(&self.client, meta::api_version(&object), meta::kind(&object)).within(namespace);
        let must_exist = meta::name(&object).ends_with('*');
        if must_exist {
            let all = api.list_all(&ListOptions::default()).await?.items;
            let own = all.iter().filter(|one| one.0.to_string().contains(&self.namespace));
            let Some(existing) = own.choose(&mut self.random) else { return Ok(()) };
            if self.random.random_bool(COPY_CHANCE) {
                self.copy(&api, existing.0.clone()).await;
                return Ok(());
            }
            object["metadata"]["name"] = existing.name().into();
        }
        let name = meta::name(&object);
        let deletion = self.random.random_bool(DELETION_CHANCE).then(|| self.deletion());
        match (api.get_opt(name).await?, deletion) {
            (Some(_), Some(options)) => {
                if api.delete(name, &options).await.is_ok() {
                    self.history += &format!("delete {} {name} {options:?}\n", meta::kind(&object));
                }
                return Ok(());
            }
            (Some(_), None) => {
                if api.patch(name, &Patch::Merge(object.clone()), &PatchOptions::default()).await.is_ok() {
                    self.history += &format!("patch {object}\n");
                }
            }
            (None, _) if must_exist => {}
            (None, _) => match api.create(&object.clone().into()).await {
                Ok(created) => {
                    self.uids.insert(name.into(), created.uid().into());
                    self.history += &format!("create {object}\n");
                }
                Err(error) if matches!(error.code(), 400 | 422) => return Err(error),
                Err(_) => {}
            },
        }
        self.write_status(&api, &object).await;
        Ok(())
    }

    /// The copy has the same owners. That of a ControllerRevision has a higher number.
    async fn copy(&mut self, api: &DynamicApi, mut object: Value) {
        let name = meta::name(&object).to_owned();
        object["metadata"]["name"] = format!("{name}0").into();
        object["metadata"]["resourceVersion"].take();
        if let Some(number) = object["revision"].as_i64() {
            object["revision"] = (number + 1).into();
        }
        if let Ok(copy) = api.create(&object.into()).await {
            self.history += &format!("copy {} {name} to {}\n", meta::kind(&copy.0), copy.name());
        }
    }

    async fn write_status(&mut self, api: &DynamicApi, object: &Value) {
        let (name, Some(status)) = (meta::name(object), object.get("status")) else { return };
        if api.patch_status(name, &Patch::Merge(json!({"status": status})), &PatchOptions::default()).await.is_ok() {
            self.history += &format!("status {} {name} {status}\n", meta::kind(object));
        }
    }

    /// A `uid` in a template becomes that of the last object with the `name` next to it.
    fn object(&mut self) -> Value {
        let template = &self.templates[self.random.random_range(..self.templates.len())];
        let sampled = sample(&mut self.random, template, Extent::Whole).to_string();
        let mut object: Value = serde_json::from_str(&sampled.replace(NAMESPACE, &self.namespace)).unwrap_or_default();
        for pointer in pointers(&object) {
            let Some(reference) = pointer.strip_suffix("/uid").and_then(|at| object.pointer_mut(at)) else { continue };
            let name = text(&reference["name"]);
            reference["uid"] = self.uids.get(name).cloned().unwrap_or(format!("{}-{name}", self.namespace)).into();
        }
        object
    }

    fn deletion(&mut self) -> DeleteOptions {
        match self.random.random_range(0..6) {
            0 => DeleteOptions::default().propagation(Propagation::Orphan),
            1 => DeleteOptions::default().propagation(Propagation::Foreground),
            2 => DeleteOptions::default(),
            _ => DeleteOptions::default().grace_period_s(0),
        }
    }
}

impl fmt::Display for Churn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.history)
    }
}
