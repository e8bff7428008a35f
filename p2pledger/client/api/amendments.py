"""Completes an amendment with the present terms that its caller has not named.

An operation states all its terms. Without this step, a change of one would reset the others to their defaults.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from p2pledger.primitives.errors import PeerFault

if TYPE_CHECKING:  # The command line loads a client only when it needs one.
    from p2pledger.client.api.queries import Questions
    from p2pledger.primitives.schema.forms import Operation

AMENDING: Final = frozenset({"agree_link", "agree_repo_terms", "issue_claim", "set_share_class"})
REPLACING: Final = frozenset(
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
"""These state a whole list or rule set. Leaving a term out is the way to end it."""


def note_on_omitted_terms(operation: str) -> str:
    """Return the sentence by which help says what happens to terms that are left out; empty for most operations."""
    if operation in AMENDING:
        return "The defaults are those of new terms. An amendment keeps the terms that are not given."
    if operation in REPLACING:
        return "It replaces all earlier terms: one that is not given returns to its default."
    return ""


async def with_present_terms(client: Questions, operation: Operation, named: Collection[str]) -> Operation:
    """Return an operation in which the fields that are not ``named`` have their present values, if it amends terms."""
    from p2pledger.engine.rpc.connection import RequestFailed
    from p2pledger.primitives.chain.transactions import decode_operation
    from p2pledger.primitives.codec import encode
    from p2pledger.primitives.responses.amendments import PresentTerms
    from p2pledger.primitives.schema.forms import operation_name

    kind = type(operation)
    omitted = [field.name for field in kind.form if field.name not in named]
    if operation_name(kind) not in AMENDING or not omitted:
        return operation
    try:
        present = (await client.view(PresentTerms, "present_terms", encode(operation.values()))).statement
    except RequestFailed as refusal:
        # A share class is withheld only if it exists. An agreement or a claim is withheld either way.
        is_withheld = refusal.code == "not_entitled" and operation_name(kind) != "set_share_class"
        if refusal.code != "unknown_view" and not is_withheld:
            raise
        import logging

        # These may be the first terms, so it must not fail with an earlier node, or for a third party that drafts them.
        unread = "%s: any present terms cannot be read (%s), so those that are not given take their defaults"
        logging.getLogger("p2pledger").warning(unread, operation_name(kind), refusal.code)
        return operation
    if not present.operation:
        return operation
    if type(terms := decode_operation(present.operation)) is not kind:
        raise PeerFault("the present terms are those of another operation", code="malformed")
    return replace(operation, **{name: getattr(terms, name) for name in omitted})
