"""The machines of the bed (../bed/bed), as seen from its administrator's machine, where these tests run."""

import os
import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

BED = Path(os.environ["BED"])
VIRTUAL_IP = "10.0.0.10"
PKI = "/etc/keelstone/pki"
ADMIN_KUBECONFIG = "/etc/keelstone/admin.kubeconfig"
# A command that takes longer hangs.
COMMAND_S_MAX = 300
BEGUN = time.monotonic()
BROKEN: list[str] = []


class Fault(Exception):
    """The product, or its guide, has not kept a promise."""


def say(text: str) -> None:
    print(f"{time.monotonic() - BEGUN:6.1f} {text}", flush=True)


def demand(holds: object, promise: str) -> None:
    if not holds:
        raise Fault(f"it is not true that {promise}")


def expect(holds: object, promise: str) -> None:
    """As `demand`, for what later steps do not depend on: the test goes on, and fails at its end."""
    if not holds:
        BROKEN.append(promise)
        say(f"FAILED at {time.strftime('%T')}: it is not true that {promise}")


def eventually(promise: str, holds: Callable[[], object], within_s: float = 60) -> None:
    """Asks until the answer is true. No connection, or a `Fault`, counts as no."""
    end = time.monotonic() + within_s
    while True:
        try:
            if holds():
                return
            last = ""
        except (OSError, Fault) as error:
            last = f": {error}"
        if time.monotonic() > end:
            raise Fault(f"after {within_s} s it is not true that {promise}{last}")
        time.sleep(0.2)


@dataclass(frozen=True)
class Result:
    command: str
    status: int
    out: str
    err: str

    def __str__(self) -> str:
        return f"`{self.command}` has ended with {self.status}:\n{self.out}{self.err}"

    def ok(self) -> str:
        if self.status != 0:
            raise Fault(str(self))
        return self.out


def run(command: str, before: tuple[str, ...] = ()) -> Result:
    """Runs a line of the shell, and adds it with all that it prints to commands.log."""
    words = [*before, "timeout", "--signal=KILL", str(COMMAND_S_MAX), "bash", "-o", "pipefail", "-ec", command]
    begun = time.monotonic()
    done = subprocess.run(words, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    status = done.returncode if done.returncode >= 0 else 128 - done.returncode
    result = Result(f"{before[-1]}: {command}" if before else command, status, done.stdout, done.stderr)
    with (BED / "commands.log").open("a") as log:
        log.write(f"{time.strftime('%T')} after {time.monotonic() - begun:.1f} s {result}\n")
    return result


@dataclass(frozen=True, order=True)
class Machine:
    name: str
    address: str

    def __str__(self) -> str:
        return self.name

    def add(self) -> None:
        run(f"bed add {self.name} {self.address}").ok()

    def off(self) -> None:
        run(f"bed off {self.name}").ok()

    def start(self) -> None:
        run(f"bed start {self.name}").ok()

    def wipe(self) -> None:
        run(f"bed wipe {self.name}").ok()

    def readdress(self, address: str) -> "Machine":
        """Reboots the machine with another address."""
        self.off()
        (BED / "machines" / self.name / "address").write_text(f"{address}\n")
        self.start()
        return Machine(self.name, address)

    def run(self, command: str) -> Result:
        return run(command, ("bed", "on", self.name))

    def path(self, path: str) -> Path:
        """Where a file of the machine is found while it runs."""
        pid = (BED / "machines" / self.name / "pid").read_text().strip()
        return Path(f"/proc/{pid}/root{path}")

    def holds_virtual_ip(self) -> bool:
        return f" {VIRTUAL_IP}/" in self.run("ip -brief address").out

    def processes(self) -> dict[str, str]:
        """The file that each process of `keelstone` runs, by its pid."""
        pids = self.run("pgrep -x keelstone").ok().split()
        return {pid: os.readlink(self.path(f"/proc/{pid}/exe")) for pid in pids}

    def members(self) -> dict[str, str]:
        """The members of the store as this master knows them: `voter` or `learner` by name."""
        keys = f"--cacert {PKI}/store-ca.crt --cert {PKI}/store-client.crt --key {PKI}/store-client.key"
        listed = self.run(f"keelstone store member --endpoints {self.address}:2379 {keys} list").ok()
        return {name: role for _, name, role, *_ in (line.split("\t") for line in listed.splitlines())}


def join_lines(printed: str) -> list[str]:
    """The lines for other machines that `init`, `token` or `restore` has printed."""
    return [line.strip() for line in printed.splitlines() if line.strip().startswith("keelstone join ")]
