"""Reads the output of a Go test, and compares it with exceptions.toml. Starts nothing."""
import re
import tomllib
from dataclasses import dataclass

PASS, FAIL, SKIP = "pass", "fail", "skip"
# Only in exceptions.toml and results.tsv: the test asserts a speed, so it passes on some machines.
VARIES = "varies"
# The time that a test gets, unless its exception names another.
SECONDS_MAX = 300
# With -test.v=test2json, Go begins its own lines with this character.
EVENT = re.compile(r"^\x16(?:=== (RUN) +|--- (PASS|FAIL|SKIP): )(\S+)", re.MULTILINE)
# What the robustness tests print when a history is wrong.
VIOLATION = re.compile(r"Linearization illegal|(Watch|Serializable) validation failed|hash mismatch")


@dataclass(frozen=True)
class Listed:
    """A test or subtest that does not pass, with all subtests below it."""
    name: str
    result: str
    # A regular expression that the test's output must have: it ties the failure to its reason.
    output: str
    seconds: int

    def covers(self, name: str) -> bool:
        return f"{name}/".startswith(f"{self.name}/")

    def explains(self, name: str, result: str) -> bool:
        return self.covers(name) and result == (FAIL if self.result == VARIES else self.result)


def exceptions(text: str) -> list[Listed]:
    groups = tomllib.loads(text)["exception"]
    for group in groups:
        if not group.get("reason"):
            raise ValueError(f"{group['tests']} need a reason")
    return [Listed(name, group.get("result", FAIL), group["output"], group.get("seconds", SECONDS_MAX))
            for group in groups for name in group["tests"]]


def results(test: str, output: str, status: int) -> dict[str, str]:
    """The results of `suite/Test` and its subtests. What did not finish has failed."""
    suite = test.split("/")[0]
    found = {test: FAIL}
    for _, result, name in EVENT.findall(output):
        found[f"{suite}/{name}"] = result.lower() or FAIL
    leaves = [result for name, result in found.items() if not any(other.startswith(f"{name}/") for other in found)]
    # Go lets a test pass whose subtests have all skipped.
    if found[test] == PASS and PASS not in leaves:
        found[test] = SKIP
    # Such as for a goroutine that is left over.
    if status != 0:
        found[test] = FAIL
    return found


def surprises(found: dict[str, str], output: str, listed: list[Listed]) -> list[str]:
    """How the results of one test differ from what is `listed` for it."""
    def is_inherited(name: str) -> bool:
        return any(other.startswith(f"{name}/") and result == found[name] for other, result in found.items())

    causes = {name: result for name, result in found.items() if result != PASS and not is_inherited(name)}
    said = [f"{name}: {result}, and is not listed" for name, result in causes.items()
            if not any(entry.explains(name, result) for entry in listed)]
    for entry in listed:
        if entry.name not in found:
            said.append(f"{entry.name}: is listed, and did not run")
        elif not any(entry.explains(name, result) for name, result in causes.items()):
            if entry.result != VARIES:
                said.append(f"{entry.name}: {found[entry.name]}, and is listed as {entry.result}")
        elif not re.search(entry.output, output):
            said.append(f"{entry.name}: {entry.result}, but its output lacks {entry.output!r}")
    return said
