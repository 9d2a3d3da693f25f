//! Pure: what a service needs of its machine, and what is missing or in the way there.

use std::{
    collections::BTreeMap,
    fmt,
    io::ErrorKind,
    net::{Ipv4Addr, SocketAddr},
    path::PathBuf,
};

use clap::ValueEnum;
use ipnet::IpNet;
use keelstone_controllers::load_balancer::Range;

use crate::host::{
    CNI_CONFIG_DIR, CONFIG_DIR, POD_NETWORK, containerd,
    network::{Chain, Route},
    service::Service,
};

/// The variable by which the agent's unit takes what `--fix` has found.
pub const RUNTIME_FLAGS: &str = "RUNTIME_FLAGS";
/// Where Debian, the plug-ins' own archive and Fedora put the CNI plug-ins.
pub const CNI_PLUGIN_DIRS: [&str; 3] = ["/usr/lib/cni", "/opt/cni/bin", "/usr/libexec/cni"];
/// Those of our pod network, and the one that containerd calls by itself.
const CNI_PLUGINS: [&str; 4] = ["bridge", "host-local", "portmap", "loopback"];
/// A commit's date is by the clock of its author, which may be off as well.
const CLOCK_BEHIND_BUILD_S_MAX: i64 = 24 * 3600;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Check {
    Flags,
    Programs,
    Modules,
    Cgroups,
    Address,
    Ports,
    Clock,
    Ranges,
    Firewall,
    Masters,
    Versions,
    Quorum,
    Runtime,
    Cni,
    Images,
}

impl fmt::Display for Check {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&format!("{self:?}").to_lowercase())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Severity {
    Warning,
    Error,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    pub severity: Severity,
    pub check: Check,
    /// The cause and the next step.
    pub text: String,
}

impl fmt::Display for Finding {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let severity = if self.severity == Severity::Error { "error" } else { "warning" };
        write!(out, "{severity} [{}]: {}", self.check, self.text)
    }
}

/// A change to Keelstone's own files that fits them to the machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Mend {
    /// The pod network belongs into this folder.
    PodNetwork(PathBuf),
    /// The agent must be told this driver.
    CgroupDriver(&'static str),
}

#[derive(Debug, Default)]
pub struct Verdict {
    pub findings: Vec<Finding>,
    pub mends: Vec<Mend>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listener {
    pub address: SocketAddr,
    pub has_udp: bool,
}

#[derive(Clone, Debug, Default)]
pub struct Facts {
    /// The service runs already: this is an upgrade.
    pub is_running: bool,
    /// Of [`programs`].
    pub missing_programs: Vec<(&'static str, &'static str)>,
    /// Of [`modules`]: neither loaded nor loadable.
    pub missing_modules: Vec<&'static str>,
    pub cgroup_controllers: Vec<String>,
    /// Of [`listeners`], with the reason.
    pub unbound: Vec<(Listener, ErrorKind)>,
    pub now_unix_s: i64,
    pub built_unix_s: Option<i64>,
    /// `None`: the machine cannot tell.
    pub is_clock_synchronized: Option<bool>,
    pub addresses: Vec<IpNet>,
    pub routes: Vec<Route>,
    pub chains: Vec<Chain>,
    pub silent_masters: Vec<String>,
    /// Of a service that [`has_containers`].
    pub runtime: Option<RuntimeFacts>,
}

#[derive(Clone, Debug, Default)]
pub struct RuntimeFacts {
    /// Why the runtime does not answer.
    pub silence: Option<String>,
    /// `None`: the socket is not that of a containerd which can be asked.
    pub containerd: Option<containerd::Config>,
    /// The names in containerd's folder of CNI configurations, sorted.
    pub cni_configs: Vec<String>,
    /// The names in containerd's folders of plug-ins, and in the usual ones.
    pub cni_plugins: BTreeMap<PathBuf, Vec<String>>,
    pub images: Vec<String>,
    /// The machine was given images as files.
    pub has_archives: bool,
}

pub fn has_containers(service: &Service) -> bool {
    service.command == "agent" && service.value("runtime") == "cri"
}

fn has_proxy(service: &Service) -> bool {
    service.command == "agent" && service.value("runtime") != "hollow" && service.value("service-proxy") != "none"
}

fn has_external_cni(service: &Service) -> bool {
    service.command == "agent" && service.value("cni") == "external"
}

fn has_pod_routes(service: &Service) -> bool {
    service.has("pod-routes") && !has_external_cni(service)
}

/// The programs that the service calls, each with its Debian package.
pub fn programs(service: &Service) -> Vec<(&'static str, &'static str)> {
    let has_routes = has_pod_routes(service);
    let needs = [
        (("ip", "iproute2"), has_routes || has_proxy(service) || !service.value("virtual-ip").is_empty()),
        (("nft", "nftables"), has_proxy(service) || has_routes),
    ];
    needs.into_iter().filter_map(|(program, is_needed)| is_needed.then_some(program)).collect()
}

pub fn modules(service: &Service) -> Vec<&'static str> {
    let needs = [("br_netfilter", has_proxy(service)), ("overlay", has_containers(service))];
    needs.into_iter().filter_map(|(module, is_needed)| is_needed.then_some(module)).collect()
}

/// The addresses that the service listens on. Those given by a host's name are left out.
pub fn listeners(service: &Service) -> Vec<Listener> {
    let of_flags = |flags: &[&str]| flags.iter().filter_map(|flag| service.value(flag).parse().ok()).collect();
    let mut addresses: Vec<SocketAddr> = match service.command.as_str() {
        "server" => of_flags(&["listen", "listen-store-client"]),
        "ingress" => of_flags(&["listen-http", "listen-https", "listen-status"]),
        _ => {
            let own = service.value("address").parse().ok().zip(service.value("port").parse().ok());
            own.map(|(address, port)| SocketAddr::new(address, port)).into_iter().collect()
        }
    };
    let (members, own) = (service.value("initial-cluster"), format!("{}=", service.value("name")));
    addresses.extend(members.split(',').filter_map(|member| member.strip_prefix(&own)?.parse::<SocketAddr>().ok()));
    // Masters of `init` and `join` serve joins, and their units have this flag.
    if service.command == "server" && !service.value("config").is_empty() {
        addresses.push((Ipv4Addr::UNSPECIFIED, keelstone_lifecycle::JOIN_PORT).into());
    }
    let mut all: Vec<Listener> = addresses.into_iter().map(|address| Listener { address, has_udp: false }).collect();
    if has_proxy(service) {
        all.push(Listener { address: (Ipv4Addr::UNSPECIFIED, 10256).into(), has_udp: false });
    }
    if has_proxy(service) && service.value("dns") != "none" {
        // The address of cluster DNS is not there yet. A server that listens on all addresses would take its port, and
        // is found at any other one.
        all.push(Listener { address: (Ipv4Addr::new(127, 96, 0, 10), 53).into(), has_udp: true });
    }
    all
}

pub fn judge(service: &Service, facts: &Facts) -> Verdict {
    let mut judge = Judge { service, facts, verdict: Verdict::default() };
    judge.system();
    judge.ports();
    judge.clock();
    judge.ranges();
    judge.virtual_ip();
    judge.firewall();
    if let Some(runtime) = &facts.runtime {
        judge.runtime(runtime);
    }
    judge.verdict
}

struct Judge<'a> {
    service: &'a Service,
    facts: &'a Facts,
    verdict: Verdict,
}

impl Judge<'_> {
    fn error(&mut self, check: Check, text: String) {
        self.verdict.findings.push(Finding { severity: Severity::Error, check, text });
    }

    fn warn(&mut self, check: Check, text: String) {
        self.verdict.findings.push(Finding { severity: Severity::Warning, check, text });
    }

    /// Something that a machine which runs already has lived with, perhaps on purpose, does not stop its upgrade.
    fn error_unless_running(&mut self, check: Check, text: String) {
        match self.facts.is_running {
            true => self.warn(check, text),
            false => self.error(check, text),
        }
    }

    /// Where the administrator sets flags.
    fn flags_file(&self) -> String {
        let config = Some(self.service.value("config")).filter(|file| !file.is_empty());
        config.unwrap_or_else(|| format!("{CONFIG_DIR}/{}.flags", self.service.command))
    }

    fn system(&mut self) {
        let Self { service, facts, .. } = *self;
        if let Some(refusal) = service.refusal() {
            // A configuration file's mistakes name their place.
            let see =
                if service.value("config").is_empty() { format!(". See {}", self.flags_file()) } else { String::new() };
            self.error(Check::Flags, refusal + &see);
        }
        for (program, package) in &facts.missing_programs {
            let text = format!("{program} is missing: apt-get install {package}");
            match *program == "nft" && self.is_master_of_one_link() {
                true => self.warn(Check::Programs, text + " before a machine joins from another subnet"),
                false => self.error(Check::Programs, text),
            }
        }
        for module in &facts.missing_modules {
            let text = format!("the kernel lacks the module {module}: install kmod and this kernel's modules");
            self.error_unless_running(Check::Modules, text);
        }
        for name in ["cpu", "memory", "pids"].into_iter().filter(|_| has_containers(service)) {
            if !facts.cgroup_controllers.iter().any(|controller| controller == name) {
                let text = format!("the cgroup controller {name} is disabled: boot with cgroup_enable={name}");
                self.error_unless_running(Check::Cgroups, text);
            }
        }
        if !facts.silent_masters.is_empty() {
            let masters = facts.silent_masters.join(", ");
            self.warn(Check::Masters, format!("no response from {masters}; the agent will keep trying"));
        }
    }

    /// Such a master needs no tunnel to pods, and so no `nft`, as far as its flags tell: they do not name the workers.
    fn is_master_of_one_link(&self) -> bool {
        let Self { service, facts, .. } = *self;
        let is_on_link = |master: SocketAddr| facts.addresses.iter().any(|own| own.contains(&master.ip()));
        service.command == "server"
            && !service.has("pod-network-encryption")
            && !service.has("pod-network-vxlan")
            && service.items("masters").iter().filter_map(|master| master.parse().ok()).all(is_on_link)
    }

    fn ports(&mut self) {
        let facts = self.facts;
        for (Listener { address, .. }, why) in &facts.unbound {
            let (ip, port) = (address.ip(), address.port());
            match why {
                ErrorKind::AddrNotAvailable if !ip.is_loopback() => {
                    let text =
                        format!("this machine does not have the address {ip}: is it mistyped, or another machine's?");
                    self.error(Check::Address, text);
                }
                ErrorKind::AddrInUse if !facts.is_running => {
                    let text = format!("port {port} is in use: `ss -lntup sport = {port}` shows the process");
                    self.error(Check::Ports, text);
                }
                _ => {}
            }
        }
    }

    fn clock(&mut self) {
        let behind_s = self.facts.built_unix_s.map_or(0, |built| built - self.facts.now_unix_s);
        if behind_s > CLOCK_BEHIND_BUILD_S_MAX {
            let hours = behind_s / 3600;
            let text = format!("the clock is at least {hours} hours behind, so no certificate is valid yet: set it");
            self.error(Check::Clock, text);
        } else if self.facts.is_clock_synchronized == Some(false) {
            let text = "the clock is not synchronized, and certificates and tokens depend on it: run chrony or \
                        systemd-timesyncd";
            self.warn(Check::Clock, text.into());
        }
    }

    fn ranges(&mut self) {
        let Self { service, facts, .. } = *self;
        // Without our routes, a CNI plug-in has its own to the pods.
        let pods = has_pod_routes(service).then_some(("pods'", "cluster-cidr"));
        for (whose, flag) in pods.into_iter().chain(has_proxy(service).then_some(("Services'", "service-cidr"))) {
            for range in service.items(flag).iter().filter_map(|range| range.parse::<IpNet>().ok()) {
                for Route { to, interface, .. } in facts.routes.iter().filter(|route| !route.is_ours) {
                    let text = format!("the route to {to} on {interface} overlaps the {whose} range {range}");
                    if range.contains(to) {
                        self.error_unless_running(Check::Ranges, format!("{text}: remove it, or change --{flag}"));
                    } else if to.contains(&range) && to.prefix_len() > 0 {
                        self.warn(Check::Ranges, format!("{text}, which takes precedence for those addresses"));
                    }
                }
            }
        }
    }

    fn virtual_ip(&mut self) {
        let Self { service, facts, .. } = *self;
        let Ok(address) = keelstone_virtual_ip::parse(&service.value("virtual-ip")) else { return };
        // The holder has it without a network.
        let mut networks = facts.addresses.iter().filter(|net| net.prefix_len() < net.max_prefix_len());
        let next = "choose an unused address of the masters' network";
        if networks.clone().any(|net| net.addr() == address) {
            self.error(Check::Address, format!("the virtual IP {address} is this machine's own: {next}"));
        } else if !networks.any(|net| net.contains(&address)) {
            let text = format!("the virtual IP {address} is not in any subnet of this machine, so it is unreachable");
            self.error_unless_running(Check::Address, format!("{text}: {next}"));
        }
        for flag in ["cluster-cidr", "service-cluster-ip-range", "load-balancer-range"] {
            for range in service.items(flag) {
                if range.parse::<Range>().is_ok_and(|range| range.contains(&address)) {
                    let text = format!("the virtual IP {address} is in --{flag} {range}: choose one outside it");
                    self.error_unless_running(Check::Ranges, text);
                }
            }
        }
    }

    fn firewall(&mut self) {
        let Self { service, facts, .. } = *self;
        let is_agent = service.command == "agent";
        let reached = listeners(service).into_iter().map(|one| one.address).filter(|at| !at.ip().is_loopback());
        let mut open = reached.map(|address| address.port().to_string()).collect::<Vec<_>>().join(", ");
        open += if is_agent { " and all traffic from pods" } else { "" };
        for Chain { table, name, hook, drops } in &facts.chains {
            // firewalld rejects by its last rule, not by a policy.
            let refuses = *drops || (table == "inet firewalld" && name.starts_with("filter_"));
            // The proxy adds its own rules to the chain of iptables.
            let is_opened =
                has_proxy(service) && ["ip filter", "ip6 filter"].contains(&table.as_str()) && name == "FORWARD";
            match hook.as_str() {
                "input" if refuses && !open.is_empty() => {
                    self.warn(Check::Firewall, format!("the table {table} drops incoming packets: allow TCP {open}"));
                }
                "forward" if refuses && is_agent && !is_opened => {
                    let text = format!("the table {table} drops forwarded packets: accept those from and to the pods");
                    self.warn(Check::Firewall, text);
                }
                _ => {}
            }
        }
    }

    fn runtime(&mut self, runtime: &RuntimeFacts) {
        if let Some(why) = &runtime.silence {
            let next = match &runtime.containerd {
                Some(config) if config.is_cri_disabled => {
                    "remove \"cri\" from disabled_plugins in /etc/containerd/config.toml, and restart containerd"
                }
                Some(_) => "see journalctl -u containerd",
                None => "apt-get install containerd runc containernetworking-plugins",
            };
            self.error(Check::Runtime, format!("{}: {why}; {next}", self.service.value("runtime-socket")));
        }
        let socket = self.service.value("runtime-socket");
        if runtime.silence.is_none() && runtime.containerd.is_none() && socket.contains("containerd") {
            let text = format!(
                "`containerd config dump` does not describe the runtime at {socket}: check yourself that it has the CNI \
                 plugins, reads {CNI_CONFIG_DIR} and uses the agent's cgroup driver"
            );
            self.warn(Check::Runtime, text);
        }
        let Some(config) = runtime.containerd.as_ref().filter(|config| !config.is_cri_disabled) else {
            return self.verdict.mends.push(Mend::PodNetwork(CNI_CONFIG_DIR.into()));
        };
        self.cgroup_driver(config);
        self.cni(runtime, config);
        let has_way_out = self.facts.routes.iter().any(|route| route.to.prefix_len() == 0);
        let image = &config.sandbox_image;
        if runtime.silence.is_none() && !runtime.images.contains(image) && (runtime.has_archives || !has_way_out) {
            let text = format!(
                "no pod starts without the image {image}: if containerd cannot pull it, put its archive into the \
                 directory `images`"
            );
            self.warn(Check::Images, text);
        }
    }

    /// containerd 1 does not tell the agent its driver.
    fn cgroup_driver(&mut self, config: &containerd::Config) {
        let driver = if config.has_systemd_cgroups { "systemd" } else { "cgroupfs" };
        let variables = &self.service.variables;
        let is_chosen = variables.get("FLAGS").is_some_and(|flags| flags.contains("--cgroup-driver"))
            || self.service.flags.is_from_file("cgroup-driver");
        if self.service.value("cgroup-driver") == driver {
            return;
        }
        if variables.contains_key(RUNTIME_FLAGS) && !is_chosen {
            self.verdict.mends.push(Mend::CgroupDriver(driver));
        } else {
            let file = self.flags_file();
            let text = format!("containerd uses the cgroup driver {driver}: set --cgroup-driver to it in {file}");
            self.error_unless_running(Check::Cgroups, text);
        }
    }

    fn cni(&mut self, runtime: &RuntimeFacts, config: &containerd::Config) {
        if has_external_cni(self.service) {
            // Pods would get addresses from our bridge until the plug-in is there, or for good if its file sorts later.
            if runtime.cni_configs.iter().any(|name| name == POD_NETWORK) {
                let file = config.cni_config_dir.join(POD_NETWORK);
                let text = format!("with --cni external, containerd must not find {}: remove it", file.display());
                self.error_unless_running(Check::Cni, text);
            }
            return;
        }
        self.verdict.mends.push(Mend::PodNetwork(config.cni_config_dir.clone()));
        let is_config = |name: &&String| [".conf", ".conflist", ".json"].iter().any(|end| name.ends_with(end));
        if let Some(first) = runtime.cni_configs.iter().find(is_config).filter(|name| name.as_str() < POD_NETWORK) {
            // Without our routes, another plug-in is meant to join the pods.
            if self.service.has("pod-routes") {
                let file = config.cni_config_dir.join(first);
                let text = format!("containerd uses {} instead of {POD_NETWORK}: move it away", file.display());
                self.error_unless_running(Check::Cni, text);
            }
            return;
        }
        let has = |folder: &PathBuf, plugin: &str| {
            runtime.cni_plugins.get(folder).is_some_and(|names| names.iter().any(|name| name == plugin))
        };
        let mut missing = CNI_PLUGINS.to_vec();
        missing.retain(|plugin| !config.cni_plugin_dirs.iter().any(|folder| has(folder, plugin)));
        if missing.is_empty() {
            return;
        }
        let next = match runtime.cni_plugins.keys().find(|folder| CNI_PLUGINS.iter().all(|name| has(folder, name))) {
            Some(folder) => format!("set its bin_dir to {}, which has them, and restart it", folder.display()),
            None => "install them there (Debian's package is containernetworking-plugins)".to_owned(),
        };
        let folders: Vec<String> = config.cni_plugin_dirs.iter().map(|folder| folder.display().to_string()).collect();
        let (missing, folders) = (missing.join(", "), folders.join(", "));
        self.error(Check::Cni, format!("containerd cannot find the CNI plugins {missing} in {folders}: {next}"));
    }
}
