"""Finds the upgrade step of a break in the changelog or on the upgrade page."""

import re
from fnmatch import fnmatchcase

from tests.released.history import REPOSITORY
from tests.released.surface.breaks import Break

_COMMON_WORDS = {"p2pledger", "api", "generated", "operations", "operation", "get", "post", "v1", "set", "1"}


def upgrade_steps(version: str) -> list[str]:
    """Return each table row, list item and paragraph that is written for users of this release."""
    changes = (REPOSITORY / "CHANGELOG.md").read_text("utf-8").partition(f"\n## {version}\n")[0]
    page = (REPOSITORY / "docs/operating/upgrading.md").read_text("utf-8")
    section = page.partition(f"\n## From {version}\n")[2].partition("\n## ")[0]
    return re.split(r"\n(?=\n|\| |- |\d+\. )", f"{changes}\n\n{section}")


def has_step(found: Break, steps: list[str]) -> bool:
    """Return whether one step has the break's name as code, and any word of its owner.

    A name without an owner must be the whole code, apart from a module and arguments. A second spelling whose successor
    still works may be matched by a pattern, such as ``--*-ms``.
    """
    name = "[-_]".join(map(re.escape, re.split("[-_]", found.name.lstrip("-"))))
    owners = set(re.findall(r"[a-z0-9]+", found.owner.lower())) - _COMMON_WORDS
    pattern = re.compile(rf"(?<![\w-])(?:--)?{name}(?![\w-])" if owners else rf"(?:^|\.){name}(?:$|[(=]| --)")
    for step in steps:
        code = re.findall(r"`([^`]+)`", step)
        if found.successor:
            if any(fnmatchcase(found.name, each) for each in code):
                return True
        elif any(map(pattern.search, code)) and any(owner in step.lower() for owner in owners or [""]):
            return True
    return False
