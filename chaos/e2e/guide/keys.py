"""Where the machines' keys lie, and who accepts them."""

import base64
import re
from functools import partial

from api import STORE_PORT, Api
from machines import PKI, Machine, demand, eventually, expect

# The first line of a key is mostly the name of its algorithm.
PRIVATE_KEY = re.compile(r"BEGIN [A-Z ]*PRIVATE KEY-----\s+\S+\s+([^-\s]+)")
# What all masters share: the keys of the authorities and of tokens.
SHARED = re.compile(r"(^|-)(ca|sa)\.key$")


def private_keys(machine: Machine) -> dict[str, str]:
    """The file of each private key in /etc/keelstone, by the second line of the key."""
    found: dict[str, str] = {}
    for path in machine.path("/etc/keelstone").rglob("*"):
        text = path.read_text(errors="replace") if path.is_file() else ""
        for embedded in re.findall(r'key-data"?: *"?([A-Za-z0-9+/=]+)', text):
            text += base64.b64decode(embedded).decode()
        found |= {line: path.name for line in PRIVATE_KEY.findall(text)}
    return found


def check_keys_stay(masters: list[Machine], workers: list[Machine]) -> None:
    keys = {machine: private_keys(machine) for machine in masters + workers}
    for owner, own in keys.items():
        demand(any(not SHARED.search(file) for file in own.values()), f"{owner} has a key of its own")
        for other in keys.keys() - {owner}:
            secret = [key for key, file in own.items() if other in workers or not SHARED.search(file)]
            expect(not keys[other].keys() & secret, f"{other} has no key of {owner}")
            # Nor in the store or its backup.
            patterns = " ".join(f"-e '{key}'" for key in secret)
            found = other.run(f"grep -rlsF --devices=skip {patterns} /var/lib/keelstone /var/log")
            expect(not found.out, f"no key of {owner} is on {other}, in {found.out}")


class Identities:
    """Copies of a machine's certificates and keys, as one who has its disk would have them."""

    def __init__(self, machine: Machine, masters: list[Machine]) -> None:
        self.machine = machine
        if machine in masters:
            store = "".join(machine.path(f"{PKI}/store-client.{end}").read_text() for end in ("crt", "key"))
            self.all = {"admin.kubeconfig": Api.of_admin(machine).identity, "store-client": store}
        else:
            self.all = {path.name: path.read_text() for path in machine.path("/etc/keelstone/node-pki").glob("*.pem")}
        demand(self.all, f"{machine} has certificates")
        for name in self.all:
            expect(not self._is_refused(name, masters[0]), f"{name} of {machine} is accepted")

    def _is_refused(self, name: str, master: Machine) -> bool:
        if name == "store-client":
            store = Api(master.path(f"{PKI}/store-ca.crt").read_text(), self.all[name], port=STORE_PORT)
            return store.is_refused(master.address)
        return Api(Api.of_admin(master).authorities, self.all[name]).is_refused(master.address)

    def check_refused(self, masters: list[Machine]) -> None:
        for master in masters:
            for name in self.all:
                eventually(f"{master} refuses {name} of {self.machine}", partial(self._is_refused, name, master), 10)
