//! `keelstone test` with operators in shell. `make e2e-operator-test` has those in Go.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // real processes

mod common;

use std::{fs, path::Path, process::Command, time::Duration};

use common::{KEELSTONE, Running, eventually};
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};

/// Makes two ConfigMaps, but only if the first is missing. A file `hold` that is not empty delays the second. It fails if it has a route.
const OPERATOR: &str = r#"
[ -z "$(ip route)" ] || exit
api="https://$KUBERNETES_SERVICE_HOST:$KUBERNETES_SERVICE_PORT/api/v1/namespaces/default/configmaps"
create() {
    curl -sf --noproxy '*' --cacert /var/run/secrets/kubernetes.io/serviceaccount/ca.crt "$api" \
        -H 'Content-Type: application/json' -d '{"metadata": {"name": "'$1'"}}'
}
create first && { while grep -qs . hold; do sleep 0.1; done; create second; }
tail -f "$PWD/operator.sh" >/dev/null
"#;

/// Works only at its start, like an operator whose resync is far away. It exits unless it is started as [`CHART`] says.
const SHIPPED_OPERATOR: &str = r#"
set -eux
[ "$*" = "--verbose --in=shop" ] && [ "$(cat /etc/shop/color)" = blue ] && [ -s /tmp/serving/tls.key ] || exit
for file in /tmp/earlier-$POD_NAMESPACE-copy earlier; do [ ! -e $file ] && touch $file || exit; done
api=https://kubernetes.default.svc/api/v1/namespaces/$POD_NAMESPACE/configmaps
call() { curl -sf --cacert /var/run/secrets/kubernetes.io/serviceaccount/ca.crt -H 'Content-Type: application/json' "$@"; }
create() { call "$api" -d '{"metadata": {"name": "'$1'"}}' || true; }
create started
if call "$api/wanted"; then create first && create second; fi
exec sleep 999
"#;

/// The shell functions for the operators of [`assert_no_finding`].
const FUNCTIONS: &str = r#"
api="https://$KUBERNETES_SERVICE_HOST:$KUBERNETES_SERVICE_PORT/api/v1/namespaces/default/configmaps"
call() { curl -sf --noproxy '*' --cacert /var/run/secrets/kubernetes.io/serviceaccount/ca.crt "$api" "$@"; }
create() { call -H 'Content-Type: application/json' -d '{"metadata": {"name": "'$1'"}}'; }
"#;

/// The copy that creates the ConfigMap then only reads for a while. The other copy reports if it runs meanwhile.
const READING_OPERATOR: &str = "
if create first; then
    for _ in $(seq 20); do sleep 0.05 && call; done
    touch /run/outside/idle
else
    [ -e /run/outside/idle ] || create too-early
fi
exec sleep 999
";

/// After a restart it polls for at least 30 s. It reports if its first lists are current, or if it gets to the end.
const POLLING_OPERATOR: &str = r#"
if ! create first; then
    for _ in $(seq 20); do sleep 0.05 && call -G -d resourceVersion=0 | grep '"first"' && create too-early; done
    for _ in $(seq 300); do sleep 0.1 && call; done
    create too-late
fi
exec sleep 999
"#;

const CHART: &str = "
apiVersion: apps/v1
kind: Deployment
metadata: {name: operator, namespace: shop}
spec:
  selector: {matchLabels: {app: operator}}
  template:
    metadata: {labels: {app: operator}}
    spec:
      containers:
      - name: operator
        image: operator
        command: [/operator, --verbose]
        args: [--in=$(POD_NAMESPACE)]
        env: [{name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}]
        volumeMounts: [{name: settings, mountPath: /etc/shop/color, subPath: color}, {name: tls, mountPath: /tmp/serving}]
      volumes: [{name: settings, configMap: {name: settings}}, {name: tls, secret: {secretName: tls}}]
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: settings, namespace: shop}, data: {color: blue}}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {name: serving, namespace: shop}
spec: {secretName: tls, dnsNames: [operator.shop.svc]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: operator, namespace: shop}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: cluster-admin}
subjects: [{kind: ServiceAccount, name: default, namespace: shop}]
";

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
    let nodes = if rest.starts_with("nodes:") { "" } else { "nodes: 0" };
    fs::write(folder.path().join("keelstone-test.yaml"), format!("operator: {{command: {command}}}\n{nodes}\n{rest}"))
        .unwrap();
    folder
}

fn command(folder: &Path, arguments: &[&str]) -> Command {
    let mut command = Command::new(KEELSTONE);
    command.arg("test").args(arguments).current_dir(folder);
    command
}

/// The exit code and the output of a test with one fault at the operator's first new ConfigMap in this step.
fn replay(folder: &Path, kind: &str, step: usize) -> (Option<i32>, String) {
    let plan = format!("[{{kind: {kind}, at: {{step: {step}, verb: create, resource: configmaps, nth: 1}}}}]");
    fs::write(folder.join("plan.yaml"), plan).unwrap();
    let output = command(folder, &["--replay", "plan.yaml"]).output().unwrap();
    (output.status.code(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

/// Injects a fault when the operator creates the ConfigMap `first`. Any additional ConfigMap is a finding.
fn assert_no_finding(operator: &str, kind: &str, settings: &str) {
    let steps = "steps:\n- wait: configmaps.exists(c, c.metadata.name == 'first')";
    let folder = folder("[sh, operator.sh]", &format!("{settings}\n{steps}"));
    fs::write(folder.path().join("operator.sh"), [FUNCTIONS, operator].concat()).unwrap();
    let (code, said) = replay(folder.path(), kind, 0);
    assert!(code == Some(0) && said.contains("1/1 ok"), "{said}");
}

fn page(folder: &Path) -> String {
    fs::read_to_string(folder.join("keelstone-test-results/report.html")).unwrap()
}

/// A file in /proc of each process of a test. They run in its directory, or in their own view of it.
fn process_files(folder: &Path, file: &str) -> Vec<(Pid, String)> {
    let all = fs::read_dir("/proc").unwrap().flatten().map(|process| process.path());
    let own =
        all.filter(|process| fs::read_link(process.join("cwd")).is_ok_and(|cwd| cwd.file_name() == folder.file_name()));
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
    let (code, said) = replay(folder.path(), "kill", 0);
    assert!(code == Some(1) && said.contains("timed out"), "{said}");
    for report in ["report.html", "junit.xml"] {
        assert!(
            fs::read_to_string(folder.path().join("keelstone-test-results").join(report))
                .unwrap()
                .contains("timed out")
        );
    }
    let page = page(folder.path());
    let first = page.lines().find(|line| line.contains("id=first-1")).expect(&page);
    assert!(first.contains("+ metadata.name: &quot;second&quot;") && first.ends_with("no such write"), "{first}");
}

/// Otherwise the new leader could repair the damage of the late write by chance.
#[test]
fn a_paused_copy_resumes_only_when_the_new_leader_has_no_more_requests() {
    if lacks_namespaces() {
        return;
    }
    assert_no_finding(READING_OPERATOR, "pause", "rest: 2s");
}

#[test]
fn a_stale_state_lasts_while_the_operator_makes_requests_but_only_up_to_a_limit() {
    if lacks_namespaces() {
        return;
    }
    // The timeout must not end the wait in place of the limit.
    assert_no_finding(POLLING_OPERATOR, "stale", "rest: 2s\ntimeout: 60s");
}

#[test]
fn an_operator_runs_as_its_deployment_says_and_restarts_without_its_files() {
    if lacks_namespaces() {
        return;
    }
    let wanted = "{apiVersion: v1, kind: ConfigMap, metadata: {name: wanted, namespace: shop}}";
    let wait = "size(pods) == 0 && configmaps.exists(c, c.metadata.name == 'second')";
    let rest = format!("manifests: [chart.yaml]\nrest: 2s\nsteps:\n- apply: {wanted}\n- wait: {wait}");
    let folder = folder("[sh, operator.sh], deployment: operator, restartWhenIdle: true", &rest);
    fs::write(folder.path().join("operator.sh"), SHIPPED_OPERATOR).unwrap();
    fs::write(folder.path().join("chart.yaml"), CHART).unwrap();
    let (code, said) = replay(folder.path(), "kill", 1);
    assert!(code == Some(0) && said.contains("1/1 ok") && !folder.path().join("earlier").exists(), "{said}");

    fs::write(folder.path().join("chart.yaml"), CHART.replace("secretName: tls}}", "secretName: absent}}")).unwrap();
    let (code, said) = replay(folder.path(), "kill", 1);
    assert!(code == Some(2) && said.contains(r#"secret "absent" not found"#), "{said}");
}

#[test]
fn the_users_command_checks_a_server_outside_the_cluster() {
    if lacks_namespaces() {
        return;
    }
    let server = "command: [python3, -m, http.server, '8000', --bind, 127.0.0.1, --directory, /run/outside]";
    let check = "check: [sh, -c, 'grep -q first && { cat /run/outside/done || ! echo not done >&2; }']";
    let folder =
        folder("[sh, operator.sh]", &format!("outside: {{{server}, ports: [8000], {check}}}\ntimeout: 10s\nsteps: []"));
    let operator = OPERATOR.replace("create second", "curl -sf http://localhost:8000 -o /run/outside/done");
    fs::write(folder.path().join("operator.sh"), operator).unwrap();
    let (code, said) = replay(folder.path(), "kill", 0);
    assert!(code == Some(1) && said.contains("outside.check fails: after step 0: not done"), "{said}");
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
    fs::write(folder.path().join("hold"), "yes").unwrap();
    let test = Running::spawn(&mut command(folder.path(), &["--replay", "plan.yaml"]));
    eventually("the operator waits", || processes_in(folder.path()).contains(&"sleep\n".to_owned()));
    // The operator counts as started after a second of rest, and then the step's timeout runs.
    std::thread::sleep(Duration::from_secs(2));
    let runs = runs_in(folder.path());
    assert!(!runs.is_empty());
    runs.iter().for_each(|run| kill(*run, Signal::SIGSTOP).unwrap());
    std::thread::sleep(Duration::from_secs(11));
    runs.iter().for_each(|run| kill(*run, Signal::SIGCONT).unwrap());
    fs::write(folder.path().join("hold"), "").unwrap();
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
fn any_pod_is_ready_at_once_and_the_random_address_and_port_of_a_service_are_no_finding() {
    if lacks_namespaces() {
        return;
    }
    let service = "{apiVersion: v1, kind: Service, metadata: {name: s}, spec: {type: NodePort, ports: [{port: 80}]}}";
    let wait = "configmaps.exists(c, c.metadata.name == 'second')";
    let probe = "{tcpSocket: {port: 80}, initialDelaySeconds: 600}";
    let spec = format!(
        "{{initContainers: [{{name: i, image: i}}], containers: [{{name: c, image: c, readinessProbe: {probe}}}]}}"
    );
    let pod = format!(
        "{{apiVersion: v1, kind: Pod, metadata: {{name: p}}, spec: {spec}}}\n  wait: pods[0].status.containerStatuses[0].ready"
    );
    let folder =
        folder("[sh, operator.sh]", &format!("nodes: 1\nsteps:\n- wait: {wait}\n- apply: {service}\n- apply: {pod}"));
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
