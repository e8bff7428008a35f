"""The claims that record GLEIF's data about a party, and the chain of parents from a company to its ultimate parent."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

LEI_FLAGGED: Final = "lei_flagged"
"""The topic of a claim that exists while a party's LEI is not in good standing. Holder rules can refuse it."""
DIRECT_PARENT: Final = "direct_parent"
ULTIMATE_PARENT: Final = "ultimate_parent"
"""The topic of the claim that names a party's ultimate parent. The claim's value is the parent's LEI, then a space and
its name if that is known.
"""


def ultimate_parent(lei: str, direct: Mapping[str, str], ultimate: Mapping[str, str]) -> str:
    """Return the LEI of a company's ultimate parent, which may be the company itself.

    ``direct`` and ``ultimate`` map LEIs to their reported parents. If these form a cycle, its smallest LEI is returned.
    """
    path: dict[str, int] = {}
    while lei not in path:
        path[lei] = len(path)
        lei = ultimate.get(lei) or direct.get(lei) or lei
    return min(list(path)[path[lei] :])
