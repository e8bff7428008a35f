"""Fills in the price that an operation expects, so that it cannot execute at another one than its signers see.

Without these optional fields, ``take_offer`` and ``exercise_options`` pay whatever their record asks at execution. An
offer's identifier can return with other terms, and a split changes a grant's price.

A repo's opening, repricing and substitution otherwise take their amount from the published price at execution. That is
the price which their signers see if they are sent at once, perhaps together with that price. So only drafts state it.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.primitives.chain.transactions import decode_operation
from p2pledger.primitives.codec import encode
from p2pledger.primitives.errors import InvalidInput, PeerFault
from p2pledger.primitives.responses.amendments import ExpectedTerms
from p2pledger.primitives.responses.packing import unpack
from p2pledger.primitives.responses.queries import ViewAnswer
from p2pledger.primitives.schema.schemas import Operation

if TYPE_CHECKING:
    from p2pledger.client.api.client import Client

_UNKNOWN_RECORD: Final = ("unknown_offer", "unknown_grant", "no_price")


async def with_expected_terms(client: Client, operations: Sequence[Operation], *, is_draft: bool) -> list[Operation]:
    """Return the operations with their expected terms, in one request. Those that state some stay as they are.

    Without its record, an operation that is sent at once stays as it is too, for the ledger to refuse. A draft raises
    InvalidInput ``unknown_offer``, ``unknown_grant`` or ``no_price``, since any terms could apply when it executes.
    """
    done = list(operations)
    lacking = [at for at, each in enumerate(done) if each.expects and not any(_stated(each))]
    lacking = [at for at in lacking if is_draft or not done[at].is_market_priced]
    if not lacking:
        return done
    queries = [("view", ("expected_terms", (encode(done[at].values()),))) for at in lacking]
    for at, answer in zip(lacking, await client.read_shared(ViewAnswer, queries), strict=True):
        if not isinstance(answer, RequestFailed):
            done[at] = _completed(done[at], decode_operation(unpack(ExpectedTerms, answer.statement).operation))
        elif answer.code not in _UNKNOWN_RECORD:
            raise answer
        elif is_draft:
            hint = f"To sign in advance, give {', '.join(done[at].expects)}"
            raise InvalidInput(answer.what, hint=hint, code=answer.code)
    return done


def _stated(operation: Operation) -> list[object]:
    return [getattr(operation, name) for name in operation.expects]


def _completed(operation: Operation, answer: Operation) -> Operation:
    if type(answer) is not type(operation):
        raise PeerFault("the node returned the terms of another operation", code="malformed")
    return replace(operation, **{name: getattr(answer, name) for name in operation.expects})
