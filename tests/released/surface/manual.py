"""Reads from a release's user manual and examples what they promise by name."""

import re
from collections.abc import Iterator
from pathlib import Path

_CODE = re.compile(r"^```\w*\n(.*?)^```$|logger `[\w.]+`|`([^`\n]+)`", re.MULTILINE | re.DOTALL)
_IMPORT = re.compile(r"^\s*from (p2pledger[\w.]*) import (\([^)]*\)|.*)", re.MULTILINE)
_MARKET = "p2pledger.client.api.generated.operations.Operations"
"""The class with the signatures of ``ledger.market``."""


def user_pages(root: Path) -> list[Path]:
    """Return the pages for users, without those for contributors."""
    pages = [page for page in root.glob("docs/**/*.md") if page.parent.name != "internals"]
    return sorted([root / "README.md", *pages])


def read_promises(root: Path) -> dict[str, list[str]]:
    """Return the candidates that ``description.describe`` looks up in the release. It drops those that do not exist."""
    reference = sorted(root.glob("docs/reference/python/*.md"))
    examples = [path.read_text("utf-8") for path in root.glob("examples/**/*.py")]
    code = "\n".join([*examples, *(each for page in user_pages(root) if page not in reference for each in _code(page))])
    names = {name for page in reference for name in _names_in_reference(page)}
    names |= {name.replace(".", f".{style}.", 1) for name in names for style in ("sync", "aio")}
    names |= {f"{module}.{name}" for module, listed in _IMPORT.findall(code) for name in re.findall(r"\w+", listed)}
    names |= set(re.findall(r"\bp2pledger(?:\.\w+)+(?![\w./-])", code))
    by_last_part = {name.rpartition(".")[2]: name for name in sorted(names, key=lambda name: (-name.count("."), name))}
    accesses = re.findall(r"(?<![\w.])(\w+)\.([A-Za-z]\w*)", code)  # Such as sync.connect.
    names |= {f"{by_last_part[owner]}.{name}" for owner, name in accesses if owner in by_last_part}
    attributes = {each for page in reference for each in _code(page) if each.isidentifier()}
    return {
        "attributes": sorted(attributes),
        "names": sorted(names),
        "members": sorted(set(re.findall(r"(?<=[\w)\]]\.)[A-Za-z]\w*|^[a-z]\w*(?=\(\)$)", code, re.MULTILINE))),
        "scripts": sorted(set(re.findall(r"-m (p2pledger[\w.]*)", code))),
        "words": sorted({x for page in user_pages(root) for each in _code(page) for x in re.findall(r"\w+", each)}),
    }


def listed_values(root: Path) -> list[list[str]]:
    """Return ``[owner, value]`` for each reason code, exit code and operation's field in the generated reference."""
    reference = root / "docs" / "reference"
    reasons = re.findall(r"^## (\d+) (\w+)$", (reference / "reason-codes.md").read_text("utf-8"), re.MULTILINE)
    exit_codes = re.findall(r"^\| (\d+) \|", (reference / "commands.md").read_text("utf-8"), re.MULTILINE)
    values = [[f"reason code {number}", name] for number, name in reasons] + [["exit code", x] for x in exit_codes]
    for page in sorted(reference.glob("operations/*.md")):
        sections = re.findall(r"^## \d+ (\w+)$(.*?)(?=^## |\Z)", page.read_text("utf-8"), re.MULTILINE | re.DOTALL)
        for name, text in sections:
            table = text.partition("| field |")[2].partition("\n\n")[0]
            values += [[f"operation {name}", field] for field in re.findall(r"^\| `([\w.]+)` \|", table, re.MULTILINE)]
    return values


def _code(page: Path) -> list[str]:
    return [block or span for block, span in _CODE.findall(page.read_text("utf-8"))]


def _names_in_reference(page: Path) -> Iterator[str]:
    title, *headings = re.findall(r"^#+ ([\w. ]+)$", page.read_text("utf-8"), re.MULTILINE)
    module = title if title.startswith("p2pledger.") else "p2pledger"
    for heading in headings:
        yield heading.replace("market", _MARKET, 1) if heading.startswith("market.") else f"{module}.{heading}"
