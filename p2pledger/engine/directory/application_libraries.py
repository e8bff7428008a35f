"""Compares the libraries that an application imports and states with those that are installed."""

from __future__ import annotations

import json
import re
from functools import cache
from typing import TYPE_CHECKING, Final

from p2pledger.engine.directory.application_effects import require_no_effects
from p2pledger.engine.directory.application_sources import PROVIDED_MODULES
from p2pledger.primitives.applications.code import ApplicationCode
from p2pledger.primitives.applications.packages import files_of, outside_imports
from p2pledger.primitives.errors import BadConfiguration, InvalidInput
from p2pledger.primitives.text.parsers import parse_json

if TYPE_CHECKING:
    from importlib.metadata import Distribution

_DYNAMIC_IMPORTERS: Final = frozenset({"importlib", "pkgutil", "runpy", "zipimport"})
LIBRARY_HINT: Final = "Install the libraries that the application's __requires__ states"


def find_library_fault(code: ApplicationCode) -> str:
    """Return a sentence on the first stated library that is not installed in a stated version, or an empty text."""
    for name, versions in _stated_versions(code).items():
        if (installed := _installed_version(name)) not in versions:
            here = f"{installed} is installed" if installed else "it is not installed"
            return f"the application {code.name} needs {name} {' or '.join(versions)}, and {here}"
    return ""


def require_libraries(code: ApplicationCode) -> None:
    """Raise BadConfiguration ``application_libraries`` unless this process has the libraries that a version states."""
    if fault := find_library_fault(code):
        raise BadConfiguration(fault, hint=LIBRARY_HINT, code="application_libraries")


def require_deployable(code: ApplicationCode) -> None:
    """Like ``require_stated_imports``, for a sandbox or a local cluster.

    A class in a file of tests is exempt, since the tests around it use files and libraries, and no node runs them.
    """
    if not any(name.partition(".")[0] == "pytest" for name in outside_imports(code.source)):
        require_stated_imports(code)


def require_stated_imports(code: ApplicationCode) -> None:
    """Raise InvalidInput ``bad_application`` if a version uses code or input that no hash or version fixes.

    Raises BadConfiguration ``application_libraries`` if an installation is damaged.
    """
    imported = {name.partition(".")[0] for name in outside_imports(code.source)}
    if dynamic := sorted(imported & _DYNAMIC_IMPORTERS):
        raise _unfixed_import(code, dynamic[0], "it loads code that the hash does not cover", "Use import statements")
    require_no_effects(files_of(code.source), code.path)
    if not (outside := sorted(imported - PROVIDED_MODULES)):
        return
    from importlib import metadata  # Importing it takes long, and most applications use no library.

    try:
        providers = metadata.packages_distributions()
    except metadata.MetadataNotFound:
        what = "the installed libraries cannot be listed: a .dist-info or .egg-info folder has no metadata"
        hint = "Delete that folder from site-packages, and install its library again"
        raise BadConfiguration(what, hint=hint, code="application_libraries") from None
    stated, unstated = _stated_versions(code), {}
    for module in outside:
        libraries = [metadata.distribution(name) for name in providers.get(module, ())]
        if not libraries or any(map(_is_editable, libraries)):
            why = "it is neither beside the application nor a released library, so an edit would go unnoticed"
            raise _unfixed_import(code, module, why, "Move it into the application's package, or beside it")
        if not any(_normalise(each.name) in stated for each in libraries):
            unstated[module] = [f"{each.name}=={each.version}" for each in libraries]
    if unstated:
        pins = sorted({*code.requirements, *(pin for pins in unstated.values() for pin in pins)})
        hint = f"Add to the file: __requires__ = {json.dumps(pins)}"
        raise _unfixed_import(code, ", ".join(unstated), "every node needs the same version, and none is stated", hint)


def _unfixed_import(code: ApplicationCode, module: str, why: str, hint: str) -> InvalidInput:
    what = f"the application imports {module}"
    return InvalidInput(what, where=code.path, why=why, hint=hint, code="bad_application")


def _is_editable(library: Distribution) -> bool:
    """Return whether a library runs from its source folder (PEP 610)."""
    origins = [parse_json(each.read_binary()) for each in library.files or () if each.name == "direct_url.json"]
    return any(origin.get("dir_info", {}).get("editable") for origin in origins)


def _stated_versions(code: ApplicationCode) -> dict[str, list[str]]:
    versions: dict[str, list[str]] = {}
    for name, _, version in (each.partition("==") for each in code.requirements):
        versions.setdefault(_normalise(name), []).append(version)
    return versions


def _normalise(name: str) -> str:
    """Return a library's name as PEP 503 compares it."""
    return re.sub(r"[-_.]+", "-", name).lower()


@cache
def _installed_version(name: str) -> str:
    """Return a library's version, or an empty text. The first answer stays, as does an imported library."""
    from importlib import metadata

    try:
        return metadata.version(name)
    except metadata.PackageNotFoundError, metadata.MetadataNotFound:  # A removal may leave an empty folder.
        return ""
