use clap::Parser;
use tempfile::NamedTempFile;

use super::*;

/// Expands a command line in which `FILE` stands for a file of this content; so it does in the mistakes.
fn expand(command: &str, line: &str, content: impl AsRef<[u8]>) -> (Flags, String) {
    let file = NamedTempFile::new().unwrap();
    std::fs::write(&file, content).unwrap();
    let path = file.path().to_str().unwrap();
    let words: Vec<String> = line.split(' ').map(|word| word.replace("FILE", path)).collect();
    let flags = Flags::expand(command, &words);
    let mistakes = flags.mistakes.join("\n").replace(path, "FILE");
    (flags, mistakes)
}

/// The flags that a good file gives.
fn flags(command: &str, content: impl AsRef<[u8]>) -> String {
    let (flags, mistakes) = expand(command, "--config=FILE", content);
    assert_eq!(mistakes, "");
    flags.words[1..].join(" ")
}

#[test]
fn values_lists_maps_and_switches_become_flags_that_the_command_takes() {
    let file = "
server:
  name: m1
  data-dir: /a b
  pki-dir: '--p'
  initial-cluster: {m1: '10.0.0.1:2380', m2: '10.0.0.2:2380'}
  service-cluster-ip-range: [10.96.0.0/16, 'fd00::/112']
  masters: [a:1, b:1]
  cluster-cidr: &pods 10.88.0.0/16
  pod-routes: yes
  allocate-node-cidrs: false
  audit-log-compress: True
  service-account-extend-token-expiration: false
agent:
  cluster-cidr: *pods
  node-labels: {version: 1.10, rack: 010, country: no, empty: }
  kube-reserved: {cpu: 1, memory: 1Gi}
  eviction-hard: {memory.available: 1Gi, nodefs.available: 5%}
  oom-score-adj: -5
  cgroup-parent: ''
";
    assert_eq!(
        flags("server", file),
        "--name=m1 --data-dir=/a b --pki-dir=--p --initial-cluster=m1=10.0.0.1:2380,m2=10.0.0.2:2380 \
         --service-cluster-ip-range=10.96.0.0/16,fd00::/112 --masters=a:1 --masters=b:1 --cluster-cidr=10.88.0.0/16 \
         --pod-routes --audit-log-compress=true --service-account-extend-token-expiration=false"
    );
    assert_eq!(
        flags("agent", file),
        "--cluster-cidr=10.88.0.0/16 --node-labels=version=1.10 --node-labels=rack=010 --node-labels=country=no \
         --node-labels=empty= --system-reserved=cpu=1 --system-reserved=memory=1Gi \
         --eviction-hard=memory.available<1Gi,nodefs.available<5% --oom-score-adj=-5 --cgroup-parent="
    );
    assert_eq!(flags("ingress", file), "");
    let words = expand("server", "--config FILE", file).0.words;
    assert!(
        crate::arguments::Arguments::try_parse_from([vec!["keelstone".into(), "server".into()], words].concat())
            .is_ok()
    );
}

#[test]
fn the_file_replaces_flags_before_it_and_flags_after_it_replace_the_file() {
    let file = "agent: {port: 2, max-pods: 2, node-labels: [b=2], service-cidr: [], pod-routes: false, system-reserved: cpu=2}";
    let line = "--port 1 --max-pods=1 --node-labels a=1 --service-cidr 10.1.0.0/16 --pod-routes --cluster-dns 10.0.0.1 \
                --config=FILE --max-pods 3 --kube-reserved cpu=3 --cluster-dns 10.0.0.3";
    let mut flags = expand("agent", line, file).0;
    flags.words.retain(|word| name(word) != Some("config"));
    assert_eq!(
        flags.words.join(" "),
        "--cluster-dns 10.0.0.1 --port=2 --node-labels=b=2 --max-pods 3 --kube-reserved cpu=3 --cluster-dns 10.0.0.3"
    );
    assert!(flags.is_from_file("port") && !flags.is_from_file("max-pods"));
}

#[test]
fn a_workers_own_file_overrides_the_cluster_and_nothing_does_on_a_master() {
    let file = NamedTempFile::new().unwrap();
    let shared = "cluster: {pod-max-pids: 2, tls-min-version: VersionTLS13, history-retention: 2h, ingress: true}";
    std::fs::write(&file, format!("{shared}\nagent: {{pod-max-pids: 3}}\nserver: {{history-retention: 3h}}")).unwrap();
    let line = ["--tls-min-version=VersionTLS12".to_owned(), format!("--config={}", file.path().display())];
    let of = |command| {
        let cluster = Flags::expand(command, &line).own_section;
        Flags::expand_with(command, &line, cluster).words[1..].join(" ")
    };
    assert_eq!(of("agent"), "--tls-min-version=VersionTLS13 --pod-max-pids=3");
    assert_eq!(of("server"), "--history-retention=2h --tls-min-version=VersionTLS13");
}

#[test]
fn a_mistake_in_any_section_is_named_with_its_place() {
    for (file, expected) in [
        ("agent:\n  max-pod: 5", "FILE:2: agent.max-pod: no such key; did you mean max-pods?"),
        ("server:\n  dataDir: /d", "FILE:2: server.dataDir: no such key; did you mean data-dir?"),
        ("server:\n  --pki_dir: /d", "did you mean pki-dir?"),
        ("server:\n  zzz: 1", "no such key; `keelstone server --help` lists the flags"),
        ("server:\n  config: /other", "FILE:2: server.config: no such key"),
        ("server:\n  max-pods: 5", "it belongs below `agent:`"),
        ("server:\n  agent: {}", "FILE:2: server.agent: this is a section: do not indent it"),
        ("\nsever:\n  name: a", "FILE:2: sever: no such section; did you mean server?"),
        ("kubelet: {}", "no such section; the sections are server, agent, ingress"),
        ("pod-routes: true", "FILE:1: pod-routes: this is a key: indent it below `server:` or `agent:`"),
        ("agent:\n  max-pods: many", "FILE:2: agent.max-pods: invalid value 'many'"),
        ("agent:\n  service-proxy: nftable", "a similar value exists: 'nftables'"),
        ("ingress:\n  address: here", "FILE:2: ingress.address: invalid value 'here'"),
        ("agent:\n  pod-routes: 2", "agent.pod-routes: expected true or false, not '2'"),
        ("agent:\n  root-dir: [/a, /b]", "agent.root-dir: expected one value, not a list"),
        ("agent:\n  root-dir: {a: b}", "agent.root-dir: expected a value, not a map"),
        ("agent:\n  root-dir:", "agent.root-dir: missing value"),
        ("agent:\n  node-labels:\n  - a: b", "an item is a nested list or map"),
        ("agent:\n  node-labels: &a [*a]", "an item is a nested list or map"),
        ("agent:\n  node-labels: {a: 'b,c=d'}", "a contains a comma"),
        ("agent:\n  node-labels: {a: b, a: c}", "duplicate key a"),
        ("agent:\n  port: 1\n  port: 2", "FILE:3: agent.port: duplicate key"),
        ("agent:\n  system-reserved: cpu=1\n  kube-reserved: cpu=1", "FILE:3: agent.kube-reserved: duplicate key"),
        ("agent:\nserver:\nagent:", "FILE:3: agent: duplicate section"),
        ("agent:\n  port:1", "FILE:1: agent: expected lines `key: value` below it"),
        ("agent:\n\tport: 1", "in line 2; indent with spaces, not tabs"),
        ("agent: [!a,", "FILE: invalid YAML"),
        ("agent:\n---\nserver:", "FILE: a second document begins in line 3"),
        ("FLAGS=--port 1", "FILE: expected sections"),
        ("cluster:\n  pod-max-pids: many", "FILE:2: cluster.pod-max-pids: invalid value 'many'"),
        ("cluster:\n  dns-host: a=10.0.0.1", "FILE:2: cluster.dns-host: no such key; did you mean dns-hosts?"),
        ("cluster:\n  max-pods: 5", "it belongs below `agent:`"),
        ("cluster:\n  service-cluster-ip-range: 10.0.0.0/16", "cannot be changed, because Services keep"),
        ("cluster:\n  finalize-upgrade: yes", "expected a release such as 0.3"),
        ("server:\n  finalize-upgrade: 0.3", "it belongs below `cluster:`"),
    ] {
        let mistakes = expand("server", "--config FILE", file).1;
        assert!(mistakes.contains(expected) && mistakes.lines().count() == 1, "{file}: {mistakes}");
    }
}

#[test]
fn a_mistake_hides_neither_other_mistakes_nor_good_keys() {
    let (flags, mistakes) = expand("agent", "--config=FILE", "agent: {prot: 1, root-dir: /r, max-pods: -1}\ningres:");
    assert_eq!((&flags.words[1..], mistakes.lines().count()), (&["--root-dir=/r".to_owned()][..], 3));
}

#[test]
fn files_are_read_as_editors_save_them() {
    let plain = "# été\nagent:\n  root-dir: /r  # mine\n  port: 1\n";
    let utf16 = |unit: fn(u16) -> [u8; 2]| format!("\u{feff}{plain}").encode_utf16().flat_map(unit).collect();
    let windows = format!("\u{feff}{}", plain.replace('\n', "\r\n"));
    let json = r#"{"agent": {"root-dir": "/r", "port": 1}}"#;
    let block = "agent:\n  root-dir: >\n    /r\n  port: |\n    1";
    let texts = [&windows, plain.trim_end(), &format!("---\n{plain}---\n"), json, block].map(Vec::from);
    for file in texts.into_iter().chain([utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)]) {
        assert_eq!(flags("agent", &file), "--root-dir=/r --port=1", "{}", file.escape_ascii());
    }
    for empty in ["", "\n", "\u{feff}", "# nothing", "---\n", "agent:\n  # port: 1\n"] {
        assert_eq!(flags("agent", empty), "", "{empty}");
    }
    assert_eq!(expand("agent", "--config FILE", b"# \xe9t\xe9").1, "FILE: save the file as UTF-8");
}

#[test]
fn a_file_must_be_there_and_of_a_bounded_size() {
    assert!(expand("agent", "--config FILE.yaml", "").1.starts_with("FILE.yaml: No such file"));
    assert_eq!(flags("agent", "#".repeat(FILE_BYTES_MAX)), "");
    assert!(expand("agent", "--config FILE", "#".repeat(FILE_BYTES_MAX + 1)).1.contains("larger than"));
    assert_eq!(expand("agent", "--config FILE --help", "wrong").1, "");
}

#[test]
fn a_later_refusal_leads_to_the_key() {
    let flags = expand("agent", "--config FILE", "agent:\n  cgroup-driver: sysd\n  kubeconfig: /k\n  port: 1").0;
    assert!(flags.explain("--cgroup-driver: no").ends_with(":2: agent.cgroup-driver)"));
    assert!(flags.explain("/k: No such file").ends_with(":3: agent.kubeconfig)"));
    assert_eq!(flags.explain("--ports 10: no"), "--ports 10: no");
}

#[test]
fn the_flags_that_take_lists_and_maps_exist() {
    let commands = settings::commands();
    for flag in settings::PAIRS.map(|(flag, _)| flag).into_iter().chain(settings::JOINED) {
        assert!(commands.iter().any(|command| settings::find(command, flag).is_some()), "{flag}");
    }
}

#[test]
fn the_values_of_flags_include_those_of_the_file_and_the_defaults() {
    let file = "server: {name: m1, data-dir: /a, pki-dir: /p, initial-cluster: m1=a:3, masters: [a:1, b:2]}";
    let values = expand("server", "--config=FILE", file).0.values("server");
    let shown = ["name", "masters", "listen", "virtual-ip"].map(|flag| values[flag].as_str());
    assert_eq!(shown, ["m1", "a:1,b:2", "127.0.0.1:6443", ""]);
}
