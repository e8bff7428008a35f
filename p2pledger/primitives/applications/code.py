"""Loads an application's file, and keeps the versions that this process may run.

The state names the version in force by its file's SHA-256 and its class. Execution looks that up here, so every tool
that executes blocks runs the same code, and none needs an argument for it. A version gets here only from the user, or
from the folder of the user's own node (``engine/directory/applications.py``). It never comes from the network.
"""

from __future__ import annotations

import decimal
import re
import sys
from collections import defaultdict
from collections.abc import Callable, Mapping
from contextvars import ContextVar
from dataclasses import dataclass, field
from hashlib import sha256
from traceback import walk_tb
from types import ModuleType
from typing import Final

from p2pledger.primitives.applications.interface import MAX_NAME_BYTES, Application, Method, methods_of
from p2pledger.primitives.applications.isolation import execute_file
from p2pledger.primitives.errors import InvalidInput, NodeStopped

MAX_SOURCE_BYTES: Final = 4 * 2**20
MODULE_PREFIX: Final = "p2pledger_application_"
"""The beginning of a loaded file's ``__name__``, so its ``if __name__ == "__main__"`` does not run."""


@dataclass(frozen=True, slots=True, eq=False)
class ApplicationCode:
    """One loaded version of an application. ``replaces`` is the hash of the version that it stands in for, if any."""

    name: str
    digest: bytes
    path: str
    source: bytes = field(repr=False)
    instance: Application = field(repr=False)
    methods: Mapping[str, Method] = field(repr=False)
    replaces: bytes = b""


@dataclass(slots=True)
class _Versions:
    """The versions that this process has for one network, and the functions that can load further ones."""

    loaded: dict[tuple[bytes, str], ApplicationCode] = field(default_factory=dict)
    replacements: dict[bytes, ApplicationCode] = field(default_factory=dict)
    finders: dict[str, Callable[[bytes, str], ApplicationCode | None]] = field(default_factory=dict)


_networks: Final = defaultdict[bytes, _Versions](_Versions)
_modules: Final[dict[bytes, tuple[ModuleType, decimal.Context]]] = {}
_loading: Final = ContextVar("loading", default="")


def digest_of_source(source: bytes) -> bytes:
    """Return the hash of a file. It is the same in a checkout with Windows line endings."""
    return sha256(source.replace(b"\r\n", b"\n")).digest()


def load_code(source: bytes, name: str, path: str) -> ApplicationCode:
    """Execute a file, and return its class ``name``. Raises InvalidInput ``bad_application``."""
    digest = digest_of_source(source)
    module, arithmetic = _modules.get(digest) or _modules.setdefault(digest, _execute_module(source, digest, path))
    kind = vars(module).get(name)
    if not _is_application(kind):
        known = [each for each, value in vars(module).items() if _is_application(value)]
        hint = f"It has {', '.join(known)}" if known else "Derive a class from p2pledger.application.Application"
        raise InvalidInput(f"there is no application {name!r}", where=path, hint=hint, code="bad_application")
    assert kind is not None
    if not name.isascii() or len(name) > MAX_NAME_BYTES:
        what = f"the name of a class must have at most {MAX_NAME_BYTES} ASCII characters"
        raise InvalidInput(what, where=path, code="bad_application")
    if any(each.__module__ != module.__name__ for each in kind.__mro__ if _is_application(each)):
        why = "the hash of this file would not cover their code"
        what = f"{name} and its base classes must be defined in one file"
        raise InvalidInput(what, where=path, why=why, code="bad_application")
    if type(kind.replaces) is not str or not re.fullmatch("([0-9a-f]{64})?", kind.replaces):
        raise InvalidInput(f"{name}.replaces must be 64 hexadecimal digits", where=path, code="bad_application")
    methods = methods_of(kind, arithmetic)
    return ApplicationCode(name, digest, path, source, kind(), methods, bytes.fromhex(kind.replaces))


def _is_application(value: object) -> bool:
    return isinstance(value, type) and issubclass(value, Application) and value is not Application


def _execute_module(source: bytes, digest: bytes, path: str) -> tuple[ModuleType, decimal.Context]:
    if outer := _loading.get():
        why, hint = "every node executes the file", 'Put that code under: if __name__ == "__main__":'
        raise InvalidInput("the file loads an application itself", where=outer, why=why, hint=hint, code="usage")
    module = ModuleType(MODULE_PREFIX + digest.hex()[:16])
    sys.modules[module.__name__] = module  # Dataclasses and annotations look their module up.
    token = _loading.set(path)
    try:
        return module, execute_file(source, path, module)
    except (Exception, SystemExit) as error:
        lines = [line for frame, line in walk_tb(error.__traceback__) if frame.f_globals is vars(module)]
        raise InvalidInput(
            "the application cannot be loaded",
            where=f"{path}, line {lines[-1]}" if lines else path,
            why=f"{type(error).__name__}: {error}",
            hint="An application is one file, and imports only installed packages" * isinstance(error, ImportError),
            code="bad_application",
        ) from None
    finally:
        _loading.reset(token)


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
        _modules.pop(digest, None)
    for key, code in list(loaded.items()):
        loaded[key] = load_code(code.source, code.name, code.path)


def require_votable(code: ApplicationCode) -> None:
    """Raise InvalidInput ``bad_application`` for a replacement, which would also run for the blocks before its vote."""
    if code.replaces:
        why, hint = "it would also run for earlier blocks", "Remove the line 'replaces'"
        raise InvalidInput(
            "an upgrade cannot replace a version", where=code.path, why=why, hint=hint, code="bad_application"
        )


def allow_finder(network_id: bytes, place: str, finder: Callable[[bytes, str], ApplicationCode | None]) -> None:
    """Let this process run the versions that ``finder`` loads from a place, given a hash and a class."""
    _networks[network_id].finders[place] = finder


def find_code(network_id: bytes, digest: bytes, name: str) -> ApplicationCode:
    """Return the code of a version. Raises NodeStopped ``application_missing``."""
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
        hint="Give exactly that file, as --application FILE:CLASS. For your own directory, verify has --installed",
        code="application_missing",
    )
