//! The rows of the table. Every control plane is sent the same number of the same requests, in the same order.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use http::Method;
use keelstone_bench::{
    Failure, Outcome, go_clients, io,
    load::{Sample, Servers, counted},
};
use serde_json::json;

use crate::{
    client::{Client, JSON, MERGE_PATCH, PROTOBUF},
    constants::{CLIENTS, LIST_CLIENTS, LISTED_OBJECTS, PAGE_OBJECTS, WATCH_LIST_OBJECTS, WATCH_LISTS},
    control_plane::ControlPlane,
    objects::{collection, config_map, name, pod},
    watchers,
};

/// The token of a page is among its first bytes, before its objects.
const HEAD_BYTES: usize = 120;

/// How much is measured.
pub struct Plan {
    /// Objects that are created, read, changed and deleted.
    pub objects: u64,
    pub lists: u64,
    /// How long there are writes for watchers.
    pub watched: Duration,
    /// Objects with which the control plane starts again.
    pub stored: u64,
    /// Only rows whose name contains one of these.
    pub only: Vec<String>,
    /// The rows of custom resources in place of all others.
    pub custom: bool,
    pub go_clients: Option<PathBuf>,
}

impl Plan {
    pub fn wants(&self, row: &str) -> bool {
        self.only.is_empty() || self.only.iter().any(|part| row.contains(part.as_str()))
    }
}

pub type Rows = Vec<(String, Sample)>;

/// Measures one control plane.
pub async fn measure(plane: &ControlPlane, plan: &Plan) -> Outcome<Rows> {
    let wants = |name: &str| plan.wants(name);
    let clients = Client::open_many(&plane.access, CLIENTS).await?;
    let mut rows = Rows::new();
    let mut add = |name: String, sample: Sample| {
        eprintln!("  {name}: {:.0} us of CPU time each", sample.cpu_us());
        rows.push((name, sample));
    };
    for namespace in ["single", "listed", "pods"] {
        make_namespace(&clients[0], namespace).await?;
    }
    let with_count = |what: &str| format!("{what}, {CLIENTS} clients");
    // The others need what these make.
    add(
        with_count("create"),
        creates(plane, &clients, "single", "configmaps", plan.objects, |n| config_map(n, "")).await,
    );
    for (what, method, content, body) in singles() {
        // Deleted objects are gone for the other rows, so deletion comes last.
        if wants(what) && method != Method::DELETE {
            add(with_count(what), single(plane, &clients, plan.objects, &method, content, body).await);
        }
    }
    if wants("create pods") {
        add(with_count("create pods"), creates(plane, &clients, "pods", "pods", plan.objects / 4, pod).await);
    }
    let mut forms = vec![
        ("list of 5000 in pages of 500, JSON", PAGE_OBJECTS, JSON),
        ("list of 5000 in pages of 500, protobuf", PAGE_OBJECTS, PROTOBUF),
        ("list of 5000, JSON", 0, JSON),
        ("list of 5000, protobuf", 0, PROTOBUF),
    ];
    forms.retain(|(what, ..)| wants(what));
    if !forms.is_empty() {
        creates(plane, &clients, "listed", "configmaps", LISTED_OBJECTS, |n| config_map(n, "")).await;
    }
    for (what, limit, accept) in forms {
        add(what.to_owned(), lists(plane, &clients[..LIST_CLIENTS], plan.lists, limit, accept).await);
    }
    for load in watchers::LOADS.into_iter().filter(|load| wants(&load.name())) {
        add(load.name(), watchers::run(plane, &clients, load, plan.watched).await?);
    }
    let name = format!("WatchList of {WATCH_LIST_OBJECTS}, {WATCH_LISTS} at once, protobuf");
    if wants(&name) {
        add(name, watchers::watch_lists(plane, &clients).await?);
    }
    for (what, method, content, body) in singles().into_iter().filter(|(_, method, ..)| *method == Method::DELETE) {
        if wants(what) {
            add(with_count(what), single(plane, &clients, plan.objects, &method, content, body).await);
        }
    }
    if let Some(program) = plan.go_clients.as_ref().filter(|_| wants("client-go")) {
        make_namespace(&clients[0], "client-go").await?;
        rows.extend(with_client_go(plane, plan, program)?);
    }
    Ok(rows)
}

fn with_client_go(plane: &ControlPlane, plan: &Plan, program: &Path) -> Outcome<Rows> {
    let kubeconfig = plane.pki.join("client-go.kubeconfig").display().to_string();
    io(&kubeconfig, std::fs::write(&kubeconfig, plane.kubeconfig(&plane.pki)?))?;
    let row = |(name, request, clients, count)| {
        let sample = go_clients::run(program, plane, request, &kubeconfig, clients, count)?;
        Ok((format!("client-go: {name}, {clients} clients"), sample))
    };
    let rows = [
        ("create", "create", CLIENTS, LISTED_OBJECTS),
        ("update", "update", CLIENTS, LISTED_OBJECTS),
        ("create pods", "create-pods", CLIENTS, plan.objects / 4),
        ("list of 5000 in pages of 500", "list", LIST_CLIENTS, plan.lists),
    ];
    rows.into_iter().map(row).collect()
}

type Single = (&'static str, Method, &'static str, fn(u64) -> String);

/// Requests for one object: what they are called, and their bodies.
fn singles() -> [Single; 4] {
    [
        ("get", Method::GET, JSON, |_| String::new()),
        ("update", Method::PUT, JSON, |number| config_map(number, "updated")),
        ("patch", Method::PATCH, MERGE_PATCH, |_| json!({"metadata": {"labels": {"app": "patched"}}}).to_string()),
        ("delete", Method::DELETE, JSON, |_| String::new()),
    ]
}

async fn single(
    plane: &impl Servers,
    clients: &[Client],
    objects: u64,
    method: &Method,
    content: &'static str,
    body: fn(u64) -> String,
) -> Sample {
    let path = collection("single", "configmaps");
    let clients = clients.iter().map(|client| {
        let (client, method, path) = (client.clone(), method.clone(), path.clone());
        async move |number| {
            client.send(method.clone(), &format!("{path}/{}", name(number)), content, body(number)).await.map(drop)
        }
    });
    counted(plane, objects, clients.collect()).await
}

/// Creates objects `0..count`.
pub async fn creates(
    plane: &impl Servers,
    clients: &[Client],
    namespace: &str,
    resource: &str,
    count: u64,
    body: impl Fn(u64) -> String + Copy + 'static,
) -> Sample {
    let path = collection(namespace, resource);
    let clients = clients.iter().map(|client| {
        let (client, path) = (client.clone(), path.clone());
        async move |number| client.send(Method::POST, &path, JSON, body(number)).await.map(drop)
    });
    counted(plane, count, clients.collect()).await
}

async fn lists(plane: &impl Servers, clients: &[Client], count: u64, limit: u64, accept: &'static str) -> Sample {
    let clients = clients.iter().map(|client| {
        let client = client.clone();
        async move |_| list(&client, limit, accept).await
    });
    counted(plane, count, clients.collect()).await
}

/// Reads all pages.
async fn list(client: &Client, limit: u64, accept: &str) -> Outcome<()> {
    let path = collection("listed", "configmaps");
    let pages = LISTED_OBJECTS.checked_div(limit).unwrap_or(1);
    let (mut token, mut bytes) = (String::new(), 0);
    for _ in 0..pages {
        let page = client.get(&format!("{path}?limit={limit}&continue={token}"), accept).await?;
        bytes += page.len();
        token = continue_token(&page);
    }
    // Objects other than the benchmark's may be there, so the last page may lead to another.
    match bytes as u64 > LISTED_OBJECTS * crate::constants::TEXT_BYTES as u64 {
        true => Ok(()),
        false => Err(Failure::Failed(format!("a list has {bytes} bytes only"))),
    }
}

/// The token in a page's metadata: JSON in base64 without padding, in both encodings of the page. Empty on the last page.
fn continue_token(page: &[u8]) -> String {
    const BEGIN: &[u8] = b"eyJ";
    let head = &page[..page.len().min(HEAD_BYTES)];
    let Some(begin) = head.windows(BEGIN.len()).position(|part| part == BEGIN) else { return String::new() };
    let is_token = |byte: &&u8| byte.is_ascii_alphanumeric() || b"-_".contains(byte);
    page[begin..].iter().take_while(is_token).map(|byte| char::from(*byte)).collect()
}

pub async fn make_namespace(client: &Client, name: &str) -> Outcome<()> {
    let metadata = json!({"name": name});
    let body = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata}).to_string();
    client.send(Method::POST, "/api/v1/namespaces", JSON, body).await?;
    // Pods need it. Where there are controllers, they may have made it already.
    let body = json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "default"}}).to_string();
    drop(client.send(Method::POST, &collection(name, "serviceaccounts"), JSON, body).await);
    Ok(())
}
