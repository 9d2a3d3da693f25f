//! This machine, as the cluster's life cycle sees it: its units, its addresses and its checks.

use std::{
    collections::BTreeMap,
    fs,
    net::{IpAddr, SocketAddr, UdpSocket},
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
};

use async_trait::async_trait;
use keelstone_engine::Engine;
use keelstone_env::{ClientTls, Env};
use keelstone_lifecycle::{Error, Host, Identity, Role, plan::API_PORT, record::Settings};

use crate::{
    commands::{read, store::open_engine},
    config,
    failure::Failure,
    host::{self, INGRESS_UNIT, POD_BRIDGE, POD_NETWORK, PODS_UNIT, service::Service},
    machines::files,
    preflight, skew,
};

pub struct Systemd {
    env: Env,
    /// The checks whose errors count as warnings.
    pub ignore: Vec<preflight::Check>,
    /// The directory of images that a worker imports.
    pub images: Option<PathBuf>,
    /// Another machine of the cluster.
    pub peer: Option<SocketAddr>,
    /// Units and a pod network by their names, which take the place of those that the settings give.
    pub edited: BTreeMap<&'static str, String>,
    /// Where containerd looks for the pods' network, once the checks have found it.
    cni_dir: OnceLock<PathBuf>,
    /// The agent's flags, once it is installed.
    agent: OnceLock<Service>,
}

impl Default for Systemd {
    fn default() -> Self {
        let (edited, cni_dir, agent) = Default::default();
        Self { env: Env::os(), ignore: Vec::new(), images: None, peer: None, edited, cni_dir, agent }
    }
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Usage(text) => Self::Usage(text),
            Failure::Failed(text) => Self::Refused(text),
        }
    }
}

#[async_trait(?Send)]
impl Host for Systemd {
    fn env(&self) -> &Env {
        &self.env
    }

    fn say(&self, line: &str) {
        eprintln!("{line}");
    }

    fn default_name(&self) -> Result<String, Error> {
        let name = read(Path::new("/proc/sys/kernel/hostname"))?;
        Ok(name.trim().split('.').next().unwrap_or_default().to_lowercase())
    }

    /// The source address of packets to the peer, or else to the default gateway. No packet is sent.
    fn default_address(&self) -> Result<IpAddr, Error> {
        let gateway = |family| {
            let routes = host::network::listed("ip", &["-json", family, "route", "show", "default"], "");
            routes.first()?["gateway"].as_str()?.parse().ok().map(|gateway| SocketAddr::new(gateway, 1))
        };
        let found =
            self.peer.or_else(|| gateway("-4")).or_else(|| gateway("-6")).and_then(host::network::source_address);
        found.ok_or_else(|| Error::Usage("cannot detect this machine's address from its routes: pass --address".into()))
    }

    fn has_address(&self, address: IpAddr) -> bool {
        UdpSocket::bind((address, 0)).is_ok()
    }

    async fn check(&self, settings: &Settings, who: &Identity, ca: Option<&str>) -> Result<(), Error> {
        let units = self.files(settings, who)?.into_iter().filter(|(name, _)| ![PODS_UNIT, POD_NETWORK].contains(name));
        let services = units.map(|(_, text)| service(&text)).collect::<Result<Vec<_>, _>>()?;
        if let Some(ca) = ca.filter(|_| !services[0].has("ignore-version-skew")) {
            check_skew(settings, who, ca, self.ignore.contains(&preflight::Check::Versions)).await?;
        }
        let (ignore, images) = (self.ignore.clone(), self.images.clone());
        let options = preflight::Options { fix: true, ignore, images, ..Default::default() };
        if let Some(dir) = preflight::check(&services, &options).await? {
            self.cni_dir.get_or_init(|| dir);
        }
        Ok(())
    }

    fn is_installed(&self, role: Role) -> Result<bool, Error> {
        Ok(host::installed(role.unit())?.is_some())
    }

    fn install(&self, settings: &Settings, who: &Identity) -> Result<(), Error> {
        let mut units = self.files(settings, who)?;
        if let Some((_, network)) = units.pop_if(|(name, _)| *name == POD_NETWORK) {
            let agent = service(&units[0].1)?;
            self.agent.get_or_init(|| agent);
            let range = settings.plan.worker(&who.machine.name).map_err(Error::Refused)?.pod_cidr;
            self.cni_dir.get().map_or(Ok(()), |dir| write_pod_network(&dir.join(POD_NETWORK), range, &network))?;
            if settings.plan.ingress && !settings.plan.serves_ingresses(&who.machine.name) {
                remove_ingress()?;
            }
        }
        self.write_units(units)
    }

    fn start(&self, role: Role) -> Result<(), Error> {
        for unit in installed_units(role) {
            systemctl(&["enable", unit])?;
            if host::main_pid(unit).is_none() {
                self.say(&format!("starting {unit}"));
                systemctl(&["restart", unit])?;
            }
        }
        Ok(())
    }

    /// Unlike a stop, it keeps the sockets that systemd holds for the agent.
    fn restart(&self, role: Role) -> Result<(), Error> {
        installed_units(role)
            .try_for_each(|unit| systemctl(&["enable", unit]).and_then(|()| systemctl(&["restart", unit])))
    }

    fn stop(&self, role: Role) -> Result<(), Error> {
        installed_units(role).try_for_each(|unit| systemctl(&["disable", "--now", unit]))
    }

    fn process(&self, role: Role) -> Option<u32> {
        host::main_pid(role.unit())
    }

    fn show_log(&self, role: Role) {
        let journal =
            keelstone_programs::run("journalctl", &["--no-pager", "--lines", "20", "--unit", role.unit()], "");
        eprint!("{}", journal.unwrap_or_default());
    }

    async fn agent_listens(&self) -> bool {
        let Some(agent) = self.agent.get() else { return false };
        self.env.net().connect(&agent.value("address"), agent.value("port").parse().unwrap_or_default()).await.is_ok()
    }

    fn open_engine(&self, data_dir: &Path) -> Result<Arc<dyn Engine>, Error> {
        Ok(open_engine(data_dir)?)
    }
}

impl Systemd {
    /// Starts or removes a worker's ingress proxy, as the settings say. A unit that is there stays as it is.
    pub fn follow_ingress(&self, settings: &Settings, who: &Identity) -> Result<(), Error> {
        match self.files(settings, who)?.into_iter().find(|(name, _)| *name == INGRESS_UNIT) {
            None => remove_ingress(),
            Some(unit) => {
                if !Path::new(host::UNIT_DIR).join(INGRESS_UNIT).is_file() {
                    self.write_units(vec![unit])?;
                }
                systemctl(&["enable", "--now", INGRESS_UNIT])
            }
        }
    }

    fn write_units(&self, units: Vec<(&'static str, String)>) -> Result<(), Error> {
        for (name, text) in units {
            let path = Path::new(host::UNIT_DIR).join(name);
            let written = self.env.disk().write_atomically(&path, text.as_bytes());
            let written = written.and_then(|()| fs::set_permissions(&path, fs::Permissions::from_mode(0o644)));
            written.map_err(|error| Error::Refused(format!("{}: {error}", path.display())))?;
        }
        systemctl(&["daemon-reload"])
    }

    fn files(&self, settings: &Settings, who: &Identity) -> Result<Vec<(&'static str, String)>, Error> {
        let files = files::of_machine(settings, &who.machine, who.role).map_err(Error::Refused)?;
        Ok(files.into_iter().map(|(name, text)| (name, self.edited.get(name).cloned().unwrap_or(text))).collect())
    }
}

/// For a worker that no longer serves Ingresses.
fn remove_ingress() -> Result<(), Error> {
    let files = [Path::new(host::UNIT_DIR).join(INGRESS_UNIT), Path::new(host::CONFIG_DIR).join("ingress.kubeconfig")];
    if files[0].is_file() {
        systemctl(&["disable", "--now", INGRESS_UNIT])?;
    }
    files.iter().map(fs::remove_file).try_for_each(host::unless_missing).map_err(Error::of)
}

fn installed_units(role: Role) -> impl Iterator<Item = &'static str> {
    let units = std::iter::once(role.unit()).chain((role == Role::Worker).then_some(INGRESS_UNIT));
    units.filter(|unit| Path::new(host::UNIT_DIR).join(unit).is_file())
}

fn service(unit: &str) -> Result<Service, Error> {
    Service::of_unit(unit, |file| fs::read_to_string(file).ok()).map_err(Error::Usage)
}

fn systemctl(arguments: &[&str]) -> Result<(), Error> {
    host::systemctl(arguments).map(drop).map_err(Error::of)
}

fn write_pod_network(file: &Path, range: ipnet::IpNet, text: &str) -> Result<(), Error> {
    if fs::read_to_string(file).is_ok_and(|known| !known.contains(&format!("\"{range}\""))) {
        // The CNI plug-in refuses a bridge that has the address of an earlier range. There may be none.
        let _ = keelstone_programs::ip(&["link", "delete", POD_BRIDGE]);
    }
    Ok(preflight::put(file, text)?)
}

/// The preflight checks cannot ask the masters yet, and the unit would refuse only after the machine is admitted.
async fn check_skew(settings: &Settings, who: &Identity, ca: &str, is_ignored: bool) -> Result<(), Failure> {
    let others = settings.plan.masters.iter().filter(|master| **master != who.machine);
    let masters: Vec<String> = others.map(|master| master.at(API_PORT)).collect();
    let tls = Some(ClientTls { ca: ca.to_owned(), ..ClientTls::default() });
    let machine = skew::Machine { role: who.role, folder: Path::new(who.role.data_dir()), masters: &masters, tls };
    match machine.ask(skew::ANSWER_TIME_MAX).await?.breach() {
        Some(breach) if breach.refuses_start => {
            let (text, file) = (breach.text, config::DEFAULT_PATH);
            Err(Failure::Failed(format!("{text}, or set `ignore-version-skew: true` in {file}")))
        }
        Some(breach) if !is_ignored => Err(Failure::Failed(format!("{}, or pass --ignore versions", breach.text))),
        _ => Ok(()),
    }
}
