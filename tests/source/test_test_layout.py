"""Checks where tests and their support code are (CONTRIBUTING.md)."""

import ast
import re

import pytest

from tests.source.modules import PACKAGE, REPOSITORY, imports

TESTS = REPOSITORY / "tests"
RECORDER = TESTS / "released/recorder"
"""Runs with the test files of a release, which cannot change."""


def imported_test_files(source: str) -> list[str]:
    if not re.search(r"test_", source.replace("def test_", "")):  # Parsing every file would take seconds.
        return []
    return [each.module for each in imports(ast.parse(source), TESTS) if re.match(r"tests\b.*\.test_", each.module)]


@pytest.mark.slow
def test_nothing_imports_a_test_file():
    found = [
        f"{path.relative_to(REPOSITORY)} imports {module}"
        for folder in ("tests", "benchmarks", "scripts")
        for path in (REPOSITORY / folder).rglob("*.py")
        if not path.is_relative_to(RECORDER)
        for module in imported_test_files(path.read_text(encoding="utf-8"))
    ]
    assert found == [], "move the shared code to a support module that is named after its subject"


@pytest.mark.parametrize(
    "source",
    [
        "import tests.source.test_layers",
        "from tests.source import modules, test_layers as layers",
        "def test_late():\n    from tests.source.test_layers import LAYERS",
    ],
)
def test_each_form_of_import_is_detected(source):
    assert imported_test_files(source) == ["tests.source.test_layers"]


def test_each_market_feature_has_a_test_folder():
    features = {path.parent.name for path in PACKAGE.glob("market/features/*/feature.py")}
    assert {path.parent.name for path in TESTS.glob("market/features/*/test_*.py")} == features
