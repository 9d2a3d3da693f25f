//! Plug-ins of the node. Each puts a socket into the folder `plugins_registry`; the agent asks there what it is, takes it
//! on, and says so. A plug-in whose socket goes has left.
#![allow(clippy::disallowed_methods)] // sockets and mounts are beyond what Env's disk offers

use std::{
    collections::BTreeMap,
    fs, io,
    os::unix::fs::{FileTypeExt, MetadataExt},
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use keelstone_env::Backoff;
use keelstone_plugin_api::registration::{InfoRequest, RegistrationStatus, registration_client::RegistrationClient};
use tokio::task::JoinHandle;
use tonic::{Status, transport::Channel};

use crate::{
    agent::Shared,
    constants::{PLUGIN_CALL_S_MAX, PLUGIN_RETRY_S, PLUGIN_RETRY_S_MAX, PLUGINS_MAX, PLUGINS_POLL_S},
    devices, socket,
};

const STORAGE: &str = "CSIPlugin";
const CLAIMS: &str = "DRAPlugin";
const DEVICES: &str = "DevicePlugin";
/// Folders below `plugins_registry` that count too.
const DEPTH_MAX: usize = 3;

/// One socket: a file that was made anew is another plug-in.
type Socket = (PathBuf, u64, i64);

/// A socket that is followed, and the driver that has registered there.
struct Followed {
    task: JoinHandle<()>,
    driver: Arc<Mutex<Option<Registered>>>,
}

struct Registered {
    kind: String,
    name: String,
    endpoint: PathBuf,
}

pub async fn follow_forever(shared: Arc<Shared>) {
    let folder = shared.csi.paths.registry();
    let mut followed: BTreeMap<Socket, Followed> = BTreeMap::new();
    loop {
        let read = shared.env.offload({
            let folder = folder.clone();
            move || sockets(&folder)
        });
        let found = read.await.unwrap_or_else(|error| {
            tracing::debug!(folder = %folder.display(), %error, "the plugin socket directory cannot be read");
            followed.keys().cloned().collect()
        });
        let gone: Vec<Socket> = followed.keys().filter(|socket| !found.contains(socket)).cloned().collect();
        for socket in gone {
            if let Some(Followed { task, driver }) = followed.remove(&socket) {
                task.abort();
                let driver = driver.lock().unwrap_or_else(PoisonError::into_inner).take();
                leave(&shared, driver).await;
            }
        }
        for socket in found {
            followed.entry(socket).or_insert_with_key(|(path, ..)| {
                let driver = Arc::new(Mutex::new(None));
                let task = shared.tasks.spawn(register(shared.clone(), path.clone(), driver.clone()));
                Followed { task, driver }
            });
        }
        tokio::time::sleep(Duration::from_secs(PLUGINS_POLL_S)).await;
    }
}

async fn leave(shared: &Shared, driver: Option<Registered>) {
    let Some(Registered { kind, name, endpoint }) = driver else { return };
    tracing::info!(kind, driver = name, "a driver has unregistered");
    if kind == DEVICES {
        devices::disconnect(shared, &name, &shared.csi.paths.own(&endpoint));
    } else if kind == CLAIMS {
        shared.claims.uninstall(&name, &shared.csi.paths.own(&endpoint));
    } else if let Err(error) = shared.csi.uninstall(&name).await {
        tracing::warn!(driver = name, %error, "the API still lists a storage driver that has unregistered");
    }
}

/// All sockets in a folder and those below it. Hidden files do not count.
fn sockets(folder: &Path) -> io::Result<Vec<Socket>> {
    let (mut found, mut folders) = (Vec::new(), vec![(folder.to_owned(), 0)]);
    while let Some((folder, depth)) = folders.pop() {
        for entry in fs::read_dir(folder)? {
            let entry = entry?;
            let Ok(about) = fs::metadata(entry.path()) else { continue };
            if entry.file_name().to_string_lossy().starts_with('.') {
                continue;
            }
            if about.is_dir() && depth < DEPTH_MAX {
                folders.push((entry.path(), depth + 1));
            } else if about.file_type().is_socket() && found.len() < PLUGINS_MAX {
                found.push((entry.path(), about.ino(), about.ctime_nsec().wrapping_add(about.ctime() << 30)));
            }
        }
    }
    Ok(found)
}

/// Takes a plug-in on, however long it takes.
async fn register(shared: Arc<Shared>, path: PathBuf, driver: Arc<Mutex<Option<Registered>>>) {
    let mut backoff = Backoff::from_secs(PLUGIN_RETRY_S, PLUGIN_RETRY_S_MAX);
    loop {
        match take_on(&shared, &path, &driver).await {
            Ok(name) => return tracing::info!(driver = name, "a driver has registered"),
            Err(error) => tracing::info!(socket = %path.display(), %error, "failed to register a plugin"),
        }
        tokio::time::sleep(backoff.advance()).await;
    }
}

async fn take_on(shared: &Arc<Shared>, path: &Path, driver: &Mutex<Option<Registered>>) -> Result<String, String> {
    let mut client = RegistrationClient::new(socket::channel(path));
    let info = within(client.get_info(InfoRequest {})).await?.into_inner();
    // Without a socket of its own it serves at this one.
    let endpoint = if info.endpoint.is_empty() { path.to_owned() } else { PathBuf::from(&info.endpoint) };
    let is_one = |version: &String| version.trim_start_matches('v').split('.').next() == Some("1");
    let (kind, name, versions) = (info.r#type, info.name, info.supported_versions);
    let note = || {
        let registered = Registered { kind: kind.clone(), name: name.clone(), endpoint: endpoint.clone() };
        *driver.lock().unwrap_or_else(PoisonError::into_inner) = Some(registered);
    };
    let taken = match kind.as_str() {
        DEVICES => {
            note();
            devices::connect(shared, &name, &versions, &shared.csi.paths.own(&endpoint), None)
        }
        CLAIMS => {
            note();
            shared.claims.install(&name, &shared.csi.paths.own(&endpoint), &versions)
        }
        STORAGE if versions.iter().any(is_one) => {
            note();
            shared.csi.install(&name, &endpoint).await
        }
        STORAGE => Err(format!("none of the versions {versions:?} is supported")),
        _ => Err(format!("no handler registered for plugin type: {kind}")),
    };
    answer(&mut client, &taken).await?;
    taken.map(|()| name)
}

async fn answer(client: &mut RegistrationClient<Channel>, taken: &Result<(), String>) -> Result<(), String> {
    let error = taken.as_ref().err().cloned().unwrap_or_default();
    let status = RegistrationStatus { plugin_registered: taken.is_ok(), error };
    within(client.notify_registration_status(status)).await.map(drop)
}

async fn within<T>(call: impl std::future::Future<Output = Result<T, Status>>) -> Result<T, String> {
    let answered = tokio::time::timeout(Duration::from_secs(PLUGIN_CALL_S_MAX), call).await;
    let answered = answered.map_err(|_| "the plugin does not answer".to_owned())?;
    answered.map_err(|status| format!("{:?}: {}", status.code(), status.message()))
}

/// Makes the folders that nodes and plug-ins share.
///
/// # Errors
/// If one cannot be made.
pub fn prepare(dir: &Path) -> io::Result<()> {
    ["plugins_registry", "plugins", "pods"].iter().try_for_each(|folder| fs::create_dir_all(dir.join(folder)))
}
