"""Loads an application's source, and keeps the versions that this process may run.

The state names the version in force by its source's SHA-256 and its class. Execution looks that up here, so every tool
that executes blocks runs the same code, and none needs an argument for it. A version gets here only from the user, or
from the folder of the user's own node (``engine/directory/applications.py``). It never comes from the network.
"""

from __future__ import annotations

import ast
import re
from collections import defaultdict
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from types import ModuleType
from typing import Final

from p2pledger.primitives.applications.interface import MAX_NAME_BYTES, Application, Method, methods_of
from p2pledger.primitives.applications.metering.meter import LOADING, Sealed
from p2pledger.primitives.applications.metering.models import find_model_fault
from p2pledger.primitives.applications.metering.sealing import find_sealing_fault, seal
from p2pledger.primitives.applications.modules import Modules
from p2pledger.primitives.applications.packages import digest_of_source, executed_nodes, files_of, outside_imports
from p2pledger.primitives.applications.warning_filter import ignore_warnings
from p2pledger.primitives.errors import InvalidInput, NodeStopped

_REQUIREMENT: Final = re.compile(r"[A-Za-z0-9._-]+==[A-Za-z0-9.!+_-]+")
_COUNTED_IMPORT: Final = re.compile(
    r"(__future__|abc|base64|bisect|collections|contextlib|copy|dataclasses|datetime|decimal|enum|fractions|functools"
    r"|hashlib|heapq|itertools|json|math|operator|p2pledger\.application|random|re|string|types|typing|uuid"
    r"|annotated_types|pydantic|typing_extensions)(\..*)?"
)
"""The modules whose work follows from their arguments, or has a price in ``metering/``."""
_UNPRICED_METHODS: Final = frozenset({"__bool__", "__hash__", "__len__"})
"""No step counts their runs in a lookup or a test of truth. Keys with one hash also take quadratic time."""


@dataclass(frozen=True, slots=True, eq=False)
class ApplicationCode:
    """One loaded version of an application. ``source`` is a file or a package (``packages.py``).

    ``replaces`` is the hash of the version that it stands in for, if any. ``requirements`` are the libraries that its
    modules state, as NAME==VERSION. ``sealed`` is None if the code was loaded without metering, as a version needs that
    was installed under rules version 9. Only such a version may have a ``metering_fault``, which says why its modules
    cannot be loaded with metering. ``counts_all_work`` is true if it is metered, and its steps limit its time.
    """

    name: str
    digest: bytes
    path: str
    source: bytes = field(repr=False)
    instance: Application = field(repr=False)
    methods: Mapping[str, Method] = field(repr=False)
    modules: tuple[ModuleType, ...] = field(repr=False)
    replaces: bytes = b""
    requirements: tuple[str, ...] = ()
    sealed: Sealed | None = field(default=None, repr=False)
    counts_all_work: bool = False
    metering_fault: str = ""


@dataclass(slots=True)
class _Versions:
    """The versions that this process has for one network, and the functions that can load further ones."""

    loaded: dict[tuple[bytes, str], ApplicationCode] = field(default_factory=dict)
    unmetered: dict[tuple[bytes, str], ApplicationCode] = field(default_factory=dict)
    replacements: dict[bytes, ApplicationCode] = field(default_factory=dict)
    finders: dict[str, Callable[[bytes, str], ApplicationCode | None]] = field(default_factory=dict)


_networks: Final = defaultdict[bytes, _Versions](_Versions)
_modules: Final[dict[tuple[bytes, bool], Modules]] = {}


def load_code(source: bytes, name: str, path: str) -> ApplicationCode:
    """Execute a file or a package, and return its class ``name``. Raises InvalidInput ``bad_application``."""
    try:
        return _load_class(source, name, path, is_metered=True)
    except InvalidInput as error:
        fault = f"{error.where}: {error.why or error.what}"
    return replace(_load_class(source, name, path, is_metered=False), metering_fault=fault)


def _load_class(source: bytes, name: str, path: str, *, is_metered: bool) -> ApplicationCode:
    with ignore_warnings():  # Reading annotations also runs the application's code.
        return _read_class(source, name, path, is_metered=is_metered)


def _read_class(source: bytes, name: str, path: str, *, is_metered: bool) -> ApplicationCode:
    digest = digest_of_source(source)
    key = digest, is_metered
    loaded = _modules.get(key) or _modules.setdefault(key, _execute_modules(source, digest, path, is_metered))
    module, modules = loaded.entry, tuple(loaded.by_name.values())
    kind = vars(module).get(name)
    if not _is_application(kind):
        known = [each for each, value in vars(module).items() if _is_application(value)]
        hint = f"It has {', '.join(known)}" if known else "Derive a class from p2pledger.application.Application"
        raise InvalidInput(f"there is no application {name!r}", where=path, hint=hint, code="bad_application")
    assert kind is not None
    if not name.isascii() or len(name) > MAX_NAME_BYTES:
        what = f"the name of a class must have at most {MAX_NAME_BYTES} ASCII characters"
        raise InvalidInput(what, where=path, code="bad_application")
    if not {each.__module__ for each in kind.__mro__ if _is_application(each)} <= {each.__name__ for each in modules}:
        why = "its hash would not cover their code"
        what = f"{name} and its base classes must be defined in the application's own modules"
        raise InvalidInput(what, where=path, why=why, code="bad_application")
    if type(kind.replaces) is not str or not re.fullmatch("([0-9a-f]{64})?", kind.replaces):
        raise InvalidInput(f"{name}.replaces must be 64 hexadecimal digits", where=path, code="bad_application")
    methods = methods_of(kind, loaded.arithmetic, modules, is_metered=is_metered)
    replaces = bytes.fromhex(kind.replaces)
    instance, requirements = kind(), _requirements(modules, path)
    sealed = seal(modules, instance) if is_metered else None
    for variable, value in (sealed or {}).values():
        if fault := find_model_fault(value) or find_sealing_fault(value):
            raise InvalidInput(f"{variable} {fault}", where=path, code="bad_application")
    counts_all_work = is_metered and _steps_limit_time(source)
    return ApplicationCode(
        name, digest, path, source, instance, methods, modules, replaces, requirements, sealed, counts_all_work
    )


def _steps_limit_time(source: bytes) -> bool:
    """Return whether a source imports only priced modules, and defines none of ``_UNPRICED_METHODS``."""
    nodes = (node for text in files_of(source).values() for node in executed_nodes(text))
    if any(map(_defines_unpriced_method, nodes)):
        return False
    return all(map(_COUNTED_IMPORT.fullmatch, outside_imports(source)))


def _defines_unpriced_method(node: ast.AST) -> bool:
    match node:
        case ast.FunctionDef(name=name) | ast.Name(id=name, ctx=ast.Store()):
            return name in _UNPRICED_METHODS
        case ast.Attribute(attr=name, ctx=ast.Store()):
            return name in _UNPRICED_METHODS
    return False


def _requirements(modules: tuple[ModuleType, ...], path: str) -> tuple[str, ...]:
    requirements = set()
    for module in modules:
        stated = vars(module).get("__requires__", ())
        is_list = isinstance(stated, list | tuple)
        if not is_list or not all(type(each) is str and _REQUIREMENT.fullmatch(each) for each in stated):
            what = '__requires__ must list exact versions, such as ["pydantic==2.9.2"]'
            raise InvalidInput(what, where=path, code="bad_application")
        requirements.update(stated)
    return tuple(sorted(requirements))


def _is_application(value: object) -> bool:
    return isinstance(value, type) and issubclass(value, Application) and value is not Application


def _execute_modules(source: bytes, digest: bytes, path: str, is_metered: bool) -> Modules:
    if outer := LOADING.get():
        why, hint = "every node executes the file", 'Put that code under: if __name__ == "__main__":'
        raise InvalidInput("the file loads an application itself", where=outer, why=why, hint=hint, code="usage")
    modules, token = None, LOADING.set(path)
    try:
        modules = Modules(source, digest, path, is_metered=is_metered)
        modules.execute()
        return modules
    except (Exception, SystemExit) as error:
        hint = "An application imports the modules beside it, and installed libraries" * isinstance(error, ImportError)
        raise InvalidInput(
            "the application cannot be loaded",
            where=(modules and modules.place_of(error)) or path,
            why=f"{type(error).__name__}: {error}",
            hint=hint,
            code="bad_application",
        ) from None
    finally:
        LOADING.reset(token)


def allow_code(network_id: bytes, code: ApplicationCode) -> None:
    """Let this process run a version whenever the state of this network names it."""
    versions = _networks[network_id]
    versions.loaded[code.digest, code.name] = code
    if code.replaces:
        versions.replacements[code.replaces] = code


def reload_code(network_id: bytes) -> None:
    """Execute a network's files again, so that a replay does not see the global variables of an earlier one."""
    loaded = _networks[network_id].loaded
    for digest, _ in loaded:
        for is_metered in False, True:
            _modules.pop((digest, is_metered), None)
    _networks[network_id].unmetered.clear()
    for key, code in list(loaded.items()):
        loaded[key] = load_code(code.source, code.name, code.path)


def require_meterable(code: ApplicationCode) -> None:
    """Raise InvalidInput ``bad_application`` for code that can only be a version from rules version 9."""
    if code.metering_fault:
        raise InvalidInput("the application cannot be loaded", why=code.metering_fault, code="bad_application")


def require_votable(code: ApplicationCode) -> None:
    """Raise InvalidInput ``bad_application`` for a replacement, or for code that cannot be metered."""
    require_meterable(code)
    if code.replaces:
        why, hint = "it would also run for earlier blocks", "Remove the line 'replaces'"
        raise InvalidInput(
            "an upgrade cannot replace a version", where=code.path, why=why, hint=hint, code="bad_application"
        )


def allow_finder(network_id: bytes, place: str, finder: Callable[[bytes, str], ApplicationCode | None]) -> None:
    """Let this process run the versions that ``finder`` loads from a place, given a hash and a class."""
    _networks[network_id].finders[place] = finder


def find_code(network_id: bytes, digest: bytes, name: str, *, is_metered: bool) -> ApplicationCode:
    """Return the code of a version, to run it. Raises NodeStopped ``application_missing``."""
    versions, code = _networks[network_id], find_version(network_id, digest, name)
    if is_metered and code.metering_fault:
        what = f"the network runs the application {name} with metering, and it cannot be loaded so"
        raise NodeStopped(what, why=code.metering_fault, code="application_missing")
    if is_metered:
        return code
    if (key := (code.digest, code.name)) not in versions.unmetered:
        versions.unmetered[key] = _load_class(code.source, code.name, code.path, is_metered=False)
    return versions.unmetered[key]


def find_version(network_id: bytes, digest: bytes, name: str) -> ApplicationCode:
    """Return a version as ``load_code`` has loaded it. Raises NodeStopped ``application_missing``."""
    versions = _networks[network_id]
    while replacement := versions.replacements.get(digest):  # Each names the hash of the last, so there is no cycle.
        digest, name = replacement.digest, replacement.name
    if code := versions.loaded.get((digest, name)):
        return code
    problem = ""
    for finder in list(versions.finders.values()):
        try:
            code = finder(digest, name)
        except InvalidInput as error:
            problem = str(error)
        if code:
            versions.loaded[digest, name] = code
            return code
    others = ", ".join(f"{each.name} {each.digest.hex()[:16]}" for each in versions.loaded.values())
    raise NodeStopped(
        f"the network runs the application {name} with the hash {digest.hex()}, which is not here",
        why=problem or (others and f"only other code is: {others}"),
        hint="Give exactly that code, as --application FILE:CLASS. For your own directory, verify has --installed",
        code="application_missing",
    )
