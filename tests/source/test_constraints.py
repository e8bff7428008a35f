"""constraints.txt pins every requirement of pyproject.toml within its range, for each supported Python and system."""

import re
import tomllib
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

REPOSITORY = Path(__file__).resolve().parents[2]
PYPROJECT = tomllib.loads((REPOSITORY / "pyproject.toml").read_text(encoding="utf-8"))
PROJECT = PYPROJECT["project"]
PYTHONS = re.findall(r"Python :: (3\.\d+)", "\n".join(PROJECT["classifiers"]))
LOCK = (REPOSITORY / "constraints.txt").read_text(encoding="utf-8")
PINS = [pin for line in LOCK.splitlines() if (pin := line.partition("#")[0].strip())]
DECLARED = [
    *PYPROJECT["build-system"]["requires"],
    *PROJECT["dependencies"],
    *(
        line
        for extra in PROJECT["optional-dependencies"].values()
        for line in extra
        if not line.startswith("p2pledger")
    ),
    *(line for group in PYPROJECT["dependency-groups"].values() for line in group),
]


def select(lines, environment):
    """Return the name and the specifier of each requirement that applies."""
    found = [each for each in map(Requirement, lines) if not each.marker or each.marker.evaluate(environment)]
    return [(canonicalize_name(each.name), each.specifier) for each in found]


def test_the_lock_has_only_exact_versions_and_names_no_index():
    assert [pin for pin in PINS if not re.fullmatch(r"[\w.-]+==[\w.]+( ; .+)?", pin)] == []
    assert "://" not in LOCK


@pytest.mark.parametrize(("system", "machine"), [("linux", "x86_64"), ("darwin", "x86_64"), ("darwin", "arm64")])
@pytest.mark.parametrize("python", PYTHONS)
def test_the_lock_satisfies_every_declared_requirement(python, system, machine):
    environment = {
        "python_version": python,
        "python_full_version": f"{python}.0",
        "sys_platform": system,
        "platform_machine": machine,
    }
    pins = select(PINS, environment)
    versions = {name: pin.version for name, [pin] in pins}
    assert len(versions) == len(pins), "a package is pinned twice"
    declared = select(DECLARED, environment)
    unmet = [f"{name}{wanted}" for name, wanted in declared if name not in versions or versions[name] not in wanted]
    assert unmet == [], "run make lock LOCK_ARGS="
