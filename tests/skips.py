"""Sums up the skipped tests by reason. pytest's own list, ``-rs``, has a line for each test."""

from collections import Counter
from collections.abc import Iterable

from tests.public_data import MISSING, PAGE


def summary(reasons: Iterable[str]) -> list[str]:
    """Return one line for all missing public data, and one for each other reason."""
    counts = Counter(reason.removeprefix("Skipped: ") for reason in reasons)
    sources = {each.removeprefix(MISSING): counts.pop(each) for each in sorted(counts) if each.startswith(MISSING)}
    lines = [f"{count:4} {reason}" for reason, count in counts.most_common()]
    if sources:
        listed = ", ".join(f"{source} ({count})" for source, count in sources.items())
        lines.insert(0, f"{sum(sources.values()):4} need public data under P2PLEDGER_DATA, see {PAGE}: {listed}")
    return lines
