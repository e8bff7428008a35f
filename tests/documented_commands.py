"""Finds and runs the commands of a page of the manual."""

import os
import re
import shlex
import signal
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

from tests.forking import command_folder

REPOSITORY = Path(__file__).resolve().parent.parent
DOCUMENTS = sorted([*REPOSITORY.glob("*.md"), *REPOSITORY.glob("docs/**/*.md")])
RUN_ELSEWHERE = {
    "settlement-day.md": "tests/cli/test_settlement_day.py",
    "brokers-and-customers.md": "tests/services/web/browser/test_customers.py",
}
"""Pages whose own test also checks their results."""
TIME_LIMIT_S = 600
MARKED_BLOCK = re.compile(r"^<!-- runnable -->\n+```(\w+)\n(.*?)^```$", re.MULTILINE | re.DOTALL)


@dataclass(frozen=True, slots=True)
class Command:
    """A piece of shell script and the line of the document where it begins."""

    line: int
    script: str


def commands(document: str) -> list[Command]:
    """What the marked blocks of a document ask to be run. ValueError for an unknown language."""
    found: list[Command] = []
    for block in MARKED_BLOCK.finditer(document):
        language, text = block.groups()
        line = document.count("\n", 0, block.start(2)) + 1
        if language == "console":
            # A command, with the lines by which a backslash continues it.
            for match in re.finditer(r"^\$ ((?:.*\\\n)*.*)$", text, re.MULTILINE):
                found.append(Command(line + text.count("\n", 0, match.start()), match.group(1)))
        elif language in ("sh", "bash"):
            found.append(Command(line, text))
        elif language == "python":
            found.append(Command(line, f"python -c {shlex.quote(text)}"))
        else:
            raise ValueError(f"line {line}: no way to run a block of {language!r}")
    return found


def run_all(found: list[Command], folder: Path) -> tuple[int, str]:
    """Runs the commands in one bash; the exit status, and all output with the line of a failure."""
    script = ["trap 'echo \"failed: line $line\"' ERR"]
    for command in found:
        script += [f"line={command.line}", command.script]
    environment = {
        **os.environ,
        "HOME": str(folder),
        "PATH": os.pathsep.join(map(str, (command_folder(), Path(sys.executable).parent, os.environ["PATH"]))),
        "NO_COLOR": "1",
    }
    process = subprocess.Popen(
        ["bash", "-euo", "pipefail", "-c", "\n".join(script)],
        cwd=folder,
        env=environment,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        start_new_session=True,
    )
    try:
        output, _ = process.communicate(timeout=TIME_LIMIT_S)
        return process.returncode, output
    except subprocess.TimeoutExpired:
        os.killpg(process.pid, signal.SIGKILL)
        output, _ = process.communicate()
        return -signal.SIGKILL, f"{output}\nstopped after {TIME_LIMIT_S} s"
