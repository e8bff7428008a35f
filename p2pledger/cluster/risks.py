"""Finds the risks of a change that the ledger would accept.

The ledger refuses a change that its state shows to be fatal, but it cannot know which nodes run. The commands check
that, and go on only with the user's confirmation.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from typing import Final

import trio

from p2pledger.client.access.node_selection import health_of
from p2pledger.client.access.remote import RemoteNetwork, table_rows
from p2pledger.client.api.client import Client
from p2pledger.client.api.preparing.names import rows_of_kind
from p2pledger.client.api.preparing.party_cache import PartyCache
from p2pledger.cluster.validator_sets import sets_of
from p2pledger.engine.ledger.tables import Table
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.market.conditions.membership import MemberRow
from p2pledger.market.conditions.parties import SUPERVISORY_ROLES
from p2pledger.primitives.chain.validators import Validator, quorum_of
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.market import changes as to
from p2pledger.primitives.names import genesis_account_id
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.responses.governance import ProposalStatus

_PROBE_S: Final = 3.0
CALL_POLLS: Final = 20
"""The number of polls for which a newly started node is given time to connect."""
_POLL_S: Final = 0.5
_MAX_NAMED: Final = 10


async def change_risks(
    remote: RemoteNetwork,
    client: Client,
    changes: Sequence[to.Change],
    names: Names,
    warn: Callable[[str], None] | None = None,
) -> list[str]:
    """Return a sentence for each risk of making these changes now.

    Before the vote is decided, there is still time to start a new node. The caller then passes ``warn``, which gets
    that risk instead.
    """
    risks = []
    if any(isinstance(change, to.SeatValidator | to.UnseatValidator | to.ExpelMember) for change in changes):
        _, _, sets, _ = await sets_of(client, remote.consortium.genesis)
        before = sets[-1][1].members
        if set(after := seats_after(before, changes)) != set(before):
            risks += await seat_risks(remote, client, after, warn)
    if to.SetParameter("voted_powers", 1) in changes:
        risks += await _suspensions(client, changes, names)
    genesis = remote.consortium.genesis
    has_fee = any(isinstance(one, to.SetParameter) and one.name == "least_fee" and one.value for one in changes)
    if has_fee and not genesis.issued and not genesis.parameters.block_reward and not await client.least_fee():
        risks += await _unfunded(client, changes)
    return risks


async def _unfunded(client: Client, changes: Sequence[to.Change]) -> list[str]:
    """Return a sentence if a network's first fee would stop members that have no native money."""
    funded = {change.account for change in changes if isinstance(change, to.IssueNativeMoney)}
    with suppress(RequestFailed):  # A closed network shows balances to few readers.
        funded.update((await table_rows(client, (Table.NATIVE,)))[1][Table.NATIVE])
    admitted = [key[1:33] for key in await rows_of_kind(client, MemberRow.table, MemberRow.prefix())]
    accounts = {*admitted, *(member.account for member in client.genesis.members)} - funded
    parties = PartyCache(client.genesis)
    await parties.look_up(client, accounts)
    poor = sorted(parties.name_of(account) or account.hex() for account in accounts)
    shown = ", ".join(poor[:_MAX_NAMED]) + (f" and {len(poor) - _MAX_NAMED} more" if poor[_MAX_NAMED:] else "")
    return [f"members without native money could send no transaction: {shown}"] if poor else []


def seats_after(seats: Sequence[Validator], changes: Sequence[to.Change]) -> list[Validator]:
    """Return the seats that these changes would leave."""
    seats = list(seats)
    for change in changes:
        if isinstance(change, to.SeatValidator | to.UnseatValidator):
            seats = [seat for seat in seats if seat.name != change.name]
        if isinstance(change, to.SeatValidator):
            seats.append(Validator(change.key, change.weight, change.name))
        if isinstance(change, to.ExpelMember):
            seats = [seat for seat in seats if genesis_account_id(seat.name) != change.member]
    return seats


async def seat_risks(
    remote: RemoteNetwork, client: Client, seats: Sequence[Validator], warn: Callable[[str], None] | None = None
) -> list[str]:
    """Return a warning if the running nodes would not be a quorum of these seats, now or after the
    accepted proposals.
    """
    if remote.consortium.genesis.engine != "simplex":
        return []
    risks = await _missing_quorum(remote, client, seats, warn)
    if not risks and set(later := seats_after(seats, await _accepted_changes(client))) != set(seats):
        risks = [f"with the accepted proposals {risk}" for risk in await _missing_quorum(remote, client, later, warn)]
    return risks


async def _accepted_changes(client: Client) -> list[to.Change]:
    changes: list[to.Change] = []
    after = 0
    while True:
        page = (await client.proposals(after=after)).statement
        for line in page.lines:
            if line.status is ProposalStatus.ACCEPTED:
                response = (await client.proposal(line.number)).statement
                changes += map(to.decode_change, response.options[response.winner - 1].changes)
        if not (after := page.next):
            break
    return changes


async def _missing_quorum(
    remote: RemoteNetwork, client: Client, seats: Sequence[Validator], warn: Callable[[str], None] | None
) -> list[str]:
    if not seats:
        return []  # The ledger refuses it.
    _, _, sets, _ = await sets_of(client, remote.consortium.genesis)
    present = {seat.key: seat.name for seat in sets[0][1].members}
    total = sum(seat.weight for seat in seats)
    unheard = set(present.values())
    with suppress(RequestFailed):  # A node that repairs its store refuses the query.
        unheard = set((await health_of(client)).unheard)
    absent = {seat for seat in seats if seat.key not in present or present[seat.key] in unheard}

    def weight_up() -> int:
        return total - sum(seat.weight for seat in absent)

    async def look_for(seat: Validator) -> None:
        polls = 1 if warn else CALL_POLLS
        if await (_answers(remote, present[seat.key]) if seat.key in present else _has_called(client, seat.key, polls)):
            absent.discard(seat)
        if weight_up() >= quorum_of(total):
            nursery.cancel_scope.cancel()

    if weight_up() < quorum_of(total):
        async with trio.open_nursery() as nursery:
            for seat in list(absent):
                nursery.start_soon(look_for, seat)
    if weight_up() >= quorum_of(total):
        return []
    reasons = [
        f"{seat.name} does not answer" if seat.key in present else f"no node with the new key of {seat.name} has called"
        for seat in sorted(absent, key=lambda seat: seat.name)
    ]
    weights = f"the quorum would be {quorum_of(total)} of {total}, and the validators that run would have {weight_up()}"
    risk = f"the ledger would halt: {weights} ({', '.join(reasons)})"
    if warn and total - sum(seat.weight for seat in absent if seat.key in present) >= quorum_of(total):
        warn(risk)
        return []
    return [risk]


async def _answers(remote: RemoteNetwork, name: str) -> bool:
    """Return whether a validator answers a direct status query.

    Another node cannot tell, because in a sparse network it is connected only to its neighbours.
    """
    with trio.move_on_after(_PROBE_S), suppress(P2PLedgerError):
        async with remote.connect(node=name) as other:
            await other.status()
            return True
    return False


async def _has_called(client: Client, key: bytes, polls: int) -> bool:
    """Return whether a node without a seat has tried to connect to this validator.

    That is the only sign that it runs, because its address is unknown.
    """
    for poll in range(polls):
        await trio.sleep(_POLL_S if poll else 0)
        if await client.query("has_called", key) == (1,):
            return True
    return False


async def _suspensions(client: Client, changes: Sequence[to.Change], names: Names) -> list[str]:
    decided = {change.member for change in changes if isinstance(change, to.SetRoles | to.ExpelMember)}
    lines = [line for line in (await client.rulebook()).statement.lines if line.section == "unconfirmed_offices"]

    def suspended() -> Iterator[str]:
        for line in lines:
            facts = dict(line.facts)
            roles = [role for role in facts["roles"] if role in SUPERVISORY_ROLES and role not in facts["suspended"]]
            if roles and names.accounts.get(line.name) not in decided:
                yield f"{line.name} ({', '.join(roles)})"

    found = ", ".join(suspended())
    return [f"roles that a sponsor gave would be suspended until set_roles confirms them: {found}"] if found else []
