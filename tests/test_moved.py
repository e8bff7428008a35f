"""Old import paths give the same objects as the present ones, in every form, and the package does not use them."""

import ast
import pickle
import subprocess
import sys
from importlib import import_module

import pytest

from p2pledger._moved import MODULES, NAMES
from p2pledger.primitives.chain.blocks import Block
from tests.test_layers import PACKAGE, imports, modules


@pytest.mark.parametrize("old", sorted(MODULES))
def test_a_module_that_moved_is_the_module_itself(old: str) -> None:
    assert import_module(old) is import_module(MODULES[old])


@pytest.mark.parametrize(("module", "name"), [(module, name) for module in sorted(NAMES) for name in NAMES[module]])
def test_a_name_that_moved_is_the_thing_itself(module: str, name: str) -> None:
    home, _, now_called = NAMES[module][name].partition(":")
    assert getattr(import_module(module), name) is getattr(import_module(home), now_called)


def test_an_old_path_works_first() -> None:
    """Nothing else has to be loaded before it. One stands for all: files import each other in no circles."""
    subprocess.run([sys.executable, "-c", f"import {min(MODULES)}"], check=True)


@pytest.mark.slow
def test_an_old_path_works_as_an_attribute_of_its_package() -> None:
    """A program could import one module and use another that came with it. Only present paths are imported here."""
    script = (
        "import importlib, operator, p2pledger\n"
        "from p2pledger._moved import MODULES\n"
        "homes = {old: importlib.import_module(new) for old, new in MODULES.items()}\n"
        "for old, home in homes.items():\n"
        "    assert operator.attrgetter(old.removeprefix('p2pledger.'))(p2pledger) is home, old"
    )
    subprocess.run([sys.executable, "-c", script], check=True)


def test_from_imports_and_pickles_find_old_paths() -> None:
    script = "from p2pledger.primitives import blocks\nfrom p2pledger.primitives.blocks import Block\n"
    subprocess.run([sys.executable, "-c", f"{script}assert blocks.Block is Block"], check=True)
    assert pickle.loads(b"cp2pledger.primitives.blocks\nBlock\n.") is Block


def test_no_new_module_takes_an_old_path() -> None:
    paths = [PACKAGE.parent.joinpath(*old.split(".")) for old in MODULES]
    assert [path for path in paths if path.with_suffix(".py").exists() or (path / "__init__.py").exists()] == []


@pytest.mark.slow
def test_the_package_itself_uses_the_new_paths() -> None:
    used = []
    for path in modules(PACKAGE):
        tree = ast.parse(path.read_text(encoding="utf-8"))
        used += [f"{path}:{found.line}: {found.module}" for found in imports(tree, PACKAGE) if found.module in MODULES]
    assert not used, "\n" + "\n".join(used)


def test_what_never_was_there_is_missed_as_before() -> None:
    with pytest.raises(ModuleNotFoundError):
        import_module("p2pledger.ledger.market.bazaar")
