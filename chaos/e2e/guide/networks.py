"""Clusters beyond one LAN, settings that change while a cluster runs, and the way back from an upgrade.

    networks.py [CASE...]
"""

import base64
import json
import shutil
import statistics
import sys
import time
from collections.abc import Callable
from functools import partial
from itertools import product
from pathlib import Path

import subnets
from api import Api
from cases import Cases
from clients import Visitor, Writer
from machines import ADMIN_KUBECONFIG, BED, VIRTUAL_IP, Machine, demand, eventually, join_lines, run, say
from recovery import IMAGE, M1, M2, M3, MACHINES, W1, W2, apply, is_healthy, is_refused, kubectl, line

HERE = Path(__file__).resolve().parent
W3 = Machine("w3", "10.0.0.23")
MASTERS = [M1, M2, M3]
CONFIG = "/etc/keelstone/config.yaml"
KUBECTL = f"/mnt/kubectl --kubeconfig {ADMIN_KUBECONFIG}"
EXEC_SAMPLES = 15
CASES = Cases()


def install(masters: list[Machine], workers: list[Machine], flags: str = "") -> None:
    for_masters, for_workers = join_lines(masters[0].run(f"keelstone init {flags}").ok())
    for master in masters[1:]:
        master.run(for_masters).ok()
    for worker in workers:
        worker.run(f"systemctl enable --now containerd; {for_workers} --images /mnt/images").ok()
    eventually("pods are admitted", lambda: kubectl(masters[0], "get serviceaccount default"))


def configure(master: Machine, section: object) -> None:
    master.path(CONFIG).write_text(json.dumps({"cluster": section}))


def says(master: Machine, text: str) -> None:
    eventually(f"the status says {text!r}", lambda: text in master.run("keelstone status").out, 90)


def pod_on(worker: Machine, name: str, container: dict[str, object], **spec: object) -> object:
    spec |= {"nodeName": worker.name, "containers": [container | {"name": "c"}], "terminationGracePeriodSeconds": 0}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "labels": {"app": name}}, "spec": spec}


def start_server(master: Machine, worker: Machine) -> None:
    """A pod that has the name of its worker, and answers with it."""
    serve = "mkdir /www; hostname >/www/index.html; echo started; exec httpd -f -p 80 -h /www"
    apply(master, pod_on(worker, worker.name, {"image": IMAGE, "command": ["sh", "-c", serve]}))
    wait_for(master, f"pod/{worker.name}")


def wait_for(master: Machine, what: str, condition: str = "Ready") -> None:
    eventually(f"{what} is {condition}", lambda: kubectl(master, f"wait --for condition={condition} {what}"), 200)


def fetch(master: Machine, pod: Machine, url: str) -> str:
    return kubectl(master, f"exec {pod.name} -- timeout 3 wget -qO- {url}").strip()


def start_application(master: Machine) -> None:
    shutil.copy(HERE.parents[2] / "docs/application.yaml", BED / "shared")
    kubectl(master, "apply -f /mnt/application.yaml")
    wait_for(master, "deployment --all", "Available")


def visit(address: str) -> Visitor:
    eventually("the application answers", lambda: run(f"curl -sSf -m 2 {address}").ok())
    return Visitor(address)


def start_webhook(master: Machine, worker: Machine, *flags: str, **spec: object) -> None:
    """It is asked about the ConfigMaps that have its name as a label."""
    name = f"hook-{worker}"
    subject = f"-subj /CN={name} -addext subjectAltName=DNS:{name}.default.svc"
    run(f"cd {BED}/shared; openssl req -x509 -newkey rsa:2048 -nodes {subject} -keyout tls.key -out tls.crt").ok()
    kubectl(master, f"create secret tls {name} --cert /mnt/tls.crt --key /mnt/tls.key")
    container: dict[str, object] = {
        "image": "keelstone.local/visits:1",
        "command": ["python3", "-c", (HERE / "webhook.py").read_text(), *flags],
        "volumeMounts": [{"name": "tls", "mountPath": "/tls"}],
    }
    apply(master, pod_on(worker, name, container, volumes=[{"name": "tls", "secret": {"secretName": name}}], **spec))
    kubectl(master, f"expose pod {name} --port 443 --target-port 8443")
    ca = base64.b64encode((BED / "shared/tls.crt").read_bytes()).decode()
    hook = {
        "name": f"{name}.example.com",
        "clientConfig": {"service": {"namespace": "default", "name": name}, "caBundle": ca},
        "rules": [{"operations": ["CREATE"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["configmaps"]}],
        "objectSelector": {"matchLabels": {"hook": name}},
        "admissionReviewVersions": ["v1"],
        "sideEffects": "None",
    }
    kind = {"apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingWebhookConfiguration"}
    apply(master, {**kind, "metadata": {"name": name}, "webhooks": [hook]})


def reaches(master: Machine, worker: Machine) -> None:
    """The calls that this master makes to the worker and to its pods."""

    def webhook_answers() -> bool:
        marked = {"metadata": {"generateName": "marked-", "labels": {"hook": f"hook-{worker}"}}}
        _, text = Api.of_admin(master).ask("/api/v1/namespaces/default/configmaps", marked, master.address, 15)
        demand("the webhook has answered" in text, f"the webhook has caused this response: {text}")
        return True

    eventually(f"{master} calls the webhook on {worker}", webhook_answers)
    # An agent that has just started does not know its pods yet.
    eventually(f"{master} reads logs on {worker}", lambda: kubectl(master, f"logs {worker}") == "started\n")
    demand(kubectl(master, f"exec {worker} -- hostname") == f"{worker}\n", f"{master} runs commands on {worker}")
    summary = f"get --raw /api/v1/nodes/{worker}/proxy/stats/summary"
    eventually(f"{master} gets the metrics of {worker}", lambda: "podRef" in kubectl(master, summary))
    forward = f"{KUBECTL} port-forward {worker} 8080:80 >/dev/null & trap 'kill $!' EXIT"
    answer = master.run(f"{forward}; curl -sS --retry 10 --retry-all-errors --retry-delay 1 127.0.0.1:8080").ok()
    demand(answer == f"{worker}\n", f"{master} forwards a port on {worker}")


def is_unreachable(master: Machine, worker: Machine) -> bool:
    conditions = Api.of_admin(master).get(f"/api/v1/nodes/{worker}", master.address)["status"]["conditions"]
    return any(one["type"] == "keelstone.io/Unreachable" and one["status"] == "True" for one in conditions)


def compare_exec(master: Machine, direct: Machine, hidden: Machine) -> None:
    took: dict[Machine, list[float]] = {direct: [], hidden: []}
    for _ in range(EXEC_SAMPLES):
        for worker, times in took.items():
            timed = master.run(f"TIMEFORMAT=%R; time {KUBECTL} exec {worker} -- true")
            timed.ok()
            times.append(float(timed.err.split()[-1]) * 1000)
    medians = [statistics.median(times) for times in took.values()]
    say(f"    kubectl exec, median of {EXEC_SAMPLES}: {medians[0]:.0f} ms directly, {medians[1]:.0f} ms by the tunnel")


def use(machine: Machine, program: str) -> None:
    machine.run(f"ln -sf /mnt/{program} /usr/local/bin/keelstone").ok()


def restart_in_turn(machines: list[Machine], program: str, *checks: Callable[[], None]) -> None:
    """As docs/guides/upgrade.md says, with the checks after each machine."""
    for machine in machines:
        say(f"    {machine} restarts with {program}")
        use(machine, program)
        unit = "keelstone-server" if machine.name.startswith("m") else "keelstone-agent"
        machine.run(f"keelstone preflight; systemctl restart {unit}").ok()
        for check in checks:
            check()


def cut_power_of_leader(masters: list[Machine]) -> Machine:
    name = json.loads(masters[0].run("keelstone status -o json").out)["controllersLeader"]
    say(f"    {name} loses power")
    leader = next(master for master in masters if master.name == name)
    leader.off()
    return leader


@CASES.add
def routed_subnets_and_nat() -> None:
    subnets.reset()
    m1, m2, m3, w1, w2 = (subnets.move(machine, f"10.0.{n}.11") for n, machine in enumerate(MACHINES, 1))
    hidden = subnets.move(W3, "192.168.1.5", is_behind_nat=True)
    demand(m1.run(f"curl -m 1 {hidden.address}:1").status == 28, "the masters cannot dial the worker behind NAT")
    install([m1, m2, m3], [w1, w2, hidden])
    # Without WireGuard, the pods behind NAT cannot reach those of other workers.
    eventually("the hidden worker is cordoned", lambda: kubectl(m1, f"cordon {hidden}"))
    start_application(m1)
    for worker in (w1, w2, hidden):
        start_server(m1, worker)
    for worker in (w1, hidden):
        start_webhook(m1, worker, "--without-length")
    other = kubectl(m1, "get pod w2 -o 'jsonpath={.status.podIP}'")
    demand(fetch(m1, w1, other) == "w2", "pods in different subnets reach each other")
    port = kubectl(m1, "get service web -o 'jsonpath={.spec.ports[0].nodePort}'")
    visitor = visit(f"{w1.address}:{port}")
    for master in (m1, m2, m3):
        reaches(master, w1)
        reaches(master, hidden)
    with visitor.paused():
        compare_exec(m1, w1, hidden)

    leader = cut_power_of_leader([m1, m2, m3])
    masters = [master for master in (m1, m2, m3) if master != leader]
    for master in masters:
        reaches(master, w1)
        reaches(master, hidden)
    visitor.check()

    hidden.run("systemctl stop keelstone-agent").ok()
    time.sleep(10)
    demand(not is_unreachable(masters[0], hidden), "a worker whose agent is stopped does not count as dead")
    hidden.run("systemctl start keelstone-agent").ok()
    reaches(masters[0], hidden)
    # As a loss of power: nothing closes its connections.
    run(f"ip link set {hidden} down").ok()
    begun = time.monotonic()
    eventually("the dead worker is found", partial(is_unreachable, masters[0], hidden), 30)
    say(f"    the dead worker behind NAT is found after {time.monotonic() - begun:.1f} s")
    run(f"ip link set {hidden} up").ok()
    eventually("the worker is back", lambda: not is_unreachable(masters[0], hidden))
    reaches(masters[0], hidden)
    visitor.check()
    visitor.end()


@CASES.add
def settings_change_on_a_running_cluster() -> None:
    install(MASTERS, [W1], f"--virtual-ip {VIRTUAL_IP}")
    start_server(M1, W1)
    writer, before = Writer(lambda: MASTERS), [master.processes() for master in MASTERS]
    for section, said in [
        ({"load-balancer-range": "10.0.0.0/27", "ingress": True}, "cluster.load-balancer-range: "),
        ({"quota-backend-bytes": 16}, "cluster.quota-backend-bytes: invalid value"),
        ({"admission-control-config-file": "/missing"}, "cluster.admission-control-config-file"),
        ({"service-cluster-ip-range": "10.9.0.0/16"}, "cannot be changed, because"),
    ]:
        configure(M2, section)
        says(M1, said)
    demand([master.processes() for master in MASTERS] == before, "refused settings restart nothing")

    configure(M2, {"load-balancer-range": "10.0.0.64/27", "quota-backend-bytes": "1Gi", "ingress": True})
    configure(M3, {"dns-hosts": {"db.corp": "10.0.0.64"}, "pod-network-vxlan": True})
    kubectl(M1, "expose pod w1 --port 80 --type LoadBalancer")
    eventually("the name leads to the load balancer", lambda: fetch(M1, W1, "db.corp") == "w1", 120)
    pod = kubectl(M1, "get pod w1 -o 'jsonpath={.status.podIP}'")
    tunneled = f"ip route get {pod} | grep keelstone-vx4; curl -sS -m 2 {pod}"
    eventually("a master reaches the pod through VXLAN", lambda: M1.run(tunneled).ok())
    ask_ingress = f"curl -sI -m 2 {W1.address}:10080"
    eventually("the worker serves Ingresses", lambda: " 404 " in run(ask_ingress).out)

    def quotas() -> set[int | None]:
        masters = json.loads(M1.run("keelstone status -o json").ok())["masters"]
        # A master that restarts has no report.
        return {one["report"] and one["report"]["quotaBytes"] for one in masters}

    eventually("all masters have the quota", lambda: quotas() == {1 << 30})
    configure(M2, {"load-balancer-range": "10.0.0.64/27", "ingress": False})
    eventually("the quota is the default one again", lambda: quotas() == {8 << 30})
    eventually("the worker serves no Ingresses", lambda: run(ask_ingress).status == 7)
    writer.check()
    writer.end()
    say(f"    {len(writer.failures)} of {len(writer.acknowledged)} writes have failed while masters restarted")
    restarts = kubectl(M1, "get pod w1 -o 'jsonpath={.status.containerStatuses[0].restartCount}'")
    demand(restarts == "0", "the pod has kept running")


@CASES.add
def chosen_ranges_and_dual_stack() -> None:
    for number, machine in enumerate([M1, W1, W2], 1):
        machine.run(f"ip address add fd00::{number}/64 dev eth0 nodad; ip -6 route add default via fd00::ffff").ok()
    is_refused(M1, "keelstone init --service-cluster-ip-range 10.88.0.0/24", "overlaps")
    install([M1], [W1, W2], "--service-cluster-ip-range 172.30.0.0/24,fd00:30::/112 --cluster-cidr-ipv6 fd00:88::/56")
    for worker in (W1, W2):
        start_server(M1, worker)
    kubectl(M1, """expose pod w2 --port 80 --overrides '{"spec": {"ipFamilyPolicy": "RequireDualStack"}}'""")
    first, second = kubectl(M1, "get service w2 -o 'jsonpath={.spec.clusterIPs[*]}'").split()
    demand(first.startswith("172.30.0.") and second.startswith("fd00:30::"), f"{first} and {second} are in the ranges")
    for url in ("w2", first, f"'http://[{second}]'"):
        eventually(f"a pod reaches {url}", lambda: fetch(M1, W1, url) == "w2")
    kubectl(M1, "--tls-server-name 172.30.0.1 get nodes")
    is_refused(W3, f"systemctl enable --now containerd; /mnt/keelstone-old {line(M1).split(' ', 1)[1]}", "ranges")


@CASES.add
def upgrade_and_rollback() -> None:
    def switch(machines: list[Machine], program: str) -> None:
        restart_in_turn(machines, program, writer.check, visitor.check)
        reaches(M2, W1)

    for machine in MACHINES:
        use(machine, "keelstone-old")
    install(MASTERS, [W1, W2], f"--virtual-ip {VIRTUAL_IP} --load-balancer-range 10.0.0.64/27")
    start_application(M1)
    start_server(M1, W1)
    start_webhook(M1, W1)
    address = kubectl(M1, "get service web -o 'jsonpath={.status.loadBalancer.ingress[0].ip}'")
    visitor, writer = visit(address), Writer(lambda: MASTERS)

    switch([M1], "keelstone")
    says(M1, "Upgrade m2, m3 next")
    switch([M2, M3, W1, W2], "keelstone")
    says(M1, "or wait until")
    configure(M1, {"dns-hosts": {"db.corp": address}})
    says(M1, "can still go back to a release without this section")
    M1.path(CONFIG).unlink()
    kubectl(M1, "create secret generic upgraded --from-literal written=meanwhile")
    kubectl(M1, "rollout restart deployment/web")
    eventually("the new release replaces pods", lambda: kubectl(M1, "rollout status deployment/web"), 200)

    switch([W2, W1, M3, M2, M1], "keelstone-old")
    is_healthy(M1)
    demand("bWVhbndoaWxl" in kubectl(M1, "get secret upgraded -o yaml"), "the old release reads the new one's Secret")
    kubectl(M1, "rollout restart deployment/web")
    eventually("the old release replaces pods", lambda: kubectl(M1, "rollout status deployment/web"), 200)

    switch(MACHINES, "keelstone")
    release = ".".join(M1.run("keelstone version").ok().split()[1].split(".")[:2])
    configure(M1, {"finalize-upgrade": release, "dns-hosts": {"db.corp": address}})
    eventually("the settings hold once it is finalized", lambda: fetch(M1, W1, "db.corp").startswith("visit"), 90)
    demand("upgrade" not in M3.run("keelstone status").ok(), "the status no longer speaks of the upgrade")
    for machine in (M3, W2):
        refusal = machine.run("/mnt/keelstone-old preflight")
        demand("error [versions]" in refusal.out + refusal.err, f"{machine} cannot go back: {refusal}")
    writer.check()
    visitor.check()
    writer.end()
    visitor.end()
    say(f"    {visitor.answers} visits answered; none of {len(writer.acknowledged)} acknowledged writes is lost")


@CASES.add
def upgrade_and_rollback_across_subnets() -> None:
    """0.2.0 has neither VXLAN nor tunnels. It runs the application on two workers that share a link, and its masters
    reach only those workers' own addresses. All else must begin to work with the upgrade."""

    def switch(machines: list[Machine], program: str) -> None:
        restart_in_turn(machines, program, writer.check, visitor.check, partial(reaches, m2, W1))

    subnets.reset()
    m1, m2, m3 = masters = [subnets.move(master, f"10.0.{n}.11") for n, master in enumerate(MASTERS, 1)]
    hidden = subnets.move(W3, "192.168.1.5", is_behind_nat=True)
    workers = [W1, W2, hidden]
    for machine in masters + workers:
        use(machine, "keelstone-old")
    install(masters, workers)
    eventually("the hidden worker is cordoned", lambda: kubectl(m1, f"cordon {hidden}"))
    start_application(m1)
    for worker in workers:
        start_server(m1, worker)
        start_webhook(m1, worker, hostNetwork=worker == W1)
    visitor = visit(f"{W1.address}:30080")
    writer = Writer(lambda: masters, [master.address for master in masters])

    switch(masters + workers, "keelstone")
    leader = cut_power_of_leader(masters)
    for master, worker in product(set(masters) - {leader}, workers):
        reaches(master, worker)
    leader.start()
    subnets.move(leader, leader.address)
    writer.check()

    switch(workers + masters, "keelstone-old")
    is_healthy(m1)
    kubectl(m1, "rollout restart deployment/web")
    eventually("the old release replaces pods", lambda: kubectl(m1, "rollout status deployment/web"), 200)

    switch(masters + workers, "keelstone")
    for master, worker in product(masters, workers):
        reaches(master, worker)
    restarts = kubectl(m1, "get pods w1 w2 w3 -o 'jsonpath={..restartCount}'")
    demand(restarts == "0 0 0", f"the pods have kept running: {restarts}")
    writer.end()
    visitor.end()
    say(f"    {visitor.answers} visits answered; none of {len(writer.acknowledged)} acknowledged writes is lost")


if __name__ == "__main__":
    sys.exit(CASES.run([*MACHINES, W3], sys.argv[1:]))
