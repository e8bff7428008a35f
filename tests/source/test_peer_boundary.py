"""The server sees a peer only through the types of ``network/read_only.py``, and nothing in it acts on log lines."""

import re
from pathlib import Path

import p2pledger

SERVER = Path(p2pledger.__file__).parent / "engine" / "server"


def files_with(pattern: str) -> set[str]:
    return {path.name for path in SERVER.rglob("*.py") if re.search(pattern, path.read_text(encoding="utf-8"))}


def test_the_mutable_peer_is_imported_only_to_create_and_recognise_it() -> None:
    assert files_with(r"engine\.(network\.peer|node\.node)\b") == {"opening.py", "running.py"}


def test_log_lines_are_only_printed_and_counted() -> None:
    assert files_with(r"\.listeners\.|\becho=") == {"serve.py", "foreground.py", "operator_services.py"}
