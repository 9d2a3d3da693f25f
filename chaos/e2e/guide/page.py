"""The code blocks of a guide, from which its test takes every command."""

import json
import re
import subprocess
from pathlib import Path

from machines import Fault, demand

TOOL = Path(__file__).resolve().parents[1] / "tool"


class Page:
    def __init__(self, path: Path) -> None:
        self.name = path.name
        blocks = json.loads(subprocess.check_output([TOOL, "blocks", path]))
        self._blocks: list[tuple[str, str]] = [(block["language"], block["text"]) for block in blocks]
        lines = "".join(text for language, text in self._blocks if language == "sh").splitlines()
        self._commands = {re.sub(r"\s+#.*", "", line) for line in lines if line and not line.startswith("#")}
        self._taken: set[str] = set()

    def command(self, pattern: str, **values: str) -> str:
        """The one command that matches, with `values` for its words in capitals and for TIME, its example of a moment.

        In a pattern, `...` is any text.
        """
        form = re.escape(pattern).replace(re.escape("..."), ".*")
        found = [command for command in self._commands if re.fullmatch(form, command)]
        if len(found) != 1:
            raise Fault(f"{self.name} has {len(found)} commands like `{pattern}`")
        self._taken.add(found[0])
        command = re.sub(r"\d{4}-\S+Z", "TIME", found[0])
        return re.sub(r"\b[A-Z][A-Z-]+\b", lambda word: values.get(word[0].replace("-", "_"), word[0]), command)

    def file(self, language: str) -> str:
        found = [text for its_language, text in self._blocks if its_language == language]
        demand(len(found) == 1, f"{self.name} has one block of {language}")
        return found[0]

    def check_all_taken(self) -> None:
        left = sorted(self._commands - self._taken)
        demand(not left, f"the test runs every command of {self.name}; left are {left}")
