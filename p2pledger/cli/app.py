"""The Typer app with all commands, for scripts and tests. The commands are listed in ``layout.py``."""

from p2pledger.cli.tree import build_app

app = build_app()
