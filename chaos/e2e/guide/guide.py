"""Follows docs/guides/cluster.md while one client visits the application and another writes to the API.

Each command of the guide is taken from the page, and each must be run. The application must answer every request.
"""

import json
import os
import re
import shutil
import sys
import time
from functools import partial
from pathlib import Path

from api import Api
from bucket import configure_s3, start_s3
from clients import WRITES, Visitor, Writer, silence_s
from keys import Identities, check_keys_stay
from machines import ADMIN_KUBECONFIG, BED, BROKEN, PKI, VIRTUAL_IP, Fault, Machine
from machines import demand, eventually, expect, join_lines, run, say
from page import Page

ROOT = Path(__file__).resolve().parents[3]
PAGE = Page(ROOT / "docs/guides/cluster.md")
M1, M2, M3, M4 = (Machine(f"m{n}", f"10.0.0.1{n}") for n in range(1, 5))
W1, W2 = Machine("w1", "10.0.0.21"), Machine("w2", "10.0.0.22")
KUBECTL = f"kubectl --kubeconfig {ADMIN_KUBECONFIG}"
JOIN_MASTER = "keelstone join ... --master ... HASH"
JOIN_WORKER = f"keelstone join {VIRTUAL_IP} --token TOKEN --ca-hash HASH"
JOIN_WITH_IMAGES = "keelstone join ... --images images"


def follow(machine: Machine, pattern: str, **values: str) -> str:
    command = PAGE.command(pattern, **values)
    say(f"    {machine}: {PAGE.command(pattern, **{**values, 'TOKEN': 'TOKEN', 'HASH': 'HASH'})}")
    return machine.run(command).ok()


def words_of(line: str, pattern: str) -> dict[str, str]:
    """The token and the hash of a line that was printed, which must be the guide's but for them."""
    words = line.split()
    values = {"TOKEN": words[words.index("--token") + 1], "HASH": words[words.index("--ca-hash") + 1]}
    demand(line == PAGE.command(pattern, **values), f"`{line}` is the guide's `{PAGE.command(pattern)}`")
    return values


def state(machine: Machine) -> set[str]:
    """All that an installation may change."""
    machine.run("sh /mnt/machine-state >/run/state").ok()
    return set(machine.path("/run/state").read_text().splitlines())


class Reader:
    """The administrator who reads the guide. The methods that `main` lists are the steps, in their order."""

    writer: Writer
    visitor: Visitor

    def __init__(self) -> None:
        self.masters = [M1, M2, M3]
        self.workers = [W1, W2]
        self.figures: list[str] = []
        self._untouched: dict[Machine, set[str]] = {}

    def kubectl(self, words: str) -> str:
        return self.masters[0].run(f"{KUBECTL} {words}").ok()

    def prepare(self, machine: Machine, release: str) -> None:
        """Gives an empty machine the package, and the files that the guide names."""
        machine.run(f"ln -s /mnt/kubectl /usr/local/bin/; ln -s /mnt/images .; cp /mnt/{release}/*.deb .").ok()
        # Debian's package starts it.
        machine.run("systemctl enable --now containerd").ok()
        follow(machine, "apt-get install ...")
        self._untouched[machine] = state(machine)
        if machine not in self.workers:
            configure_s3(machine, PAGE.file("yaml"))

    def reset(self, machine: Machine) -> None:
        follow(machine, "keelstone reset ...")
        left = sorted(state(machine) - self._untouched[machine])
        expect(not left, f"nothing is left on {machine}: {left}")

    def join(self, master: Machine, line: str) -> None:
        follow(master, JOIN_MASTER, **words_of(line, JOIN_MASTER))

    def check(self) -> None:
        self.writer.check()
        self.visitor.check()
        voters = {master.name: "voter" for master in self.masters}
        demand(self.masters[0].members() == voters, f"the store's members are {voters}")
        names = {worker.name for worker in self.workers}
        eventually(f"{names} are the ready nodes", lambda: self.writer.api.ready_nodes() == names)
        # Through each master to each worker, and so with the certificates of both.
        for master in self.masters:
            for name in names:
                path = f"/api/v1/nodes/{name}/proxy/pods"
                eventually(f"{master} reaches {name}", partial(self.writer.api.text, path, master.address))

    def install(self) -> None:
        start_s3()
        shutil.copy(ROOT / "chaos/e2e/machines/bin/machine-state", BED / "shared")
        shutil.copy(ROOT / "docs/application.yaml", BED / "shared")
        for machine in self.masters + self.workers:
            machine.add()
            self.prepare(machine, "old")
        begun = time.monotonic()
        for_masters, for_workers = join_lines(follow(M1, "keelstone init ..."))
        follow(M1, "kubectl ... get nodes")
        self.figures.append(f"from init to the first kubectl get nodes: {time.monotonic() - begun:.1f} s (aim: 5 s)")
        self.join(M2, for_masters)
        self.join(M3, for_masters)
        self.figures.append(f"from init to three masters: {time.monotonic() - begun:.1f} s (aim: 15 s)")
        words = words_of(for_workers, JOIN_WORKER)
        follow(W1, JOIN_WITH_IMAGES, **words)
        follow(W2, JOIN_WORKER, **words)
        follow(W2, JOIN_WITH_IMAGES, **words)
        eventually("both nodes are ready", lambda: Api.of_admin(M3).ready_nodes() == {W1.name, W2.name})
        demand(follow(M3, "kubectl ... get nodes").count(" Ready ") == 2, "kubectl shows both nodes")
        run(f"scp root@{M1.address}:{PKI}/recovery.key .").ok()
        check_keys_stay(self.masters, self.workers)
        self.writer = Writer(lambda: self.masters)

    def deploy_the_application(self) -> None:
        self.kubectl("apply -f /mnt/application.yaml")
        self.kubectl("wait --for condition=Available deployment --all --timeout 200s")
        address = self.kubectl("get service web -o 'jsonpath={.status.loadBalancer.ingress[0].ip}'")
        eventually("the application answers", lambda: run(f"curl -sSf -m 2 {address}").ok())
        self.visitor = Visitor(address)

    def lose_the_master_with_the_virtual_ip(self) -> None:
        [holder] = [master for master in self.masters if master.holds_virtual_ip()]
        self.figures.append(f"the virtual IP after its master lost power: silent for {silence_s(holder.off):.2f} s")
        holder.start()

    def replace_a_master(self) -> None:
        identities = Identities(M2, self.masters)
        self.masters = [M1, M3]
        follow(M1, "keelstone remove NAME", NAME=M2.name)
        identities.check_refused(self.masters)
        self.reset(M2)
        M4.add()
        self.prepare(M4, "old")
        self.join(M4, *join_lines(follow(M3, "keelstone token --master")))
        self.masters = [M1, M3, M4]

    def revoke_the_tokens(self) -> None:
        words = words_of(join_lines(follow(M4, "keelstone token"))[0], JOIN_WORKER)
        follow(M1, "keelstone token --revoke-all")
        refusal = M2.run(PAGE.command(JOIN_WORKER, **words))
        expect(refusal.status != 0 and "token" in refusal.err, f"a revoked token is refused: {refusal}")

    def rotate_all_certificates(self) -> None:
        machines = self.masters + self.workers
        identities = [Identities(machine, self.masters) for machine in machines]
        processes = [machine.processes() for machine in machines]
        listed = [follow(machine, "keelstone certs") for machine in machines]
        old, pod, failures = Api.of_admin(M1), self.in_a_pod(), len(self.writer.failures)
        begun = time.monotonic()
        follow(M3, "keelstone certs rotate")
        self.figures.append(f"the rotation: {time.monotonic() - begun:.1f} s")
        for machine, of_it, before in zip(machines, identities, listed):
            of_it.check_refused(self.masters)
            expect(follow(machine, "keelstone certs") != before, f"{machine} lists new certificates")
        new = Api.of_admin(M1)
        expect(old.authorities.strip() not in new.authorities, "the old authority is no longer trusted")
        expect(not pod.is_refused(VIRTUAL_IP), "a pod that has read its token and the authority once is served")
        eventually("pods get the new authority", lambda: self.in_a_pod().authorities == new.authorities, 120)
        expect(not self.in_a_pod().is_refused(VIRTUAL_IP), "a pod that reads them now is served")
        expect(processes == [machine.processes() for machine in machines], "no process has restarted")
        expect(not self.writer.failures[failures:], f"no write has failed: {self.writer.failures[failures:]}")
        check_keys_stay(self.masters, self.workers)

    def in_a_pod(self) -> Api:
        read = "exec deployment/database -- cat /var/run/secrets/kubernetes.io/serviceaccount"
        return Api(self.kubectl(f"{read}/ca.crt"), token=self.kubectl(f"{read}/token"))

    def upgrade(self) -> None:
        say(f"    from {os.environ.get('OLD') or 'the same program, in a package with a lower version'}")
        longest_s = 0.0
        for machine in self.masters + self.workers:
            machine.run("rm ./*.deb; cp /mnt/new/*.deb .").ok()
            follow(machine, "apt-get install ...")
            # A new release may have more manual pages.
            self._untouched[machine] |= set(machine.run("dpkg --listfiles keelstone").ok().split())
            demand("/usr/bin/keelstone (deleted)" in machine.processes().values(), "apt replaces the program")
            follow(machine, "keelstone preflight")
            unit = "keelstone-server" if machine in self.masters else "keelstone-agent"
            longest_s = max(longest_s, silence_s(partial(follow, machine, f"systemctl restart {unit}")))
            self.check()
            demand(set(machine.processes().values()) == {"/usr/bin/keelstone"}, f"{machine} runs the new program")
        self.figures.append(f"the virtual IP during the upgrade: silent for {longest_s:.2f} s at most")

    def lose_all_masters_and_restore_from_s3(self) -> None:
        with self.writer.paused():
            self.writer.wait_for_bucket()
            for master in self.masters:
                master.wipe()
        # No worker knows its address.
        M2.wipe()
        self.masters = [M2]
        self.prepare(M2, "new")
        run(f"scp recovery.key root@{M2.address}:").ok()
        begun = time.monotonic()
        printed = follow(M2, "keelstone restore s3://...")
        self.figures.append(f"the restore from S3: {time.monotonic() - begun:.1f} s")
        for master in (M1, M3):
            self.prepare(master, "new")
        self.join_again(printed, [M1, M3])

    def join_again(self, printed: str, others: list[Machine]) -> None:
        for master in others:
            self.join(master, join_lines(printed)[0])
            self.masters = [*self.masters, master]
        demand("Y2hhbmdlLW1l" in self.kubectl("get secret database -o yaml"), "the Secret can be read")
        self.kubectl("rollout restart deployment/web")
        self.kubectl("rollout status deployment/web --timeout 200s")

    def give_the_api_a_name(self) -> None:
        follow(M1, "keelstone certs names ...")
        for master in self.masters:
            self.kubectl(f"--context {master} --tls-server-name api.example.com get nodes")

    def change_the_address_of_a_master(self) -> None:
        self.masters = [M2, M1]
        moved = M3.readdress("10.0.0.43")
        [line] = join_lines(M1.run("keelstone token --master").ok())
        follow(moved, "keelstone join ... --address ADDRESS", ADDRESS=moved.address, **words_of(line, JOIN_MASTER))
        self.masters = [*self.masters, moved]

    def remove_a_worker(self) -> None:
        # The database's volume is on its worker's disk.
        stays = self.kubectl("get pods -l app=database -o 'jsonpath={.items[0].spec.nodeName}'")
        [gone] = [worker for worker in self.workers if worker.name != stays]
        identities = Identities(gone, self.masters)
        follow(M1, "kubectl ... drain NAME ...", NAME=gone.name)
        follow(M1, "keelstone remove NAME", NAME=gone.name)
        self.workers.remove(gone)
        identities.check_refused(self.masters)
        self.reset(gone)
        expect(not re.search(rf"^{gone} ", follow(M1, "kubectl ... get nodes"), re.M), "its Node is gone")

    def go_back_to_an_earlier_moment(self) -> None:
        """Somebody changes and deletes objects. After the restore, packets go where the restored objects say."""

        def database_is_reached() -> bool:
            connect = f"import socket as s; c = s.socket(); c.settimeout(2); print(c.connect_ex(('{database}', 5432)))"
            return self.kubectl(f'exec deployment/probe -- python3 -c "{connect}"').strip() == "0"

        database = self.kubectl("get service database -o 'jsonpath={.spec.clusterIP}'")
        wait = "python3 -c 'import signal; signal.pause()'"
        self.kubectl(f"create deployment probe --image keelstone.local/visits:1 -- {wait}")
        eventually("a pod reaches the database", database_is_reached)
        spec = {"podSelector": {"matchLabels": {"app": "probe"}}, "policyTypes": ["Egress"]}
        kind = {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy"}
        (BED / "shared/policy.json").write_text(json.dumps({**kind, "metadata": {"name": "deny"}, "spec": spec}))
        self.kubectl("apply -f /mnt/policy.json")
        eventually("the policy is enforced", lambda: not database_is_reached())
        with self.writer.paused(), self.visitor.paused():
            time.sleep(2)
            moment = time.strftime("%FT%TZ", time.gmtime())
            time.sleep(2)
            self.kubectl("""patch networkpolicy deny --type merge -p '{"spec": {"egress": [{}]}}'""")
            self.kubectl("scale deployment web --replicas 4")
            self.kubectl("rollout status deployment/web --timeout 200s")
            self.kubectl("delete service visits")
            eventually("the changed policy lets the pod out", database_is_reached)
            mistake = self.kubectl("create configmap mistake -n kube-public -o 'jsonpath={.metadata.resourceVersion}'")
            self.writer.revision = int(mistake)
            self.writer.wait_for_backup(M2)
            for master in self.masters:
                follow(master, "systemctl disable ...")
            self.masters, others = [M2], self.masters[1:]
            printed = follow(M2, "keelstone restore /var/...", TIME=moment)
            expect(Api.of_admin(M2).ask(f"{WRITES}/mistake")[0] == 404, "what came after the moment is gone")
            visits = f"for _ in $(seq 30); do curl -sSf -m 2 {self.visitor.address}; done"
            eventually("30 visits in a row reach restored pods through restored Services", lambda: run(visits).ok())
            eventually("the restored policy is enforced", lambda: not database_is_reached())
        self.join_again(printed, others)


def main() -> int:
    reader = Reader()
    steps = [
        reader.deploy_the_application,
        reader.lose_the_master_with_the_virtual_ip,
        reader.replace_a_master,
        reader.revoke_the_tokens,
        reader.rotate_all_certificates,
        reader.upgrade,
        reader.lose_all_masters_and_restore_from_s3,
        reader.give_the_api_a_name,
        reader.change_the_address_of_a_master,
        reader.remove_a_worker,
        reader.go_back_to_an_earlier_moment,
    ]
    try:
        say("install three masters and two workers")
        reader.install()
        for step in steps:
            say(step.__name__.replace("_", " "))
            step()
            reader.check()
        PAGE.check_all_taken()
        demand(not BROKEN, f"all checks have passed: {len(BROKEN)} above have failed")
    except (Fault, OSError) as fault:
        say(f"FAILED at {time.strftime('%T')}: {fault}")
        return 1
    finally:
        print(*reader.figures, sep="\n")
    visitor, writer = reader.visitor, reader.writer
    print(f"the application has answered all {visitor.answers} requests, the slowest in {visitor.slowest_s:.2f} s")
    print(f"none of {len(writer.acknowledged)} acknowledged writes is lost; {len(writer.failures)} others have failed")
    return 0


if __name__ == "__main__":
    sys.exit(main())
