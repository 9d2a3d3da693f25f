//! A small storage driver (Container Storage Interface) for tests: its volumes are folders in one folder that all nodes
//! reach, and each is attached to one node at a time. It insists on the order of calls, notes them, and fails when it is told
//! to.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // a leaf: it mounts, and serves at unix sockets

mod controller;
mod identity;
mod mounts;
mod node;
mod serve;
mod volumes;

use std::{
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use tonic::{Code, Response, Status};
use volumes::Volumes;

#[derive(Clone, Debug)]
pub struct Options {
    pub name: String,
    /// The node that it serves.
    pub node: String,
    /// Where its volumes are.
    pub folder: PathBuf,
    pub capacity_bytes: i64,
    /// Volumes that a node takes; 0: any number.
    pub volumes_max: i64,
    /// False: it only pretends to mount, for tests without the right to do so.
    pub mounts: bool,
}

/// Clones are the same driver.
#[derive(Clone)]
pub struct Driver(Arc<Inner>);

struct Inner {
    options: Options,
    volumes: Volumes,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    calls: Vec<String>,
    faults: Vec<(String, Code)>,
    pretended: mounts::Pretended,
}

type Answer<T> = Result<Response<T>, Status>;

impl Driver {
    pub fn new(options: Options) -> Self {
        let volumes = Volumes::new(&options.folder);
        Self(Arc::new(Inner { options, volumes, state: Mutex::default() }))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// All calls that change something, as `stage VOLUME`, in order.
    pub fn calls(&self) -> Vec<String> {
        self.state().calls.clone()
    }

    /// The next call of this kind (`stage`) ends with this code. What it asks for is done all the same if the code leaves
    /// that open.
    pub fn fail(&self, call: &str, code: Code) {
        self.state().faults.push((call.to_owned(), code));
    }

    /// Notes a call, and carries it out unless it is to fail.
    fn carry_out<T>(&self, call: &str, volume: &str, work: impl FnOnce() -> Result<T, Status>) -> Answer<T> {
        let fault = {
            let mut state = self.state();
            state.calls.push(format!("{call} {volume}"));
            let at = state.faults.iter().position(|(kind, _)| kind == call);
            at.map(|at| state.faults.remove(at).1)
        };
        match fault {
            None => work().map(Response::new),
            Some(code) => {
                if code == Code::DeadlineExceeded {
                    work()?;
                }
                Err(Status::new(code, format!("{call} was told to fail")))
            }
        }
    }
}
