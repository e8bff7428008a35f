"""Completes an amendment with the present terms that its caller has not named.

An operation states all its terms. Without this step, a change of one would reset the others to their defaults.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from p2pledger.primitives.errors import PeerFault

if TYPE_CHECKING:  # The command line loads a client only when it needs one.
    from p2pledger.client.api.queries import Queries
    from p2pledger.primitives.schema.forms import Operation

AMENDING_OPERATIONS: Final = frozenset({"agree_link", "agree_repo_terms", "issue_claim", "set_share_class"})
REPLACING_OPERATIONS: Final = frozenset(
    [
        "announce_action",
        "authorise_money",
        "describe",
        "join_market",
        "open_channel",
        "register_party",
        "restrict_transfers",
        "set_calendar",
        "set_fail_rules",
        "set_holder_rules",
        "set_netting",
        "set_permission",
        "set_recovery",
    ]
)
"""Operations that replace a whole list or rule set, so that omitting a term removes it."""


def note_on_omitted_terms(operation: str) -> str:
    """Return the help sentence about an operation's omitted terms; empty for most operations."""
    if operation in AMENDING_OPERATIONS:
        return "The defaults are those of new terms. An amendment keeps the terms that are not given."
    if operation in REPLACING_OPERATIONS:
        return "It replaces all earlier terms: one that is not given returns to its default."
    return ""


async def with_current_terms(client: Queries, operation: Operation, named: Collection[str]) -> Operation:
    """Fill in the current values of the fields that the caller has not ``named``, if the operation amends terms.

    Other operations are returned unchanged.

    Raises RequestFailed if terms may exist that cannot be read.
    """
    from p2pledger.engine.rpc.connection import RequestFailed
    from p2pledger.primitives.chain.transactions import decode_operation
    from p2pledger.primitives.codec import encode
    from p2pledger.primitives.responses.amendments import PresentTerms
    from p2pledger.primitives.schema.forms import operation_name

    kind = type(operation)
    omitted = [field.name for field in kind.form if field.name not in named]
    if operation_name(kind) not in AMENDING_OPERATIONS or not omitted:
        return operation
    try:
        present = (await client.view(PresentTerms, "present_terms", encode(operation.values()))).statement
    except RequestFailed as refusal:
        if refusal.code not in ("unknown_view", "not_entitled"):
            raise
        if refusal.code == "unknown_view" and await _are_first_terms(client, operation):
            return operation
        raise RequestFailed(
            f"{operation_name(kind)} would reset the terms that you did not give",
            why=refusal.what
            if refusal.code == "not_entitled"
            else "the node's release is too old to report the current terms",
            hint=f"Give {', '.join(omitted)} too, or ask a node that reports the current terms",
            code=refusal.code,
        ) from None
    if not present.operation:
        return operation
    if type(terms := decode_operation(present.operation)) is not kind:
        raise PeerFault("the node returned the current terms of a different operation", code="malformed")
    return replace(operation, **{name: getattr(terms, name) for name in omitted})


async def _are_first_terms(client: Queries, operation: Operation) -> bool:
    """Return whether an operation sets terms for the first time, by reading their row directly.

    This serves nodes that lack the view ``present_terms`` (rules version 5 or earlier), whose row keys never change.
    """
    from p2pledger.engine.ledger.tables import Table
    from p2pledger.primitives.market.cap_table import SetShareClass
    from p2pledger.primitives.market.links import AgreeLink
    from p2pledger.primitives.market.parties import IssueClaim
    from p2pledger.primitives.market.repos import AgreeRepoTerms

    match operation:
        case AgreeLink():
            table, key = Table.LINKS, operation.source + operation.target + operation.instrument
        case AgreeRepoTerms():
            table, key = Table.REPOS, bytes((1,)) + operation.id
        case IssueClaim():
            table, key = Table.CLAIMS, operation.subject + operation.topic.encode().ljust(16, b"\0") + operation.issuer
        case _:
            assert isinstance(operation, SetShareClass), "no other operation amends terms"
            table, key = Table.ISSUER_SERVICES, bytes((71,)) + operation.asset
    return (await client.row(table, key.ljust(table.key_width, b"\0"))).value is None
