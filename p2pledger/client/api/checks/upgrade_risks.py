"""Checks that the validators can run a rules version before anybody supports its activation.

A node stops before the first block of rules that its release does not know, and no vote can reverse that without a
quorum. The ledger cannot know the releases, so the commands and the library ask the nodes.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from itertools import takewhile
from typing import TYPE_CHECKING, Final

import trio

from p2pledger.client.api.client import Client
from p2pledger.engine.rpc.connection import Endpoint, RequestFailed
from p2pledger.engine.rpc.failover import Failover
from p2pledger.engine.rpc.queries import request_error
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError, PeerFault
from p2pledger.primitives.responses.releases import RELEASE_QUERY, NodeRelease
from p2pledger.primitives.text.display import escape_invisible
from p2pledger.primitives.text.parsers import parse_json

if TYPE_CHECKING:
    from p2pledger.primitives.chain.validators import Validators
    from p2pledger.primitives.schema.schemas import Operation

_QUERY_TIMEOUT_S: Final = 5.0
_MAX_SHOWN_NODES: Final = 10
UPGRADE_OPERATIONS: Final = frozenset({"Propose", "CastVote", "ActivateRules", "PostDraft", "SignDraft"})
"""The operations that can support a rules upgrade. They are listed by name, to avoid importing their modules."""
_log: Final = logging.getLogger("p2pledger")
_is_risk_accepted: ContextVar[bool] = ContextVar("is_accepted", default=False)


@contextmanager
def accept_risk() -> Iterator[None]:
    """Let a ``Ledger`` propose, support and submit rules that no quorum of validators can run, within this block.

    Elsewhere such a call raises InvalidInput ``risk_not_accepted``, since the ledger would halt. The block covers the
    task or thread that enters it and the tasks started in it, with all three clients.

    It also lets a regulator post an order that its target could read, skips the checks of a policy's new and removed
    keys, lets an amendment drop items of a list, and sends a hash lock's secret although its claim may fail.
    In general, it turns each refusal with the code ``risk_not_accepted`` into a logged warning.
    """
    token = _is_risk_accepted.set(True)
    try:
        yield
    finally:
        _is_risk_accepted.reset(token)


def is_risk_accepted() -> bool:
    """Return whether the caller is within ``accept_risk``."""
    return _is_risk_accepted.get()


def confirm_risk(risk: str, remedy: str) -> None:
    """Raise InvalidInput ``risk_not_accepted``, or log the risk if it is accepted."""
    if not _is_risk_accepted.get():
        hint = f"Nothing was sent. {remedy}. --accept-risk or p2pledger.accept_risk() skips this check"
        raise InvalidInput(risk, hint=hint, code="risk_not_accepted")
    _log.warning("%s", risk)


async def confirm_upgrades(client: Client, operations: Sequence[Operation]) -> None:
    """Raise InvalidInput ``risk_not_accepted`` for the risks of these operations, or log those that are accepted."""
    risks = await upgrade_risks(client, operations, _log.warning)
    if risks and not _is_risk_accepted.get():
        hint = "Nothing was sent. Remove the cause, or make the call within p2pledger.accept_risk()"
        raise InvalidInput("; ".join(risks), hint=hint, code="risk_not_accepted")
    for risk in risks:
        _log.warning(risk)


async def upgrade_risks(client: Client, operations: Sequence[Operation], warn: Callable[[str], None]) -> list[str]:
    """Return a warning if the operations support rules that no quorum can run.

    ``warn`` is called if only a minority of validators cannot run them.
    """
    if client.genesis.engine != "simplex" or UPGRADE_OPERATIONS.isdisjoint(type(each).__name__ for each in operations):
        return []
    if not (version := await _supported_version(client, operations)):
        return []
    validators = await _newest_validators(client)
    releases = await _fetch_releases(client, {seat.key for seat in validators.members})
    unfit = [seat for seat in validators.members if seat.key not in releases or releases[seat.key].rules < version]
    reasons = [
        f"{seat.name} runs release {reported.version} with rules up to {reported.rules}"
        if (reported := releases.get(seat.key))
        else f"{seat.name} could not be asked"
        for seat in sorted(unfit, key=lambda seat: seat.name)
    ]
    more = f" and {len(reasons) - _MAX_SHOWN_NODES} more" if reasons[_MAX_SHOWN_NODES:] else ""
    named = escape_invisible(", ".join(reasons[:_MAX_SHOWN_NODES])) + more
    weight = validators.total_weight - sum(seat.weight for seat in unfit)
    if weight < validators.quorum:
        weights = f"the quorum is {validators.quorum} of {validators.total_weight}, and {weight} can run them"
        return [f"the ledger would halt under rules version {version}: {weights} ({named}); upgrade those nodes first"]
    if unfit:
        warn(f"a validator that cannot run rules version {version} stops until it is upgraded: {named}")
    return []


async def _supported_version(client: Client, operations: Sequence[Operation]) -> int:
    """Return the newest rules version whose activation the operations propose, vote for or submit; 0 if none."""
    from p2pledger.primitives.chain.activation import ActivateRules
    from p2pledger.primitives.market import changes
    from p2pledger.primitives.market.governance import CastVote, Option, Propose

    def versions(options: Iterable[Option]) -> list[int]:
        made = [changes.decode_change(data) for option in options for data in option.changes]
        return [change.version for change in made if isinstance(change, changes.ActivateRules)]

    found = [0]
    for operation in (*operations, *await _posted_operations(client, operations)):
        if isinstance(operation, ActivateRules):
            found.append(operation.version)
        elif isinstance(operation, Propose):
            with suppress(PeerFault):  # The ledger refuses a malformed change.
                found += versions(operation.options)
        elif isinstance(operation, CastVote):
            with suppress(RequestFailed):  # The ledger refuses a vote on an unknown proposal.
                response = (await client.proposal(identifier=operation.proposal)).statement
                preferred = [at for at in takewhile(bool, operation.ranking) if at <= len(response.options)]
                found += versions(response.options[at - 1] for at in preferred if response.proposal.status.is_pending)
    return max(found)


async def _posted_operations(client: Client, operations: Sequence[Operation]) -> list[Operation]:
    """Return the contents of the drafts that the operations post or sign."""
    from p2pledger.primitives.chain.transactions import decode_operation
    from p2pledger.primitives.market.drafts import PostDraft, SignDraft

    found: list[Operation] = []
    for operation in operations:
        with suppress(PeerFault, RequestFailed, ValueError):  # The ledger refuses a malformed or unknown draft.
            if isinstance(operation, PostDraft):
                found += map(decode_operation, operation.operations)
            elif isinstance(operation, SignDraft):
                line = (await client.posted_draft(operation.draft)).statement
                found += (decode_operation(bytes.fromhex(each)) for each in line.operations)
    return found


async def _newest_validators(client: Client) -> Validators:
    """Return the last scheduled validator set, which will run the new rules."""
    from p2pledger.engine.ledger.tables import Table, ValidatorsRow

    lines = (await client.rows(int(Table.VALIDATORS))).lines
    while later := (await client.rows(int(Table.VALIDATORS), after=lines[-1][0])).lines:
        lines = later
    return ValidatorsRow.decode(lines[-1][1]).validators(int.from_bytes(lines[-1][0], "big"))


async def _fetch_releases(client: Client, keys: set[bytes]) -> dict[bytes, NodeRelease]:
    """Return the releases of these nodes by key.

    A trusted node reports its peers. The other nodes are asked directly, unless the client is bound to one node.
    """
    known: dict[bytes, NodeRelease] = {}
    if client._trusts_node:
        known[client.node.node_key] = await _release_of(client)
        with suppress(RequestFailed):
            [text] = await client.query("health")
            if client._trusts_node:  # The client may have moved meanwhile.
                for peer in parse_json(str(text)).get("connected", ()):
                    known[bytes.fromhex(peer["key"])] = NodeRelease(peer["release"], peer["rules"])

    async def query_endpoint(endpoint: Endpoint) -> None:
        with suppress(P2PLedgerError):
            other = await client.open_secondary(Failover, endpoint)
            try:
                known[other.node.node_key] = await _release_of(other)
            finally:
                other.end_node_session()

    if missing := keys - known.keys():
        with trio.move_on_after(_QUERY_TIMEOUT_S):
            await client._discover_endpoints_from(client)
        with trio.move_on_after(_QUERY_TIMEOUT_S):
            async with trio.open_nursery() as nursery:
                for place in client.failover_endpoints():
                    if place.node_key in missing:
                        nursery.start_soon(query_endpoint, place)
    return known


async def _release_of(node: Failover) -> NodeRelease:
    answer = await node.query_connected_node(RELEASE_QUERY)
    if answer.code:
        raise request_error(RELEASE_QUERY, answer.code, answer.result)
    return NodeRelease.decode(answer.result)
