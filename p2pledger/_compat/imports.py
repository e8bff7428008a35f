"""Keeps the import paths and ``python -m`` entry points of released versions working.

An old path gives the same object as the present one. It is resolved at its first use, so it causes no import cycle.
A module that lost a name, or a package that lost a module, needs one line for access by attribute::

    __getattr__ = moved_names(__name__)

No new module or package may take an old path: the hook would hide it. The package imports by present paths only, but
``cluster/processes.py`` starts nodes as ``python -m p2pledger.server``, which works in every release. Type checkers do
not run the hook, so ``p2pledger-stubs/`` shows them the old paths that the manual has used.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Sequence
from importlib import import_module
from importlib.machinery import ModuleSpec, PathFinder
from types import CodeType, ModuleType

from p2pledger._compat.moved import BY_PACKAGE, DISSOLVED, MODULES, NAMES


def present_path(module: str) -> str:
    """Return the current import path of a module, given its path in any release."""
    package = module
    while package:
        if package in MODULES:
            return MODULES[package] + module.removeprefix(package)
        package = package.rpartition(".")[0]
    return module


class _MovedModules:
    """Finder and loader for the old paths. Its base classes are left out, since importlib.abc is slow to import."""

    def find_spec(
        self, fullname: str, path: Sequence[str] | None = None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        if fullname in DISSOLVED:
            return ModuleSpec(fullname, self, is_package=True)  # type: ignore[arg-type]
        if present_path(fullname) == fullname or (present := _spec_of(present_path(fullname))) is None:
            return None
        spec = ModuleSpec(fullname, self, origin=present.origin)  # type: ignore[arg-type]
        spec.submodule_search_locations = present.submodule_search_locations
        return spec

    def create_module(self, spec: ModuleSpec) -> ModuleType:
        """Return a placeholder module that forwards every name. Another thread may import it before it is replaced."""
        placeholder = ModuleType(spec.name)
        if spec.name in DISSOLVED:
            vars(placeholder)["__getattr__"] = moved_names(spec.name)
            return placeholder
        present = import_module(present_path(spec.name))
        if spec.submodule_search_locations is not None and "__getattr__" not in vars(present):
            vars(present)["__getattr__"] = moved_names(present.__name__)
        vars(placeholder)["__getattr__"] = lambda name: getattr(present, name)
        return placeholder

    def exec_module(self, module: ModuleType) -> None:
        if module.__name__ not in DISSOLVED:  # The import returns this entry, so both paths give one module.
            sys.modules[module.__name__] = sys.modules[present_path(module.__name__)]

    def get_code(self, fullname: str) -> CodeType | None:
        """Return the code that ``python -m`` runs."""
        present = present_path(fullname)
        return _spec_of(present).loader.get_code(present)  # type: ignore[union-attr,no-any-return]

    def get_data(self, path: str) -> bytes:
        """Return a file of a package, for ``pkgutil.get_data``."""
        with open(path, "rb") as file:
            return file.read()


def _spec_of(module: str) -> ModuleSpec | None:
    """Find a module of this package without importing its parents.

    Importing them could deadlock, because a finder holds the global import lock.
    """
    folder = os.path.join(os.path.dirname(os.path.dirname(__file__)), *module.split(".")[1:-1])
    return PathFinder.find_spec(module, [folder])


def install() -> None:
    """Make the old paths in ``MODULES`` importable. The package root calls this once."""
    if not any(isinstance(finder, _MovedModules) for finder in sys.meta_path):
        # First, or Python would find the files of a moved package and load them again under their old names.
        sys.meta_path.insert(0, _MovedModules())


def moved_names(module: str) -> Callable[[str], object]:
    """Return the ``__getattr__`` that resolves names or submodules that have moved out of ``module``.

    A package's own modules are imported on first access too: earlier releases loaded most of them at once.
    """
    homes = NAMES.get(module, {})
    if module in sys.modules and (exported := vars(sys.modules[module]).get("__all__")) is not None:
        exported += [name for name in homes if name not in exported and not name.startswith("_")]

    def find(name: str) -> object:
        if name in homes:
            home, _, now_called = homes[name].partition(":")
            return getattr(import_module(home), now_called)
        for package in BY_PACKAGE:  # A package that moved itself is listed under its old path.
            old = f"{package}.{name}"
            if (old in MODULES or old in DISSOLVED) and module in (package, present_path(package)):
                return import_module(old)
        if name.isidentifier() and not name.startswith("_") and _spec_of(f"{module}.{name}") is not None:
            return import_module(f"{module}.{name}")
        raise AttributeError(f"module {module!r} has no attribute {name!r}")

    return find
