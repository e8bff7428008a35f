"""The plugin that compares each test's blocks with ``results.txt``, and rewrites that file."""

import os
import subprocess
import sys

import pytest

from tests.changed import REPOSITORY

CONFTEST = """
from tests.recorded_results import RecordedResults

def pytest_addoption(parser):
    parser.addoption("--rewrite", action="store_true")

def pytest_configure(config):
    config.pluginmanager.register(RecordedResults(config))
"""
TESTS = """
from types import SimpleNamespace
import pytest
from tests.recorded_results import note_block

@pytest.mark.parametrize("case", [1, 2])
def test_rule(case):
    due = SimpleNamespace(told=[], cost=COST, swept=SimpleNamespace(cost=0))
    note_block(SimpleNamespace(roots=case, rules={}, due=due, told={}))
"""


def run_in(folder, cost, *arguments):
    (folder / "conftest.py").write_text(CONFTEST)
    (folder / "test_rules.py").write_text(TESTS.replace("COST", str(cost)))
    environment = {**os.environ, "PYTHONPATH": str(REPOSITORY), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    environment.pop("P2PLEDGER_FULL_SIZE", None)
    command = [sys.executable, "-B", "-m", "pytest", *arguments]
    return subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True).stdout


@pytest.mark.slow
def test_a_changed_result_fails_until_all_its_cases_are_recorded(tmp_path):
    (results := tmp_path / "results.txt").touch()
    assert "2 passed" in run_in(tmp_path, 1, "--rewrite")
    recorded = results.read_text()
    assert "results.txt does not have this result" in run_in(tmp_path, 2)

    for selection in (["test_rules.py::test_rule[1]"], ["-k", "1"]):
        assert "select it whole: test_rules.py::test_rule\n" in run_in(tmp_path, 2, "--rewrite", *selection)
        assert results.read_text() == recorded

    assert "2 passed" in run_in(tmp_path, 2, "--rewrite", "test_rules.py::test_rule")
    assert "2 passed" in run_in(tmp_path, 2)
