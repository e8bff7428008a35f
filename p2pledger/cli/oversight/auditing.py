"""p2pledger audit: the command group. Its commands are in ``audit_rules.py`` and ``trail.py``."""

from __future__ import annotations

import typer

app = typer.Typer(help="Run audit rules, and trace who did what.", no_args_is_help=True)


@app.callback()
def audit() -> None:
    """Run audit rules, and trace who did what."""
