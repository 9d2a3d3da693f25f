//! The world in which targets run. Inputs name hosts and files, so there is no network and the disk is in memory.
//! Clocks and random numbers are the same in every run, so that a finding can be replayed.

use std::{future::Future, io, path::Path, sync::Arc, time::Duration};

use async_trait::async_trait;
use futures::{FutureExt, future::BoxFuture};
use keelstone_env::{BoxedIo, DiskFile, Env, Listener, Net, Offload, OpenMode, WallClock};
use keelstone_world::{SeededRandom, SimDisk};
use tokio::runtime::{Builder, Runtime};

/// The first of January 2026.
const NOW: Duration = Duration::from_secs(1_767_225_600);

struct Sandbox;

impl WallClock for Sandbox {
    fn since_unix_epoch(&self) -> Duration {
        NOW
    }
}

#[async_trait]
impl Net for Sandbox {
    async fn connect(&self, _: &str, _: u16) -> io::Result<BoxedIo> {
        Err(io::ErrorKind::NetworkUnreachable.into())
    }

    async fn bind(&self, _: &str) -> io::Result<Box<dyn Listener>> {
        Err(io::ErrorKind::NetworkUnreachable.into())
    }
}

impl Offload for Sandbox {
    fn run(&self, work: Box<dyn FnOnce() + Send>) -> BoxFuture<'static, ()> {
        async move { work() }.boxed()
    }
}

/// An environment with an empty disk.
pub fn env() -> Env {
    let (random, disk) = (Arc::new(SeededRandom::new(1)), Arc::new(SimDisk::new(1, "fuzz")));
    let sandbox = Arc::new(Sandbox);
    Env::from_parts(sandbox.clone(), random, sandbox.clone(), disk, Env::os().tls().clone(), sandbox)
}

/// An environment whose disk has this one file.
pub fn env_with_file(path: &Path, content: &[u8]) -> Env {
    let env = env();
    env.disk().create_dir_all(path.parent().expect("the path has a folder")).unwrap();
    env.disk().write_atomically(path, content).unwrap();
    env
}

/// An open file with this content.
pub fn file(content: &[u8]) -> Arc<dyn DiskFile> {
    let path = Path::new("/fuzz/file");
    env_with_file(path, content).disk().open(path, OpenMode::Read).unwrap().into()
}

/// A runtime on the caller's thread, whose clock moves only while all tasks wait.
pub fn runtime() -> Runtime {
    Builder::new_current_thread().enable_time().start_paused(true).build().unwrap()
}

pub fn block_on<F: Future>(work: F) -> F::Output {
    runtime().block_on(work)
}
