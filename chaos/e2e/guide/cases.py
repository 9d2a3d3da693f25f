"""A list of named tests, each of which begins on empty machines."""

import sys
import time
from collections.abc import Callable

from machines import BED, BROKEN, Fault, Machine, say


class Cases:
    def __init__(self) -> None:
        self._cases: dict[str, Callable[[], None]] = {}

    def add(self, function: Callable[[], None]) -> Callable[[], None]:
        self._cases[function.__name__.replace("_", "-")] = function
        return function

    def run(self, machines: list[Machine], names: list[str]) -> int:
        """Runs the named cases, or all, and returns the exit status."""
        if unknown := [name for name in names if name not in self._cases]:
            sys.exit(f"there is no case {unknown[0]}; name some of: {' '.join(self._cases)}")
        failed = []
        for number, name in enumerate(names or self._cases):
            say(name)
            for machine in machines:
                if number == 0:
                    machine.add()
                else:
                    (BED / "machines" / machine.name / "address").write_text(machine.address + "\n")
                    machine.wipe()
            BROKEN.clear()
            try:
                self._cases[name]()
            except (Fault, OSError) as fault:
                say(f"FAILED at {time.strftime('%T')}: {fault}")
                BROKEN.append(str(fault))
            if BROKEN:
                failed.append(name)
        say(f"FAILED: {' '.join(failed)}" if failed else f"all {len(names or self._cases)} cases have passed")
        return 1 if failed else 0
