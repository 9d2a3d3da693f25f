//! Commands as processes on a machine, which can be interrupted at any await.

use std::{
    cell::RefCell,
    future::{Future, poll_fn},
    net::IpAddr,
    path::Path,
    pin::pin,
    sync::Arc,
    task::Poll,
    time::Duration,
};

use async_trait::async_trait;
use futures::{FutureExt, future::LocalBoxFuture};
use keelstone_engine::{Engine, MemEngine, MemOptions};
use keelstone_env::Env;
use keelstone_lifecycle::{Error, Host, Identity, Role, record::Settings};
use tokio::time::{sleep, timeout};

use super::{
    SHELL, SPARE, TICK,
    machine::{Machine, Unit},
    master::ENGINE,
    worker::AGENT_PORT,
};
use crate::simulation::Wish;

/// The machine as a command sees it.
pub struct Shell {
    pub machine: Machine,
    env: Env,
}

impl Shell {
    pub fn env(&self) -> &Env {
        &self.env
    }
}

/// A command that can be typed again.
pub trait Command<T>: AsyncFn(&Shell) -> Result<T, Error> + Clone + 'static {}
impl<T, F: AsyncFn(&Shell) -> Result<T, Error> + Clone + 'static> Command<T> for F {}

/// When the operator presses Ctrl-C: after so much time, or when the command has been woken so often.
#[derive(Clone, Copy, Debug)]
pub struct Patience {
    pub time: Duration,
    pub wakes: u64,
}

/// Runs one command at a time, on the simulation's host [`SHELL`].
pub struct Terminal {
    host: keelstone_world::Host,
    typed: RefCell<Option<LocalBoxFuture<'static, ()>>>,
}

impl Terminal {
    pub fn new(host: keelstone_world::Host) -> Self {
        Self { host, typed: RefCell::default() }
    }

    /// The software of [`SHELL`].
    pub fn process(&self) -> impl Future<Output = turmoil::Result> + 'static + use<> {
        let typed = self.typed.take();
        async move {
            if let Some(command) = typed {
                command.await;
            }
            Ok(())
        }
    }

    /// `None` if the command was interrupted, or its machine has lost power.
    pub async fn run<T: 'static>(
        &self,
        machine: &Machine,
        patience: Patience,
        command: impl Command<T>,
    ) -> Option<Result<T, Error>> {
        let shell = Shell { machine: machine.clone(), env: machine.host.env_on(&machine.site.lan, &self.host) };
        let (sender, receiver) = tokio::sync::oneshot::channel();
        let process = async move {
            let (boots, mut wakes) = (shell.machine.state().boots, 0);
            let mut running = pin!(command(&shell));
            let watched = poll_fn(|context| {
                wakes += 1;
                match wakes > patience.wakes || shell.machine.state().boots != boots {
                    true => Poll::Ready(None),
                    false => running.as_mut().poll(context).map(Some),
                }
            });
            let ended = timeout(patience.time, watched).await.ok().flatten();
            let _ = sender.send(ended.filter(|_| !shell.machine.host.disk.power_is_gone()));
        };
        self.typed.replace(Some(process.boxed_local()));
        let restart = || machine.site.shared.wish(Wish::Restart { host: SHELL.to_owned(), after: Duration::ZERO });
        restart();
        let ended = receiver.await.ok().flatten();
        // The tasks that the command has spawned end with it.
        restart();
        sleep(2 * TICK).await;
        ended
    }
}

#[async_trait(?Send)]
impl Host for Shell {
    fn env(&self) -> &Env {
        &self.env
    }

    fn say(&self, line: &str) {
        tracing::info!(machine = self.machine.name(), "{line}");
        line.clone_into(&mut self.machine.state_mut().last_line);
    }

    fn default_name(&self) -> Result<String, Error> {
        Ok(self.machine.name().to_owned())
    }

    fn default_address(&self) -> Result<IpAddr, Error> {
        Ok(self.machine.address())
    }

    fn has_address(&self, address: IpAddr) -> bool {
        address == self.machine.address()
    }

    /// On the spare machine all commands have `--ignore address`.
    async fn check(&self, _: &Settings, who: &Identity, _: Option<&str>) -> Result<(), Error> {
        match self.has_address(who.machine.address) || self.machine.name() == SPARE {
            true => Ok(()),
            false => Err(Error::Refused(format!("this machine does not have the address {}", who.machine.address))),
        }
    }

    fn is_installed(&self, role: Role) -> Result<bool, Error> {
        Ok(self.machine.state().unit.as_ref().is_some_and(|unit| unit.who.role == role))
    }

    fn install(&self, settings: &Settings, who: &Identity) -> Result<(), Error> {
        self.machine.state_mut().unit = Some(Unit { settings: settings.clone(), who: who.clone() });
        Ok(())
    }

    fn start(&self, _: Role) -> Result<(), Error> {
        self.machine.start();
        Ok(())
    }

    fn stop(&self, _: Role) -> Result<(), Error> {
        self.machine.disable();
        Ok(())
    }

    fn process(&self, _: Role) -> Option<u32> {
        self.machine.process()
    }

    fn show_log(&self, _: Role) {
        let log = self.machine.state().last_exit.clone();
        self.say(&log);
    }

    async fn agent_listens(&self) -> bool {
        self.env.net().connect(&self.machine.address().to_string(), AGENT_PORT).await.is_ok()
    }

    fn open_engine(&self, data_dir: &Path) -> Result<Arc<dyn Engine>, Error> {
        let engine = MemEngine::open(self.env.clone(), data_dir.join(ENGINE), MemOptions { self_flush_one_in: 0 });
        Ok(Arc::new(engine.map_err(Error::of)?))
    }
}
