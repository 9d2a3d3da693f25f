"""The clients that go on while the administrator works: one visits the application, one writes to the API."""

import http.client
import json
import re
import socket
import threading
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from itertools import cycle

from api import API_PORT, Api
from machines import VIRTUAL_IP, Fault, Machine, eventually, expect

PAUSE_S = 0.1
WRITES = "/api/v1/namespaces/kube-public/configmaps"


class Client:
    """Takes one step after the other, in a thread of its own."""

    def __init__(self) -> None:
        self._turn = threading.Lock()
        self._ending = threading.Event()
        self._thread = threading.Thread(target=self._go, daemon=True)
        self._thread.start()

    def step(self) -> None:
        raise NotImplementedError

    def _go(self) -> None:
        while not self._ending.wait(PAUSE_S):
            with self._turn:
                self.step()

    @contextmanager
    def paused(self) -> Iterator[None]:
        with self._turn:
            yield

    def end(self) -> None:
        self._ending.set()
        self._thread.join()


class Visitor(Client):
    """Asks docs/application.yaml, once for each visit, and demands that the database counts on."""

    ANSWER_S_MAX = 5

    def __init__(self, address: str) -> None:
        self.address = address
        self.answers = 0
        self.slowest_s = 0.0
        self._visit = 0
        self._failures: list[str] = []
        super().__init__()

    def step(self) -> None:
        begun = time.monotonic()
        try:
            with urllib.request.urlopen(f"http://{self.address}", timeout=self.ANSWER_S_MAX) as answer:
                text = answer.read().decode()
            found = re.match(r"visit (\d+),", text)
            if not found or int(found[1]) <= self._visit:
                raise OSError(f"{text!r} follows visit {self._visit}")
            self._visit = int(found[1])
            self.answers += 1
            self.slowest_s = max(self.slowest_s, time.monotonic() - begun)
        except urllib.error.HTTPError as error:
            self._failures.append(f"{time.strftime('%T')} {error}: {error.read().decode()}")
        except (OSError, http.client.HTTPException) as error:
            self._failures.append(f"{time.strftime('%T')} {error}")

    def check(self) -> None:
        so_far = self.answers
        eventually("the application answers", lambda: self.answers > so_far or self._failures)
        failures, self._failures = self._failures, []
        expect(not failures, f"the application answers every request; {len(failures)} have failed: {failures[:10]}")


class Writer(Client):
    """Creates ConfigMaps at the addresses in turn, with the kubeconfig of the first of `masters` that has one."""

    def __init__(self, masters: Callable[[], list[Machine]], addresses: Iterable[str] = (VIRTUAL_IP,)) -> None:
        self.masters = masters
        self._addresses = cycle(addresses)
        self.api = Api.of_admin(masters()[0])
        self.acknowledged: list[str] = []
        self.revision = 0
        self.failures: list[str] = []
        self._tried = 0
        super().__init__()

    def step(self) -> None:
        for master in self.masters():
            try:
                api = Api.of_admin(master)
            except OSError:
                continue
            # An equal one would have to load its keys again.
            if api != self.api:
                self.api = api
            break
        self._tried += 1
        name = f"write-{self._tried}"
        try:
            code, text = self.api.ask(WRITES, {"metadata": {"name": name}}, next(self._addresses), within_s=2)
        except OSError as error:
            code, text = 0, repr(error)
        if code == 201:
            self.acknowledged.append(name)
            self.revision = int(json.loads(text)["metadata"]["resourceVersion"])
        else:
            self.failures.append(f"{time.strftime('%T')} {text}")

    def check(self) -> None:
        """Writes go on, and every master has all that were acknowledged."""
        acknowledged = list(self.acknowledged)
        eventually("writes go on", lambda: len(self.acknowledged) > len(acknowledged))
        for master in self.masters():
            eventually(f"{master} is ready", lambda: self.api.text("/readyz", master.address))
            stored = {item["metadata"]["name"] for item in self.api.get(WRITES, master.address)["items"]}
            lost = [name for name in acknowledged if name not in stored]
            if lost:
                raise Fault(f"{master} lacks {len(lost)} acknowledged writes, from {lost[0]} to {lost[-1]}")

    def wait_for_backup(self, master: Machine) -> None:
        """Returns when the master's backup folder has every acknowledged write."""
        state = master.path("/var/lib/keelstone/backup/state.json")
        eventually("the backup catches up", lambda: json.loads(state.read_text())["revision"] >= self.revision)

    def wait_for_bucket(self) -> None:
        """The same for the bucket, from any master."""

        def reached(master: Machine) -> float:
            return self.api.metric("keelstone_backup_s3_revision", master.address)

        eventually("the bucket catches up", lambda: max(map(reached, self.masters())) >= self.revision)


def silence_s(act: Callable[[], object]) -> float:
    """The longest time in which the virtual IP takes no connection, from `act` until it takes them again."""

    def connects() -> bool:
        try:
            socket.create_connection((VIRTUAL_IP, API_PORT), timeout=0.05).close()
        except OSError:
            return False
        return True

    with ThreadPoolExecutor(1) as pool:
        acting, last, longest = pool.submit(act), time.monotonic(), 0.0
        while time.monotonic() < last + 60:
            is_over = acting.done()
            if connects():
                longest, last = max(longest, time.monotonic() - last), time.monotonic()
                if is_over:
                    acting.result()
                    return longest
            time.sleep(0.01)
    raise Fault("the virtual IP has been silent for a minute")
