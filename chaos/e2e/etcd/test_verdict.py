"""judge.py runs these first: a verdict that cannot fail proves nothing."""
import unittest

from verdict import FAIL, SKIP, VARIES, Listed, results, surprises


def judged(events: list[str], status: int, *listed: tuple[str, str]) -> list[str]:
    output = "".join(f"\x16{event}\n" for event in events) + "the cause\n"
    entries = [Listed(f"s/{name}", result, "cause", 1) for name, result in listed]
    return surprises(results("s/T", output, status), output, entries)


class Verdict(unittest.TestCase):
    def test_what_passes_or_is_listed_is_no_surprise(self) -> None:
        self.assertEqual(judged(["--- PASS: T"], 0), [])
        events = ["--- FAIL: T/a/b", "--- FAIL: T/a", "--- SKIP: T/c", "--- PASS: T/d", "--- FAIL: T"]
        self.assertEqual(judged(events, 1, ("T/a", FAIL), ("T/c", SKIP)), [])
        self.assertEqual(judged(["--- PASS: T"], 0, ("T", VARIES)) + judged(["--- FAIL: T"], 1, ("T", VARIES)), [])

    def test_what_is_not_listed_is_a_surprise(self) -> None:
        self.assertEqual(judged(["--- FAIL: T/a", "--- FAIL: T/ab", "--- FAIL: T"], 1, ("T/a", FAIL)),
                         ["s/T/ab: fail, and is not listed"])
        self.assertEqual(judged(["--- SKIP: T/a", "--- PASS: T"], 0), ["s/T/a: skip, and is not listed"])
        self.assertEqual(judged(["=== RUN   T", "=== RUN   T/a"], 2), ["s/T/a: fail, and is not listed"])
        self.assertEqual(judged(["--- PASS: T"], 1), ["s/T: fail, and is not listed"])
        self.assertEqual(judged([], 0), ["s/T: fail, and is not listed"])

    def test_a_test_that_checked_nothing_has_not_passed(self) -> None:
        self.assertEqual(results("s/T", "\x16--- SKIP: T/a\n\x16--- PASS: T\n", 0)["s/T"], SKIP)

    def test_an_entry_that_no_longer_holds_is_a_surprise(self) -> None:
        self.assertEqual(judged(["--- PASS: T"], 0, ("T", FAIL)), ["s/T: pass, and is listed as fail"])
        self.assertEqual(judged(["--- PASS: T"], 0, ("T/a", FAIL)), ["s/T/a: is listed, and did not run"])
        self.assertEqual(surprises({"s/T": FAIL}, "a crash", [Listed("s/T", FAIL, "cause", 1)]),
                         ["s/T: fail, but its output lacks 'cause'"])
