"""The public face: what `import p2pledger` offers exists, and costs nothing until it is touched."""

import re
import subprocess
import sys
from inspect import ismodule
from pathlib import Path

import pytest

import p2pledger
from scripts.generate.python_api import PUBLIC_MODULES

PACKAGE = Path(p2pledger.__file__).parent
# What takes time to import and must therefore wait until a name or a command needs it.
HEAVY_MODULES = [
    "trio",
    "cryptography",
    "nacl",
    "msgpack",
    "hypothesis",
    "starlette",
    "rich",
    "ssl",
]


def loaded_after(statement: str) -> list[str]:
    """Which heavy modules a fresh interpreter has loaded after a statement."""
    script = f"{statement}\nimport sys\nprint(*sorted(set({HEAVY_MODULES!r}) & set(sys.modules)))"
    done = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, check=True)
    return done.stdout.split()


@pytest.mark.parametrize("name", p2pledger.__all__)
def test_every_public_name_can_be_had(name: str) -> None:
    assert getattr(p2pledger, name) is not None


def test_only_public_modules_list_their_exports() -> None:
    listing = {
        ".".join(path.relative_to(PACKAGE.parent).with_suffix("").parts).removesuffix(".__init__")
        for path in PACKAGE.rglob("*.py")
        if re.search(r"^__all__\b", path.read_text(encoding="utf-8"), re.MULTILINE)
    }
    others = {"p2pledger", "p2pledger.aio", "p2pledger.sync", "p2pledger.core"}
    assert listing == {*PUBLIC_MODULES, *others}


@pytest.mark.slow
def test_public_modules_are_attributes_of_the_package() -> None:
    script = "import p2pledger; print(p2pledger.sync.connect.__name__, p2pledger.pfmi.__name__)"
    done = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, check=True)
    assert done.stdout.split() == ["connect", "p2pledger.oversight.pfmi"]


def test_every_name_that_the_root_imports_is_listed_or_a_module() -> None:
    names = {name for name in dir(p2pledger) if not name.startswith("_")} - {"Any", "TYPE_CHECKING", "cache"}
    assert {name for name in names if not ismodule(getattr(p2pledger, name))} <= set(p2pledger.__all__)
    assert p2pledger.__all__ == sorted(p2pledger.__all__)


def test_dir_shows_the_public_names_before_they_are_loaded() -> None:
    assert set(p2pledger.__all__) <= set(dir(p2pledger))


def test_an_unknown_name_is_an_attribute_error() -> None:
    with pytest.raises(AttributeError, match="no attribute 'Bazaar'"):
        p2pledger.Bazaar  # noqa: B018


def test_the_root_loads_nothing_heavy() -> None:
    assert loaded_after("import p2pledger") == []


def test_the_command_line_starts_without_anything_heavy() -> None:
    assert loaded_after("import p2pledger.cli") == []


def test_the_package_says_that_it_is_typed() -> None:
    assert (PACKAGE / "py.typed").exists()


@pytest.mark.slow
def test_a_command_that_asks_a_node_does_not_load_the_market() -> None:
    script = "import sys, p2pledger.client.access.remote; print(*[x for x in sys.modules if 'market.features' in x])"
    assert subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, check=True).stdout == "\n"


def test_the_documented_exceptions_are_public() -> None:
    page = (PACKAGE.parent / "docs/reference/python.md").read_text(encoding="utf-8")
    table = page.partition("| exception | meaning |")[2].partition("\n\n")[0]
    names = set(re.findall(r"`(\w+)`", table))
    assert {"InvalidInput", "TimedOut"} <= names <= set(p2pledger.__all__)
    assert all(issubclass(getattr(p2pledger, name), p2pledger.P2PLedgerError) for name in names)
