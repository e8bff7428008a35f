"""Finds the risks of a new proposal, for commands and the library alike."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any, cast

from p2pledger.client.api.checks.rival_proposals import describe_rival_proposals
from p2pledger.client.risks import Risk
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.primitives.codec import decode
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.text.display import escape_invisible

if TYPE_CHECKING:
    from p2pledger.client.api.client import Client
    from p2pledger.primitives.market.changes import Change
    from p2pledger.primitives.schema.schemas import Operation


async def find_proposal_risks(client: Client, operations: Sequence[Operation]) -> dict[Risk, list[str]]:
    """Return the sentences of each risk of the proposals among these operations."""
    proposals = [cast("Any", each) for each in operations if type(each).__name__ == "Propose"]
    if not proposals:  # Other calls load no schemas of governance.
        return {}
    from p2pledger.primitives.market.changes import decode_change

    registers, definitions = list[str](), list[str]()
    for option in (option for each in proposals for option in each.options):
        changes = []
        with suppress(PeerFault):  # The ledger refuses a malformed change.
            changes = [decode_change(data) for data in option.changes]
        registers += await _describe_orphaned_registers(client, changes)
        definitions += await _describe_dropped_definitions(client, changes)
    rivals = await describe_rival_proposals(client, operations)
    return {Risk.RIVAL_PROPOSAL: rivals, Risk.NO_SUCCESSOR: registers, Risk.DROPPED_ITEM: definitions}


async def _describe_orphaned_registers(client: Client, changes: Sequence[Change]) -> list[str]:
    from p2pledger.primitives.market.changes import ExpelMember, NameSuccessor

    expelled = {change.member for change in changes if isinstance(change, ExpelMember)}
    expelled -= {change.member for change in changes if isinstance(change, NameSuccessor)}
    keepers = (await client.readers()).statement.keepers if expelled else ()
    names = [escape_invisible(keeper.name) for keeper in keepers if keeper.account in expelled]
    return [f"{name} keeps a register, which nobody can serve until name_successor hands it on" for name in names]


async def _describe_dropped_definitions(client: Client, changes: Sequence[Change]) -> list[str]:
    """Another file for a version drops nothing, and neither does removing the vote, which admits every version."""
    from p2pledger.client.api.preparing.amendments import fetch_all_terms
    from p2pledger.primitives.market.changes import SetBylaw
    from p2pledger.primitives.market.definitions import read_definitions

    found = []
    for change in changes:
        if not isinstance(change, SetBylaw) or not (wanted := read_definitions(change.name, change.text)):
            continue
        [present] = await fetch_all_terms(client, [(SetBylaw, (change.name,))])
        if isinstance(present, RequestFailed):
            raise present
        texts = (str(decode(terms[0], limit_bytes=len(terms[0]), what="bylaw")) for terms in present)
        listed = {each.version for text in texts for each in read_definitions(change.name, text)}
        if dropped := sorted(listed - {each.version for each in wanted}):
            found.append(f"the bylaw {change.name} would drop {', '.join(dropped)}, which gateways would then refuse")
    return found
