//! Reads what the checks need to know of this machine. It changes nothing.

use std::{
    fs, io,
    net::{TcpListener, UdpSocket},
    path::Path,
    time::Duration,
};

use keelstone_env::{ClientTls, Env};
use keelstone_lifecycle::kubeconfig::Credentials;
use keelstone_probe as probe;
use keelstone_programs::run;
use time::{OffsetDateTime, format_description::well_known::Rfc3339};

use super::{
    Options, archives,
    judge::{self, CNI_PLUGIN_DIRS, Facts, Listener, RuntimeFacts},
};
use crate::host::{self, network, service::Service};

/// How long each master has to answer.
const MASTER_TIME_MAX: Duration = Duration::from_secs(5);

pub async fn gather(service: &Service, options: &Options) -> Facts {
    let read = |path: &str| fs::read_to_string(path).unwrap_or_default();
    let is_present = |module: &str| match module {
        "br_netfilter" => Path::new("/proc/sys/net/bridge").exists(),
        file_system => read("/proc/filesystems").split_whitespace().any(|name| name == file_system),
    };
    let can_have = |module: &str| is_present(module) || run("modprobe", &["--dry-run", module], "").is_ok();
    let unbound = |listener: Listener| bind(&listener).err().map(|error| (listener, error.kind()));
    let synchronized = || run("timedatectl", &["show", "--value", "--property", "NTPSynchronized"], "");
    let built = OffsetDateTime::parse(&crate::version::build().date, &Rfc3339).ok();
    let is_agent = service.command == "agent";
    Facts {
        is_running: host::main_pid(&format!("keelstone-{}.service", service.command)).is_some(),
        missing_programs: judge::programs(service).into_iter().filter(|(name, _)| !host::has_program(name)).collect(),
        missing_modules: judge::modules(service).into_iter().filter(|module| !can_have(module)).collect(),
        cgroup_controllers: match read("/sys/fs/cgroup/cgroup.controllers") {
            unified if unified.is_empty() => host::names_in(Path::new("/sys/fs/cgroup")),
            unified => unified.split_whitespace().map(str::to_owned).collect(),
        },
        unbound: judge::listeners(service).into_iter().filter_map(unbound).collect(),
        now_unix_s: OffsetDateTime::from(Env::os().wall_now()).unix_timestamp(),
        built_unix_s: built.map(OffsetDateTime::unix_timestamp),
        is_clock_synchronized: synchronized().ok().map(|answer| answer.trim() == "yes"),
        addresses: network::addresses(),
        routes: network::routes(),
        chains: network::chains(),
        silent_masters: if is_agent { silent_masters(service, options).await } else { Vec::new() },
        runtime: if judge::has_containers(service) { Some(runtime(service, options).await) } else { None },
    }
}

fn bind(listener: &Listener) -> io::Result<()> {
    TcpListener::bind(listener.address)?;
    listener.has_udp.then(|| UdpSocket::bind(listener.address)).transpose().map(drop)
}

/// The masters that do not answer, each with the reason.
async fn silent_masters(agent: &Service, options: &Options) -> Vec<String> {
    let given = options.kubeconfig.clone().filter(|given| given.exists());
    let file = given.unwrap_or_else(|| agent.value("kubeconfig").into());
    // The agent says better what is wrong with the file.
    let Ok(Credentials { masters, ca, certificate, key, .. }) = crate::commands::credentials(&file) else {
        return Vec::new();
    };
    let env = Env::os();
    let Ok(tls) = env.tls().client(&ClientTls { ca, identity: Some((certificate, key)), alpn: Vec::new() }) else {
        return Vec::new();
    };
    let mut silent = Vec::new();
    for master in masters {
        let answer = probe::get(&env, &*tls, &master, "/livez", MASTER_TIME_MAX).await;
        silent.extend(answer.err().map(|error| format!("{master} ({error})")));
    }
    silent
}

async fn runtime(agent: &Service, options: &Options) -> RuntimeFacts {
    let socket = agent.value("runtime-socket");
    // Under a name that no node has: the sandboxes of an agent that runs are not ours to look after.
    let silence = host::sandboxes(&host::runtime(agent, "preflight_")).await.err().map(|error| error.to_string());
    let is_same = |other: &Path| fs::canonicalize(other).ok() == fs::canonicalize(&socket).ok();
    let containerd = host::containerd().filter(|config| is_same(&config.socket));
    let config = containerd.clone().unwrap_or_default();
    let plugin_dirs = config.cni_plugin_dirs.into_iter().chain(CNI_PLUGIN_DIRS.map(Into::into));
    let images = run("ctr", &["--address", &socket, "-n", "k8s.io", "images", "list", "--quiet"], "");
    RuntimeFacts {
        silence,
        containerd,
        cni_configs: host::names_in(&config.cni_config_dir),
        cni_plugins: plugin_dirs.map(|folder| (folder.clone(), host::names_in(&folder))).collect(),
        images: images.unwrap_or_default().lines().map(str::to_owned).collect(),
        has_archives: options.images.as_deref().is_some_and(|folder| !archives(folder).is_empty()),
    }
}
