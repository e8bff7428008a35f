"""Checks whether the target of a regulatory order could read it while it waits for signatures on the ledger.

A posted draft or an approval request is part of a block, so no view can hide it from a party that may read blocks. A
target that reads it can move its units first. A draft file reaches the ledger only with its last signature.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from p2pledger.client.api.client import Client
from p2pledger.client.api.preparing.names import fetch_node_names
from p2pledger.client.api.sending.disclosures import restrictive_orders
from p2pledger.client.risks import Risk, confirm_risks
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.primitives.codec import Fields, decode
from p2pledger.primitives.errors import InvalidInput, PeerFault
from p2pledger.primitives.text.display import escape_invisible

if TYPE_CHECKING:
    from p2pledger.primitives.notation.values import Names
    from p2pledger.primitives.schema.schemas import Operation

_OWNERS_TABLE: Final = 17
_GOVERNANCE_TABLE: Final = 53
_GOVERNANCE_KEY_BYTES: Final = 81
_SUCCESSOR_KIND: Final = bytes([165])
_SEGREGATED_KIND: Final = 2
_MAX_TIERS: Final = 3
_MAX_SHOWN_NODES: Final = 10


class _Owner(NamedTuple):
    party: bytes
    custodian: bytes
    is_sub_account: bool
    upper: bytes


def require_no_posted_order(operation: str, fields: Mapping[str, Any], names: Names) -> None:
    """Refuse a regulatory order in a ``post_draft`` or ``add_approval_step`` that is written out field by field."""
    from p2pledger.primitives.chain.transactions import decode_operation
    from p2pledger.primitives.notation.parser import parse_field
    from p2pledger.primitives.notation.values import operation_kind

    [field] = (each for each in operation_kind(operation).form if each.name == "operations")
    for encoded in parse_field(field, fields["operations"], names) if fields.get("operations") else ():
        with suppress(PeerFault):  # The ledger refuses a malformed operation.
            if restrictive_orders([decode_operation(encoded)]):
                hint = "Use 'p2pledger draft post' or --for-approval, which check who can read the order"
                raise InvalidInput(f"{operation} could show a regulatory order to its target", hint=hint, code="usage")


async def confirm_disclosure(client: Client, operations: Sequence[Operation], warn: Callable[[str], None]) -> None:
    """Warn who can read the regulatory orders among these operations, before they are posted.

    Raises InvalidInput ``risk_not_accepted`` if that may include a target, except within ``accept_risk``.
    """
    if not (orders := restrictive_orders(operations)):
        return
    nodes = sorted(set((await fetch_node_names(client)).values()))
    try:
        reason = await _find_disclosure(client, orders, operations, nodes)
    except RequestFailed as error:
        if error.code not in ("not_entitled", "unknown_account"):
            raise
        reason = "this key cannot look up the target"
    if not reason:
        more = f" and {len(nodes) - _MAX_SHOWN_NODES} more" if nodes[_MAX_SHOWN_NODES:] else ""
        named = escape_invisible(", ".join(nodes[:_MAX_SHOWN_NODES])) + more
        warn(f"regulators, auditors and the operators of nodes ({named}) can read a posted order")
        return
    risk = f"the target can read a posted order before it takes effect: {escape_invisible(reason)}"
    remedy = "Collect the signatures in a draft file, which stays private, and send it with 'p2pledger draft send'"
    confirm_risks({Risk.READABLE_ORDER: [risk]}, remedy, warn)


async def _find_disclosure(
    client: Client, orders: Sequence[Operation], operations: Sequence[Operation], nodes: Sequence[str]
) -> str:
    """Return why a target could read the posted operations; empty if none could."""
    from p2pledger.primitives.market.drafts import encode_operations

    if client.genesis.profile == "public":
        return "this network is public"
    if not (await client.readers()).statement.is_closed:
        return "in this open network every member reads everything"
    accounts = (await client.signers(encode_operations(operations))).statement.accounts
    chains = [await _fetch_custody_chain(client, account) for account in accounts]
    signers = {chain[0] for chain in chains}
    custodians = {party for chain in chains for party in chain[1:]}
    successors = {await _fetch_successor(client, party) for party in custodians}
    for order in orders:
        if not (named := getattr(order, "party", b"") or getattr(order, "account", b"")):
            return "it names no party, so it may affect one that runs a node"
        if not getattr(order, "party", b"") and (owner := await fetch_owner(client, named)) and owner.is_sub_account:
            return "the sub-account's customer may run a node. Name the customer as the order's party"
        target, *_ = await _fetch_custody_chain(client, named)
        party = await client.party(target)
        if not party.name:
            return "the account has no registered owner, so it may belong to one that runs a node"
        if party.name in nodes:
            return f"{party.name} runs or ran a node, which receives every block"
        if not {"regulator", "auditor"}.isdisjoint(party.roles):
            return f"{party.name} is a regulator or an auditor, and reads everything"
        if target in signers:
            return f"{party.name} must sign another operation of the draft"
        if target in custodians:
            return f"{party.name} is a custodian of a signer's account, and reads its drafts"
        if target in successors:
            return f"{party.name} succeeds a custodian of a signer's account, and reads its drafts"
    return ""


async def _fetch_successor(client: Client, party: bytes) -> bytes:
    """Return the party that has taken over an expelled member's functions; empty if there is none."""
    key = (_SUCCESSOR_KIND + party).ljust(_GOVERNANCE_KEY_BYTES, b"\0")
    if (row := (await client.row(_GOVERNANCE_TABLE, key)).value) is None:
        return b""
    fields = Fields(decode(row, limit_bytes=len(row), what="successor"), what="successor", count=3, version=1)
    return fields.binary("successor", 32)


async def _fetch_custody_chain(client: Client, account: bytes) -> list[bytes]:
    """Return an account's party, or the account itself if it has none, and then its custodians."""
    owners, custodians = [], []
    for _ in range(_MAX_TIERS):
        if (owner := await fetch_owner(client, account)) is None:
            break
        owners.append(owner.party)
        custodians.append(owner.custodian)
        account = owner.upper
    return [owners[0] if owners else account, *custodians]


async def fetch_owner(client: Client, account: bytes) -> _Owner | None:
    """Return an account's registration. That of a sub-account names its broker twice, and never its customer."""
    if not any(account) or (row := (await client.row(_OWNERS_TABLE, account)).value) is None:
        return None
    fields = Fields(decode(row, limit_bytes=len(row), what="owner"), what="owner", count=6, version=1)
    party, custodian = fields.binary("owner", 32), fields.binary("custodian", 32)
    _, kind, upper = fields.integer("tier"), fields.integer("kind"), fields.binary("upper", 32)
    return _Owner(party, custodian, kind == _SEGREGATED_KIND and party == custodian, upper)
