//! `keelstone test` with operators in shell. `make e2e-operator-test` has those in Go.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // real processes

mod common;

use std::{fs, path::Path, process::Command};

use common::{eventually, Running, KEELSTONE};
use nix::sys::signal::Signal;

/// Makes two ConfigMaps, but only if the first is missing. It also fails if it has a route.
const OPERATOR: &str = r#"
[ -z "$(ip route)" ] || exit
api="https://$KUBERNETES_SERVICE_HOST:$KUBERNETES_SERVICE_PORT/api/v1/namespaces/default/configmaps"
create() {
    curl -sf --noproxy '*' --cacert /var/run/secrets/kubernetes.io/serviceaccount/ca.crt "$api" \
        -H 'Content-Type: application/json' -d '{"metadata": {"name": "'$1'"}}'
}
create first && create second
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

/// The processes of a test have its folder as theirs.
fn processes_in(folder: &Path) -> Vec<String> {
    let all = fs::read_dir("/proc").unwrap().flatten().map(|process| process.path());
    let own = all.filter(|process| fs::read_link(process.join("cwd")).is_ok_and(|cwd| cwd == folder));
    own.filter_map(|process| fs::read_to_string(process.join("comm")).ok()).collect()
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
            "exits with exit status: 3; its last output: no licence",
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
