"""Checks that the validators can run a rules version, an application or a Python before anybody supports it.

A node stops before the first block of rules that its release does not know, and no vote can reverse that without a
quorum. Likewise it waits for code or a Python that it lacks. The ledger cannot know what the nodes have, so the
commands and the library ask them.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from itertools import takewhile
from typing import TYPE_CHECKING, Final

import trio

from p2pledger.client.api.checks.proposal_risks import find_proposal_risks
from p2pledger.client.api.client import Client
from p2pledger.client.risks import Risk, confirm_risks
from p2pledger.engine.rpc.connection import Endpoint, RequestFailed
from p2pledger.engine.rpc.failover import Failover
from p2pledger.engine.rpc.queries import request_error
from p2pledger.primitives.errors import P2PLedgerError, PeerFault
from p2pledger.primitives.responses.releases import RELEASE_QUERY, NodeRelease
from p2pledger.primitives.text.display import escape_invisible
from p2pledger.primitives.text.parsers import parse_json

if TYPE_CHECKING:
    from p2pledger.primitives.chain.validators import Validators
    from p2pledger.primitives.market.changes import Change
    from p2pledger.primitives.schema.schemas import Operation

_QUERY_TIMEOUT_S: Final = 5.0
_REPORT_INTERVAL_S: Final = 5.5
"""The time within which a node asks its peers for their releases again."""
_MAX_SHOWN_NODES: Final = 10
UPGRADE_OPERATIONS: Final[frozenset[str]] = frozenset(
    {"Propose", "CastVote", "ActivateRules", "PostDraft", "SignDraft"}
)
"""The operations that can support a rules upgrade. They are listed by name, to avoid importing their modules."""
_log: Final = logging.getLogger("p2pledger")


async def confirm_upgrades(client: Client, operations: Sequence[Operation]) -> None:
    """Raise InvalidInput ``risk_not_accepted`` for the risks of these operations, or log those that are accepted."""
    if UPGRADE_OPERATIONS.isdisjoint([type(each).__name__ for each in operations]):
        return
    halts = await upgrade_risks(client, operations, _log.warning)
    confirm_risks({Risk.HALT: halts, **await find_proposal_risks(client, operations)}, "Remove the cause")


async def upgrade_risks(client: Client, operations: Sequence[Operation], warn: Callable[[str], None]) -> list[str]:
    """Return a warning if the operations support rules, an application or a Python that no quorum can run.

    ``warn`` is called if only a minority of validators cannot. An application or a Python may be proposed before the
    nodes have it, so only a vote for it is a risk.
    """
    if client.genesis.engine != "simplex" or UPGRADE_OPERATIONS.isdisjoint(type(each).__name__ for each in operations):
        return []
    version, voted = await _supported_changes(client, operations)
    risks = await _rules_risks(client, version, warn) if version else []
    for change in voted:
        risks += await _application_risks(client, change, warn)
    return risks


async def _rules_risks(client: Client, version: int, warn: Callable[[str], None]) -> list[str]:
    def find_fault(release: NodeRelease) -> str:
        return f"runs release {release.version} with rules up to {release.rules}" if release.rules < version else ""

    shortfall, named = await _find_unfit(client, find_fault)
    if shortfall:
        what = f"the ledger would halt under rules version {version}"
        return [f"{what}: {shortfall} can run them ({named}); upgrade those nodes first"]
    if named:
        warn(f"a validator that cannot run rules version {version} stops until it is upgraded: {named}")
    return []


async def _application_risks(client: Client, change: Change, warn: Callable[[str], None]) -> list[str]:
    from p2pledger.primitives.market.changes import SetPython, UpgradeApplication

    def find_fault(release: NodeRelease) -> str:
        if not release.python:
            return f"does not say what it has, in release {release.version}"
        if isinstance(change, SetPython):
            return "" if release.python in change.versions else f"runs Python {release.python}"
        return "" if isinstance(change, UpgradeApplication) and change.digest in release.applications else "lacks it"

    if isinstance(change, UpgradeApplication):
        needed, remedy = f"{change.name} {change.digest.hex()[:16]}", "run 'p2pledger application install' there"
    elif isinstance(change, SetPython):
        needed, remedy = f"Python {' or '.join(change.versions)}", "move those nodes"
    else:
        return []
    shortfall, named = await _find_unfit(client, find_fault)
    if shortfall and client._trusts_node:  # A peer may have got it since its last report.
        await trio.sleep(_REPORT_INTERVAL_S)
        shortfall, named = await _find_unfit(client, find_fault)
    if shortfall:
        what = f"the ledger would halt without {escape_invisible(needed)}"
        return [f"{what}: {shortfall} can run it ({named}); {remedy} first"]
    if named:
        warn(f"a validator without {escape_invisible(needed)} waits until it has it: {named}")
    return []


async def _find_unfit(client: Client, find_fault: Callable[[NodeRelease], str]) -> tuple[str, str]:
    """Return the weights if the validators without a fault are no quorum, and a list of those with one.

    Each is a text, which is empty if there is nothing to report.
    """
    validators = await _newest_validators(client)
    releases = await _fetch_releases(client, {seat.key for seat in validators.members})
    weight, reasons = validators.total_weight, []
    for seat in sorted(validators.members, key=lambda seat: seat.name):
        if fault := find_fault(releases[seat.key]) if seat.key in releases else "could not be asked":
            weight -= seat.weight
            reasons.append(f"{seat.name} {fault}")
    more = f" and {len(reasons) - _MAX_SHOWN_NODES} more" if reasons[_MAX_SHOWN_NODES:] else ""
    weights = f"the quorum is {validators.quorum} of {validators.total_weight}, and {weight}"
    return weights * (weight < validators.quorum), escape_invisible(", ".join(reasons[:_MAX_SHOWN_NODES])) + more


async def _supported_changes(client: Client, operations: Sequence[Operation]) -> tuple[int, list[Change]]:
    """Return the newest rules version that the operations propose, vote for or submit, and the changes voted for.

    The version is 0 if there is none.
    """
    from p2pledger.primitives.chain.activation import ActivateRules
    from p2pledger.primitives.market import changes
    from p2pledger.primitives.market.governance import CastVote, Option, Propose

    def changes_of(options: Iterable[Option]) -> list[Change]:
        return [changes.decode_change(data) for option in options for data in option.changes]

    versions = [0]
    proposed: list[Change] = []
    voted: list[Change] = []
    for operation in (*operations, *await _posted_operations(client, operations)):
        if isinstance(operation, ActivateRules):
            versions.append(operation.version)
        elif isinstance(operation, Propose):
            with suppress(PeerFault):  # The ledger refuses a malformed change.
                proposed += changes_of(operation.options)
        elif isinstance(operation, CastVote):
            with suppress(RequestFailed):  # The ledger refuses a vote on an unknown proposal.
                response = (await client.proposal(identifier=operation.proposal)).statement
                preferred = [at for at in takewhile(bool, operation.ranking) if at <= len(response.options)]
                voted += changes_of(response.options[at - 1] for at in preferred if response.proposal.status.is_pending)
    versions += [each.version for each in (*proposed, *voted) if isinstance(each, changes.ActivateRules)]
    return max(versions), voted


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
                    installed = peer.get("python", ""), tuple(map(bytes.fromhex, peer.get("applications", ())))
                    known[bytes.fromhex(peer["key"])] = NodeRelease(peer["release"], peer["rules"], None, *installed)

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
