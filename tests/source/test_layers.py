"""Checks the package's imports against its layers (docs/internals/architecture.md).

Imports inside functions and under TYPE_CHECKING count too, since they are dependencies as well. The tests of what a
running engine and a running client load are in engine/test_application.py and client/test_imports.py.
"""

import ast
import re
from functools import cache
from graphlib import CycleError, TopologicalSorter
from itertools import pairwise
from pathlib import Path

import pytest

from tests.source.modules import PACKAGE, REPOSITORY, imports, modules, parsed

ARCHITECTURE = REPOSITORY / "docs/internals/architecture.md"
SETTLEMENT = "p2pledger.market.features.settlement"

LAYERS = {
    "": "_reference < _core < core < primitives < engine < market < client < cluster < oversight"
    " < services < lab < sync validation < aio application gossip pytest_plugin < replication < cli < __main__ server",
    "engine": "forking interruption system < ledger consensus storage signers < application < node < network"
    " < directory rpc < gossip server",
    "market": "gas steps securities slow_paths < rule < holdings contracts versioned < conditions containment"
    " < move reading < feature < features < catalogue < sweep overview < agenda < execution history < serving proofs"
    " < index < application",
    "market.features.settlement": "rows < legs timing < credit < trade < queue < fails unusual < actions indexes"
    " < search < upgrades < lifecycle < matching < entry settling < legacy < versions < views < feature",
    "client": "programs risks < api < light < confidential replica < access",
    "oversight": "reports < contract_texts data pfmi < verification",
    "services": (
        "definitions face_values trade_amounts < importing fix iso20022 relay rscoin keeper < ocf venues wrappers < web"
    ),
    "lab": "application_calls backup_states determinism sandbox_calendars < workload_chain"
    " < load sandbox sim scenarios < demo bench < book_replay",
}
"""Package -> its parts, the lowest first. A part imports only from those before the ``<`` to its left."""

FORBIDDEN = {
    "engine": "primitives.market",
    "engine.node": "engine.storage",
    "engine.network": "engine.storage",
    "client": "engine.consensus engine.node engine.network.peer engine.server",
    "client.api": "market",
    "client.access": "market",
    "lab.sim": "client cluster",
}
"""Package -> what it must not import, although it is below."""

SELECTS_FROZEN_RULES = re.compile(r"market\.catalogue|market\.features\.\w+\.(feature|versions)")
"""The modules that may import a feature's ``legacy`` folder or ``legacy_*`` files, apart from other such code."""
FROZEN_RULES = re.compile(r"market\.features\.(\w+\.)+legacy.*")

PURE = (
    "primitives engine.ledger engine.consensus engine.node engine.network market"
    " engine.gossip.envelope engine.gossip.duplicates engine.gossip.links engine.gossip.mesh engine.gossip.control"
    " engine.gossip.streams engine.gossip.fetching engine.gossip.broadcast engine.gossip.dialling"
    " engine.gossip.membership engine.gossip.ordering engine.gossip.confirming"
)
"""These use no clock, randomness or I/O, so the simulator and the server drive the same objects."""
IMPURE = (
    "engine.network.transport engine.network.certificates market.index market.application"
    " primitives.applications.native_stack primitives.applications.metering"
    " primitives.applications.printing primitives.applications.usage"
)
"""The exceptions within them. ``native_stack`` uses a thread only for its stack, while the caller waits.
``metering`` imports these modules only to recognise their objects. ``printing`` writes an application's output, which
nothing reads back. ``usage`` reads the processor time for metrics alone.
"""
CLOCK_METHODS = frozenset({"now", "utcnow", "today", "timestamp", "fromtimestamp", "astimezone", "strftime"})
"""The parts of ``datetime`` that read the machine's clock, time zone or locale."""
IMPURE_MODULES = frozenset(
    {
        # clocks, randomness and I/O
        "asyncio", "os", "pathlib", "random", "secrets", "socket", "sqlite3", "threading", "time",
        "trio",
        # and the ways around them
        "concurrent", "io", "multiprocessing", "select", "selectors", "shutil", "signal", "ssl", "subprocess",
        "tempfile", "uuid",
    }
)  # fmt: skip


def name_of(path: Path, package: Path) -> str:
    """The module of a file, without the name of the package."""
    return ".".join(path.relative_to(package).with_suffix("").parts).removesuffix(".__init__")


def is_within(module: str, packages: str) -> bool:
    return any(f"{module}.".startswith(f"{each}.") for each in packages.split())


def part_of(module: str, package: str) -> str:
    """The part of a package in which a module lies; empty if it is elsewhere, or the package itself."""
    prefix = f"{package}." if package else ""
    return module.removeprefix(prefix).partition(".")[0] if module.startswith(prefix) else ""


def ranks(package: str) -> dict[str, int]:
    return {part: rank for rank, parts in enumerate(LAYERS[package].split("<")) for part in parts.split()}


def layer_faults(path: Path, package: Path = PACKAGE) -> list[str]:
    """The imports of one file that violate the layers, one sentence each, with file and line."""
    place, own = path.relative_to(package.parent).as_posix(), name_of(path, package)
    parts = {outer: part for outer in LAYERS if (part := part_of(own, outer))}
    if unknown := [part for outer, part in parts.items() if part not in ranks(outer)]:
        return [f"{place}:1: {unknown[0]!r} is in no layer; give it a place in tests/source/test_layers.py"]
    forbidden = " ".join(below for above, below in FORBIDDEN.items() if is_within(own, above))
    may_import_frozen_rules = SELECTS_FROZEN_RULES.fullmatch(own) or FROZEN_RULES.fullmatch(own)
    faults = []
    for found in imports(parsed(path), package):
        where, (root, _, module) = f"{place}:{found.line}", found.module.partition(".")
        if not root:
            faults.append(f"{where}: relative import; say the full name, so that layers are seen")
        elif root != package.name:
            continue
        elif not module:
            faults.append(f"{where}: imports from the package root, which knows all layers; name the module itself")
        elif is_within(module, forbidden):
            faults.append(f"{where}: {own} must not import {module}")
        elif FROZEN_RULES.fullmatch(module) and not may_import_frozen_rules:
            faults.append(f"{where}: imports frozen rules; select them in the feature's declaration")
            continue
        for outer, part in parts.items() if root else ():
            other, rank = part_of(module, outer), ranks(outer)
            if other not in ("", part) and rank.get(other, len(rank)) >= rank[part]:
                faults.append(f"{where}: {part} imports {module}, which is not below it")
    return list(dict.fromkeys(faults))


def cycle(package: Path = PACKAGE) -> list[str]:
    """Modules of which each imports the next, and the last is the first; empty if there is no cycle."""
    needs: dict[str, set[str]] = {}
    for path in modules(package):
        name = ".".join(path.relative_to(package.parent).with_suffix("").parts).removesuffix(".__init__")
        found = imports(parsed(path), package)
        wanted = {each.module for each in found if each.module != name}
        needs.setdefault(name, set()).update(wanted)
    try:
        TopologicalSorter(needs).prepare()
    except CycleError as error:
        return list(reversed(error.args[1]))
    return []


def lost_names(path: Path, root: Path = REPOSITORY) -> list[str]:
    """The Python files that a text names in back quotes, by the end of their path, and that are not there."""
    text = path.read_text(encoding="utf-8")
    return [
        f"{path.relative_to(root).as_posix()}:{text.count(chr(10), 0, found.start()) + 1}: there is no {found[1]}"
        for found in re.finditer(r"`([a-z_/]+\.py)`", text)
        if not any(folder.joinpath(found[1]).exists() for folder in _folders(root))
    ]


@cache
def _folders(root: Path) -> list[Path]:
    return [root, *(path for part in ("p2pledger", "tests") for path in (root / part, *(root / part).rglob("*/")))]


def purity_faults(path: Path, package: Path = PACKAGE) -> list[str]:
    """Uses of clocks, randomness or I/O in one file of a pure layer, each with file and line."""
    place = path.relative_to(package.parent).as_posix()
    layer = name_of(path, package)
    if not is_within(layer, PURE) or is_within(layer, IMPURE):
        return []
    tree = parsed(path)
    faults = []
    lines = path.read_text(encoding="utf-8").splitlines()
    for found in imports(tree, package):
        if lines[found.line - 1] == "from uuid import UUID":  # The class draws no random number.
            continue
        if found.module.split(".")[0] in IMPURE_MODULES or found.module == "p2pledger.engine.system":
            faults.append(
                f"{place}:{found.line}: imports {found.module}; {layer} is pure: time, randomness and I/O "
                "come in as arguments and go out as effects"
            )
    uses_datetime = any(found.module.split(".")[0] == "datetime" for found in imports(tree, package))
    for node in ast.walk(tree):
        if isinstance(node, ast.Call) and isinstance(node.func, ast.Name) and node.func.id == "open":
            faults.append(f"{place}:{node.lineno}: calls open(); {layer} is pure: files belong to storage or server")
        if isinstance(node, ast.Attribute) and node.attr in CLOCK_METHODS and uses_datetime:
            faults.append(f"{place}:{node.lineno}: uses {node.attr}; {layer} is pure: it has no clock or local zone")
        if isinstance(node, ast.AsyncFunctionDef | ast.Await | ast.AsyncFor | ast.AsyncWith):
            faults.append(f"{place}:{node.lineno}: waits; {layer} is pure: only the shell is async")
    return faults


@pytest.mark.slow
def test_imports_point_down() -> None:
    faults = [fault for path in modules(PACKAGE) for fault in layer_faults(path)]
    assert not faults, "\n" + "\n".join(faults)


def test_the_package_has_at_most_twelve_folders_and_the_architecture_page_shows_each() -> None:
    folders = [path.name for path in PACKAGE.iterdir() if any(path.glob("*.py")) or any(path.rglob("*.c"))]
    assert len(folders) <= 12
    picture = ARCHITECTURE.read_text(encoding="utf-8").split("```")[1]
    assert [name for name in folders if f"{name}/" not in picture] == []


def test_the_layers_name_only_what_exists() -> None:
    known = {name_of(path, PACKAGE) for path in modules(PACKAGE)}
    named = [f"{outer}.{part}".lstrip(".") for outer in LAYERS for part in ranks(outer)]
    named += " ".join([*FORBIDDEN, *FORBIDDEN.values(), PURE, IMPURE]).split()
    assert set(named) - known == set()


@pytest.mark.slow
def test_no_files_import_each_other_in_a_cycle() -> None:
    found = cycle()
    assert not found, "\nimports ".join(found)


@pytest.mark.slow
def test_files_that_are_named_are_there() -> None:
    """File names in docstrings and in the architecture page must follow a move."""
    faults = [fault for path in (*modules(PACKAGE), ARCHITECTURE) for fault in lost_names(path)]
    assert not faults, "\n" + "\n".join(faults)


@pytest.mark.slow
def test_pure_layers_use_no_clock_randomness_or_io() -> None:
    faults = [fault for path in modules(PACKAGE) for fault in purity_faults(path)]
    assert not faults, "\n" + "\n".join(faults)


# A small sample package shows that the checks can fail, and that they fail for the right reason.


@pytest.fixture
def package(tmp_path: Path) -> Path:
    package = tmp_path / "p2pledger"
    for file in ("__init__.py", "core.py", "engine/node/pool.py", "engine/network/transport/__init__.py",
                 "engine/network/peer.py", "market/move.py", "market/features/b.py"):  # fmt: skip
        (package / file).parent.mkdir(parents=True, exist_ok=True)
        (package / file).touch()
    return package


@pytest.mark.parametrize(
    ("file", "source", "fault"),
    [
        ("engine/node/a.py", "import p2pledger.engine.network.peer", "a.py:1: node imports engine.network.peer"),
        ("engine/node/a.py", "def f():\n    import p2pledger.market.move", "a.py:2: engine imports market.move"),
        ("engine/node/a.py", "if TYPE_CHECKING:\n    from p2pledger import market", "a.py:2: engine imports market"),
        ("engine/ledger/a.py", "from p2pledger.engine.consensus.votes import f", "ledger imports engine.consensus"),
        ("engine/ledger/a.py", "import p2pledger.primitives.market.offers", "must not import primitives.market"),
        ("engine/network/a.py", "import p2pledger.engine.storage", "must not import engine.storage"),
        ("engine/server/a.py", "import p2pledger.client.api", "engine imports client.api"),
        ("market/conditions/a.py", "from p2pledger.market import move", "conditions imports market.move"),
        ("market/features/a.py", "def f():\n    import p2pledger.market.catalogue", "imports market.catalogue"),
        ("market/features/settlement/queue/a.py", f"import {SETTLEMENT}.entry.legs", "queue imports market.features"),
        ("market/features/settlement/loose.py", "", "'loose' is in no layer"),
        ("market/features/settlement/entry/a.py", f"import {SETTLEMENT}.legacy.placing", "imports frozen rules"),
        ("market/features/settlement/views/a.py", f"import {SETTLEMENT}.legacy.placing", "imports frozen rules"),
        ("market/features/repo/a.py", "import p2pledger.market.features.repo.legacy_margin", "imports frozen rules"),
        ("market/features/settlement/entry/a.py", f"import {SETTLEMENT}.entry.legacy_legs", "imports frozen rules"),
        ("market/features/netting/a.py", f"def f():\n    import {SETTLEMENT}.legacy.queueing", "imports frozen rules"),
        ("market/agenda.py", f"lazy from {SETTLEMENT}.legacy.reviews import f", "imports frozen rules"),
        ("market/stalls/a.py", "", "'stalls' is in no layer"),
        ("client/api/a.py", "from p2pledger.engine.network import peer", "must not import engine.network.peer"),
        ("client/api/a.py", "from p2pledger.market.move import move", "must not import market.move"),
        ("client/access/a.py", "import p2pledger.cluster.local", "client imports cluster.local"),
        ("lab/sim/a.py", "import p2pledger.cluster.local", "must not import cluster"),
        ("cli/a.py", "from p2pledger import Cluster", "package root"),
        ("engine/node/a.py", "from . import pool", "relative import"),
        ("bazaar/a.py", "", "'bazaar' is in no layer"),
        ("core.pyi", "import p2pledger.engine.node", "core.pyi:1: core imports engine.node"),
    ],
)  # fmt: skip
def test_an_import_upwards_or_sideways_is_named(package: Path, file: str, source: str, fault: str) -> None:
    path = package / file
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(source)
    [sentence] = layer_faults(path, package)
    assert fault in sentence


@pytest.mark.parametrize(
    ("file", "source"),
    [
        ("engine/node/a.py", "from p2pledger import core\nfrom p2pledger.engine.node import pool\nimport msgpack"),
        ("market/features/a.py", "from p2pledger.market.features.b import f\nfrom p2pledger.market.move import move"),
        ("market/features/settlement/legacy/a.py", f"import {SETTLEMENT}.entry.legs, {SETTLEMENT}.legacy.placing"),
        ("market/features/settlement/versions.py", f"import {SETTLEMENT}.legacy.placing"),
        ("client/api/a.py", "from p2pledger.engine.network import transport"),
        ("cli/a.py", "from p2pledger import __version__\nimport p2pledger.lab.sim.world"),
    ],
)
def test_an_import_downwards_is_allowed(package: Path, file: str, source: str) -> None:
    path = package / file
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(source)
    assert layer_faults(path, package) == []


@pytest.mark.parametrize(
    ("source", "fault"),
    [
        ("import time", "node/a.py:1: imports time"),
        ("def f():\n    from os import urandom", "node/a.py:2: imports os"),
        ("import os.path", "imports os.path"),
        ("from datetime import date\ndate.today()", "uses today"),
        ("open('x')", "calls open()"),
        ("async def f(): ...", "waits"),
    ],
)
def test_impurity_is_named(package: Path, source: str, fault: str) -> None:
    path = package / "engine/node" / "a.py"
    path.write_text(source)
    [sentence] = purity_faults(path, package)
    assert fault in sentence


def test_the_shell_files_may_wait(package: Path) -> None:
    path = package / "engine/network" / "transport" / "session.py"
    path.write_text("import trio\nasync def f(): ...")
    assert purity_faults(path, package) == []


@pytest.mark.parametrize(
    "back",
    [
        "import p2pledger.engine.node.a",
        "def f():\n    from p2pledger.engine.node.a import g",
        "if TYPE_CHECKING:\n    from p2pledger.engine.node import a",
    ],
)
def test_a_cycle_is_named(package: Path, back: str) -> None:
    (package / "engine/node" / "a.py").write_text("from p2pledger.engine.node import pool")
    (package / "engine/node" / "pool.py").write_text("from p2pledger.engine.node.b import f")
    assert cycle(package) == []
    (package / "engine/node" / "b.py").write_text(back)
    found = [name.split(".")[-1] for name in cycle(package)]
    assert set(pairwise(found)) == {("a", "pool"), ("pool", "b"), ("b", "a")}


def test_a_file_that_is_named_and_gone_is_reported(package: Path) -> None:
    path = package / "engine/node" / "a.py"
    path.write_text("""``pool.py`` and ``node/pool.py`` are there.\n``network/pool.py`` is not.""")
    assert lost_names(path, package.parent) == ["p2pledger/engine/node/a.py:2: there is no network/pool.py"]
