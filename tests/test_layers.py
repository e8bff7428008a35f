"""Checks the package's imports against its layers.

Imports point down, and layers on the same line never import each other. Imports inside functions and under
TYPE_CHECKING count too, since they are dependencies as well.

    cli
    bench   demo           (bench runs the simulator for its predictions)
    sim                    (drives the same peers as the server, without server, cluster or api)
    pytest_plugin          (a market for tests)
    aio, sync              (the ledger for programs that do not run Trio)
    verification           (offline checks of stores, exports and the machine)
    pfmi                   (the disclosure for supervisors)
    relay                  (trades across linked ledgers, and the relayer)
    venues                 (venues from a file, and their conformance tests)
    load                   (load generation for bench and demo)
    fix                    (the FIX session layer and gateway)
    web                    (the explorer and the HTTP API)
    rscoin                 (mintettes, the central bank's audit, and wallets)
    ocf                    (cap tables in the Open Cap Table Format, and at past dates)
    importing              (a market from CSV files or workbooks)
    data                   (the index as tables: export, SQL, audit rules)
    reports   iso20022     (reports and audit trails from a node's files; messages and their exceptions queue)
    cluster
    server
    confidential           (confidential settlement for its parties: provers, wallet, keeper, openings)
    light                  (the light client)
    api                    (the client; from network it imports only transport/ and certificates.py,
                            and from storage only files.py)
    programs               (for authors and callers of programs: compiler, ABI coding, templates)
    signers                (encrypted keys and external signers)
    storage                (imports neither node nor network)
    network
    node
    ledger   consensus     (an engine orders digests, a ledger executes blocks)
    contracts              (standard contracts: payment schedules)
    primitives
    core
    _core                  (C; imports the shared errors and value types from the reference)
    _reference
    _moved                 (old import paths; any module may import it)

The market has layers of its own (``MARKET``), and the package has no import cycles.

The layers from primitives to network are pure: they use no clock, randomness or I/O, so the simulator and the server
drive the same objects. The exceptions are transport/ and certificates.py.
"""

import ast
import re
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache
from graphlib import CycleError, TopologicalSorter
from itertools import pairwise
from pathlib import Path

import pytest

REPOSITORY = Path(__file__).resolve().parent.parent
PACKAGE = REPOSITORY / "p2pledger"
ARCHITECTURE = REPOSITORY / "docs/internals/architecture.md"

# Layer -> what it may import of this package, besides itself. A dotted name opens one module of a layer.
MAP: dict[str, frozenset[str]] = {
    "_moved": frozenset(),
    "_core": frozenset({"_reference"}),
    "_reference": frozenset(),
    "core": frozenset({"_core", "_reference"}),
    "primitives": frozenset({"core"}),
    "contracts": frozenset({"core", "primitives"}),
    "ledger": frozenset({"core", "primitives", "contracts"}),
    "consensus": frozenset({"core", "primitives"}),
    "node": frozenset({"core", "primitives", "ledger", "consensus"}),
    "network": frozenset({"core", "primitives", "ledger", "consensus", "node"}),
    "storage": frozenset({"core", "primitives"}),
    "api": frozenset({"core", "primitives", "network.transport", "network.certificates", "storage.files"}),
    "server": frozenset({"core", "primitives", "ledger", "consensus", "node", "network", "storage", "api"}),
    "cluster": frozenset({"core", "primitives", "ledger", "consensus", "node", "network", "storage", "api", "server"}),
    "web": frozenset({"core", "primitives", "contracts", "ledger", "network", "storage", "api", "server", "cluster"}),
    "data": frozenset({"core", "primitives", "ledger", "network", "storage", "server", "reports"}),
    "load": frozenset({"core", "primitives", "network.transport", "storage.files", "api", "cluster"}),
    "sim": frozenset({"core", "primitives", "ledger", "consensus", "node", "network", "storage"}),
}
MAP["light"] = frozenset({"core", "primitives", "ledger", "api", "storage.files"})
MAP["server"] |= {"light"}
MAP["cluster"] |= {"light"}
MAP["reports"] = frozenset({"core", "primitives", "contracts", "ledger", "network.contents", "storage", "server"})
MAP["signers"] = frozenset({"primitives"})
MAP["programs"] = frozenset({"core", "primitives", "storage.files"})
MAP["api"] |= {"programs"}
MAP["web"] |= {"programs"}
MAP["confidential"] = frozenset({"core", "primitives", "ledger", "network", "storage", "api", "light"})
MAP["cluster"] |= {"confidential"}
MAP["server"] |= {"signers"}
MAP["cluster"] |= {"signers"}
MAP["iso20022"] = frozenset({"primitives", "ledger", "storage", "api", "cluster"})
MAP["importing"] = frozenset({"primitives", "ledger", "api", "cluster"})
MAP["ocf"] = frozenset({"primitives", "ledger", "storage.files", "api", "cluster", "importing"})
MAP["fix"] = frozenset({"primitives", "ledger", "storage", "signers", "api", "cluster"})
MAP["venues"] = frozenset({"primitives", "ledger", "storage", "api", "cluster", "importing", "fix"})
MAP["rscoin"] = frozenset({"core", "primitives", "network", "storage", "api", "server.children"})
MAP["web"] |= {"reports", "iso20022", "ocf"}
MAP["load"] |= {"fix"}
MAP["relay"] = frozenset({"primitives", "ledger", "storage.files", "api", "light", "cluster"})
MAP["pfmi"] = frozenset({"primitives", "ledger", "storage.files", "server", "reports", "cluster", "web.launcher"})
MAP["verification"] = MAP["cluster"] | {"cluster", "data"}
# On top of everything; the command line also starts measurements, demonstrations and simulations.
MAP["bench"] = MAP["demo"] = frozenset(MAP) - {"sim", "_core", "_reference"}
MAP["bench"] |= {"sim"}
MAP["book_replay"] = frozenset({"core", "primitives", "ledger", "api", "cluster", "load", "demo"})
MAP["cli"] = frozenset(MAP) - {"_core", "_reference"}
MAP["__main__"] = frozenset({"cli"})
MAP["sync"] = frozenset({"primitives", "api", "cluster", "relay"})
MAP["aio"] = MAP["sync"] | {"sync"}
MAP["pytest_plugin"] = frozenset({"cluster", "sync"})

MARKET = (
    "holdings",
    "conditions",
    "move",
    "reading",
    "feature",
    "lookup",
    "features",
    "catalogue",
    "sweep",
    "agenda",
    "overview",
)
"""The layers inside ledger/market/, the lowest first: each imports only from itself and from those before it."""

UPWARD = ("p2pledger.ledger.market.lookup", "p2pledger.ledger.market.catalogue")
"""The one import that points up, made at run time. market/lookup.py gives the reason."""

PURE_LAYERS = frozenset({"primitives", "contracts", "ledger", "consensus", "node", "network"})
SHELL = frozenset({"network/transport", "network/certificates.py"})
"""Folders and files of the pure layers that may do I/O."""
IMPURE_MODULES = frozenset(
    {
        # clocks, randomness and I/O
        "asyncio", "datetime", "os", "pathlib", "random", "secrets", "socket", "sqlite3", "threading", "time",
        "trio",
        # and the ways around them
        "concurrent", "io", "multiprocessing", "select", "selectors", "shutil", "signal", "ssl", "subprocess",
        "tempfile", "uuid",
    }
)  # fmt: skip


@dataclass(frozen=True, slots=True)
class Import:
    """One imported module: its line, and its full dotted name."""

    line: int
    module: str


def modules(package: Path) -> list[Path]:
    """Every Python file of the package, stubs included, except the lazy root, which must name all layers."""
    found = [*package.rglob("*.py"), *package.rglob("*.pyi")]
    return sorted(path for path in found if path != package / "__init__.py")


@cache
def _tree(source: str, name: str) -> ast.Module:
    return ast.parse(source, filename=name)


def parsed(path: Path) -> ast.Module:
    """The syntax tree of a file as it is now; several checks read it."""
    return _tree(path.read_text(encoding="utf-8"), str(path))


def layer_of(path: Path, package: Path) -> str:
    """The layer of a file: the first part of its path below the package, without suffix."""
    return path.relative_to(package).parts[0].split(".")[0]


def imports(tree: ast.AST, package: Path) -> Iterator[Import]:
    """All imports of a file; `from p2pledger import x` is reported as p2pledger.x where x is a module."""
    for node in ast.walk(tree):
        if isinstance(node, ast.Import):
            for alias in node.names:
                yield Import(node.lineno, alias.name)
        elif isinstance(node, ast.ImportFrom):
            source = "." * node.level + (node.module or "")
            for alias in node.names:
                inner = package.joinpath(*source.split(".")[1:], alias.name)
                is_module = source.split(".")[0] == package.name and (
                    inner.is_dir() or any(inner.with_suffix(suffix).exists() for suffix in (".py", ".pyi"))
                )
                is_version = source == package.name and alias.name == "__version__"
                if not is_version:
                    yield Import(node.lineno, f"{source}.{alias.name}" if is_module else source)


def layer_faults(path: Path, package: Path = PACKAGE) -> list[str]:
    """The imports of one file that violate the layers, one sentence each, with file and line."""
    place = path.relative_to(package.parent).as_posix()
    layer = layer_of(path, package)
    if layer not in MAP:
        return [f"{place}:1: the layer {layer!r} is not on the map; give it a place in tests/test_layers.py"]
    faults = []
    for found in imports(parsed(path), package):
        where = f"{place}:{found.line}"
        parts = found.module.split(".")
        if not parts[0]:
            faults.append(f"{where}: relative import; say the full name, so that layers are seen")
        elif parts == [package.name]:
            faults.append(f"{where}: imports from the package root, which knows all layers; name the module itself")
        elif parts[0] == package.name and parts[1] != layer:
            allowed = MAP[layer] | {"_moved"}
            if parts[1] not in allowed and ".".join(parts[1:3]) not in allowed:
                faults.append(
                    f"{where}: {layer} imports {found.module}, but may import only "
                    f"{', '.join(sorted(allowed)) or 'nothing of this package'}"
                )
    return list(dict.fromkeys(faults))


def market_faults(path: Path, package: Path = PACKAGE) -> list[str]:
    """The imports of one file that violate the layers inside the market, one sentence each."""
    market = package / "ledger" / "market"
    if market not in path.parents or path == market / "__init__.py":
        return []
    place, layer = path.relative_to(package.parent).as_posix(), path.relative_to(market).parts[0].split(".")[0]
    if layer not in MARKET:
        return [f"{place}:1: the layer {layer!r} is not one of the market's; give it a place in tests/test_layers.py"]
    allowed = MARKET[: MARKET.index(layer) + 1]
    faults = []
    for found in imports(parsed(path), package):
        parts = found.module.split(".")
        if (f"p2pledger.ledger.market.{layer}", found.module) == UPWARD:
            continue
        if parts[1:3] == ["ledger", "market"] and "".join(parts[3:4]) not in allowed:
            faults.append(
                f"{place}:{found.line}: {layer} imports {found.module}, but only {', '.join(allowed)} are below"
            )
    return faults


def cycle(package: Path = PACKAGE) -> list[str]:
    """Modules of which each imports the next, and the last is the first; empty if there is no cycle."""
    needs: dict[str, set[str]] = {}
    for path in modules(package):
        name = ".".join(path.relative_to(package.parent).with_suffix("").parts).removesuffix(".__init__")
        found = imports(parsed(path), package)
        wanted = {each.module for each in found if each.module != name and (name, each.module) != UPWARD}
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
    layer = layer_of(path, package)
    inside = path.relative_to(package)
    if layer not in PURE_LAYERS or SHELL & {inside.as_posix(), inside.parent.as_posix()}:
        return []
    tree = parsed(path)
    faults = []
    for found in imports(tree, package):
        if found.module.split(".")[0] in IMPURE_MODULES:
            faults.append(
                f"{place}:{found.line}: imports {found.module}; {layer} is pure: time, randomness and I/O "
                "come in as arguments and go out as effects"
            )
    for node in ast.walk(tree):
        if isinstance(node, ast.Call) and isinstance(node.func, ast.Name) and node.func.id == "open":
            faults.append(f"{place}:{node.lineno}: calls open(); {layer} is pure: files belong to storage or server")
        if isinstance(node, ast.AsyncFunctionDef | ast.Await | ast.AsyncFor | ast.AsyncWith):
            faults.append(f"{place}:{node.lineno}: waits; {layer} is pure: only the shell is async")
    return faults


@pytest.mark.slow
def test_imports_point_down() -> None:
    faults = [fault for path in modules(PACKAGE) for fault in layer_faults(path)]
    assert not faults, "\n" + "\n".join(faults)


def test_the_market_imports_point_down_too() -> None:
    faults = [fault for path in modules(PACKAGE) for fault in market_faults(path)]
    assert not faults, "\n" + "\n".join(faults)


@pytest.mark.slow
def test_no_files_import_each_other_in_a_cycle() -> None:
    found = cycle()
    assert not found, "\nimports ".join(found)


def test_files_that_are_named_are_there() -> None:
    """File names in docstrings and in the architecture page must follow a move."""
    faults = [fault for path in (*modules(PACKAGE), ARCHITECTURE) for fault in lost_names(path)]
    assert not faults, "\n" + "\n".join(faults)


@pytest.mark.slow
def test_pure_layers_use_no_clock_randomness_or_io() -> None:
    faults = [fault for path in modules(PACKAGE) for fault in purity_faults(path)]
    assert not faults, "\n" + "\n".join(faults)


def test_the_map_has_no_cycle() -> None:
    """No cycle: every layer can be put above all that it imports."""
    placed: set[str] = set()
    while len(placed) < len(MAP):
        ready = {
            layer
            for layer, allowed in MAP.items()
            if layer not in placed and {name.split(".")[0] for name in allowed} <= placed
        }
        assert ready, f"a cycle among {sorted(set(MAP) - placed)}"
        placed |= ready


# A small sample package shows that the checks can fail, and that they fail for the right reason.


@pytest.fixture
def package(tmp_path: Path) -> Path:
    package = tmp_path / "p2pledger"
    for file in ("__init__.py", "core.py", "node/__init__.py", "node/pool.py", "network/__init__.py",
                 "network/transport/__init__.py", "network/peer.py"):  # fmt: skip
        (package / file).parent.mkdir(parents=True, exist_ok=True)
        (package / file).touch()
    return package


@pytest.mark.parametrize(
    ("file", "source", "fault"),
    [
        ("node/a.py", "import p2pledger.network.peer", "node/a.py:1: node imports p2pledger.network.peer"),
        ("node/a.py", "def f():\n    import p2pledger.network.peer", "a.py:2: node imports p2pledger.network.peer"),
        ("node/a.py", "if TYPE_CHECKING:\n    from p2pledger import network", "a.py:2: node imports"),
        ("ledger/a.py", "from p2pledger.consensus.votes import f", "ledger imports p2pledger.consensus"),
        ("consensus/a.py", "import p2pledger.ledger.state", "consensus imports p2pledger.ledger.state"),
        ("network/a.py", "import p2pledger.storage", "network imports p2pledger.storage"),
        ("storage/a.py", "import p2pledger.node.pool", "storage imports p2pledger.node.pool"),
        ("api/a.py", "from p2pledger.network import peer", "api imports p2pledger.network.peer"),
        ("sim/a.py", "import p2pledger.server", "sim imports p2pledger.server"),
        ("cli/a.py", "from p2pledger import Cluster", "package root"),
        ("node/a.py", "from . import pool", "relative import"),
        ("bazaar/a.py", "", "'bazaar' is not on the map"),
        ("core.pyi", "import p2pledger.node", "core.pyi:1: core imports p2pledger.node"),
    ],
)  # fmt: skip
def test_an_import_upwards_or_sideways_is_named(package: Path, file: str, source: str, fault: str) -> None:
    path = package / file
    path.parent.mkdir(exist_ok=True)
    path.write_text(source)
    [sentence] = layer_faults(path, package)
    assert fault in sentence


@pytest.mark.parametrize(
    ("file", "source"),
    [
        ("node/a.py", "from p2pledger import core\nfrom p2pledger.node import pool\nimport msgpack"),
        (
            "api/a.py",
            "from p2pledger.network import transport\nfrom p2pledger.network.transport import Stream",
        ),
        ("cli/a.py", "from p2pledger import __version__\nimport p2pledger.sim.world"),
    ],
)
def test_an_import_downwards_is_allowed(package: Path, file: str, source: str) -> None:
    path = package / file
    path.parent.mkdir(exist_ok=True)
    path.write_text(source)
    assert layer_faults(path, package) == []


@pytest.mark.parametrize(
    ("source", "fault"),
    [
        ("import time", "node/a.py:1: imports time"),
        ("def f():\n    from os import urandom", "node/a.py:2: imports os"),
        ("import os.path", "imports os.path"),
        ("open('x')", "calls open()"),
        ("async def f(): ...", "waits"),
    ],
)
def test_impurity_is_named(package: Path, source: str, fault: str) -> None:
    path = package / "node" / "a.py"
    path.write_text(source)
    [sentence] = purity_faults(path, package)
    assert fault in sentence


def test_the_shell_files_may_wait(package: Path) -> None:
    path = package / "network" / "transport" / "session.py"
    path.write_text("import trio\nasync def f(): ...")
    assert purity_faults(path, package) == []


@pytest.mark.parametrize(
    ("file", "source", "fault"),
    [
        ("conditions/a.py", "from p2pledger.ledger.market.move import move", "conditions imports p2pledger."),
        ("conditions/a.py", "from p2pledger.ledger.market import move", "imports p2pledger.ledger.market.move"),
        ("holdings/a.py", "def f():\n    import p2pledger.ledger.market.conditions.b", "a.py:2: holdings imports"),
        ("move.py", "if TYPE_CHECKING:\n    from p2pledger.ledger.market.features import b", "move.py:2: move imports"),
        ("features/a.py", "from p2pledger.ledger.market.overview.b import f", "features imports p2pledger."),
        ("features/a.py", "import p2pledger.ledger.market", "features imports p2pledger.ledger.market,"),
        ("stalls/a.py", "", "'stalls' is not one of the market's"),
    ],
)
def test_an_import_upwards_inside_the_market_is_named(package: Path, file: str, source: str, fault: str) -> None:
    market = package / "ledger" / "market"
    for each in ("move.py", file):
        (market / each).parent.mkdir(parents=True, exist_ok=True)
        (market / each).touch()
    (market / file).write_text(source)
    [sentence] = market_faults(market / file, package)
    assert fault in sentence


def test_inside_the_market_one_may_import_down_and_within_a_layer(package: Path) -> None:
    path = package / "ledger" / "market" / "features" / "a.py"
    path.parent.mkdir(parents=True)
    path.write_text("from p2pledger.ledger.market.features.b import f\nfrom p2pledger.ledger.market.move import move")
    assert market_faults(path, package) == []


@pytest.mark.parametrize(
    "back",
    [
        "import p2pledger.node.a",
        "def f():\n    from p2pledger.node.a import g",
        "if TYPE_CHECKING:\n    from p2pledger.node import a",
    ],
)
def test_a_cycle_is_named(package: Path, back: str) -> None:
    (package / "node" / "a.py").write_text("from p2pledger.node import pool")
    (package / "node" / "pool.py").write_text("from p2pledger.node.b import f")
    assert cycle(package) == []
    (package / "node" / "b.py").write_text(back)
    found = [name.split(".")[-1] for name in cycle(package)]
    assert set(pairwise(found)) == {("a", "pool"), ("pool", "b"), ("b", "a")}


def test_a_file_that_is_named_and_gone_is_reported(package: Path) -> None:
    path = package / "node" / "a.py"
    path.write_text("""``pool.py`` and ``node/pool.py`` are there.\n``network/pool.py`` is not.""")
    assert lost_names(path, package.parent) == ["p2pledger/node/a.py:2: there is no network/pool.py"]
