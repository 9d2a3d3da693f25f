//! Applies each object of the files once.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use keelstone_client::{Client, Patch, PatchOptions};
use keelstone_machinery::meta;
use serde_json::Value;

use super::{
    directory::Files,
    plan::{self, Failures},
};
use crate::common::discovery::{ServedResource, served_as};

pub(super) async fn all(client: &Client, files: Files) -> Failures {
    let (objects, mut failures) = client.env().offload(move || plan::objects(&files)).await;
    let mut pass = Pass { client, resources: BTreeMap::new(), sources: BTreeMap::new() };
    for (file, object) in objects {
        let named = format!("{} {}", meta::kind(&object), meta::name(&object));
        if let Err(why) = pass.apply(&file, object).await {
            failures.add(&file, format!("{named}: {why}"));
        }
    }
    failures
}

struct Pass<'a> {
    client: &'a Client,
    /// By apiVersion and kind.
    resources: BTreeMap<[String; 2], Result<ServedResource, String>>,
    /// The file of each object so far, by its resource, namespace and name.
    sources: BTreeMap<[String; 3], PathBuf>,
}

impl Pass<'_> {
    async fn apply(&mut self, file: &Path, mut object: Value) -> Result<(), String> {
        let resource = self.resource_of(&object).await?;
        let namespace = match meta::namespace(&object) {
            _ if !resource.namespaced => String::new(),
            "" => "default".to_owned(),
            namespace => namespace.to_owned(),
        };
        meta::set_namespace(&mut object, &namespace);
        let name = meta::name(&object).to_owned();
        // Two manifests of one object would undo each other in every pass.
        let identity = [resource.gvr.group_resource().to_string(), namespace.clone(), name.clone()];
        if let Some(first) = self.sources.get(&identity) {
            return Err(format!("{} already has this object; remove one of the two", first.display()));
        }
        self.sources.insert(identity, file.to_owned());
        let options = PatchOptions { field_manager: None, force: true };
        let api = self.client.dynamic(&resource.gvr).within(&namespace);
        api.patch(&name, &Patch::Apply(object), &options).await.map(drop).map_err(|error| error.to_string())
    }

    async fn resource_of(&mut self, object: &Value) -> Result<ServedResource, String> {
        let key = [meta::api_version(object), meta::kind(object)].map(str::to_owned);
        if let Some(known) = self.resources.get(&key) {
            return known.clone();
        }
        let found = served_as(self.client, &key[0], &key[1]).await;
        self.resources.insert(key, found.clone());
        found
    }
}
