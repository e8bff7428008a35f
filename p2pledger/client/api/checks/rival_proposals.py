"""Finds the pending proposals that a new one would compete with, where the rules let the last one enacted win."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any, cast

from p2pledger.client.api.client import Client
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.errors import PeerFault

if TYPE_CHECKING:
    from p2pledger.primitives.responses.governance import ProposalLine
    from p2pledger.primitives.schema.schemas import Operation


async def describe_rival_proposals(client: Client, operations: Sequence[Operation]) -> list[str]:
    """Return a sentence for each pending proposal that sets otherwise what these operations propose to set."""
    proposals = [cast("Any", each) for each in operations if type(each).__name__ == "Propose"]
    wanted = [
        (each.height, _settings(data for option in each.options for data in option.changes)) for each in proposals
    ]
    if not any(settings for _, settings in wanted) or await client.signing_clock.is_in_force(Gate.RIVAL_PROPOSALS):
        return []
    found = set()
    for line in await _fetch_pending(client):
        options = (await client.proposal(line.number)).statement.options
        theirs = _settings(data for option in options for data in option.changes)
        for height, ours in wanted:
            if not height > line.earliest_height > 0:  # Otherwise they form a series.
                rivals = {name for name, _ in ours} & {name for name, _ in theirs - ours}
                found |= {f"proposal {line.number} also sets {name}, and the last one enacted wins" for name in rivals}
    return sorted(found)


def _settings(changes: Iterable[bytes]) -> set[tuple[str, bytes]]:
    """Return the changes of settings with their names. New rules are left out, since nothing may delay them."""
    from p2pledger.primitives.market.changes import ActivateRules, decode_change, setting_of

    found = set()
    for data in changes:
        with suppress(PeerFault):  # The ledger refuses a malformed change.
            if not isinstance(change := decode_change(data), ActivateRules) and (name := setting_of(change)):
                found.add((name, data))
    return found


async def _fetch_pending(client: Client) -> list[ProposalLine]:
    pending, after = list["ProposalLine"](), 0
    while True:
        page = (await client.proposals(after=after)).statement
        pending += [line for line in page.lines if line.status.is_pending]
        if not (after := page.next):
            return pending
