"""The same calls take the same steps, and give the same roots, in every version of Python."""

import json
import os
import shutil
import subprocess
from pathlib import Path

import pytest

from p2pledger.primitives.chain.genesis import PYTHON_VERSION
from tests.market.features.applications import transcript

pytestmark = pytest.mark.slow
ROOT = Path(__file__).parents[4]


def run_python(python, *arguments):
    variables = os.environ | {"PYTHONPATH": str(ROOT), "P2PLEDGER_REQUIRE_CORE": "", "PYTHONHASHSEED": "random"}
    return subprocess.run([python, *arguments], capture_output=True, text=True, env=variables, timeout=170)


@pytest.fixture(scope="module")
def expected():
    return transcript.record_transcript(PYTHON_VERSION)


@pytest.mark.parametrize("version", [each for each in ("3.11", "3.12", "3.13", "3.14") if each != PYTHON_VERSION])
def test_another_python_gives_the_same_steps_and_roots(version, request):
    python = shutil.which(f"python{version}")
    if python is None or run_python(python, "-c", "import msgpack, nacl, trio").returncode:
        pytest.skip(f"needs python{version} with the package's dependencies")
    done = run_python(python, "-m", transcript.__name__, PYTHON_VERSION)
    assert done.returncode == 0, done.stderr
    assert json.loads(done.stdout) == request.getfixturevalue("expected")
