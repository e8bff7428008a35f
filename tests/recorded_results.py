"""A pytest plugin that compares the blocks of each quick test with a recorded digest, as stellar-core's tests do.

A test asserts the few values that it is about. The digest covers everything else that its blocks decide: each state
root, receipt and refusing rule, the cost of the scheduled tasks, and the number of entries in the block's report.
It shows that a result has changed, and not that it is right.

A folder takes part if it has a file ``results.txt``. Each line names a test function, and has a digest for each case.
"""

import hashlib
import inspect
import os
import re
import sys
from collections import defaultdict
from functools import cache
from pathlib import Path

import pytest

from tests.sizes import FULL_SIZE

FILE_NAME = "results.txt"
_PROPERTY = "recorded_result"

_blocks: list[tuple] | None = None
"""The results of the running test's blocks, if they are to be compared."""


def note_block(outcome):
    if _blocks is not None and shared_frame() is None:
        due = outcome.due
        entries = len(due.told) + sum(map(len, outcome.told.values()))
        _blocks.append((outcome.roots, sorted(outcome.rules.items()), due.cost, due.swept.cost, entries))


def shared_frame():
    """Return the innermost running call of a cached function, or import of a module of the tests. None if neither.

    Such code runs only for the first test that needs it, so its blocks belong to no test.
    """
    frame = sys._getframe()
    while frame := frame.f_back:
        name, module = frame.f_code.co_name, frame.f_globals
        is_import = name == "<module>" and module.get("__name__", "").startswith("tests.")
        if is_import or hasattr(module.get(name), "cache_info"):
            return frame
    return None


def _read(path):
    lines = map(str.split, path.read_text(encoding="utf-8").splitlines())
    return {function: set(digests) for function, *digests in lines}


@cache
def _recorded_in(folder):
    path = folder / FILE_NAME
    return _read(path) if path.exists() else None


def _is_compared(item):
    """Asynchronous tests sign with random salts, and the examples of Hypothesis change with its version."""
    if FULL_SIZE or os.environ.get("P2PLEDGER_IGNORE_RESULTS") or _recorded_in(item.path.parent) is None:
        return False
    marks = {mark.name for mark in item.iter_markers()}
    is_random = inspect.iscoroutinefunction(item.function) or "hypothesis" in marks
    return not is_random and marks.isdisjoint(("slow", "unrecorded"))


def _may_omit_cases(config):
    is_filtered = any(config.getoption(name, None) for name in ("keyword", "deselect", "lf", "stepwise"))
    return is_filtered or any(argument.endswith("]") for argument in config.args)


def _defined_functions(folder):
    return {
        f"{path.name}::{name}"
        for path in folder.glob("test_*.py")
        for name in re.findall(r"def (test_\w+)", path.read_text(encoding="utf-8"))
    }


class RecordedResults:
    def __init__(self, config):
        self._config = config
        self._found = defaultdict(lambda: defaultdict(set))
        """Folder -> test function -> digests, collected for ``--rewrite``."""

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_runtest_call(self, item):
        global _blocks
        _blocks = blocks = [] if _is_compared(item) else None
        try:
            result = yield
        finally:
            _blocks = None
        if blocks:
            self._compare(item, blocks)
        return result

    def _compare(self, item, blocks):
        function = f"{item.path.name}::{item.originalname}"
        digest = hashlib.sha256(repr((item.name, blocks)).encode()).hexdigest()[:6]
        if self._config.option.rewrite:
            if item.name != item.originalname and _may_omit_cases(self._config):
                pytest.fail(
                    f"--rewrite replaces all cases of a test, so select it whole: {item.nodeid.partition('[')[0]}",
                    pytrace=False,
                )
            item.user_properties.append((_PROPERTY, (str(item.path.parent), function, digest)))
        elif digest not in _recorded_in(item.path.parent).get(function, ()):
            pytest.fail(
                f"The assertions hold, but {FILE_NAME} does not have this result of the test's blocks.\n"
                f"If the test is new, or the change is intended: pytest --rewrite {item.nodeid.partition('::')[0]}",
                pytrace=False,
            )

    def pytest_runtest_logreport(self, report):
        """Under xdist the reports reach the controlling process, which alone writes the files."""
        if found := dict(report.user_properties).get(_PROPERTY):
            folder, function, digest = found
            self._found[Path(folder)][function].add(digest)

    def pytest_sessionfinish(self):
        if hasattr(self._config, "workerinput"):
            return
        for folder, found in self._found.items():
            results = _read(folder / FILE_NAME) | found
            kept = sorted(results.keys() & _defined_functions(folder))
            lines = (" ".join([function, *sorted(results[function])]) + "\n" for function in kept)
            (folder / FILE_NAME).write_text("".join(lines), encoding="utf-8")
