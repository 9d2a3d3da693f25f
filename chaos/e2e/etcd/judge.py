"""Runs each of etcd's tests in namespaces of its own, and compares with results.tsv and exceptions.toml."""
import argparse
import os
import re
import subprocess
import sys
import tempfile
import unittest
from collections import Counter
from concurrent.futures import ThreadPoolExecutor, as_completed
from pathlib import Path

import verdict

HERE = Path(__file__).resolve().parent
OFFLINE = HERE.parents[2] / "sim-tests/xtask/scripts/offline"
RESULTS = HERE / "results.tsv"
# The slowest first.
SUITES = ["robustness", "common", "e2e"]
# After its own time limit, a test gets this long to print where it was.
GRACE_SECONDS = 10


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    for flag, meaning in [("--suites", "the directory of the compiled suites"), ("--fixtures", "their certificates"),
                          ("--sample", "etcd.conf.yml.sample"), ("--directory", "has bin/etcd, and gets the logs")]:
        parser.add_argument(flag, type=lambda path: Path(path).resolve(), required=True, help=meaning)
    parser.add_argument("--focus", default="", help="a regular expression that selects among the names suite/Test")
    parser.add_argument("--procs", type=int, default=4, help="tests that run at one time")
    parser.add_argument("--accept", action="store_true", help="writes the results without surprises to results.tsv")
    return parser.parse_args()


def tests_of(suites: Path) -> list[str]:
    return [f"{suite}/{name}" for suite in SUITES
            for name in subprocess.check_output([suites / suite, "-test.list", "^Test"], text=True).split()]


def run(test: str, seconds: int, log: Path, given: argparse.Namespace) -> int:
    """Runs a test in the layout of etcd's repository. Its namespace of processes ends what it leaves behind."""
    suite, name = test.split("/")
    with tempfile.TemporaryDirectory() as temporary, log.open("w") as output:
        root = Path(temporary)
        (root / "tests" / suite).mkdir(parents=True)
        (root / "tests/fixtures").symlink_to(given.fixtures)
        (root / "bin").symlink_to(given.directory / "bin")
        (root / given.sample.name).symlink_to(given.sample)
        command = [str(OFFLINE), "unshare", "--pid", "--kill-child", "--mount-proc", "timeout", "--signal=KILL",
                   str(seconds + GRACE_SECONDS), str(given.suites / suite), "-test.v=test2json", f"-test.run=^{name}$",
                   f"-test.timeout={seconds}s"]
        variables = {"PATH": os.environ["PATH"], "HOME": temporary, "TMPDIR": temporary, "RESULTS_DIR": temporary}
        # As for etcd's pull requests: `common` runs on one member without TLS, and on three with it.
        variables["E2E_TEST_MINIMAL"] = "true"
        # At the usual cost, an unoptimised build hashes passwords for longer than some tests wait.
        variables["ETCD_BCRYPT_COST"] = "4"
        return subprocess.call(command, cwd=root / "tests" / suite, env=variables, stdin=subprocess.DEVNULL,
                               stdout=output, stderr=output)


def judge(test: str, exceptions: list[verdict.Listed], given: argparse.Namespace) -> tuple[str, list[str], bool]:
    """The result, the surprises, and whether the test was repeated: many give a cluster only a few seconds."""
    listed = [entry for entry in exceptions if f"{entry.name}/".startswith(f"{test}/")]
    seconds = min((entry.seconds for entry in listed), default=verdict.SECONDS_MAX)
    logs = [given.directory / f"{test.replace('/', '-')}{suffix}.log" for suffix in ["", ".again"]]
    logs[1].unlink(missing_ok=True)
    for log in logs:
        status = run(test, seconds, log, given)
        output = log.read_text(errors="replace")
        found = verdict.results(test, output, status)
        surprises = verdict.surprises(found, output, listed)
        # A violation of consistency counts even if it does not happen again.
        if not surprises or verdict.VIOLATION.search(output):
            break
    varies = any(entry.result == verdict.VARIES for entry in listed)
    return verdict.VARIES if varies else found[test], surprises, log == logs[1]


def main() -> int:
    given = arguments()
    if not unittest.main("test_verdict", argv=sys.argv[:1], exit=False, verbosity=0).result.wasSuccessful():
        return 1
    tests = tests_of(given.suites)
    exceptions = verdict.exceptions((HERE / "exceptions.toml").read_text())
    recorded = dict(line.split("\t") for line in RESULTS.read_text().splitlines())
    if given.accept:
        recorded = {test: result for test, result in recorded.items() if test in tests}
    named = {"/".join(entry.name.split("/")[:2]) for entry in exceptions} | set(recorded)
    problems = [f"{test}: is listed or recorded, and does not exist" for test in sorted(named - set(tests))]
    chosen = [test for test in tests if re.search(given.focus, test)]
    if not chosen:
        problems.append(f"no test matches {given.focus!r}")
    counts: dict[str, Counter[str]] = {suite: Counter() for suite in SUITES}
    with ThreadPoolExecutor(given.procs) as pool:
        running = {pool.submit(judge, test, exceptions, given): test for test in chosen}
        try:
            for number, future in enumerate(as_completed(running), 1):
                test, (result, surprises, is_repeated) = running[future], future.result()
                if not surprises and given.accept:
                    recorded[test] = result
                if not surprises and recorded.get(test) != result:
                    surprises = [f"{test}: {result}, recorded is {recorded.get(test)}; ACCEPT=1 records it"]
                counts[test.split("/")[0]][result] += 1
                problems += surprises
                notes = " (second run)" * is_repeated + " UNEXPECTED" * bool(surprises)
                print(f"{number}/{len(chosen)} {result} {test}{notes}", flush=True)
        finally:
            pool.shutdown(cancel_futures=True)
    if given.accept:
        RESULTS.write_text("".join(f"{test}\t{result}\n" for test, result in sorted(recorded.items())))
    for suite, count in counts.items():
        print(f"{suite}:", ", ".join(f"{number} {result}" for result, number in count.most_common()) or "none")
    print(*problems, f"FAILED; the logs are in {given.directory}" if problems else "all is as recorded", sep="\n")
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
