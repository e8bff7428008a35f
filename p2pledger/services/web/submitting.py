"""Submits and simulates signed transactions."""

from __future__ import annotations

import time
from dataclasses import dataclass
from typing import Annotated, Final

from p2pledger.client.api.client import NotFinalInTime, Outcome
from p2pledger.primitives.chain.transactions import SignedTransaction
from p2pledger.primitives.codec import encode
from p2pledger.primitives.errors import InvalidInput, PeerFault
from p2pledger.primitives.keys import verify
from p2pledger.primitives.reasons import WHOLE_TRANSACTION, Reason, sentence_of
from p2pledger.primitives.responses.views import Shortages, ShortLine
from p2pledger.primitives.schema.forms import within
from p2pledger.services.web.read_context import Look
from p2pledger.services.web.resources import BYTES, Resource, do
from p2pledger.services.web.services import Errand

__all__ = ["RESOURCES", "OutcomeAnswer", "Seconds", "delivered"]

Seconds = Annotated[int, within(0, 60)]
_LEAST_S: Final = 0.5
"""The minimum wait for the node."""


@dataclass(frozen=True, slots=True)
class OutcomeAnswer:
    """The outcome of a transaction. ``state`` is final, refused (by the node, so it is in no block), simulated or
    pending. Query a pending one later by its identifier, or submit the same bytes again, which is safe.

    ``seconds`` runs from its receipt to its outcome. ``short`` lists the shortfalls that caused a refusal.
    """

    id: bytes
    state: str
    code: str
    reason: str
    rule: str
    refused_operation: int | None
    height: int
    time_ms: int
    seconds: float
    short: tuple[ShortLine, ...]


async def submit(errand: Errand, seconds: Seconds = 30) -> OutcomeAnswer:
    """Submit a signed transaction, and wait up to ``seconds`` for finality."""
    return await delivered(errand, errand.body, seconds)


async def simulate(errand: Errand) -> OutcomeAnswer:
    """The outcome of a signed transaction if it were executed next. Nothing is stored."""
    signed, begun = _signed(errand.body), time.monotonic()
    message = signed.transaction.message
    if not all(verify(key, signature, message) for key, signature in signed.signatures):
        # An unsigned simulation would reveal the holdings of others.
        raise InvalidInput("a signature of the transaction is wrong", code="bad_signature")
    client = await errand.desk.client()
    found = await client.simulate(errand.body)
    outcome = Outcome(signed.id, found.height, found.time_ms, found.code, found.operation, found.rule)
    return await _told(errand, signed, outcome, "simulated", begun)


async def delivered(errand: Errand, data: bytes, seconds: int) -> OutcomeAnswer:
    """Submit a signed transaction, and return its outcome within ``seconds``."""
    signed, begun = _signed(data), time.monotonic()
    client = await errand.desk.client()
    try:
        [outcome] = await client.submit_and_wait([data], timeout_s=seconds + _LEAST_S)
    except NotFinalInTime:
        return OutcomeAnswer(signed.id, "pending", "", "", "", None, 0, 0, time.monotonic() - begun, ())
    return await _told(errand, signed, outcome, "final" if outcome.height else "refused", begun)


def _signed(data: bytes) -> SignedTransaction:
    try:
        return SignedTransaction.decode(data)
    except PeerFault as fault:
        hint = "Send the bytes of a signed transaction, as Transaction.sign returns them"
        raise InvalidInput(
            "the body is not a signed transaction", why=str(fault), hint=hint, code="malformed"
        ) from None


async def _told(errand: Errand, signed: SignedTransaction, outcome: Outcome, state: str, begun: float) -> OutcomeAnswer:
    reason = outcome.reason
    title = f"reason_{outcome.code}" if reason is None else reason.title
    at = None if outcome.operation == WHOLE_TRANSACTION or not outcome.code else outcome.operation
    seconds = round(time.monotonic() - begun, 4)
    if state == "final":
        await errand.wait_indexed(outcome.height)
    short: tuple[ShortLine, ...] = ()
    if reason is Reason.INSUFFICIENT_FREE:
        operations = tuple([encode(one.values()) for one in signed.transaction.operations])
        short = await errand.look(lambda look: _short(look, operations))
    words = title, sentence_of(outcome.code), outcome.rule
    return OutcomeAnswer(signed.id, state, *words, at, outcome.height, outcome.time_ms, seconds, short)


def _short(look: Look, operations: tuple[bytes, ...]) -> tuple[ShortLine, ...]:
    """Return the shortfalls that the reader may see."""
    try:
        found: Shortages = look.view("shortages", operations)
    except InvalidInput:
        return ()
    return found.lines


_TAG: Final = "Submission"
RESOURCES: Final[tuple[Resource, ...]] = (
    do("POST", "/transactions", submit, _TAG, BYTES),
    do("POST", "/simulations", simulate, _TAG, BYTES),
)
