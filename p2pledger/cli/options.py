"""Options that several commands share."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

__all__ = ["DirectoryOption", "InstitutionOption", "JsonOption", "NodeOption"]

DirectoryOption = Annotated[
    Path,
    typer.Option(
        "--directory",
        "-d",
        envvar="P2PLEDGER_DIRECTORY",
        help="The cluster's directory.",
        show_default=True,
    ),
]
InstitutionOption = Annotated[
    Path, typer.Option("--directory", "-d", envvar="P2PLEDGER_DIRECTORY", help="The institution's directory.")
]
JsonOption = Annotated[bool, typer.Option("--json", help="One JSON object on stdout.")]
CsvOption = Annotated[bool, typer.Option("--csv", help="The whole list as CSV on stdout.")]
NodeOption = Annotated[str, typer.Option("--node", help="The node to query; by default any running one.")]

DEFAULT_DIRECTORY = Path("p2pledger-cluster")
