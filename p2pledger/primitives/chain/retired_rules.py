"""The rules versions under which this release does no business, and founds no network.

Their known faults can misdeliver assets, and no client can prevent that. Nodes still execute them, so a stored chain
replays, and a network that runs them can be started, read and upgraded.
"""

from __future__ import annotations

from typing import Final

from p2pledger.primitives.chain.versions import NEWEST_RULES
from p2pledger.primitives.errors import InvalidInput

_OLDEST_BUSINESS_RULES: Final = 9
UPGRADE_COMMAND: Final = "p2pledger network rules upgrade"
_UPGRADE_STEPS: Final = (
    f"Each voting member runs '{UPGRADE_COMMAND}' once. "
    "After the vote, wait for the height that 'p2pledger network rules show' gives"
)


def is_retired(rules_version: int) -> bool:
    return rules_version < _OLDEST_BUSINESS_RULES


def refuse_business(rules_version: int) -> None:
    """Raise InvalidInput ``old_rules`` if the version that is in force is retired."""
    if is_retired(rules_version):
        raise InvalidInput(
            f"the network runs rules version {rules_version}, and business needs {_OLDEST_BUSINESS_RULES} or later",
            why="older rules have faults that can misdeliver assets",
            hint=f"Nothing was sent. {_UPGRADE_STEPS}",
            code="old_rules",
        )


def refuse_founding(rules_version: int) -> None:
    """Raise InvalidInput ``old_rules`` if a new network would begin with a retired version."""
    if is_retired(rules_version):
        raise InvalidInput(
            f"a new network needs rules version {_OLDEST_BUSINESS_RULES} or later, not {rules_version}",
            why="older rules have faults that can misdeliver assets",
            hint=f"Use version {NEWEST_RULES}",
            code="old_rules",
        )


def upgrade_notice(rules_version: int) -> str:
    """Return a sentence for the status of a network that is not on the newest rules; otherwise ""."""
    if rules_version >= NEWEST_RULES:
        return ""
    effect = "business is refused" if is_retired(rules_version) else "known faults remain"
    return f"rules version {rules_version} is in force, not {NEWEST_RULES}, so {effect}. {_UPGRADE_STEPS}"
