//! The files of the operator's volumes. They follow their sources at once, because some operators write a certificate
//! into a Secret and wait until it is mounted.

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use base64::{Engine, engine::general_purpose::STANDARD};
use http::Method;
use keelstone_client::ClientError;
use serde_json::Value;

use super::{Run, process::TOKEN, sandbox::POD};
use crate::{
    constants::SLOW_POLL_INTERVAL,
    shipped::{FILE_SOURCES, Shipped, items},
};

type Files = BTreeMap<PathBuf, Vec<u8>>;

/// The container's mounts, as [`super::root::View`] takes them.
pub fn mounts(shipped: &Shipped) -> impl Iterator<Item = (PathBuf, Option<PathBuf>)> + '_ {
    items(&shipped.container()["volumeMounts"]).map(|mount| {
        let volume = with_files(shipped).find(|volume| volume["name"] == mount["name"]);
        let source = volume.map(|volume| {
            directory(volume).components().chain(Path::new(text(&mount["subPath"])).components()).collect()
        });
        (Path::new("/").join(text(&mount["mountPath"])), source)
    })
}

impl Run {
    pub async fn provide_volumes(self: &Arc<Self>, shipped: &Shipped, pod: &str) -> Result<(), String> {
        let unreadable = |error| format!("the sources of the operator's volumes cannot be read: {error}");
        let (run, shipped, pod) =
            (self.clone(), shipped.clone(), self.get(shipped, "pods", pod).await.map_err(unreadable)?);
        let mut written = Files::new();
        let first = with_files(&shipped).try_for_each(|volume| fs::create_dir_all(directory(volume)));
        let first = first.and(write(self.files(&shipped, &pod).await.map_err(unreadable)?, &mut written));
        first.map_err(|error| format!("the operator's volumes cannot be written: {error}"))?;
        self.env.spawn(async move {
            loop {
                tokio::time::sleep(SLOW_POLL_INTERVAL).await;
                // As with a kubelet, the files stay while their sources cannot be read.
                let Ok(files) = run.files(&shipped, &pod).await else { continue };
                if let Err(error) = write(files, &mut written) {
                    run.journal().gap = Some(format!("the operator's volumes cannot be updated: {error}"));
                }
            }
        });
        Ok(())
    }

    async fn files(&self, shipped: &Shipped, pod: &Value) -> Result<Files, ClientError> {
        let mut files = Files::new();
        for volume in with_files(shipped) {
            for source in items(&volume["projected"]["sources"]).chain([volume]) {
                let mut found = of_pod(source, pod);
                for (field, resource) in [("configMap", "configmaps"), ("secret", "secrets")] {
                    if let Some(name) = source[field]["name"].as_str().or(source[field]["secretName"].as_str()) {
                        found.extend(of_object(&source[field], &self.get(shipped, resource, name).await?));
                    }
                }
                files.extend(found.into_iter().map(|(path, content)| (directory(volume).join(path), content)));
            }
        }
        Ok(files)
    }

    /// Null if the object is missing. The node starts no pod that lacks a required one.
    async fn get(&self, shipped: &Shipped, resource: &str, name: &str) -> Result<Value, ClientError> {
        let name = keelstone_machinery::percent::encode(name);
        let path = format!("/api/v1/namespaces/{}/{resource}/{name}", shipped.namespace);
        match self.admin.call(Method::GET, &path, None).await {
            Err(error) if error.is_not_found() => Ok(Value::Null),
            read => read,
        }
    }
}

fn of_object(source: &Value, object: &Value) -> Files {
    let entries = |field: &str| object[field].as_object().into_iter().flatten();
    let (plain, encoded) = if object["kind"] == "Secret" { ("stringData", "data") } else { ("data", "binaryData") };
    let decoded = entries(encoded).map(|(key, value)| (key, STANDARD.decode(text(value)).unwrap_or_default()));
    let data: Files = entries(plain)
        .map(|(key, value)| (key, text(value).into()))
        .chain(decoded)
        .map(|(key, value)| (key.into(), value))
        .collect();
    if items(&source["items"]).next().is_none() {
        return data;
    }
    let picked = |item: &Value| Some((text(&item["path"]).into(), data.get(Path::new(text(&item["key"])))?.clone()));
    items(&source["items"]).filter_map(picked).collect()
}

/// A token, and the pod's plain fields such as its namespace.
fn of_pod(source: &Value, pod: &Value) -> Files {
    let field = |item: &Value| {
        let value = pod.pointer(&format!("/{}", text(&item["fieldRef"]["fieldPath"]).replace('.', "/")));
        (text(&item["path"]).into(), value.map_or("", text).into())
    };
    let token = source["serviceAccountToken"]["path"].as_str().map(|path| (path.into(), TOKEN.into()));
    items(&source["downwardAPI"]["items"]).map(field).chain(token).collect()
}

/// A reader never sees half a file.
fn write(files: Files, written: &mut Files) -> io::Result<()> {
    written.keys().filter(|path| !files.contains_key(*path)).try_for_each(fs::remove_file)?;
    for (path, content) in files.iter().filter(|(path, content)| written.get(*path) != Some(content)) {
        let next = Path::new(POD).join("next");
        fs::create_dir_all(path.parent().unwrap_or(path))?;
        fs::write(&next, content).and_then(|()| fs::rename(&next, path))?;
    }
    *written = files;
    Ok(())
}

fn with_files(shipped: &Shipped) -> impl Iterator<Item = &Value> {
    items(&shipped.pod["volumes"]).filter(|volume| FILE_SOURCES.iter().any(|source| volume[source].is_object()))
}

/// The API server has validated the name, and the paths of the files.
fn directory(volume: &Value) -> PathBuf {
    Path::new(POD).join("volumes").join(text(&volume["name"]))
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
