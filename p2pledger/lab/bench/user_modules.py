"""Loads a user's Python file or module, so that it finds its neighbours as it does when Python runs it.

The user's folders come before the installed packages. Unlike a script's folder, they come after the standard library:
the benchmark runs in the same process, and a neighbour named like a standard module must not break it.
"""

from __future__ import annotations

import sys
import sysconfig
from collections.abc import Iterable
from importlib import import_module, invalidate_caches
from importlib.util import find_spec, module_from_spec, spec_from_file_location
from pathlib import Path
from types import FunctionType, ModuleType

from p2pledger.primitives.errors import InvalidInput

_loading: list[str] = []
"""The modules that are being executed, outermost first."""


def add_import_folders(folders: Iterable[str]) -> None:
    """Let imports find the modules of these folders, in this order."""
    installed = {sysconfig.get_path("purelib"), sysconfig.get_path("platlib")}
    at = next((at for at, folder in enumerate(sys.path) if folder in installed), len(sys.path))
    sys.path[at:at] = [folder for folder in dict.fromkeys(folders) if folder not in sys.path]
    invalidate_caches()  # A neighbour may have been written since the last import.


def load_module(name: str) -> ModuleType:
    """Execute a file, or import a module by name, also from the current folder."""
    _loading.append(name)
    try:
        if name.endswith(".py"):
            return _execute_file(Path(name))
        add_import_folders([str(Path.cwd())])
        return import_module(name)
    finally:
        _loading.pop()


def _execute_file(path: Path) -> ModuleType:
    if not path.is_file():
        raise InvalidInput("there is no such file", where=str(path), code="unknown_workload")
    add_import_folders([str(path.resolve().parent)])
    # Under its own name, its neighbours and its child processes can import it. It must not hide another module.
    name = path.stem if _is_importable(path) else f"workload {path.stem}"
    spec = spec_from_file_location(name, path)
    assert spec is not None
    assert spec.loader is not None
    module = sys.modules[name] = module_from_spec(spec)  # Dataclasses and pickle look it up there.
    try:
        spec.loader.exec_module(module)
    except BaseException:
        sys.modules.pop(name, None)
        raise
    return module


def _is_importable(path: Path) -> bool:
    """Return whether an import of the file's name gives this file."""
    if not path.stem.isidentifier() or path.stem == "__main__":
        return False
    spec = find_spec(path.stem)
    return spec is not None and spec.origin is not None and Path(spec.origin).resolve() == path.resolve()


def refuse_while_loading(call: str) -> None:
    """Raise InvalidInput if a workload's file makes this call as it is loaded, which would recurse without end."""
    if _loading:
        why, hint = "each run loads that file again", 'Put the call under: if __name__ == "__main__":'
        raise InvalidInput(f"{_loading[0]} calls {call} when it is imported", why=why, hint=hint, code="bad_workload")


def name_of(function: object) -> str:
    """Return the name by which another process loads a function. Raises InvalidInput if there is none."""
    if isinstance(function, FunctionType):
        module, name = sys.modules.get(function.__module__), function.__name__
        file = Path(getattr(module, "__file__", None) or "")
        if module is not None and file.is_file() and getattr(module, name, None) is function:
            spec = module.__spec__  # A script has none.
            home = (
                spec.name if spec is not None and all(map(str.isidentifier, spec.name.split("."))) else file.absolute()
            )
            return f"{home}:{name}"
    raise InvalidInput(
        f"the workload {getattr(function, '__qualname__', type(function).__name__)} is no top-level function of a file",
        why="each run loads it in a fresh process",
        hint="Define it in a module, and import it. In a notebook, write the module with %%writefile",
        code="bad_workload",
    )
