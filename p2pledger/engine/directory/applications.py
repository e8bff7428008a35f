"""Reads an application from the user's files, and keeps its versions in a node's directory.

application/HASH.py             a version, under the SHA-256 of its file
application/HASH.package        a version of several modules (``primitives/applications/packages.py``)
application/HASH.replacement    "OTHER_HASH:CLASS", the version that runs in place of this one
"""

from __future__ import annotations

import inspect
import os
import re
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final

from p2pledger import core
from p2pledger.engine.directory.application_libraries import require_deployable, require_libraries
from p2pledger.engine.directory.application_sources import collect_source, read_source
from p2pledger.engine.storage.files import write_durably
from p2pledger.primitives.applications.code import ApplicationCode, allow_code, allow_finder, load_code, require_votable
from p2pledger.primitives.applications.interface import Application
from p2pledger.primitives.applications.packages import digest_of_source, is_package
from p2pledger.primitives.chain.genesis import Genesis, GenesisApplication
from p2pledger.primitives.chain.versions import NEWEST_RULES, Gate
from p2pledger.primitives.errors import BadConfiguration, InvalidInput
from p2pledger.primitives.responses.releases import MAX_REPORTED_APPLICATIONS

APPLICATION_FOLDER: Final = "application"
CORE_HINT: Final = "Install p2pledger from a wheel or with a C compiler, and unset P2PLEDGER_CORE"

type ApplicationSource = str | os.PathLike[str] | type[Application] | ApplicationCode
"""An application as users name it: ``"FILE:CLASS"``, ``"FOLDER:CLASS"``, or the class."""
type Applications = ApplicationSource | Sequence[ApplicationSource] | None
"""None, one or several versions of an application."""


def read_application(given: object) -> ApplicationCode:
    """Load an application from its files, as every node will. Raises InvalidInput ``bad_application``."""
    if isinstance(given, ApplicationCode):
        return given
    if isinstance(given, type) and issubclass(given, Application):
        return _read_file(_file_of(given), given.__name__)
    path, _, name = os.fspath(given).rpartition(":") if isinstance(given, str | os.PathLike) else ("", "", "")
    if not path or not name.isidentifier():
        hint = "Write FILE:CLASS, such as tickets.py:Tickets"
        raise InvalidInput(f"{given!r:.200} does not name an application", hint=hint, code="bad_application")
    return _read_file(Path(path), name)


def read_applications(given: Applications) -> list[ApplicationCode]:
    """Like ``read_application``, for none, one or several versions."""
    if given is None or given == "":
        return []
    several = given if isinstance(given, Sequence) and not isinstance(given, str) else [given]
    return [read_application(each) for each in several]


def _file_of(kind: type) -> Path:
    try:
        path = Path(inspect.getfile(kind))
    except TypeError, OSError:
        path = None
    if path is None or not path.is_file() or kind.__qualname__ != kind.__name__:
        why = "each node loads it from a copy of that file"
        raise InvalidInput(f"{kind.__name__} must be a top-level class of a file", why=why, code="bad_application")
    return path


def _read_file(path: Path, name: str) -> ApplicationCode:
    source, entry = collect_source(path)
    return load_code(source, name, str(entry))


def genesis_entry(code: ApplicationCode, callers: str = "", rules: int = NEWEST_RULES) -> GenesisApplication:
    """Return the entry by which a genesis names this code. ``callers`` is members, the default, or anyone."""
    require_libraries(code)
    if Gate.METERED_APPLICATIONS.applies(rules):
        require_deployable(code)
    return GenesisApplication(code.name, code.digest, callers or "members")


def require_proposable(code: ApplicationCode) -> None:
    """Raise InvalidInput or BadConfiguration for a version that a sandbox or a local cluster may not propose."""
    require_votable(code)
    require_libraries(code)
    require_deployable(code)


def allow_applications(genesis: Genesis, given: Applications) -> None:
    """Let this process run these versions. Raises InvalidInput ``no_application`` if the network has none."""
    for code in _read_for(genesis, given):
        allow_code(genesis.network_id, code)


def _read_for(genesis: Genesis, given: Applications) -> list[ApplicationCode]:
    if given:
        require_application(genesis)  # Before any file is executed.
    versions, replacements = read_applications(given), dict[bytes, str]()
    for code in versions:
        if code.replaces:
            _require_same_replacement(replacements.setdefault(code.replaces, _label_of(code)), code)
    return versions


def _label_of(code: ApplicationCode) -> str:
    return f"{code.digest.hex()}:{code.name}"


def _require_same_replacement(label: str, code: ApplicationCode) -> None:
    """Refuse a second replacement of one version: the blocks that the first has executed might not replay."""
    if label != _label_of(code):
        raise InvalidInput(
            f"version {code.replaces.hex()} has a replacement already",
            where=code.path,
            hint=f"For an upgrade, remove the line 'replaces'. To correct the replacement, name its hash, {label[:64]}",
            code="bad_application",
        )


def require_application(genesis: Genesis) -> GenesisApplication:
    """Return the genesis's application, or raise InvalidInput ``no_application``."""
    if genesis.application is None:
        why = "only a network whose genesis names an application runs one"
        raise InvalidInput("this network has no application", why=why, code="no_application")
    return genesis.application


def require_compiled_core(genesis: Genesis) -> None:
    """Raise BadConfiguration ``needs_compiled_core`` if the reference core would run a network's application.

    Call it before executing a block whose result is used before a quorum has certified it.
    """
    if genesis.application and not core.compiled:
        raise BadConfiguration(
            "this network's application needs the compiled core, and this is the reference core",
            why="deep recursion could give another result here than on the other nodes",
            hint=CORE_HINT,
            code="needs_compiled_core",
        )


def _marker_of(directory: Path, code: ApplicationCode) -> Path:
    return directory / APPLICATION_FOLDER / f"{code.replaces.hex()}.replacement"


def is_new_replacement(directory: Path, code: ApplicationCode) -> bool:
    """Return whether this is a replacement that a node lacks. Raises InvalidInput if the node has another one."""
    if code.replaces and (marker := _marker_of(directory, code)).exists():
        _require_same_replacement(read_source(marker).decode(errors="replace"), code)
        return False
    return bool(code.replaces)


def install_application(directory: Path, code: ApplicationCode) -> None:
    """Copy a version into a node's directory. A running node finds it when an upgrade takes effect."""
    folder = directory / APPLICATION_FOLDER
    is_new = is_new_replacement(directory, code)
    try:
        folder.mkdir(mode=0o700, exist_ok=True)
        write_durably(folder / (code.digest.hex() + (".package" if is_package(code.source) else ".py")), code.source)
        if is_new:
            write_durably(_marker_of(directory, code), _label_of(code).encode())
    except OSError as error:
        why = error.strerror or str(error)
        raise BadConfiguration("the application cannot be installed", where=str(folder), why=why) from None


def install_applications(directory: Path, genesis: Genesis, given: Applications) -> None:
    """Install the versions that a user gives to a node at its start. Raises InvalidInput."""
    for code in _read_for(genesis, given):
        install_application(directory, code)
    allow_installed(directory, genesis)


def copy_installed(source: Path, target: Path) -> None:
    """Give the node in ``target`` all versions that the node in ``source`` has."""
    for path in sorted((source / APPLICATION_FOLDER).glob("*")):
        (target / APPLICATION_FOLDER).mkdir(mode=0o700, exist_ok=True)
        write_durably(target / APPLICATION_FOLDER / path.name, path.read_bytes())


def allow_installed(directory: Path, genesis: Genesis) -> None:
    """Let this process run the versions in a node's directory. Call it only for a directory of the user's own."""
    if genesis.application is None:
        return
    directory = directory.absolute()
    folder = directory / APPLICATION_FOLDER
    allow_finder(genesis.network_id, str(folder), partial(_load_installed, directory))
    for path in sorted(folder.glob("*.replacement")):
        digest, _, name = read_source(path).decode(errors="replace").partition(":")
        code = _load_installed(directory, bytes.fromhex(digest), name) if re.fullmatch("[0-9a-f]{64}", digest) else None
        if code is None or code.replaces.hex() != path.stem:
            raise InvalidInput("the file names no installed replacement", where=str(path), code="bad_application")
        allow_code(genesis.network_id, code)


def find_installed(directory: Path, digest: bytes) -> Path | None:
    """Return the file of a version in a node's directory, or None."""
    paths = [directory / APPLICATION_FOLDER / f"{digest.hex()}{suffix}" for suffix in (".py", ".package")]
    return next((path for path in paths if path.exists()), None)


def list_installed(directory: Path) -> tuple[bytes, ...]:
    """Return the hashes of the versions that were last installed in a node's directory."""
    found = []
    with suppress(OSError), os.scandir(directory / APPLICATION_FOLDER) as entries:
        for entry in entries:
            if re.fullmatch(r"[0-9a-f]{64}\.(py|package)", entry.name):
                found.append((entry.stat().st_mtime_ns, bytes.fromhex(entry.name[:64])))
    return tuple(digest for _, digest in sorted(found)[-MAX_REPORTED_APPLICATIONS:])


def _load_installed(directory: Path, digest: bytes, name: str) -> ApplicationCode | None:
    if (path := find_installed(directory, digest)) is None:
        return None
    if digest_of_source(source := read_source(path)) != digest:
        raise InvalidInput("the installed file has been changed", where=str(path), code="bad_application")
    return load_code(source, name, str(path))
