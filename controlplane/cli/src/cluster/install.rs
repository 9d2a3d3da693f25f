//! The units of a machine: checking for them, starting them, and waiting until they serve.

use std::{
    fs,
    future::Future,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    time::Duration,
};

use keelstone_env::{ClientTls, Env};
use tokio::time::{sleep, Instant};

use super::{identity::Identity, master::MasterKeys, record::Settings};
use crate::{
    host::{self, service::Service, Role, AGENT_UNIT, BACKUP_DIR, INGRESS_UNIT, PODS_UNIT, SERVER_UNIT},
    machines::{files, plan::API_PORT},
    preflight, probe, Failure,
};

/// How long a unit may take to serve. A new master may have gigabytes to copy.
const START_TIME_MAX: Duration = Duration::from_secs(30 * 60);
const POLL_PERIOD: Duration = Duration::from_millis(50);
const PROGRESS_PERIOD: Duration = Duration::from_secs(10);
const PROBE_TIME_MAX: Duration = Duration::from_secs(2);

/// The units of one role, each with its name; the role's own is the first.
pub struct Units(Vec<(&'static str, String)>);

impl Units {
    pub fn new(settings: &Settings, who: &Identity) -> Result<Self, Failure> {
        let (plan, config) = (&settings.plan, ("--config", crate::config::DEFAULT_PATH.to_owned()));
        if who.role == Role::Master {
            let mut more = vec![("--backup-dir", BACKUP_DIR.to_owned())];
            more.extend(settings.virtual_ip.map(|address| ("--virtual-ip", address.to_string())));
            more.push(config);
            return Ok(Self(vec![(SERVER_UNIT, files::server_unit(plan, &who.machine, &more))]));
        }
        let worker = plan.worker(&who.machine.name).map_err(Failure::Failed)?;
        let mut units = vec![(AGENT_UNIT, files::agent_unit(plan, worker, std::slice::from_ref(&config)))];
        if plan.serves_ingresses(&who.machine.name) {
            units.push((INGRESS_UNIT, files::ingress_unit(&who.machine, &[config])));
        }
        Ok(Self(units))
    }

    fn services(&self) -> Result<Vec<Service>, Failure> {
        let service = |(_, text): &(&str, String)| Service::of_unit(text, |file| fs::read_to_string(file).ok());
        self.0.iter().map(service).collect::<Result<_, _>>().map_err(Failure::Usage)
    }

    /// Whether the configuration file lets the role's unit start beside masters that do not fit its release.
    pub fn ignore_version_skew(&self) -> Result<bool, Failure> {
        Ok(self.services()?[0].has("ignore-version-skew"))
    }

    /// Checks and prepares the machine. Returns the folder for a worker's CNI configuration.
    pub async fn check(
        &self,
        ignore: &[preflight::Check],
        images: Option<PathBuf>,
    ) -> Result<Option<PathBuf>, Failure> {
        let options = preflight::Options { fix: true, ignore: ignore.to_vec(), images, ..Default::default() };
        preflight::check(&self.services()?, &options).await
    }

    /// Writes the units for their next start.
    pub fn write(&self) -> Result<(), Failure> {
        let pods = (self.0[0].0 == AGENT_UNIT).then_some((PODS_UNIT, files::PODS));
        for (name, text) in self.0.iter().map(|(name, text)| (*name, text.as_str())).chain(pods) {
            let path = Path::new(host::UNIT_DIR).join(name);
            let written = Env::os().disk().write_atomically(&path, text.as_bytes());
            let written = written.and_then(|()| fs::set_permissions(&path, fs::Permissions::from_mode(0o644)));
            written.map_err(|error| Failure::Failed(format!("{}: {error}", path.display())))?;
        }
        Ok(host::systemctl(&["daemon-reload"]).map(drop)?)
    }

    /// Starts the units that do not run: a repeated command disturbs nothing.
    pub fn start(&self) -> Result<(), Failure> {
        self.write()?;
        for (name, _) in &self.0 {
            host::systemctl(&["enable", name])?;
            if host::main_pid(name).is_none() {
                eprintln!("starting {name}");
                host::systemctl(&["restart", name])?;
            }
        }
        Ok(())
    }

    /// Waits until the agent listens.
    pub async fn wait_for_agent(&self) -> Result<(), Failure> {
        let agent = &self.services()?[0];
        let (address, port) = (agent.value("address"), agent.value("port").parse().unwrap_or_default());
        wait(AGENT_UNIT, "the agent listens", || async { Env::os().net().connect(&address, port).await.is_ok() }).await
    }
}

/// Waits until the master's API server is ready and its member votes.
pub async fn wait_for_master(keys: &MasterKeys) -> Result<(), Failure> {
    let env = Env::os();
    let tls = env.tls().client(&ClientTls { alpn: Vec::new(), ..keys.tls("admin", "ca")? })?;
    let (address, members) = (keys.machine.at(API_PORT), keys.members("")?);
    let is_ready =
        || async { matches!(probe::get(&env, &*tls, &address, "/readyz", PROBE_TIME_MAX).await, Ok((200, _))) };
    wait(SERVER_UNIT, "the API server is ready", is_ready).await?;
    let votes = || async { members.find(&keys.machine.name).await.is_ok_and(|member| !member.is_learner) };
    wait(SERVER_UNIT, "the master has a vote", votes).await
}

/// Fails when the unit's process ends: systemd would start it again and again.
async fn wait<F: Future<Output = bool>>(unit: &str, aim: &str, is_reached: impl Fn() -> F) -> Result<(), Failure> {
    let (pid, start) = (host::main_pid(unit), Instant::now());
    let mut next_progress = start + PROGRESS_PERIOD;
    while !is_reached().await {
        if start.elapsed() > START_TIME_MAX || !pid.is_some_and(|pid| Path::new(&format!("/proc/{pid}")).exists()) {
            let journal = keelstone_programs::run("journalctl", &["--no-pager", "--lines", "20", "--unit", unit], "");
            eprint!("{}", journal.unwrap_or_default());
            return Err(Failure::Failed(format!(
                "{unit} does not start: see journalctl -u {unit}, then repeat this command"
            )));
        }
        if Instant::now() > next_progress {
            eprintln!("waiting until {aim} ({} s)", start.elapsed().as_secs());
            next_progress += PROGRESS_PERIOD;
        }
        sleep(POLL_PERIOD).await;
    }
    Ok(())
}
