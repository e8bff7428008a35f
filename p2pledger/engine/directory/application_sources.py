"""Collects an application's own code: the user's file, and every module beside it that the file imports, at any depth.

For a file in a package, *beside* means in the folder that holds the outermost package. Modules that the application
does not import, such as its tests or a front end, are no part of it.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from p2pledger.primitives.applications.packages import (
    MAX_MODULES,
    MAX_SOURCE_BYTES,
    Package,
    imported_names,
    is_package,
    module_name_of,
)
from p2pledger.primitives.errors import InvalidInput

PROVIDED_MODULES: Final = sys.stdlib_module_names | {"p2pledger"}
"""The top-level modules that every node has."""
_LIBRARY_FOLDERS: Final = ("site-packages", "dist-packages")
_INIT_FILE: Final = "__init__.py"


def collect_source(path: Path) -> tuple[bytes, Path]:
    """Return the source of the application in a file or a package's folder, and the file that has its class.

    Raises InvalidInput ``bad_application``.
    """
    path = (path / _INIT_FILE if path.is_dir() else path).absolute()
    if is_package(source := read_source(path)):
        return source, path
    path = path.parent.resolve() / path.name
    root = next((each for each in path.parents if not _is_package_folder(each)), path.parent)
    entry = path.relative_to(root).as_posix()
    # Beside an installed application are the libraries.
    only = entry.partition("/")[0] if root.name in _LIBRARY_FOLDERS else ""
    files, unread = {entry: source}, [entry]
    while unread:
        importer = unread.pop()
        names = [name for name in imported_names(files[importer], importer) if _may_be_own(name, only)]
        if len(files) > 1:  # Python executes the packages above a module first.
            names.append(module_name_of(entry))
        for found in sorted({each for name in names for each in _files_of(root, name)} - files.keys()):
            files[found] = read_source(root / found)
            unread.append(found)
            if len(files) > MAX_MODULES:
                raise _too_large(path, f"{MAX_MODULES} modules")
    if len(files) == 1:
        return source, path
    if not all(part.isidentifier() for part in module_name_of(entry).split(".")) or path.suffix != ".py":
        what = "the file of an application with several modules needs the name of a module, such as box_office.py"
        raise InvalidInput(what, where=str(path), code="bad_application")
    if len(source := Package(entry, files).encode()) > MAX_SOURCE_BYTES:
        raise _too_large(path, f"{MAX_SOURCE_BYTES:,} bytes")
    return source, path


def _is_package_folder(folder: Path) -> bool:
    return folder.name.isidentifier() and (folder / _INIT_FILE).is_file()


def _may_be_own(name: str, only: str) -> bool:
    top = name.partition(".")[0]
    return top not in PROVIDED_MODULES and only in ("", top)


def _files_of(root: Path, name: str) -> Iterator[str]:
    """Yield the paths of the files under ``root`` that importing a name executes."""
    parts = name.split(".")
    for count in range(1, len(parts) + 1):
        stem = "/".join(parts[:count])
        if _has_file(root, f"{stem}/{_INIT_FILE}"):
            yield f"{stem}/{_INIT_FILE}"
        elif _has_file(root, f"{stem}.py"):
            yield f"{stem}.py"
            return


def _has_file(root: Path, path: str) -> bool:
    """Return whether a file exists with exactly this spelling, also where the file system ignores case."""
    if not (root / path).is_file():
        return False
    parts = path.split("/")
    return all(part in {each.name for each in root.joinpath(*parts[:at]).iterdir()} for at, part in enumerate(parts))


def read_source(path: Path) -> bytes:
    """Return the bytes of one file. Raises InvalidInput ``bad_application``."""
    try:
        with path.open("rb") as file:
            source = file.read(MAX_SOURCE_BYTES + 1)
    except (OSError, ValueError) as error:
        why = getattr(error, "strerror", "") or str(error)
        raise InvalidInput("the application cannot be read", where=str(path), why=why, code="bad_application") from None
    if len(source) > MAX_SOURCE_BYTES:
        raise _too_large(path, f"{MAX_SOURCE_BYTES:,} bytes")
    return source


def _too_large(path: Path, limit: str) -> InvalidInput:
    return InvalidInput(f"the application has more than {limit}", where=str(path), code="bad_application")
