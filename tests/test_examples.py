"""The programs in examples/ run, have types, stay short and use only public names.

``test_build.py`` runs them from an installed wheel too.
"""

import ast
import os
import subprocess
import sys
from importlib import import_module

import pytest

from tests.example_programs import EXAMPLES, REPOSITORY, assert_runs

MAX_LINES = {"chat.py": 30, "validation_benchmark.py": 30, "key_value_store.py": 60, "latency_by_block_size.py": 20}
MAX_LINES["tickets.py"] = 90  # It has every kind of method, for the tutorial.
each_example = pytest.mark.parametrize("example", EXAMPLES, ids=lambda path: path.name)


@pytest.mark.slow
@each_example
def test_example_runs(example, tmp_path):
    assert_runs(sys.executable, example, tmp_path / "folder", os.environ)


@pytest.mark.slow
def test_examples_pass_strict_type_checks():
    """The project's own settings let it use the cache of ``make lint``."""
    command = [sys.executable, "-m", "mypy", "--strict", *EXAMPLES, *REPOSITORY.glob("examples/*/*.py")]
    done = subprocess.run(command, cwd=REPOSITORY, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr


def test_the_examples_with_a_limit_exist():
    assert MAX_LINES.keys() <= {example.name for example in EXAMPLES}


@each_example
def test_example_is_short(example):
    assert len(example.read_text("utf-8").splitlines()) <= MAX_LINES.get(example.name, 60)


@each_example
def test_example_imports_only_public_names(example):
    for node in ast.walk(ast.parse(example.read_text("utf-8"))):
        if isinstance(node, ast.ImportFrom) and node.module.partition(".")[0] == "p2pledger":
            exported = getattr(import_module(node.module), "__all__", ())
            for alias in node.names:
                assert alias.name in exported or import_module(f"{node.module}.{alias.name}").__all__
