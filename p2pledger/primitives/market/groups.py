"""The claims that record GLEIF's data about a party, and the chain of parents from a company to its ultimate parent."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

FLAGGED: Final = "lei_flagged"
"""The topic of a claim that exists while a party's LEI is not in good standing. Holder rules can refuse it."""
DIRECT_PARENT: Final = "direct_parent"
ULTIMATE_PARENT: Final = "ultimate_parent"
"""The value of a parent's claim is its LEI, then a space and its name, if that is known."""
TOPICS: Final = (FLAGGED, DIRECT_PARENT, ULTIMATE_PARENT)


def ultimate_parent(lei: str, direct: Mapping[str, str], ultimate: Mapping[str, str]) -> str:
    """Return the top of a company's group, which may be the company itself. A cycle's top is its smallest LEI."""
    path: dict[str, int] = {}
    while lei not in path:
        path[lei] = len(path)
        lei = ultimate.get(lei) or direct.get(lei) or lei
    return min(list(path)[path[lei] :])
