//! A machine with an init system: its one service starts at boot if it is enabled, and again whenever it exits.

use std::{
    net::IpAddr,
    sync::{Arc, RwLock, RwLockReadGuard, RwLockWriteGuard},
    time::Duration,
};

use keelstone_agent::runtime::HollowMachine;
use keelstone_client::{DynamicObject, Store};
use keelstone_env::Env;
use keelstone_lifecycle::{Identity, Role, config::Section, pki::Pki, record::Settings};
use keelstone_world::{DiskImage, Host, Presence};

use super::{Site, TICK, master, worker};
use crate::{node_network::Kernel, simulation::Wish};

/// `RestartSec` of the units.
const RESTART_PAUSE: Duration = Duration::from_secs(1);

/// What an installed service starts with.
#[derive(Clone)]
pub struct Unit {
    pub settings: Settings,
    pub who: Identity,
}

/// The snapshot of a virtual machine's disk.
#[derive(Clone)]
pub struct Image {
    disk: DiskImage,
    unit: Option<Unit>,
    is_enabled: bool,
}

#[derive(Clone)]
pub struct Machine {
    pub host: Host,
    pub site: Arc<Site>,
    state: Arc<RwLock<State>>,
}

#[derive(Default)]
pub struct State {
    pub unit: Option<Unit>,
    /// The administrator has changed a flag that must be the same on all masters.
    pub has_wrong_setting: bool,
    /// Its master acts as one of the previous release.
    pub has_previous_release: bool,
    /// `--rollback-window`, if the administrator has shortened it.
    pub rollback_window: Option<Duration>,
    /// The cluster's flags with which the service last started.
    pub flags: Section,
    /// Why the service last exited.
    pub last_exit: String,
    /// The last line that a command has printed.
    pub last_line: String,
    /// The containers and the packet filter, which outlive the agent.
    pub containers: HollowMachine,
    pub kernel: Arc<Kernel>,
    /// The cache of an informer in the agent's process.
    pub services: Option<Store<DynamicObject>>,
    /// How often the power was lost.
    pub boots: u32,
    is_enabled: bool,
    /// The service runs, or is about to.
    is_wanted: bool,
    is_switched_off: bool,
    /// From a loss of power until the init system runs again.
    is_booting: bool,
    /// The number of the service's process, which it has from the moment at which it is asked to start.
    process: Option<u32>,
    processes: u32,
    is_running: bool,
}

impl State {
    fn new_process(&mut self) {
        self.processes += 1;
        self.process = Some(self.processes);
    }
}

/// A service's process, from its start until the simulation ends it.
struct Process(Machine, Option<u32>);

impl Drop for Process {
    fn drop(&mut self) {
        let mut state = self.0.state_mut();
        state.process = state.process.filter(|_| state.process != self.1);
        state.is_running = false;
        if !state.is_switched_off {
            self.0.site.lan.set_presence(self.0.name(), Presence::Idle);
        }
    }
}

impl Machine {
    pub fn new(site: &Arc<Site>, host: Host, address: IpAddr) -> Self {
        site.lan.attach(&host.name, address);
        Self { host, site: Arc::clone(site), state: Arc::default() }
    }

    pub fn name(&self) -> &str {
        &self.host.name
    }

    pub fn address(&self) -> IpAddr {
        self.site.lan.address(self.name())
    }

    pub fn at(&self, port: u16) -> String {
        format!("{}:{port}", self.address())
    }

    /// The world of the machine's service.
    pub fn env(&self) -> Env {
        self.host.env_on(&self.site.lan, &self.host)
    }

    pub fn pki(&self, role: Role) -> Pki {
        Pki::at(&self.env(), &role.pki_dir())
    }

    pub fn state(&self) -> RwLockReadGuard<'_, State> {
        self.state.try_read().expect("the simulation has one thread")
    }

    pub fn state_mut(&self) -> RwLockWriteGuard<'_, State> {
        self.state.try_write().expect("the simulation has one thread")
    }

    /// Whether somebody can log in.
    pub fn is_up(&self) -> bool {
        !self.state().is_switched_off && !self.state().is_booting && !self.host.disk.power_is_gone()
    }

    pub fn process(&self) -> Option<u32> {
        self.state().process
    }

    /// The host's software. It returns at once on a machine without a service, which then costs the simulation nothing.
    pub async fn init(self) -> turmoil::Result {
        self.host.set_frozen(false);
        let unit = {
            let mut state = self.state_mut();
            state.is_booting = false;
            if state.is_switched_off {
                return Ok(());
            }
            self.site.lan.set_presence(self.name(), Presence::Idle);
            let Some(unit) = state.unit.clone().filter(|_| state.is_wanted) else { return Ok(()) };
            if state.process.is_none() {
                state.new_process();
            }
            state.is_running = true;
            unit
        };
        let _process = Process(self.clone(), self.process());
        self.site.lan.set_presence(self.name(), Presence::Serving);
        let host = self.host.clone();
        tokio::spawn(async move { host.keep_time(TICK).await });
        let ended = match unit.who.role {
            Role::Master => master::serve(&self, &unit).await,
            Role::Worker => worker::serve(&self, &unit).await,
        };
        let why = ended.err().map_or_else(|| "it has ended".to_owned(), |error| error.to_string());
        tracing::info!(machine = self.name(), why, "the service exits");
        self.site.shared.saw("process_exits");
        self.state_mut().last_exit = why;
        // Without power the fault injector takes the machine down.
        if !self.host.disk.power_is_gone() {
            self.end_process(RESTART_PAUSE);
        }
        std::future::pending().await
    }

    /// The simulation ends the process after this step, and runs the init system `after` that. Until then the process
    /// must not touch the disk, which its caller may already be changing.
    fn end_process(&self, after: Duration) {
        self.host.set_frozen(self.state().is_running);
        self.site.shared.wish(Wish::Restart { host: self.name().to_owned(), after });
    }

    /// `systemctl enable --now`
    pub fn start(&self) {
        let mut state = self.state_mut();
        (state.is_enabled, state.is_wanted) = (true, true);
        if state.process.is_none() {
            state.new_process();
            drop(state);
            self.end_process(Duration::ZERO);
        }
    }

    /// `systemctl stop`, which here kills the process.
    pub fn stop(&self) {
        let mut state = self.state_mut();
        (state.is_wanted, state.process) = (false, None);
        drop(state);
        self.end_process(Duration::ZERO);
    }

    /// `systemctl disable --now`
    pub fn disable(&self) {
        self.state_mut().is_enabled = false;
        self.stop();
    }

    pub fn restart(&self) {
        self.stop();
        self.start();
    }

    /// The fault injector has cut the power, and will bring it back.
    pub fn lose_power(&self) {
        let mut state = self.state_mut();
        state.containers.power_off();
        (state.kernel, state.is_wanted, state.is_booting) = (Arc::default(), state.is_enabled, true);
        (state.boots, state.process) = (state.boots + 1, None);
        self.site.lan.set_presence(self.name(), Presence::Off);
    }

    /// Pulls the plug.
    pub async fn switch_off(&self) {
        self.state_mut().is_switched_off = true;
        self.lose_power();
        self.end_process(Duration::ZERO);
        tokio::time::sleep(2 * TICK).await;
        self.host.disk.crash();
    }

    pub async fn switch_on(&self) {
        self.state_mut().is_switched_off = false;
        self.end_process(Duration::ZERO);
        tokio::time::sleep(2 * TICK).await;
    }

    /// A new machine takes this one's place and address.
    pub async fn replace(&self) {
        self.switch_off().await;
        self.host.disk.replace();
        let (boots, processes) = (self.state().boots, self.state().processes);
        *self.state_mut() = State { boots, processes, ..State::default() };
        self.switch_on().await;
    }

    pub fn image(&self) -> Image {
        Image { disk: self.host.disk.image(), unit: self.state().unit.clone(), is_enabled: self.state().is_enabled }
    }

    /// Switches the machine off, and gives it this disk.
    pub async fn put_image(&self, image: &Image) {
        self.switch_off().await;
        self.host.disk.put_image(&image.disk);
        let mut state = self.state_mut();
        (state.unit, state.is_enabled, state.is_wanted) = (image.unit.clone(), image.is_enabled, image.is_enabled);
    }

    /// As `date -u` shows it.
    pub fn has_right_clock(&self) -> bool {
        self.site.client.clock.offset_us().abs_diff(self.host.clock.offset_us()) < 1_000_000
    }

    /// `timedatectl set-ntp true`
    pub fn set_clock(&self) {
        self.host.clock.jump(self.site.client.clock.offset_us() - self.host.clock.offset_us());
    }
}
