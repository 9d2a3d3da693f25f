use std::io::ErrorKind;

use super::judge::*;
use crate::host::{
    containerd::Config,
    network::{Chain, Route},
    service::Service,
};

const AGENT: &str = "--name w1 --address 10.0.0.21 --kubeconfig k --root-dir r --cluster-cidr 10.88.0.0/16";

fn agent(flags: &str) -> Service {
    let unit = format!("EnvironmentFile=f\nExecStart=keelstone agent {AGENT} $RUNTIME_FLAGS $FLAGS");
    Service::of_unit(&unit, |_| Some(format!("FLAGS={flags}"))).unwrap()
}

fn route(to: &str, is_ours: bool) -> Route {
    Route { to: to.parse().unwrap(), interface: "eth0".into(), is_ours }
}

fn names(all: &str) -> Vec<String> {
    all.split(' ').map(str::to_owned).collect()
}

/// Debian 12 with its own containerd.
fn debian() -> Facts {
    let config = Config {
        cni_config_dir: "/etc/cni/net.d".into(),
        cni_plugin_dirs: vec!["/usr/lib/cni".into()],
        sandbox_image: "pause:3.6".into(),
        ..Config::default()
    };
    let runtime = RuntimeFacts {
        containerd: Some(config),
        cni_plugins: [("/usr/lib/cni".into(), names("bridge host-local loopback portmap"))].into(),
        ..RuntimeFacts::default()
    };
    Facts {
        cgroup_controllers: names("cpu memory pids"),
        routes: vec![route("0.0.0.0/0", false), route("10.0.0.0/24", false), route("10.88.2.0/24", true)],
        runtime: Some(runtime),
        ..Facts::default()
    }
}

fn runtime(facts: &mut Facts) -> &mut RuntimeFacts {
    facts.runtime.as_mut().unwrap()
}

fn containerd(facts: &mut Facts) -> &mut Config {
    runtime(facts).containerd.as_mut().unwrap()
}

fn verdict(flags: &str, change: impl Fn(&mut Facts)) -> Verdict {
    let mut facts = debian();
    change(&mut facts);
    judge(&agent(flags), &facts)
}

fn said(flags: &str, change: impl Fn(&mut Facts)) -> String {
    verdict(flags, change).findings.iter().map(Finding::to_string).collect::<Vec<_>>().join("\n")
}

fn chain(table: &str, name: &str, hook: &str) -> Chain {
    Chain { table: table.into(), name: name.into(), hook: hook.into(), drops: true }
}

fn unbound(address: &str, why: ErrorKind) -> Vec<(Listener, ErrorKind)> {
    vec![(Listener { address: address.parse().unwrap(), has_udp: false }, why)]
}

#[test]
fn each_obstacle_is_one_line_with_the_next_step() {
    type Change = fn(&mut Facts);
    let cases: [(Change, &str); 17] = [
        (
            |f| f.missing_programs = vec![("nft", "nftables")],
            "error [programs]: nft is missing: apt-get install nftables",
        ),
        (|f| f.missing_modules = vec!["br_netfilter"], "error [modules]: the kernel lacks the module br_netfilter"),
        (|f| f.cgroup_controllers = names("cpu pids"), "error [cgroups]: the cgroup controller memory is disabled"),
        (|f| f.unbound = unbound("10.0.0.21:10250", ErrorKind::AddrInUse), "error [ports]: port 10250 is in use"),
        (|f| f.unbound = unbound("10.0.0.21:1", ErrorKind::AddrNotAvailable), "error [address]: this machine does not"),
        (|f| f.built_unix_s = Some(24 * 3600 + 1), "error [clock]: the clock is at least 24 hours behind"),
        (|f| f.is_clock_synchronized = Some(false), "warning [clock]: the clock is not synchronized"),
        (|f| f.routes.push(route("10.88.0.0/16", false)), "error [ranges]: the route to 10.88.0.0/16 on eth0"),
        (|f| f.routes.push(route("10.96.0.0/12", false)), "warning [ranges]: the route to 10.96.0.0/12 on eth0"),
        (|f| f.chains = vec![chain("ip filter", "INPUT", "input")], "allow TCP 10250, 10256 and all traffic from pods"),
        (|f| f.chains = vec![chain("inet filter", "forward", "forward")], "inet filter drops forwarded packets"),
        (|f| f.silent_masters = names("10.0.0.11:6443"), "warning [masters]: no response from 10.0.0.11:6443"),
        (
            |f| *runtime(f) = RuntimeFacts { silence: Some("no".into()), ..Default::default() },
            "install containerd runc",
        ),
        (|f| (containerd(f).is_cri_disabled, runtime(f).silence) = (true, Some("no".into())), "from disabled_plugins"),
        (
            |f| containerd(f).cni_plugin_dirs = vec!["/opt/cni/bin".into()],
            "/opt/cni/bin: set its bin_dir to /usr/lib/cni",
        ),
        (|f| runtime(f).cni_configs = names("10-containerd-net.conflist"), "uses /etc/cni/net.d/10-containerd-net"),
        (|f| runtime(f).has_archives = true, "warning [images]: no pod starts without the image pause:3.6"),
    ];
    for (change, expected) in cases {
        let said = said("--pod-routes", change);
        assert!(said.contains(expected) && said.lines().count() == 1, "{expected}: {said}");
    }
}

#[test]
fn what_does_no_harm_is_not_named() {
    let harmless = |facts: &mut Facts| {
        facts.built_unix_s = Some(24 * 3600);
        facts.chains = vec![chain("ip filter", "FORWARD", "forward")];
        runtime(facts).cni_configs = names("05-old.conflist.bak 10-keelstone.conflist 87-podman.conflist");
    };
    assert_eq!(said("--pod-routes", harmless), "");
}

#[test]
fn an_external_cni_plugin_gets_the_node_without_our_pod_network() {
    let flags = "--pod-routes --cni external";
    let with = |configs: &'static str| {
        move |facts: &mut Facts| {
            runtime(facts).cni_configs = names(configs);
            facts.routes.push(route("10.88.3.0/24", false));
        }
    };
    let installs_ours = |verdict: Verdict| verdict.mends.iter().any(|mend| matches!(mend, Mend::PodNetwork(_)));
    assert!(installs_ours(verdict("--pod-routes", |_| ())));
    assert!(!installs_ours(verdict(flags, |_| ())));
    assert_eq!(said(flags, with("10-weave.conflist")), "");
    let both = said(flags, with("10-keelstone.conflist 10-weave.conflist"));
    assert!(both.starts_with("error [cni]") && both.ends_with("10-keelstone.conflist: remove it"), "{both}");
}

#[test]
fn another_cni_plugin_is_welcome_without_our_routes_and_stops_no_upgrade() {
    let calico = |facts: &mut Facts| {
        runtime(facts).cni_configs = names("10-calico.conflist");
        runtime(facts).cni_plugins.clear();
        facts.routes.push(route("10.88.3.0/26", false));
    };
    assert_eq!(said("", calico), "");
    let upgrade = said("--pod-routes", |facts| {
        calico(facts);
        facts.is_running = true;
        facts.unbound = unbound("10.0.0.21:10250", ErrorKind::AddrInUse);
    });
    assert!(upgrade.lines().count() == 2 && !upgrade.contains("error"), "{upgrade}");
}

#[test]
fn a_containerd_that_cannot_be_judged_is_a_warning() {
    let unknown = |facts: &mut Facts| runtime(facts).containerd = None;
    assert!(said("", unknown).starts_with("warning [runtime]: `containerd config dump` does not describe"));
    assert_eq!(said("--runtime-socket /run/crio/crio.sock", unknown), "");
}

#[test]
fn the_agent_follows_containerd_unless_its_administrator_has_chosen() {
    let other = |facts: &mut Facts| {
        containerd(facts).has_systemd_cgroups = true;
        containerd(facts).cni_config_dir = "/elsewhere".into();
    };
    assert_eq!(verdict("", other).mends, [Mend::CgroupDriver("systemd"), Mend::PodNetwork("/elsewhere".into())]);
    assert_eq!(said("--cgroup-driver systemd", other), "");
    assert!(
        said("--cgroup-driver cgroupfs", other)
            .starts_with("error [cgroups]: containerd uses the cgroup driver systemd")
    );
}

#[test]
fn a_service_needs_only_what_its_flags_ask_for() {
    let ports = |service: &Service| listeners(service).iter().map(|one| one.address.port()).collect::<Vec<_>>();
    let master = Service::new("server", "--name m1 --initial-cluster m10=10.0.0.2:1,m1=10.0.0.1:2380 --pod-routes");
    assert_eq!((ports(&master), programs(&master).len(), modules(&master).len()), (vec![6443, 2379, 2380], 2, 0));
    assert_eq!((ports(&agent("")), modules(&agent("")).len()), (vec![10250, 10256, 53], 2));
    let bare = agent("--service-proxy none --runtime process --port 1");
    assert_eq!((ports(&bare), programs(&bare).len(), modules(&bare).len()), (vec![1], 0, 0));
}

#[test]
fn a_master_must_have_nft_once_it_is_known_to_need_a_tunnel() {
    let line = "--name m1 --data-dir d --pki-dir p --initial-cluster m1=10.0.0.11:2380 --masters 10.0.0.11:6443";
    for (flags, expected) in [
        ("", ""),
        ("--pod-routes --masters 10.0.0.12:6443", "warning [programs]: nft is missing"),
        ("--pod-routes --masters 10.0.1.12:6443", "error [programs]: nft is missing"),
        ("--pod-routes --pod-network-encryption", "error [programs]: nft is missing"),
        ("--pod-routes --pod-network-vxlan", "error [programs]: nft is missing"),
    ] {
        let master = Service::new("server", &format!("{line} {flags}"));
        let missing_programs = programs(&master).into_iter().filter(|(name, _)| *name == "nft").collect();
        let facts = Facts { missing_programs, addresses: vec!["10.0.0.11/24".parse().unwrap()], ..Facts::default() };
        let said: String = judge(&master, &facts).findings.iter().map(Finding::to_string).collect();
        assert!(said.starts_with(expected) && said.is_empty() == expected.is_empty(), "{flags}: {said}");
    }
}

#[test]
fn a_closed_forward_chain_is_named_unless_the_proxy_opens_it() {
    for (flags, table) in [("", "inet filter"), ("--service-proxy none", "ip filter")] {
        let said = said(flags, |facts| facts.chains = vec![chain(table, "FORWARD", "forward")]);
        assert!(said.contains("drops forwarded packets"), "{table}: {said}");
    }
}

#[test]
fn a_driver_in_the_configuration_file_is_the_administrators_choice() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "agent: {cgroup-driver: cgroupfs}").unwrap();
    let path = file.path().to_str().unwrap();
    let said = said(&format!("--config {path}"), |facts| containerd(facts).has_systemd_cgroups = true);
    assert!(said.starts_with("error [cgroups]") && said.ends_with(path), "{said}");
}

#[test]
fn a_virtual_ip_is_an_unused_address_of_the_network_outside_all_ranges() {
    let master =
        "--name m1 --data-dir d --pki-dir p --initial-cluster m1=10.0.0.11:2380 --load-balancer-range 10.0.0.64/27";
    let addresses = ["10.0.0.11/24", "10.0.0.10/32", "10.96.0.7/24", "fd00::11/64"].map(|one| one.parse().unwrap());
    let facts = Facts { addresses: addresses.into(), ..Facts::default() };
    for (address, expected) in [
        ("10.0.0.10", None),
        ("fd00::10", None),
        ("10.0.0.11", Some("error [address]: the virtual IP 10.0.0.11 is this machine's own")),
        ("10.0.1.10", Some("error [address]: the virtual IP 10.0.1.10 is not in any subnet")),
        ("10.0.0.70", Some("error [ranges]: the virtual IP 10.0.0.70 is in --load-balancer-range 10.0.0.64/27")),
        ("10.96.0.9", Some("is in --service-cluster-ip-range 10.96.0.0/16")),
        ("10.0.0.10/24", Some("error [flags]")),
    ] {
        let findings = judge(&Service::new("server", &format!("{master} --virtual-ip {address}")), &facts).findings;
        let is_said = findings.iter().zip(expected).all(|(found, expected)| found.to_string().contains(expected));
        assert!(is_said && findings.len() == expected.iter().len(), "{address}: {findings:?}");
    }
}

#[test]
fn a_master_with_a_configuration_file_needs_the_port_for_joins() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let master = Service::new("server", &format!("--config {}", file.path().display()));
    assert!(listeners(&master).iter().any(|one| one.address.to_string() == "0.0.0.0:9345"));
}
