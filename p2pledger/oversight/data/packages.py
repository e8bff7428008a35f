"""Checks for the optional packages that the extra ``data`` installs."""

from __future__ import annotations

from importlib.util import find_spec

from p2pledger.primitives.errors import InvalidInput


def require_packages(what: str, *packages: str) -> None:
    """Raise InvalidInput ``missing_extra`` unless the packages of the extra ``data`` are installed."""
    if missing := [name for name in packages if find_spec(name) is None]:
        hint = "Run pip install 'p2pledger[data]'. Exports with --format csv or jsonl work without it"
        raise InvalidInput(f"{what} needs {' and '.join(missing)}", hint=hint, code="missing_extra")
