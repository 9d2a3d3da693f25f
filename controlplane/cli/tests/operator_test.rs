//! `keelstone test` with operators in shell. `make e2e-operator-test` has those in Go.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // real processes

mod common;

use std::{fs, path::Path, process::Command, time::Duration};

use common::{eventually, Running, KEELSTONE};
use nix::{
    sys::signal::{kill, Signal},
    unistd::Pid,
};

/// Makes two ConfigMaps, but only if the first is missing. The file `hold` delays the second. It fails if it has a route.
const OPERATOR: &str = r#"
[ -z "$(ip route)" ] || exit
api="https://$KUBERNETES_SERVICE_HOST:$KUBERNETES_SERVICE_PORT/api/v1/namespaces/default/configmaps"
create() {
    curl -sf --noproxy '*' --cacert /var/run/secrets/kubernetes.io/serviceaccount/ca.crt "$api" \
        -H 'Content-Type: application/json' -d '{"metadata": {"name": "'$1'"}}'
}
create first && { while [ -e hold ]; do sleep 0.1; done; create second; }
tail -f "$PWD/operator.sh" >/dev/null
"#;

fn lacks_namespaces() -> bool {
    let works = Command::new("unshare")
        .args(["--map-root-user", "--net", "true"])
        .status()
        .is_ok_and(|status| status.success());
    if !works {
        keelstone_skip::test("it needs user namespaces");
    }
    !works
}

fn folder(command: &str, rest: &str) -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("operator.sh"), OPERATOR).unwrap();
    fs::write(folder.path().join("keelstone-test.yaml"), format!("operator: {{command: {command}}}\nnodes: 0\n{rest}"))
        .unwrap();
    folder
}

fn command(folder: &Path, arguments: &[&str]) -> Command {
    let mut command = Command::new(KEELSTONE);
    command.arg("test").args(arguments).current_dir(folder);
    command
}

fn page(folder: &Path) -> String {
    fs::read_to_string(folder.join("keelstone-test-results/report.html")).unwrap()
}

/// A file in /proc of each process of a test. They have its folder as theirs.
fn process_files(folder: &Path, file: &str) -> Vec<(Pid, String)> {
    let all = fs::read_dir("/proc").unwrap().flatten().map(|process| process.path());
    let own = all.filter(|process| fs::read_link(process.join("cwd")).is_ok_and(|cwd| cwd == folder));
    let pid = |process: &Path| process.file_name()?.to_str()?.parse().ok().map(Pid::from_raw);
    own.filter_map(|process| Some((pid(&process)?, fs::read_to_string(process.join(file)).ok()?))).collect()
}

fn processes_in(folder: &Path) -> Vec<String> {
    process_files(folder, "comm").into_iter().map(|(_, name)| name).collect()
}

/// The processes that hold the runs' clusters.
fn runs_in(folder: &Path) -> Vec<Pid> {
    let is_run = |(_, line): &(Pid, String)| !line.starts_with("unshare") && line.ends_with("\0test-run\0");
    process_files(folder, "cmdline").into_iter().filter(is_run).map(|(pid, _)| pid).collect()
}

#[test]
fn a_fault_is_replayed_and_reported() {
    if lacks_namespaces() {
        return;
    }
    let folder =
        folder("[sh, operator.sh]", "timeout: 10s\nsteps:\n- wait: configmaps.exists(c, c.metadata.name == 'second')");
    fs::write(
        folder.path().join("plan.yaml"),
        "[{kind: kill, at: {step: 0, verb: create, resource: configmaps, nth: 1}}]",
    )
    .unwrap();
    let output = command(folder.path(), &["--replay", "plan.yaml"]).output().unwrap();
    let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.code() == Some(1) && said.contains("timed out"), "{said}");
    for report in ["report.html", "junit.xml"] {
        assert!(fs::read_to_string(folder.path().join("keelstone-test-results").join(report))
            .unwrap()
            .contains("timed out"));
    }
    let page = page(folder.path());
    let first = page.lines().find(|line| line.contains("id=first-1")).expect(&page);
    assert!(first.contains("+ metadata.name: &quot;second&quot;") && first.ends_with("no such write"), "{first}");
}

#[test]
fn a_stall_of_the_machine_is_not_the_operators_fault() {
    if lacks_namespaces() {
        return;
    }
    let folder =
        folder("[sh, operator.sh]", "timeout: 10s\nsteps:\n- wait: configmaps.exists(c, c.metadata.name == 'second')");
    let plan = "[{kind: lost-answer, at: {step: 0, verb: create, resource: configmaps, nth: 2}}]";
    fs::write(folder.path().join("plan.yaml"), plan).unwrap();
    fs::write(folder.path().join("hold"), "").unwrap();
    let test = Running::spawn(&mut command(folder.path(), &["--replay", "plan.yaml"]));
    eventually("the operator waits", || processes_in(folder.path()).contains(&"sleep\n".to_owned()));
    // The operator counts as started after a second of rest, and then the step's timeout runs.
    std::thread::sleep(Duration::from_secs(2));
    let runs = runs_in(folder.path());
    assert!(!runs.is_empty());
    runs.iter().for_each(|run| kill(*run, Signal::SIGSTOP).unwrap());
    std::thread::sleep(Duration::from_secs(11));
    runs.iter().for_each(|run| kill(*run, Signal::SIGCONT).unwrap());
    fs::remove_file(folder.path().join("hold")).unwrap();
    assert!(test.wait().success());
}

#[test]
fn a_failure_without_faults_names_the_refused_request_and_has_a_report() {
    if lacks_namespaces() {
        return;
    }
    let folder = folder("[sh, operator.sh], serviceAccount: default/powerless", "steps: []");
    fs::write(folder.path().join("operator.sh"), OPERATOR.replace("tail -f", "echo giving up; exit #")).unwrap();
    let output = command(folder.path(), &[]).output().unwrap();
    let (said, refusal) = (String::from_utf8_lossy(&output.stderr), "refused to create configmaps in default: 403");
    assert!(output.status.code() == Some(2) && said.contains(refusal) && said.contains("report.html"), "{said}");
    assert!([refusal, "<pre>giving up"].iter().all(|part| page(folder.path()).contains(part)));
}

#[test]
fn the_random_address_and_port_of_a_service_are_no_finding() {
    if lacks_namespaces() {
        return;
    }
    let service = "{apiVersion: v1, kind: Service, metadata: {name: s}, spec: {type: NodePort, ports: [{port: 80}]}}";
    let wait = "configmaps.exists(c, c.metadata.name == 'second')";
    let folder = folder("[sh, operator.sh]", &format!("steps:\n- wait: {wait}\n- apply: {service}"));
    let plan = "[{kind: lost-answer, at: {step: 0, verb: create, resource: configmaps, nth: 2}}]";
    fs::write(folder.path().join("plan.yaml"), plan).unwrap();
    let output = command(folder.path(), &["--replay", "plan.yaml"]).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
}

#[test]
fn a_test_that_cannot_run_gets_one_line_and_leaves_no_process() {
    if lacks_namespaces() {
        return;
    }
    for (operator, rest, expected) in [
        ("[./absent]", "steps: []", "the operator cannot start: ./absent: No such file"),
        (
            "[sh, -c, 'sleep 999 & echo no licence; exit 3']",
            "steps: []",
            "the operator exits: exit status: 3; its last output: no licence",
        ),
        (
            "[sh, operator.sh]",
            "steps: [{wait: size(pod) == 1}]",
            "step 1: ERROR: <input>:1:6: undeclared reference to 'pod'",
        ),
        (
            "[sh, operator.sh]",
            "timeout: 10s\nsteps: [{wait: size(pods) == 1}]",
            "step 1, wait for `size(pods) == 1`, timed out",
        ),
    ] {
        let folder = folder(operator, rest);
        let output = command(folder.path(), &[]).output().unwrap();
        let said = String::from_utf8_lossy(&output.stderr);
        let lines: Vec<_> = said.lines().filter(|line| !line.starts_with("recording")).collect();
        assert!(output.status.code() == Some(2) && matches!(lines[..], [line] if line.contains(expected)), "{said}");
        eventually("no process is left", || processes_in(folder.path()).is_empty());
    }
}

#[test]
fn a_killed_test_leaves_no_process() {
    if lacks_namespaces() {
        return;
    }
    let folder = folder("[sh, operator.sh]", "rest: 10m\ntimeout: 10m\nsteps: []");
    let test = Running::spawn(&mut command(folder.path(), &[]));
    eventually("the operator runs", || processes_in(folder.path()).contains(&"tail\n".to_owned()));
    test.signal(Signal::SIGKILL);
    eventually("no process is left", || processes_in(folder.path()).is_empty());
}
