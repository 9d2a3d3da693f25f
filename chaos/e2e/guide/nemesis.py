"""An operator who runs the commands of a cluster at right and wrong moments, while a client writes.

    nemesis.py SEED [ACT...]
    nemesis.py short            each command once, at the right moment

The seed chooses the order of the acts, their machines, and when a command is killed. Each act finds three masters and a
worker, and leaves as many. Every command must succeed or be refused with a reason, and no acknowledged write may be
lost.
"""

import random
import re
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from api import Api
from clients import Writer
from machines import PKI, VIRTUAL_IP, Fault, Machine, Result, demand, eventually, join_lines, run, say

MACHINES = [Machine(f"m{n}", f"10.0.0.1{n}") for n in range(1, 6)]
WORKER = Machine("w1", "10.0.0.21")
INIT = f"keelstone init --virtual-ip {VIRTUAL_IP}"
ROTATE = "keelstone certs rotate"
RESET = "keelstone reset --yes"
RESTORE = "keelstone restore /root/backup --key-file /root/recovery.key"
KILLED = 137
LIFETIME_S = 30


def tries(machine: Machine, command: str) -> bool:
    """Runs a command that may be refused, and returns whether it has succeeded."""
    return judge(machine.run(command))


def judge(result: Result) -> bool:
    reason = result.err.strip().rpartition("\n")[2]
    if result.status != 0 and (result.status not in (1, 2) or not reason or "panicked" in result.err):
        raise Fault(f"neither a success nor a refusal: {result}")
    say(f"    {short(result.command)}: {'done' if result.status == 0 else 'refused: ' + reason}")
    return result.status == 0


def short(command: str) -> str:
    return re.sub(r" --(token|ca-hash) \S+|(timeout \S+ \S+ )?keelstone ", "", command).strip()


def does(machine: Machine, command: str) -> str:
    result = machine.run(command)
    judge(result)
    return result.ok()


def is_refused(machine: Machine, command: str) -> None:
    demand(not tries(machine, command), f"`{command}` is refused on {machine}")


def at_once(*calls: Callable[[], object]) -> None:
    with ThreadPoolExecutor(len(calls)) as pool:
        for running in [pool.submit(call) for call in calls]:
            running.result()


def altered(line: str, flag: str) -> str:
    """A line whose flag has another last character."""
    return re.sub(rf"({flag} \S+)(\S)", lambda found: found[1] + ("1" if found[2] == "0" else "0"), line)


class Operator:
    """Knows what the cluster must be. Machines that are no masters are empty."""

    def __init__(self, dice: random.Random) -> None:
        self.dice = dice
        self.writer = self._installs("")
        self.grow()

    def starts_anew(self, flags: str) -> None:
        self.writer.end()
        self.writer = self._installs(flags)
        self.grow()

    def _installs(self, flags: str) -> Writer:
        for machine in [*MACHINES, WORKER]:
            machine.wipe()
        self.masters = MACHINES[:1]
        does(WORKER, join_lines(does(MACHINES[0], f"{INIT} {flags}"))[1])
        return Writer(lambda: self.masters)

    def some(self, count: int) -> list[Machine]:
        return self.dice.sample(self.masters, count)

    def empty(self, count: int) -> list[Machine]:
        return self.dice.sample([machine for machine in MACHINES if machine not in self.masters], count)

    def line(self, flags: str = "--master", on: Machine | None = None) -> str:
        return join_lines((on or self.some(1)[0]).run(f"keelstone token {flags}").ok())[0]

    def join(self, machine: Machine, line: str = "") -> None:
        does(machine, line or self.line())
        self.masters = [*self.masters, machine]

    def forget(self, machine: Machine) -> None:
        self.masters = [master for master in self.masters if master != machine]

    def remove(self, machine: Machine, on: Machine | None = None) -> None:
        self.forget(machine)
        does(on or self.some(1)[0], f"keelstone remove {machine}")
        machine.wipe()

    def grow(self) -> None:
        while len(self.masters) < 3:
            self.join(self.empty(1)[0])
        while len(self.masters) > 3:
            self.remove(self.some(1)[0])

    def delay_s(self, usual_s: float) -> float:
        """A moment within a command that usually takes so long. Much happens early."""
        return round(0.02 + usual_s * self.dice.random() ** 2, 2)

    def breaks_off(self, machine: Machine, command: str, usual_s: float) -> None:
        """Kills a command, up to three times in a row."""
        for delay_s in [self.delay_s(usual_s) for _ in range(self.dice.randint(1, 3))]:
            result = machine.run(f"timeout --signal=KILL {delay_s} {command}")
            if result.status != KILLED:
                judge(result)
                return
            say(f"    {machine}: {short(command)}: killed after {delay_s} s")

    def cuts_power(self, machine: Machine, after_s: float = 0) -> None:
        time.sleep(after_s)
        machine.off()
        say(f"    {machine} has lost its power")

    def check(self) -> None:
        self.writer.check()
        voters = {master.name: "voter" for master in self.masters}
        eventually(f"the store's members are {voters}", lambda: self.masters[0].members() == voters)
        eventually("one master has the virtual IP", lambda: sum(m.holds_virtual_ip() for m in MACHINES) == 1)
        # A Node stays ready for a while after its agent has lost the masters; its lease does not.
        lease = f"/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/{WORKER}"
        eventually("the worker has a lease", lambda: self.writer.api.get(lease))
        before = self.writer.api.get(lease)["spec"]
        eventually("the worker renews its lease", lambda: self.writer.api.get(lease)["spec"] != before)
        for master in self.masters:
            path = f"/api/v1/nodes/{WORKER}/proxy/pods"
            eventually(f"{master} reaches the worker", lambda: self.writer.api.get(path, master.address))


Act = Callable[[Operator], None]
ACTS: dict[str, Act] = {}


def act(function: Act) -> Act:
    ACTS[function.__name__.replace("_", "-")] = function
    return function


@act
def init_again(op: Operator) -> None:
    for master in op.masters:
        tries(master, INIT)
    is_refused(WORKER, INIT)


@act
def init_with_a_taken_address(op: Operator) -> None:
    is_refused(op.empty(1)[0], INIT)


@act
def init_killed(op: Operator) -> None:
    [machine] = op.empty(1)
    op.breaks_off(machine, "keelstone init", 2)
    does(machine, "keelstone init")
    Api.of_admin(machine).text("/readyz", machine.address)
    # A master of another cluster.
    is_refused(machine, op.line())
    machine.wipe()


@act
def join_with_wrong_words(op: Operator) -> None:
    [machine], line, expired = op.empty(1), op.line(), op.line("--master --ttl 1s")
    time.sleep(2)
    wrong = [expired, altered(line, "--token"), altered(line, "--ca-hash"), op.line("") + " --master"]
    wrong += [f"{line} --name {op.some(1)[0]}", f"{op.line('')} --name {WORKER}", f"{line} --address 10.0.0.99"]
    for command in op.dice.sample(wrong, len(wrong)):
        is_refused(machine, command)
    op.join(machine, line)


@act
def join_twice(op: Operator) -> None:
    [machine], line = op.empty(1), op.line()
    at_once(partial(tries, machine, line), partial(tries, machine, line))
    op.join(machine, line)
    tries(op.some(1)[0], line)
    does(WORKER, op.line(""))


@act
def init_twice_at_once(op: Operator) -> None:
    [machine] = op.empty(1)
    at_once(*[partial(tries, machine, "keelstone init")] * 2)
    # The files must be those of the cluster that runs, also after a restart.
    machine.off()
    machine.start()
    does(machine, "keelstone init")
    Api.of_admin(machine).text("/readyz", machine.address)
    machine.wipe()


@act
def join_loses_power(op: Operator) -> None:
    [machine], line = op.empty(1), op.line()
    at_once(partial(machine.run, line), partial(op.cuts_power, machine, op.delay_s(3)))
    machine.start()
    op.join(machine, line)


@act
def join_killed(op: Operator) -> None:
    [machine], line = op.empty(1), op.line()
    op.breaks_off(machine, line, 3)
    op.join(machine, line)


@act
def join_given_up(op: Operator) -> None:
    """The machine dies while it joins, and is never seen again."""
    [machine] = op.empty(1)
    at_once(partial(machine.run, op.line()), partial(op.cuts_power, machine, op.delay_s(3)))
    op.writer.check()
    tries(op.some(1)[0], f"keelstone remove {machine}")
    machine.wipe()


@act
def join_two_at_once(op: Operator) -> None:
    lines = {machine: op.line() for machine in op.empty(2)}
    at_once(*(partial(tries, machine, line) for machine, line in lines.items()))
    for machine, line in lines.items():
        op.join(machine, line)


@act
def join_with_a_master_down(op: Operator) -> None:
    [machine], [down, other] = op.empty(1), op.some(2)
    line = op.line(on=other)
    op.cuts_power(down)
    tries(machine, line)
    down.start()
    op.writer.check()
    op.join(machine, line)


@act
def join_of_a_wiped_master(op: Operator) -> None:
    wiped, other = op.some(2)
    op.forget(wiped)
    wiped.wipe()
    line = op.line(on=other)
    if not tries(wiped, line):
        does(other, f"keelstone remove {wiped}")
    op.join(wiped, line)


@act
def worker_killed(op: Operator) -> None:
    """The worker is removed, reset and joined, and each of these is broken off first."""
    [master], line = op.some(1), op.line("")
    op.breaks_off(master, f"keelstone remove {WORKER}", 1)
    tries(master, f"keelstone remove {WORKER}")
    demand(op.writer.api.ask(f"/api/v1/nodes/{WORKER}")[0] == 404, "the Node is gone")
    for command in (RESET, line):
        op.breaks_off(WORKER, command, 2)
        does(WORKER, command)


@act
def remove_killed(op: Operator) -> None:
    gone, other = op.some(2)
    op.forget(gone)
    op.breaks_off(other, f"keelstone remove {gone}", 1)
    # That it is gone already is a reason.
    tries(other, f"keelstone remove {gone}")
    # The removed master runs on, and is even started again.
    op.check()
    gone.off()
    gone.start()
    op.check()
    op.breaks_off(gone, RESET, 1)
    does(gone, RESET)
    op.join(gone)


@act
def remove_each_other(op: Operator) -> None:
    one, other, third = op.some(3)
    op.masters = [third]
    at_once(partial(tries, one, f"keelstone remove {other}"), partial(tries, other, f"keelstone remove {one}"))
    op.writer.check()
    for machine in (one, other):
        # Either may be gone, or half gone, or still a master.
        tries(third, f"keelstone remove {machine}")
        demand(machine.name not in third.members(), f"{machine} is removed")
        machine.wipe()


@act
def remove_with_a_master_down(op: Operator) -> None:
    down, needed, other = op.some(3)
    op.forget(down)
    op.cuts_power(down)
    is_refused(other, f"keelstone remove {needed}")
    is_refused(other, f"keelstone remove {other}")
    op.writer.check()
    op.remove(down)


@act
def remove_without_a_quorum(op: Operator) -> None:
    left, *down = op.some(3)
    for machine in down:
        op.cuts_power(machine)
    at_once(*(partial(is_refused, left, f"keelstone {words}") for words in (f"remove {down[0]}", "token")))
    for machine in down:
        machine.start()


@act
def remove_the_last(op: Operator) -> None:
    first, second, last = op.some(3)
    is_refused(last, "keelstone remove nobody")
    is_refused(WORKER, f"keelstone remove {first}")
    op.forget(first)
    if not tries(first, f"keelstone remove {first}"):
        does(last, f"keelstone remove {first}")
    first.wipe()
    op.remove(second)
    is_refused(last, f"keelstone remove {last}")
    is_refused(last, f"keelstone remove {last} --force")


@act
def reset_before_remove(op: Operator) -> None:
    [machine] = op.some(1)
    is_refused(machine, "keelstone reset")
    op.forget(machine)
    does(machine, RESET)
    op.remove(machine)


def rotates(op: Operator, old: Api) -> None:
    """A rotation that must end all earlier ones, after which `old` is refused."""
    op.writer.check()
    does(op.some(1)[0], ROTATE)
    stale = Api(Api.of_admin(op.masters[0]).authorities, old.identity)
    for master in op.masters:
        eventually(f"{master} refuses the old administrator", partial(stale.is_refused, master.address), 10)


@act
def rotate_killed(op: Operator) -> None:
    old = op.writer.api
    op.breaks_off(op.some(1)[0], ROTATE, 15)
    rotates(op, old)


@act
def rotate_twice_at_once(op: Operator) -> None:
    old = op.writer.api
    at_once(*(partial(tries, master, ROTATE) for master in op.some(2)))
    rotates(op, old)


@act
def rotate_while_a_machine_dies(op: Operator) -> None:
    old, [master, other] = op.writer.api, op.some(2)
    down = op.dice.choice([other, WORKER])
    at_once(partial(op.breaks_off, master, ROTATE, 20), partial(op.cuts_power, down, op.delay_s(10)))
    down.start()
    rotates(op, old)


@act
def rotate_while_all_die(op: Operator) -> None:
    old, after_s = op.writer.api, op.delay_s(15)
    at_once(partial(op.some(1)[0].run, ROTATE), *(partial(op.cuts_power, master, after_s) for master in op.masters))
    for master in op.masters:
        master.start()
    rotates(op, old)


@act
def rotate_while_one_joins(op: Operator) -> None:
    old, [machine], line, after_s = op.writer.api, op.empty(1), op.line(), op.delay_s(10)

    def joins() -> None:
        time.sleep(after_s)
        tries(machine, line)

    at_once(partial(tries, op.some(1)[0], ROTATE), joins)
    op.join(machine)
    rotates(op, old)


@act
def certificates_end(op: Operator) -> None:
    """Certificates renew themselves under writes, and on machines that were off until after their end."""
    op.starts_anew(f"--certificate-lifetime {LIFETIME_S}s")
    op.check()
    everyone = [*op.masters, WORKER]
    before, failures, old = [machine.processes() for machine in everyone], len(op.writer.failures), op.writer.api
    time.sleep(2 * LIFETIME_S)
    demand(not op.writer.failures[failures:], f"no write fails at a renewal: {op.writer.failures[failures:]}")
    demand(before == [machine.processes() for machine in everyone], "no process restarts at a renewal")
    demand(old.is_refused(VIRTUAL_IP), "a certificate is refused after its end")
    op.check()
    for machine in everyone:
        op.cuts_power(machine)
    time.sleep(LIFETIME_S + 1)
    for machine in op.dice.sample(everyone, len(everyone)):
        machine.start()
    op.check()
    op.starts_anew("")


def carries_backup(master: Machine, machine: Machine) -> None:
    """Copies a master's backup and its key."""
    files = f"root@{master.address}:/var/lib/keelstone/backup root@{master.address}:{PKI}/recovery.key"
    # A file may be replaced while the folder is read.
    eventually("the backup is copied", lambda: run(f"scp -r {files} root@{machine.address}:").status == 0)


@act
def restore_beside_the_cluster(op: Operator) -> None:
    """A second cluster with the same keys and address would take writes that the first never sees."""
    [master], [machine] = op.some(1), op.empty(1)
    with op.writer.paused():
        op.writer.wait_for_backup(master)
    for place in (master, machine):
        carries_backup(master, place)
        is_refused(place, RESTORE)
        place.run("rm -r backup recovery.key").ok()


@act
def restore_killed(op: Operator) -> None:
    [master], [machine] = op.some(1), op.empty(1)
    with op.writer.paused():
        op.writer.wait_for_backup(master)
        carries_backup(master, machine)
        at_once(*(lost.wipe for lost in op.masters))
        op.masters = [machine]
    machine.run("tr a-zA-Z0-9 b-zaB-ZA1-90 <recovery.key >wrong.key").ok()
    is_refused(machine, RESTORE.replace("recovery.key", "wrong.key"))
    op.breaks_off(machine, RESTORE, 3)
    result = machine.run(RESTORE)
    demand(judge(result) or "has already finished" in result.err, "the restore finishes, or had finished")
    op.writer.check()
    # Once more, it must neither take back what has been written since, nor claim to.
    is_refused(machine, RESTORE)


def each_command_once() -> None:
    """What `make test` has time for: one master, then three, then one that is restored."""
    first, second, third = masters = MACHINES[:3]
    at_once(*(machine.add for machine in [*masters, WORKER]))
    WORKER.run("mkdir /etc/keelstone && echo 'agent: {runtime: hollow}' >/etc/keelstone/config.yaml").ok()
    for_masters, for_workers = join_lines(does(first, INIT))
    masters, old = [first], Api.of_admin(first)
    writer = Writer(lambda: masters)
    is_refused(second, altered(for_masters, "--token"))
    at_once(partial(does, WORKER, for_workers), *(partial(does, new, for_masters) for new in (second, third)))
    does(second, ROTATE)
    masters, removed = [second, third], Api.of_admin(first)
    does(third, f"keelstone remove {first}")
    for identity in (old.identity, removed.identity):
        demand(Api(removed.authorities, identity).is_refused(second.address), "an old certificate is refused")
    does(first, RESET)
    writer.check()
    with writer.paused():
        writer.wait_for_backup(second)
        carries_backup(second, first)
        at_once(second.off, third.off)
        masters = [first]
    _, for_workers = join_lines(does(first, RESTORE))
    writer.check()
    eventually("the master reaches the worker", lambda: writer.api.get(f"/api/v1/nodes/{WORKER}/proxy/pods"))
    # The master that holds the virtual IP also becomes a worker.
    first.run("echo 'agent: {runtime: hollow}' >/etc/keelstone/config.yaml").ok()
    does(first, f"{for_workers} --name both")
    say("each command has worked, and no acknowledged write is lost")


def main(seed: str, names: list[str]) -> int:
    if unknown := [name for name in names if name not in ACTS]:
        sys.exit(f"there is no act {unknown[0]}; name some of: {' '.join(ACTS)}")
    names = names or random.Random(seed).sample(list(ACTS), len(ACTS))
    for machine in [*MACHINES, WORKER]:
        machine.add()
    op: Operator | None = None
    failed = []
    for name in names:
        # Each act has dice of its own, so that it does the same when it runs alone.
        dice = random.Random(f"{seed} {name}")
        say(name)
        op = op or Operator(random.Random(seed))
        op.dice = dice
        try:
            ACTS[name](op)
            op.check()
            if len(op.masters) != 3:
                op.grow()
                op.check()
        except (Fault, OSError) as fault:
            say(f"FAILED at {time.strftime('%T')}: {fault}")
            failed.append(name)
        # After a failure the next act gets a new cluster.
        if name in failed:
            op.writer.end()
            op = None
    if failed:
        say(f"FAILED with seed {seed}: {' '.join(failed)}")
    else:
        say(f"seed {seed}: {len(names)} acts, and no acknowledged write is lost")
    return 1 if failed else 0


if __name__ == "__main__":
    if sys.argv[1] == "short":
        each_command_once()
    else:
        sys.exit(main(sys.argv[1], sys.argv[2:]))
