"""Runs the newest release in its own process, and compares its results with those of a walk."""

import os
import pickle
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import operation_name
from tests.released.comparison import execution
from tests.released.history import RELEASED, environment_of, program_of


class Release:
    """``files`` are the paths from which the process has loaded its package, its rules and its core."""

    def __init__(self, process):
        self._process = process
        self.files, self.rules_versions = pickle.load(process.stdout)

    def find_difference(self, stage) -> str:
        """Describe the first block of a ``LoggedStage`` whose results differ. Return "" if there is none."""
        blocks = [(block.header.encode(), block.batches) for block in stage.log]
        execution.send(self._process.stdin, (stage.genesis.encode(), blocks))
        for block, released in zip(stage.log, pickle.load(self._process.stdout), strict=True):
            if released != block.result:
                return "\n  ".join(_describe_difference(block, released))
        return ""


@contextmanager
def open_release():
    program = program_of(RELEASED[-1])
    with subprocess.Popen(
        [sys.executable, execution.__file__],
        cwd=program,
        env=os.environ | environment_of(program),
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
    ) as process:
        release = Release(process)
        assert all(Path(file).is_relative_to(program) for file in release.files), f"not the release: {release.files}"
        yield release


def _describe_difference(block, released):
    header = block.header
    yield f"height {header.height}, time {header.time_ms} ms, rules version {header.protocol_version}"
    for index, operations in enumerate(block.transactions):
        yield f"transaction {index}: {', '.join(operation_name(type(each)) for each in operations)}"
    for name, value in released.items():
        if value != block.result.get(name):
            yield f"{name}: released {_format(value)}; now {_format(block.result.get(name))}"


def _format(value):
    match value:
        case (Reason.OK, 0, ""):
            return "ok"
        case (code, operation, rule):
            return f"{Reason(code).title} at operation {operation}, rule {rule!r}"
    return value
