"""The days on which something has gone badly wrong: restores, rotations of keys, and machines that have changed.

    recovery.py [CASE...]

Each case makes a cluster of its own, and checks that the cluster ends up doing what its API says. Where it can, a case
uses only commands that 0.2.0 has too, so that it can be seen to fail there.
"""

import base64
import json
import os
import sys
import time
from functools import partial
from pathlib import Path

from api import Api
from bucket import configure_s3, start_s3
from cases import Cases
from machines import ADMIN_KUBECONFIG, BED, PKI, VIRTUAL_IP, Machine, demand, eventually, join_lines, run

RELEASED = Path(__file__).resolve().parents[3] / "controlplane/cli/tests/members/released/270713b7-init.tar.gz"
M1, M2, M3 = (Machine(f"m{n}", f"10.0.0.1{n}") for n in range(1, 4))
W1, W2 = Machine("w1", "10.0.0.21"), Machine("w2", "10.0.0.22")
MACHINES = [M1, M2, M3, W1, W2]
BACKUP = "/var/lib/keelstone/backup"
RESTORE = "keelstone restore backup --key-file recovery.key"
# For its busybox.
IMAGE = "registry.k8s.io/pause:3.6"
HOLLOW = "mkdir -p /etc/keelstone; echo 'agent: {runtime: hollow}' >/etc/keelstone/config.yaml"
CASES = Cases()


def kubectl(master: Machine, words: str) -> str:
    return master.run(f"/mnt/kubectl --kubeconfig {ADMIN_KUBECONFIG} --request-timeout 20s {words}").ok()


def apply(master: Machine, *objects: object) -> None:
    (BED / "shared/objects.json").write_text("\n".join(map(json.dumps, objects)))
    kubectl(master, "apply -f /mnt/objects.json")


def line(master: Machine, flags: str = "") -> str:
    return join_lines(master.run(f"keelstone token {flags}").ok())[0]


def cluster(masters: list[Machine], hollow: list[Machine]) -> None:
    for_masters, for_workers = join_lines(masters[0].run(f"keelstone init --virtual-ip {VIRTUAL_IP}").ok())
    for master in masters[1:]:
        master.run(for_masters).ok()
    for worker in hollow:
        worker.run(f"{HOLLOW}; {for_workers}").ok()
    eventually("pods are admitted", lambda: kubectl(masters[0], "get serviceaccount default"))


def join_with_containers(worker: Machine) -> None:
    worker.run(f"systemctl enable --now containerd; {line(M1)} --images /mnt/images").ok()


def pod(name: str, command: str, claim: str = "") -> object:
    container: dict[str, object] = {"name": "c", "image": IMAGE, "command": ["sh", "-c", command]}
    spec: dict[str, object] = {"containers": [container], "terminationGracePeriodSeconds": 0}
    if claim:
        container["volumeMounts"] = [{"name": "data", "mountPath": "/data"}]
        spec["volumes"] = [{"name": "data", "persistentVolumeClaim": {"claimName": claim}}]
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "labels": {"app": name}}, "spec": spec}


def runs(master: Machine, *pods: object) -> None:
    apply(master, *pods)
    kubectl(master, "wait --for condition=Ready pods --all --timeout 90s")


def moment() -> str:
    """A time with nothing of the test just before or after it."""
    time.sleep(3)
    now = time.strftime("%FT%TZ", time.gmtime())
    time.sleep(2)
    return now


def keep_backup(master: Machine) -> None:
    """Stops a master, and copies what a restore needs into its home directory."""
    time.sleep(2)
    master.run(f"systemctl stop keelstone-server; rm -rf backup; cp -r {BACKUP} {PKI}/recovery.key .").ok()


def restore(master: Machine, flags: str = "") -> None:
    master.run(f"keelstone reset --yes; {RESTORE} {flags}").ok()


def is_healthy(master: Machine) -> None:
    eventually(f"{master} says that the cluster is healthy", lambda: master.run("keelstone status").ok(), 90)


def is_refused(machine: Machine, command: str, reason: str) -> None:
    result = machine.run(command)
    demand(result.status != 0 and reason in result.err, f"it is refused with {reason!r}: {result}")


@CASES.add
def workers_follow_a_restore() -> None:
    def policy(egress: list[object]) -> object:
        spec = {"podSelector": {"matchLabels": {"app": "caged"}}, "policyTypes": ["Egress"], "egress": egress}
        kind = {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy"}
        return {**kind, "metadata": {"name": "cage"}, "spec": spec}

    def answer(client: str) -> str:
        return kubectl(M1, f"exec {client} -- sh -c 'timeout 2 wget -qO- {service} || true'").strip()

    cluster([M1], [])
    join_with_containers(W1)
    serve = "mkdir /www; hostname >/www/index.html; exec httpd -f -p 80 -h /www"
    runs(M1, pod("old", serve), pod("free", "sleep 1d"), pod("caged", "sleep 1d"))
    apply(M1, policy([]))
    service = kubectl(M1, "expose pod old --name web --port 80 -o 'jsonpath={.spec.clusterIP}'")
    eventually("only the free pod reaches the old one", lambda: (answer("free"), answer("caged")) == ("old", ""))
    good = moment()
    runs(M1, pod("new", serve))
    apply(M1, policy([{}]))
    kubectl(M1, "set selector service web app=new")
    eventually("both reach the new pod", lambda: (answer("free"), answer("caged")) == ("new", "new"))
    keep_backup(M1)
    restore(M1, f"--to-time {good}")
    eventually("the restored Service and policy hold", lambda: (answer("free"), answer("caged")) == ("old", ""))
    is_healthy(M1)


@CASES.add
def old_masters_reboot() -> None:
    cluster([M1, M2, M3], [])
    time.sleep(2)
    for master in (M2, M3):
        master.run("systemctl stop keelstone-server").ok()
    keep_backup(M1)
    restore(M1)
    for master in (M2, M3):
        master.off()
        master.start()
    api, end = Api.of_admin(M1), time.monotonic() + 20
    while time.monotonic() < end:
        for old in (M2, M3):
            try:
                write = {"metadata": {"generateName": "lost-"}}
                code, _ = api.ask("/api/v1/namespaces/default/configmaps", write, old.address, 2)
                demand(code != 201, f"the old cluster takes no write, but {old} has")
            except OSError:
                time.sleep(0.2)
    for master in (M2, M3):
        master.run(line(M1, "--master")).ok()
        demand(master.path("/var/lib/keelstone/replaced/1/backup/keys/record").exists(), "its old backup is kept")
    is_healthy(M2)


def encrypt_with(masters: list[Machine], *keys: str) -> None:
    """Restarts the masters in turn with these keys. `key1` is the one that `init` has made."""
    if not Path("key1").exists():
        Path("key1").write_text(M1.path(f"{PKI}/encryption.yaml").read_text().split('"')[1])
        Path("key2").write_text(base64.b64encode(os.urandom(32)).decode())
    provider = {"aesgcm": {"keys": [{"name": key, "secret": Path(key).read_text()} for key in keys]}}
    kind = {"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration"}
    for master in masters:
        text = json.dumps({**kind, "resources": [{"resources": ["secrets"], "providers": [provider]}]})
        master.path(f"{PKI}/encryption.yaml").write_text(text)
        master.run("systemctl restart keelstone-server").ok()
        eventually(f"{master} is ready", partial(Api.of_admin(master).text, "/readyz", master.address))


@CASES.add
def the_key_of_secrets_is_rotated() -> None:
    def are_readable() -> None:
        eventually("the Secrets can be read", lambda: kubectl(M1, "get secrets -o yaml").count("c2VjcmV0") == 3)

    cluster([M1, M2, M3], [])
    for name in "abc":
        kubectl(M1, f"create secret generic {name} --from-literal word=secret")
    before = moment()
    M3.off()
    encrypt_with([M1, M2], "key1", "key2")
    encrypt_with([M1, M2], "key2", "key1")
    kind = {"apiVersion": "storagemigration.k8s.io/v1", "kind": "StorageVersionMigration"}
    apply(M1, {**kind, "metadata": {"name": "secrets"}, "spec": {"resource": {"group": "", "resource": "secrets"}}})
    kubectl(M1, "wait --for condition=Succeeded storageversionmigration/secrets --timeout 60s")
    encrypt_with([M1, M2], "key2")
    are_readable()
    # It has only the old key.
    M3.start()
    time.sleep(10)
    M2.off()
    M3.off()
    keep_backup(M1)
    for flags in ("", f"--to-time {before}"):
        restore(M1, flags)
        are_readable()


@CASES.add
def a_master_was_down_at_the_moment() -> None:
    """Its copy in the bucket gets furthest in the end, and lacks what was written before the moment."""
    start_s3()
    for master in (M1, M2, M3):
        configure_s3(master, "server:\n  backup-url: s3://keelstone/down\n  backup-s3-endpoint: http://10.0.0.1:8333\n")
        with master.path("/etc/keelstone/config.yaml").open("a") as config:
            config.write("  backup-s3-credentials-file: /etc/keelstone/s3.credentials\n  backup-key-file: /etc/key\n")
        master.run("echo a-key-of-the-bucket-that-is-not-the-recovery-key >/etc/key").ok()
    cluster([M1, M2, M3], [])

    def uploaded(master: Machine, name: str) -> None:
        revision = int(kubectl(master, f"create configmap {name} -o 'jsonpath={{.metadata.resourceVersion}}'"))
        reached = partial(Api.of_admin(master).metric, "keelstone_backup_s3_revision", master.address)
        eventually(f"the bucket has {name} from {master}", lambda: reached() >= revision)

    uploaded(M3, "first")
    M3.run("systemctl stop keelstone-server").ok()
    uploaded(M1, "before")
    time.sleep(12)
    wanted = moment()
    uploaded(M1, "after")
    M3.run("systemctl start keelstone-server").ok()
    is_healthy(M3)
    M1.off()
    uploaded(M3, "last")
    M2.off()
    keep_backup(M3)
    M3.run("cp -r /etc/keelstone etc; keelstone reset --yes; mkdir /etc/keelstone").ok()
    M3.run("cp etc/config.yaml etc/s3.credentials /etc/keelstone/").ok()
    M3.run(f"keelstone restore s3://keelstone/down --key-file recovery.key --to-time {wanted}").ok()
    found = set(kubectl(M3, "get configmaps -o 'jsonpath={..name}'").split()) - {"kube-root-ca.crt"}
    demand(found == {"first", "before"}, f"exactly the writes before the moment are restored: {found}")


@CASES.add
def one_backup_is_restored_twice() -> None:
    def revision(name: str) -> int:
        return int(kubectl(M1, f"create configmap {name} -o 'jsonpath={{.metadata.resourceVersion}}'"))

    cluster([M1], [W1])
    keep_backup(M1)
    restore(M1)
    api = Api.of_admin(M1)
    for number in range(300):
        api.ask("/api/v1/namespaces/default/configmaps", {"metadata": {"name": f"c{number}"}})
    runs(M1, pod("first", "sleep 1d"))
    reached = revision("last")
    restore(M1)
    demand(revision("next") > reached, "revisions only grow")
    runs(M1, pod("second", "sleep 1d"))


@CASES.add
def a_worker_changes_its_address() -> None:
    def starts() -> int:
        return len(kubectl(M1, "exec db -- cat /data/starts").split())

    cluster([M1], [])
    join_with_containers(W1)
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
    apply(M1, {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "data"}, "spec": spec})
    db = pod("db", "echo start >>/data/starts; sync; sleep 1d", "data")
    runs(M1, db)
    eventually("the pod has written to its volume", lambda: starts() == 1)
    moved = W1.readdress("10.0.0.51")
    is_refused(moved, line(M1), "address")
    moved.run(f"{line(M1)} --address {moved.address}").ok()
    eventually("the pod runs again, on its volume", lambda: starts() == 2, 120)
    demand(moved.address in kubectl(M1, "get node w1 -o wide"), "the Node has the new address")
    # After a removal it also comes back with its volume, although another worker has its pod range by then.
    M1.run("keelstone remove w1 --force").ok()
    kubectl(M1, "delete pod db --force --ignore-not-found")
    W2.run(f"{HOLLOW}; {line(M1)}").ok()
    moved.run(line(M1)).ok()
    runs(M1, db)
    eventually("the pod runs a third time, on its volume", lambda: starts() == 3)
    is_healthy(M1)


@CASES.add
def masters_change_their_addresses() -> None:
    cluster([M1], [W1])
    kubectl(M1, "create configmap kept")
    only = M1.readdress("10.0.0.41")
    only.run(f"keelstone init --address {only.address}").ok()
    for master in (M2, M3):
        master.run(line(only, "--master")).ok()
    third = M3.readdress("10.0.0.43")
    third.run(f"{line(only, '--master')} --address {third.address}").ok()
    is_healthy(third)
    M2.off()
    kubectl(third, "--context m3 delete configmap kept")
    runs(third, pod("new", "sleep 1d"))


@CASES.add
def a_worker_cannot_pose_as_the_api() -> None:
    cluster([M1], [])
    for address in ("::ffff:10.96.0.1", f"::ffff:{M1.address}", f"::ffff:{VIRTUAL_IP}"):
        W1.run(f"{HOLLOW}; timeout 20 {line(M1)} --address {address} --ignore address,ports,ranges")
        demand(not W1.path("/etc/keelstone/node-pki/w1.pem").exists(), f"no certificate is signed for {address}")
    M1.run("keelstone certs names --add api.example.test,balancer").ok()
    is_refused(W1, f"{line(M1)} --name balancer", "a name of the cluster's API")
    kubectl(M1, "--tls-server-name api.example.test get namespaces")


@CASES.add
def a_rotation_shuts_out_old_copies() -> None:
    cluster([M1, M2], [W1])
    old_line = line(M1, "--master")
    for original, copy in ((W1, W2), (M2, M3)):
        run(f"scp -r root@{original.address}:/etc/keelstone root@{copy.address}:/etc/").ok()
    M1.run("keelstone certs rotate").ok()
    ca_hash = line(M1).split()[-1]
    for copy, flags, key in ((W2, "", "node-pki/w1.pem"), (M3, "--master", "pki/ca.key")):
        held = copy.path(f"/etc/keelstone/{key}").read_text()
        address = W1.address if copy == W2 else M2.address
        flags += f" --address {address} --ignore address,ports"
        copy.run(f"timeout 20 keelstone join {VIRTUAL_IP} --token none --ca-hash {ca_hash} {flags}")
        demand(copy.path(f"/etc/keelstone/{key}").read_text() == held, f"a copy gets no new {key}")
    M3.wipe()
    is_refused(M3, f"{old_line.rsplit(maxsplit=1)[0]} {ca_hash}", "token")
    runs(M1, pod("after", "sleep 1d"))


@CASES.add
def a_wrong_restore_changes_nothing() -> None:
    cluster([M1], [W1])
    kubectl(M1, "create configmap before")
    good = moment()
    kubectl(M1, "create configmap after")
    keep_backup(M1)
    M1.run("tr a-z0-9 b-za1-90 <recovery.key >wrong.key").ok()
    own = f"keelstone restore {BACKUP} --key-file recovery.key"
    files = "find /etc/keelstone /etc/systemd/system /var/lib/keelstone -type f | sort | xargs cksum"
    before = M1.run(files).ok()
    for command, reason in (
        (f"{own} --to-time 2020-01-01T00:00:00Z", good[:10]),
        (f"{own} --to-time 2099-01-01T00:00:00Z", good[:10]),
        (own.replace("recovery.key", "wrong.key"), "recovery.key"),
        ("keelstone restore none --key-file recovery.key", "not a backup"),
    ):
        is_refused(M1, command, reason)
        demand(M1.run(files).ok() == before, f"`{command}` leaves the machine as it was")
    M1.run(f"{own} --to-time {good}").ok()
    demand("after" not in kubectl(M1, "get configmaps"), "the later write is undone")
    # Success would claim that the writes since the restore are undone too.
    is_refused(M1, f"{own} --to-time {good}", "has already finished")
    # That was the wrong moment after all.
    M1.run("systemctl stop keelstone-server").ok()
    M1.run("keelstone restore /var/lib/keelstone/replaced/1/backup --key-file recovery.key").ok()
    kubectl(M1, "get configmaps before after")
    runs(M1, pod("new", "sleep 1d"))


@CASES.add
def the_backup_is_older_than_a_worker() -> None:
    cluster([M1], [])
    keep_backup(M1)
    M1.run("systemctl start keelstone-server").ok()
    is_healthy(M1)
    W1.run(f"{HOLLOW}; {line(M1)}").ok()
    restore(M1)
    eventually("status names the worker", lambda: "not renewed: w1" in M1.run("keelstone status").out, 90)
    W2.run(f"{HOLLOW}; {line(M1)}").ok()
    W1.run(line(M1)).ok()
    is_healthy(M1)
    ranges = kubectl(M1, "get nodes -o 'jsonpath={..podCIDR}'").split()
    demand(ranges == ["10.88.1.0/24", "10.88.2.0/24"], f"each worker has its own pod range: {ranges}")


@CASES.add
def the_files_of_a_release_are_used() -> None:
    def goes_on(name: str) -> None:
        eventually("the Secret is read", lambda: "w6l0w6k=" in kubectl(M1, "get secret word -o yaml"))
        runs(M1, pod(name, "sleep 1d"))

    run(f"tar -xf {RELEASED} -C {BED}/shared").ok()
    for machine, unit in ((M1, "keelstone-server"), (W1, "keelstone-agent")):
        machine.run(f"cp -a /mnt/{machine}/etc/* /etc/; cp -a /mnt/{machine}/var/lib/* /var/lib/").ok()
        machine.run(f"systemctl enable --now {unit}").ok()
    goes_on("upgraded")
    M1.run("keelstone certs rotate").ok()
    goes_on("rotated")
    for machine in (M1, W1):
        machine.wipe()
    M1.run("keelstone restore /mnt/m1/var/lib/keelstone/backup --key-file /mnt/m1/etc/keelstone/pki/recovery.key").ok()
    W1.run("cp -a /mnt/w1/etc/* /etc/; systemctl enable --now keelstone-agent").ok()
    goes_on("restored")


if __name__ == "__main__":
    sys.exit(CASES.run(MACHINES, sys.argv[1:]))
