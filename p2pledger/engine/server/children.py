"""The command line of a child process that runs a module of this package."""

from __future__ import annotations

import sys
from contextlib import suppress
from pathlib import Path


def python_options() -> list[str]:
    """Keep the working folder off a child's import path: a user's file must not replace a standard module.

    The exception is the folder that holds this package, which may not be installed.
    """
    with suppress(OSError):
        if Path(__file__).parents[3].samefile("."):
            return []
    return ["-P"]


def module_command(module: str, *arguments: str) -> list[str]:
    return [sys.executable, *python_options(), "-m", module, *arguments]
