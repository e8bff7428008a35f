"""Selects the market's current rules: the files that decide a block's result under the newest rules version."""

from pathlib import Path

MARKET = Path("p2pledger/market")
_READING_FOLDERS = {"history", "index", "overview", "proofs", "reading", "serving", "views"}
_READING_FILES = (
    "views.py", "*_view.py", "*_views.py", "reports.py", "causes.py", "explorer.py", "forecast*.py", "invariants.py",
)  # fmt: skip


def is_current_rule(path):
    is_frozen = any(part.startswith("legacy") for part in path.parts)
    only_reads = not _READING_FOLDERS.isdisjoint(path.parts) or any(map(path.match, _READING_FILES))
    return not is_frozen and not only_reads


def rule_files():
    """Return paths relative to the repository, which must be the working directory."""
    return sorted(filter(is_current_rule, MARKET.rglob("*.py")))


def group_of(path):
    """Return the feature of a file, or its folder or name directly below the market."""
    parts = path.relative_to(MARKET).parts
    return parts[1] if parts[0] == "features" else parts[0]
