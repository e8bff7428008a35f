"""The source of an application: one file, or a package of several modules in one canonical text.

    p2pledger package 1
    entry carbon/registry.py
    module carbon/__init__.py 0

    module carbon/registry.py 1520
    ...

Each module has its path and its length in bytes, then its source and a line feed. The paths ascend, and CR LF is
written as LF. The first line is not valid Python, so no single file can be mistaken for a package.
"""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator, Mapping
from hashlib import sha256
from typing import Final

from p2pledger.primitives.applications.warning_filter import ignore_warnings
from p2pledger.primitives.deferred import dataclass

MAX_SOURCE_BYTES: Final = 4 * 2**20
MAX_MODULES: Final = 256
_FIRST_LINE: Final = b"p2pledger package 1\n"
_HEAD: Final = re.compile(re.escape(_FIRST_LINE) + rb"entry (\S+\.py)\n")
_MODULE_LINE: Final = re.compile(rb"module (\S+\.py) ([0-9]{1,8})\n")
_NEVER_TRUE: Final = frozenset({"TYPE_CHECKING", "typing.TYPE_CHECKING", "__name__ == '__main__'"})
"""The conditions whose blocks no node executes."""


@dataclass(frozen=True, slots=True)
class Package:
    """An application's modules by path, with slashes. The module ``entry`` has the class."""

    entry: str
    files: Mapping[str, bytes]

    def encode(self) -> bytes:
        """Return the canonical text."""
        parts = [_FIRST_LINE, f"entry {self.entry}\n".encode()]
        for path in sorted(self.files):
            source = self.files[path].replace(b"\r\n", b"\n")
            parts += [f"module {path} {len(source)}\n".encode(), source, b"\n"]
        return b"".join(parts)

    @classmethod
    def decode(cls, data: bytes) -> Package:
        """Decode a canonical text. Raises ValueError."""
        if (head := _HEAD.match(data)) is None:
            raise ValueError("it names no entry module")
        files, position = {}, head.end()
        while line := _MODULE_LINE.match(data, position):
            end = line.end() + int(line[2])
            files[line[1].decode()], position = data[line.end() : end], end + 1
        if position != len(data) or head[1].decode() not in files or len(files) > MAX_MODULES:
            raise ValueError("it is not a complete package")
        return cls(head[1].decode(), files)


def is_package(source: bytes) -> bool:
    """Return whether an application's source is a package, and not one file."""
    return source.startswith(_FIRST_LINE)


def files_of(source: bytes) -> Mapping[str, bytes]:
    """Return the modules of a file or a package by path. A lone file has an empty path."""
    return Package.decode(source).files if is_package(source) else {"": source}


def digest_of_source(source: bytes) -> bytes:
    """Return the hash of a file or a package. It is the same in a checkout with Windows line endings."""
    return sha256(source if is_package(source) else source.replace(b"\r\n", b"\n")).digest()


def module_name_of(path: str) -> str:
    """Return the dotted name of the module with this path."""
    return path.removesuffix(".py").removesuffix("/__init__").replace("/", ".")


def resolve_import(name: str, level: int, importer: str) -> str:
    """Return the absolute name of an import in the module with the path ``importer``. Raises ImportError."""
    if not level:
        return name
    if not (parents := importer.split("/")[:-level]):
        raise ImportError("attempted relative import beyond top-level package")
    return ".".join([*parents, name] if name else parents)


def imported_names(source: bytes, path: str) -> Iterator[str]:
    """Yield the absolute names that a module can import on a node. The last part of a name may be an attribute."""
    for node in executed_nodes(source):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom) and node.level <= path.count("/"):
            module = resolve_import(node.module or "", node.level, path)
            yield from (f"{module}.{alias.name}" for alias in node.names)


def outside_imports(source: bytes) -> set[str]:
    """Return the names that a file or a package imports from other modules than its own."""
    files = files_of(source)
    own = {module_name_of(path).partition(".")[0] for path in files}
    names = {name for path, text in files.items() for name in imported_names(text, path)}
    return {name for name in names if name.partition(".")[0] not in own}


def executed_nodes(source: bytes) -> Iterator[ast.AST]:
    """Yield the syntax of a module that a node can execute. It yields nothing for bad syntax, which loading reports."""
    try:
        with ignore_warnings():
            nodes: list[ast.AST] = [ast.parse(source)]
    except SyntaxError, ValueError:
        return
    while nodes:
        yield (node := nodes.pop())
        if isinstance(node, ast.If) and ast.unparse(node.test) in _NEVER_TRUE:
            nodes += node.orelse
        else:
            nodes += ast.iter_child_nodes(node)
