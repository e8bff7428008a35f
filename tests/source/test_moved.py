"""Old import paths give the same objects as the present ones, in every form, and the package does not use them."""

import ast
import os
import pickle
import subprocess
import sys
from importlib import import_module
from importlib.util import find_spec

import pytest

from p2pledger._compat.imports import present_path
from p2pledger._compat.moved import MODULES, NAMES
from p2pledger.primitives.chain.blocks import Block
from tests.released.surface import RELEASED_MODULES
from tests.source.modules import PACKAGE, imports, modules


def is_old(module: str) -> bool:
    return present_path(module) != module


@pytest.mark.slow
@pytest.mark.parametrize("old", sorted(MODULES))
def test_a_module_that_moved_is_the_module_itself(old: str) -> None:
    assert import_module(old) is import_module(MODULES[old])


@pytest.mark.parametrize(("module", "name"), [(module, name) for module in sorted(NAMES) for name in NAMES[module]])
def test_a_name_that_moved_is_the_thing_itself(module: str, name: str) -> None:
    home, _, now_called = NAMES[module][name].partition(":")
    assert getattr(import_module(module), name) is getattr(import_module(home), now_called)


def test_a_package_takes_its_modules_along() -> None:
    for old in sorted(filter(is_old, RELEASED_MODULES)):
        if old != "p2pledger.ledger.market.dealings":  # Its modules went to several packages.
            assert import_module(old) is sys.modules[present_path(old)]


def test_an_old_path_hides_no_module_of_its_package() -> None:
    """Importing an old path sets an attribute of its package, which is the present package."""
    for old, home in MODULES.items():
        package, _, name = old.rpartition(".")
        beside = f"{present_path(package)}.{name}"
        path = PACKAGE.parent.joinpath(*beside.split("."))
        assert beside == home or not (path.with_suffix(".py").exists() or (path / "__init__.py").exists()), old


@pytest.mark.quick_cases("bench.worker")
@pytest.mark.parametrize(
    "old",
    ["server.index.__main__", "web.__main__", "rscoin.__main__", "bench.worker", "bench.links", "data.sql_worker"],
)
def test_python_finds_the_code_of_an_old_entry_point(old: str) -> None:
    script = f"import importlib.util as u; n = 'p2pledger.{old}'; print(u.find_spec(n).loader.get_code(n).co_filename)"
    done = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, check=True)
    assert done.stdout.strip() == find_spec(present_path(f"p2pledger.{old}")).origin


@pytest.mark.quick_cases("signers.example---may-take")
@pytest.mark.parametrize(("old", "option"), [("server", "--control-fd"), ("signers.example", "--may-take")])
def test_a_documented_entry_point_runs_under_its_old_path(old: str, option: str) -> None:
    command = [sys.executable, "-m", f"p2pledger.{old}", "--help"]
    assert option in subprocess.run(command, capture_output=True, text=True, check=True).stdout


def test_an_old_path_works_first() -> None:
    """Nothing else has to be loaded before it. One stands for all: files import each other in no circles."""
    subprocess.run([sys.executable, "-c", f"import {min(MODULES)}"], check=True)


@pytest.mark.slow
def test_an_old_path_works_as_an_attribute_of_its_package() -> None:
    """A program could import one module and use another that came with it. Only present paths are imported here."""
    script = (
        "import importlib, operator, p2pledger\n"
        "from p2pledger._compat.moved import MODULES\n"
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
        used += [f"{path}:{found.line}: {found.module}" for found in imports(tree, PACKAGE) if is_old(found.module)]
    assert not used, "\n" + "\n".join(used)


def test_what_never_was_there_is_missed_as_before() -> None:
    with pytest.raises(ModuleNotFoundError):
        import_module("p2pledger.ledger.market.bazaar")
    with pytest.raises(AttributeError, match="bazaar"):
        import_module("p2pledger.ledger").bazaar  # noqa: B018


DOCUMENTED = {
    "api.client": "Client",
    "api.drafts": "Draft",
    "api.events": "Event",
    "api.ledger": "Ledger",
    "api.program_results": "Failure Program ProgramFailed ProgramOutcome Run Simulation TracedLine Verification",
    "bench.predict.placement": "in_regions",
    "bench.predict.prediction": "predict",
    "bench.results": "Results",
    "bench.tune": "Settings tune",
    "data.follow": "Reached Waiting Written follow",
    "fix.initiator": "connect",
    "fix.message": "Message",
    "fix.settings": "Settings",
    "fix.store": "Store",
    "importing": "Break Counts Format Problem Report import_market import_market_sync read_rows write_sample",
    "load.trades": "Trade",
    "network.topology": "Topology",
    "network.tracing": "Timelines",
    "ocf": "Exported Report cap_table_at export_package import_package import_package_sync",
    "pfmi": "Answer Disclosure Evidence RoleInUse Statement disclose page_of",
    "rscoin.party": "Party",
    "rscoin.wallet": "Wallet",
    "server.tracing": "read_trace",
}
"""The old paths that the manual of a release showed, and those of the main types in their signatures."""


@pytest.mark.slow
def test_type_checkers_see_the_old_paths_that_the_manual_showed(tmp_path) -> None:
    """Each name has its real type: an ignore for a value of type Any would be reported as unused."""
    lines = ["from p2pledger import sync", "_: int = sync.connect  # type: ignore[assignment]"]
    for number, (module, names) in enumerate(DOCUMENTED.items()):
        lines.append(f"import p2pledger.{module} as module_{number}")
        lines += [f"_ = module_{number}.{name}  # type: ignore[assignment]" for name in names.split()]
    (program := tmp_path / "program.py").write_text("\n".join(lines))
    command = [
        sys.executable,
        "-m",
        "mypy",
        "--strict",
        "--cache-dir",
        PACKAGE.parent / "build" / "installed-types",
        program,
    ]
    installed = {**os.environ, "PYTHONPATH": str(PACKAGE.parent)}
    done = subprocess.run(command, cwd=tmp_path, env=installed, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout


def output_of(script: str) -> str:
    done = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    return done.stdout.strip()


@pytest.mark.slow
def test_two_threads_import_one_old_path() -> None:
    """The second thread starts while the first is loading the present module."""
    script = """
import sys, threading, p2pledger
errors = []

def use():
    try:
        from p2pledger.api.ledger import Ledger
    except ImportError as error:
        errors.append(error)

class StartSecond:
    def find_spec(self, name, path=None, target=None):
        if name == "p2pledger.client.api.ledger_base":
            second.start()
            second.join(0.5)  # It waits for this thread's import.

second = threading.Thread(target=use)
sys.meta_path.insert(0, StartSecond())
use()
second.join()
print(errors)
"""
    assert output_of(script) == "[]"


@pytest.mark.parametrize(("package", "file"), [("data", "rules.toml"), ("scenarios", "exchange_day.toml")])
def test_an_old_package_gives_its_data_files(package: str, file: str) -> None:
    script = f"import pkgutil; print(pkgutil.get_data('p2pledger.{package}', '{file}') is not None)"
    assert output_of(script) == "True"


@pytest.mark.parametrize(
    ("module", "name"),
    [
        ("primitives.market", "MARKET_OPERATIONS"),
        ("primitives.responses.views", "Record"),
        ("network.queries", "KINDS"),
        ("ledger.queries", "check_conservation"),
    ],
)
def test_a_star_import_gives_a_released_name_that_moved(module: str, name: str) -> None:
    found: dict[str, object] = {}
    exec(f"from p2pledger.{module} import *", found)
    assert name in found


@pytest.mark.slow
@pytest.mark.parametrize("path", ["cluster.local.Cluster", "relay.linked.LinkedLedgers", "primitives.market.orders"])
def test_a_module_that_came_with_the_client_is_still_an_attribute(path: str) -> None:
    output_of(f"import p2pledger.sync; p2pledger.{path}")
