"""p2pledger audit: the command group. Its commands are in ``audit_rules.py`` and ``trail.py``."""

from __future__ import annotations

import typer

__all__ = ["app"]

app = typer.Typer(help="Trace and check what happened.", no_args_is_help=True)


@app.callback()
def audit() -> None:
    """Trace and check what happened."""
