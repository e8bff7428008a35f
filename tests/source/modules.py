"""The package's modules, their syntax trees and their imports."""

import ast
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[2]
PACKAGE = REPOSITORY / "p2pledger"


@dataclass(frozen=True, slots=True)
class Import:
    """One imported module: its line, and its full dotted name."""

    line: int
    module: str


def modules(package: Path) -> list[Path]:
    """Every Python file of the package, stubs included, except the lazy root, which must name all layers."""
    found = [*package.rglob("*.py"), *package.rglob("*.pyi")]
    return sorted(path for path in found if path != package / "__init__.py")


@cache
def _tree(source: str, name: str) -> ast.Module:
    return ast.parse(source, filename=name)


def parsed(path: Path) -> ast.Module:
    """The syntax tree of a file as it is now; several checks read it."""
    return _tree(path.read_text(encoding="utf-8"), str(path))


def imports(tree: ast.AST, package: Path) -> Iterator[Import]:
    """All imports of a file; `from p2pledger import x` is reported as p2pledger.x where x is a module."""
    for node in ast.walk(tree):
        if isinstance(node, ast.Import):
            for alias in node.names:
                yield Import(node.lineno, alias.name)
        elif isinstance(node, ast.ImportFrom):
            source = "." * node.level + (node.module or "")
            for alias in node.names:
                inner = package.joinpath(*source.split(".")[1:], alias.name)
                is_module = source.split(".")[0] == package.name and (
                    inner.is_dir() or any(inner.with_suffix(suffix).exists() for suffix in (".py", ".pyi"))
                )
                is_version = source == package.name and alias.name == "__version__"
                if not is_version:
                    yield Import(node.lineno, f"{source}.{alias.name}" if is_module else source)
