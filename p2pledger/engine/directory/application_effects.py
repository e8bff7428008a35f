"""Finds the places where an application's source reaches outside the ledger, before it is founded or proposed.

Files, the environment and other machines differ between validators, and no step is counted in another thread. Such
code is refused from its source. A guard at run time would come after the vote, and would miss a module's constants.

A name counts where it is used, so a file may still import it for the code under ``if __name__ == "__main__"``.
"""

from __future__ import annotations

import ast
import re
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass
from typing import Final

from p2pledger.primitives.applications.packages import executed_nodes, module_name_of
from p2pledger.primitives.errors import InvalidInput


@dataclass(frozen=True, slots=True)
class _Effect:
    """A kind of refused code. ``names`` has its modules and their members, separated by spaces."""

    action: str
    why: str
    hint: str
    names: str


_FILES: Final = _Effect(
    "reads a file",
    "its hash does not cover files",
    "Put the data into a module, and report with ctx.emit",
    "bz2.open codecs.open configparser dbm fileinput glob gzip.open io.FileIO io.open lzma.open os.listdir os.open "
    "os.path os.scandir os.stat os.walk pathlib shelve shutil sqlite3 tempfile",
)
_EFFECTS: Final = (
    _FILES,
    _Effect(
        "depends on its machine",
        "the environment and the process differ between validators",
        "Put a setting into a module, or into ctx.store",
        "ctypes dotenv gc getpass locale os platform pydantic_settings resource signal sys.argv sys.executable "
        "sys.getrefcount sys.getsizeof sys.platform sys.set_int_max_str_digits sys.setrecursionlimit sys.stdin "
        "time.altzone time.daylight time.timezone time.tzname",
    ),
    _Effect(
        "starts or waits for other work",
        "its order differs between validators, and its steps are not counted",
        "Calls run one at a time and need no lock. For later work, use ctx.wake_at",
        "_thread asyncio concurrent multiprocessing queue sched subprocess threading trio",
    ),
    _Effect(
        "uses the network",
        "each validator would send the request, and might get another answer",
        "Let a caller bring the data, and let a service act on the events of ctx.emit",
        "aiohttp ftplib http.client httpx requests smtplib socket urllib.request urllib3 xmlrpc",
    ),
)
_EFFECT_OF: Final = {name: effect for effect in _EFFECTS for name in effect.names.split()}
_PURE: Final = re.compile(
    r"os\.(PathLike|fspath|linesep|sep|path\.(basename|dirname|join|normpath|sep|split|splitext))\b.*|pathlib\.Pure.*"
)
"""The members of those modules that only handle text."""
_FILE_READER: Final = re.compile(r"open|.*\.read_(text|bytes)")
_STOP: Final = _Effect("stops its node", "a node takes it for its own", "Raise Reject", "KeyboardInterrupt MemoryError")
_TOOLS_HINT: Final = "Code that only your tools run belongs in a module that the application does not import"


def require_no_effects(files: Mapping[str, bytes], lone_path: str) -> None:
    """Raise InvalidInput ``bad_application`` for the first use of files, the machine, threads or the network.

    ``files`` has the sources by path. A lone file has an empty path, and is called ``lone_path``.
    """
    own_modules = {module_name_of(path).partition(".")[0] for path in files}
    for path, source in files.items():
        if found := list(_find_effects(list(executed_nodes(source)), own_modules)):
            line, name, effect = min(found, key=lambda each: each[:2])
            raise InvalidInput(
                f"the application {effect.action}, with {name} in line {line}",
                where=path or lone_path,
                why=effect.why,
                hint=f"{effect.hint}. {_TOOLS_HINT}",
                code="bad_application",
            )


def _find_effects(nodes: list[ast.AST], own_modules: Collection[str]) -> Iterator[tuple[int, str, _Effect]]:
    """Yield the line, the name and the kind of each refused use in one module."""
    imported = {
        (local, name, line) for local, name, line in _bindings(nodes) if name.partition(".")[0] not in own_modules
    }
    for local, name, line in imported:
        if local == "*" and (effect := _effect_of(name)):
            yield line, name, effect
    qualifiers = {node.value for node in nodes if isinstance(node, ast.Attribute)}
    for node in nodes:
        if isinstance(node, ast.Call) and _FILE_READER.fullmatch(called := _dotted_name(node.func)):
            yield node.lineno, called.lstrip("."), _FILES
        elif isinstance(node, ast.Raise) and node.exc:
            raised = _dotted_name(node.exc.func if isinstance(node.exc, ast.Call) else node.exc)
            if raised in _STOP.names.split():
                yield node.lineno, raised, _STOP
        elif isinstance(node, ast.Name | ast.Attribute) and node not in qualifiers:
            first, dot, rest = _dotted_name(node).partition(".")
            for local, name, _ in imported:
                if local == first and (effect := _effect_of(name + dot + rest)):
                    yield node.lineno, name + dot + rest, effect


def _bindings(nodes: list[ast.AST]) -> Iterator[tuple[str, str, int]]:
    """Yield the variable, the absolute name and the line of each absolute import."""
    for node in nodes:
        if isinstance(node, ast.Import):
            for alias in node.names:
                name = alias.name if alias.asname else alias.name.partition(".")[0]
                yield alias.asname or name, name, node.lineno
        elif isinstance(node, ast.ImportFrom) and not node.level:
            for alias in node.names:
                yield alias.asname or alias.name, f"{node.module}.{alias.name}", node.lineno


def _dotted_name(node: ast.expr) -> str:
    """Return a name with its attributes. The attributes of any other expression follow an empty name."""
    attributes = []
    while isinstance(node, ast.Attribute):
        attributes.append(node.attr)
        node = node.value
    return ".".join([node.id if isinstance(node, ast.Name) else "", *reversed(attributes)])


def _effect_of(name: str) -> _Effect | None:
    """Return the effect of the longest listed beginning of a dotted name."""
    if _PURE.fullmatch(name):
        return None
    while name and name not in _EFFECT_OF:
        name = name.rpartition(".")[0]
    return _EFFECT_OF.get(name)
