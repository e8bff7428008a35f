"""A node takes what it needs of open files, and doctor says beforehand whether it may."""

import json
import resource
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from p2pledger.engine.server.hosting.open_files import NEEDED_FILES
from tests.engine.server.small_node import COMMAND, TIMEOUT_S, genesis_of, make_directory

pytestmark = pytest.mark.slow


def limited(soft: int, hard: int) -> Callable[[], None]:
    return lambda: resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


@pytest.mark.parametrize(("hard", "expected"), [(4_096, NEEDED_FILES), (700, 700)])
def test_a_node_raises_its_limit_as_far_as_it_may(tmp_path: Path, hard: int, expected: int) -> None:
    directory = make_directory(tmp_path, genesis_of(1), 0).directory
    node = subprocess.Popen(
        [*COMMAND, str(directory), "--ready-fd", "1"], stdout=subprocess.PIPE, preexec_fn=limited(256, hard)
    )
    try:
        assert node.stdout is not None
        assert b'"port"' in node.stdout.readline()
        assert resource.prlimit(node.pid, resource.RLIMIT_NOFILE) == (expected, hard)
    finally:
        node.terminate()
        node.communicate(timeout=TIMEOUT_S)


@pytest.mark.parametrize(("hard", "fits"), [(NEEDED_FILES, True), (NEEDED_FILES - 1, False)])
def test_doctor_checks_the_file_limit_against_the_maximum_sessions(tmp_path: Path, hard: int, fits: bool) -> None:
    done = subprocess.run(
        [sys.executable, "-m", "p2pledger", "node", "doctor", "--json", "--directory", tmp_path],
        stdout=subprocess.PIPE,
        preexec_fn=limited(256, hard),
        check=False,
    )
    [check] = [check for check in json.loads(done.stdout)["checks"] if check["name"] == "open files"]
    assert check["ok"] is fits
    assert ("1,024 sessions" in check["advice"]) is not fits
