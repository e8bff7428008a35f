"""pyproject.toml declares every third-party package that is imported, even one that another dependency installs."""

import re
import sys
import tomllib
from collections.abc import Iterable
from pathlib import Path

import pytest

REPOSITORY = Path(__file__).resolve().parents[2]
PROJECT = tomllib.loads((REPOSITORY / "pyproject.toml").read_text(encoding="utf-8"))["project"]
EXTRAS = PROJECT["optional-dependencies"]
MODULE_OF = {"pynacl": "nacl", "python_pkcs11": "pkcs11", "pyyaml": "yaml"}
"""The packages whose module has another name."""
IMPORT = re.compile(
    r'^ *from (\w+)[\w.]* import |^ *import (\w+)[\w.]*(?:$|,| as |  #)|import_module\("(\w+)[\w.]*"\)', re.MULTILINE
)
"""Parsing all sources would take many seconds."""


def imported(source: str) -> set[str]:
    return {"".join(groups) for groups in IMPORT.findall(source)} - sys.stdlib_module_names


def importers(*folders: str) -> dict[str, list[str]]:
    """Return the files that import each module outside the standard library and the package."""
    found: dict[str, list[str]] = {}
    for folder in folders:
        for path in sorted((REPOSITORY / folder).rglob("*.py")):
            for module in imported(path.read_text(encoding="utf-8")) - {"p2pledger"}:
                found.setdefault(module, []).append(path.relative_to(REPOSITORY).as_posix())
    return found


def undeclared(found: dict[str, list[str]], extras: Iterable[str]) -> dict[str, list[str]]:
    requirements = [*PROJECT["dependencies"], *(each for extra in extras for each in EXTRAS[extra])]
    names = {re.match(r"[\w-]+", each)[0].lower().replace("-", "_") for each in requirements}
    declared = {MODULE_OF.get(name, name) for name in names}
    return {module: files for module, files in found.items() if module.lower() not in declared}


@pytest.mark.slow
def test_the_package_and_its_examples_import_only_declared_packages():
    assert undeclared(importers("p2pledger", "examples"), EXTRAS.keys() - {"test", "dev"}) == {
        "pytest": ["p2pledger/pytest_plugin.py", "examples/service/test_service.py"],  # Only pytest loads them.
        "pydantic_core": ["p2pledger/primitives/applications/scalars.py"],  # In a hook that only pydantic calls.
        "fastapi": ["examples/service/payments_fastapi.py"],  # The guide says to install these.
        "pydantic": ["examples/service/payments_fastapi.py"],
        "flask": ["examples/service/payments_flask.py", "examples/service/test_service.py"],
        "receipts": ["examples/service/test_service.py"],
        "swap": ["examples/ethereum/demo.py"],
        "pymerkle": ["p2pledger/lab/bench/core.py"],  # A benchmark compares with it if it is installed.
    }


@pytest.mark.slow
def test_the_tests_import_only_declared_packages():
    found = importers("tests", "scripts")
    folders = ("benchmarks", "examples/ethereum", "tests/released/recorder")
    scripts = [path for folder in folders for path in (REPOSITORY / folder).iterdir()]
    own = {"tests", "benchmarks", "scripts", *(path.stem for path in scripts)}
    assert undeclared({module: found[module] for module in found.keys() - own}, EXTRAS) == {}


def test_every_form_of_import_is_found():
    lines = [
        "import trio.abc",
        "    from rich.live import Live",
        "import h11 as http",
        "import_" + 'module("vyper.ast")',
    ]
    assert imported("\n".join([*lines, "import os", "import the file first"])) == {"trio", "rich", "h11", "vyper"}
