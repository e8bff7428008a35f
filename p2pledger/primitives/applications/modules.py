"""Executes the modules of one version of an application, apart from those of the process and of other versions.

The modules get private names that contain the version's hash. Their ``import`` statements find each other here, and
never on Python's path. All are executed at once: a module that a method imported later would run in the first call of
each process, and so in different calls on different nodes.
"""

from __future__ import annotations

import decimal
import sys
from collections.abc import Sequence
from functools import partial
from traceback import walk_tb
from types import ModuleType
from typing import Any, Final

from p2pledger.primitives.applications.isolation import execute_file
from p2pledger.primitives.applications.metering.precision import require_precision
from p2pledger.primitives.applications.packages import Package, is_package, module_name_of, resolve_import

MODULE_PREFIX: Final = "p2pledger_application_"
"""The beginning of a loaded module's ``__name__``, so its ``if __name__ == "__main__"`` does not run."""
_TRAPS: Final[list[Any]] = [decimal.InvalidOperation, decimal.DivisionByZero, decimal.Overflow]
_ARITHMETIC: Final = decimal.Context(28, decimal.ROUND_HALF_EVEN, -999_999, 999_999, 1, 0, [], _TRAPS)


class Modules:
    """The modules of one version. ``path`` is the place of its source, for tracebacks. Raises ValueError.

    After ``execute``, ``entry`` is the module with the class, ``by_name`` has all modules, and ``arithmetic`` is the
    decimal context that they have left.
    """

    entry: ModuleType
    arithmetic: decimal.Context

    def __init__(self, source: bytes, digest: bytes, path: str, *, is_metered: bool) -> None:
        package = Package.decode(source) if is_package(source) else Package("", {"": source})
        self._package, self._is_metered = package, is_metered
        self._prefix = f"{MODULE_PREFIX}{'metered_' * is_metered}{digest.hex()[:16]}"
        self._root = path.removesuffix(package.entry) if path.endswith(package.entry) else f"{path}/"
        self._paths = {module_name_of(each): each for each in package.files}
        self._names = {name.rsplit(".", cut)[0] for name in self._paths for cut in range(name.count(".") + 1)}
        """The names of the modules and of the packages above them, which need no ``__init__.py``."""
        self.by_name: dict[str, ModuleType] = {}

    def execute(self) -> None:
        """Execute the entry module, and then those that it has not imported yet. Raises whatever they raise."""
        with decimal.localcontext(_ARITHMETIC):
            self.entry = self._load(module_name_of(self._package.entry))
            for name in sorted(self._names):
                self._load(name)
            self.arithmetic = decimal.getcontext().copy()
        if self._is_metered:
            require_precision(self.arithmetic.prec)  # A library may have set it.

    def place_of(self, error: BaseException) -> str:
        """Return the file and the line of these modules in which an error arose, or an empty text."""
        places = [
            f"{frame.f_code.co_filename}, line {line}"
            for frame, line in walk_tb(error.__traceback__)
            if str(frame.f_globals.get("__name__")).startswith(self._prefix)
        ]
        return places[-1] if places else ""

    def _load(self, name: str) -> ModuleType:
        if name not in self._names:
            raise ModuleNotFoundError(f"No module named {name!r}")
        above, _, own = name.rpartition(".")
        parent = self._load(above) if above else None
        if name not in self.by_name:  # The parent may have imported it.
            module = self.by_name[name] = ModuleType(f"{self._prefix}.{name}".removesuffix("."))
            del module.__spec__  # If it is None, formatting a traceback through the module gives a DeprecationWarning.
            sys.modules[module.__name__] = module  # Dataclasses and annotations look their module up.
            if (path := self._paths.get(name)) is not None:
                source, import_own = self._package.files[path], partial(self._import, path)
                execute_file(source, self._root + path, module, import_own, is_metered=self._is_metered)
            if parent is not None:
                setattr(parent, own, module)
        return self.by_name[name]

    def _import(self, importer: str, name: str, members: Sequence[str], level: int) -> ModuleType | None:
        """Return the module for an ``import`` statement, or None if it names a library."""
        name = resolve_import(name, level, importer)
        if (top := name.partition(".")[0]) not in self._names:
            return None
        module = self._load(name)
        for member in members:
            if f"{name}.{member}" in self._names and not hasattr(module, member):
                self._load(f"{name}.{member}")
        return module if members else self._load(top)
