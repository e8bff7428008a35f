"""The engine stands without the market. Each test has a fresh interpreter, so that it sees what is loaded."""

import subprocess
import sys

import pytest

from tests.forking import REPOSITORY


def output_of(*arguments):
    command = [sys.executable, *arguments]
    return subprocess.run(command, cwd=REPOSITORY, stdout=subprocess.PIPE, text=True, check=True, timeout=150).stdout


@pytest.mark.slow
@pytest.mark.usefixtures("retired_rules_everywhere")  # The small node runs the first rules version.
def test_four_nodes_replicate_another_application_and_never_load_the_market(tmp_path):
    lines = output_of("-m", "tests.engine.counter", tmp_path).splitlines()
    assert lines == ["unknown_query", "3 3 3 3 ", "unknown_query", "6 6 6 6 ", "[]"]


@pytest.mark.slow
def test_no_module_of_the_engine_loads_the_market_or_a_client():
    script = """
import importlib, pkgutil, sys, p2pledger.engine as engine
for found in pkgutil.walk_packages(engine.__path__, "p2pledger.engine."):
    importlib.import_module(found.name)
print(*[name for name in sys.modules if name.startswith("p2pledger.")])
"""
    loaded = output_of("-c", script).split()
    assert "p2pledger.engine.server.serve" in loaded
    below = {"_core", "_reference", "core", "primitives", "engine"}
    assert [name for name in loaded if name.split(".")[1] not in below or ".market" in name] == []
