"""Submits and simulates signed transactions.

An outcome is reported when the node pushes it. Only the shortfalls of a refusal are read from the index.
"""

from __future__ import annotations

import struct
import time
from base64 import b64decode
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from operator import itemgetter
from typing import Annotated, Final

from p2pledger import core
from p2pledger.client.api.checks.hash_locks import confirm_claims
from p2pledger.client.api.outcomes import Outcome
from p2pledger.client.api.sending.outbox import OutboxEntry
from p2pledger.client.risks import Risk, accepting, is_accepted, parse_risks
from p2pledger.engine.node.priority import is_urgent
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.parameters import limits_of
from p2pledger.primitives.chain.transactions import SignedTransaction
from p2pledger.primitives.codec import encode
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError, PeerFault
from p2pledger.primitives.keys import verify
from p2pledger.primitives.market.approvals import DecideApproval
from p2pledger.primitives.market.drafts import PostDraft
from p2pledger.primitives.market.escrow import FulfilEscrow
from p2pledger.primitives.market.operations import MARKET_OPERATIONS
from p2pledger.primitives.reasons import WHOLE_TRANSACTION, Reason, reason_message
from p2pledger.primitives.responses.applications import Rejection, rejection_of
from p2pledger.primitives.responses.views import Shortages, ShortLine
from p2pledger.primitives.schema.schemas import within
from p2pledger.primitives.text.parsers import parse_json, reject_duplicate_keys
from p2pledger.services.web.access_log import note
from p2pledger.services.web.approvals import find_repeated_deal
from p2pledger.services.web.read_context import ReadContext
from p2pledger.services.web.resources import BYTES, JSON, Resource, do
from p2pledger.services.web.services import Errand

RiskNames = Annotated[str, within(0, 500)]
Seconds = Annotated[int, within(0, 60)]
MAX_TRANSACTIONS: Final = 1_000
"""The maximum number of transactions in one request."""
_MIN_WAIT_S: Final = 0.5
_URGENT: Final = frozenset(kind.code for kind in MARKET_OPERATIONS if kind.is_urgent)
_RISKY_CODES: Final = (FulfilEscrow.code, PostDraft.code, DecideApproval.code)
_RISK_COSTS: Final = b"".join(struct.pack(">II", code in _RISKY_CODES, 0) for code in range(256))
"""A cost table under which a transaction's work counts its operations that may publish a secret, or repeat a deal."""
_SHORT: Final = Reason.INSUFFICIENT_FREE.title
_MANY_HINT: Final = 'Write {"transactions": ["BASE64", ...]}, each with the bytes that Transaction.sign returns'


@dataclass(frozen=True, slots=True)
class OutcomeAnswer:
    """The outcome of a transaction. ``state`` is final, refused (by the node, so it is in no block), simulated or
    pending. Query a pending one later by its identifier, or submit the same bytes again, which is safe.

    ``seconds`` runs from its receipt to its outcome. ``short`` lists the shortfalls that caused a refusal.
    ``rejection`` is the application's own answer to a call that it has rejected.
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
    rejection: Rejection | None = None


@dataclass(frozen=True, slots=True)
class OutcomeList:
    """One outcome for each transaction, in the order of the request. ``seconds`` runs until the last of them."""

    lines: tuple[OutcomeAnswer, ...]


async def submit(errand: Errand, seconds: Seconds = 30, accept_risk: RiskNames = "") -> OutcomeAnswer:
    """Submit a signed transaction, and wait up to ``seconds`` for finality. A hash lock's claim that may fail is
    refused, since a block would publish its secret, unless ``accept_risk`` names the risk."""
    return await delivered(errand, errand.body, seconds, accept_risk=accept_risk)


async def submit_many(errand: Errand, seconds: Seconds = 30, accept_risk: RiskNames = "") -> OutcomeList:
    """Submit up to 1,000 independent signed transactions, and wait up to ``seconds`` for the finality of all. They may
    execute in any order. If one is malformed, none is submitted. The same holds for a hash lock's claim that may
    fail, unless ``accept_risk`` names the risk."""
    answer = OutcomeList(await _outcomes(errand, _listed(errand.body), seconds, accept_risk=accept_risk, is_list=True))
    await _write(errand, answer.lines, OutcomeList)
    return answer


async def simulate(errand: Errand) -> OutcomeAnswer:
    """The outcome of a signed transaction if it were executed next. Nothing is stored."""
    signed, begun_s = _signed(errand.body), time.monotonic()
    message = signed.message
    if not all(verify(key, signature, message) for key, signature in signed.signatures):
        # An unsigned simulation would reveal the holdings of others.
        raise InvalidInput("a signature of the transaction is wrong", code="bad_signature")
    client = await errand.desk.client()
    found = await client.simulate(errand.body)
    outcome = Outcome(signed.id, found.height, found.time_ms, found.code, found.operation, found.rule)
    line = _line(outcome, "simulated", round(time.monotonic() - begun_s, 4))
    return await errand.answer(lambda context: _with_shortfalls(context, line, errand.body))


async def delivered(errand: Errand, data: bytes, seconds: int, *, accept_risk: str) -> OutcomeAnswer:
    """Submit a signed transaction, and return its outcome within ``seconds``."""
    [answer] = await _outcomes(errand, [data], seconds, accept_risk=accept_risk)
    await _write(errand, (answer,), itemgetter(0))
    return answer


async def _outcomes(
    errand: Errand, transactions: Sequence[bytes], seconds: int, *, accept_risk: str, is_list: bool = False
) -> tuple[OutcomeAnswer, ...]:
    begun_s = time.monotonic()
    given, risky = _identified(transactions, errand.desk.genesis, is_list=is_list)
    _require_equal_copies(given)
    with errand.desk.room_for(given, guest=errand.guest):
        with accepting(parse_risks([accept_risk])):
            await _require_no_risk(errand, risky, is_list=is_list)
        note(outcomes=[(each.id, "pending") for each in given])
        found = await errand.desk.deliver(given, seconds + _MIN_WAIT_S)
    took_s = round(time.monotonic() - begun_s, 4)
    lines = tuple(
        _line(outcome, "final" if outcome.height else "refused", took_s)
        if (outcome := found.get(each.id))
        else OutcomeAnswer(each.id, "pending", "", "", "", None, 0, 0, took_s, ())
        for each in given
    )
    note(outcomes=[(line.id, f"{line.state}:{line.code}") for line in lines if line.code])
    errand.require_height(max(line.height for line in lines))
    if any(line.code == _SHORT for line in lines):
        with suppress(P2PLedgerError):  # The outcomes count, even if the index cannot explain them now.
            pairs = list(zip(lines, transactions, strict=True))
            return await errand.read_state(lambda context: tuple([_with_shortfalls(context, *pair) for pair in pairs]))
    return lines


async def _write(
    errand: Errand, lines: tuple[OutcomeAnswer, ...], response: Callable[[tuple[OutcomeAnswer, ...]], object]
) -> None:
    """Write the response to a submission. Read the index only for shortfalls, or to say whether the node is current.

    An error of that read is suppressed. The transactions are already submitted, so the request must not seem refused.
    """
    height = max(line.height for line in lines)
    if not height or any(line.short or line.state == "pending" for line in lines):
        with suppress(P2PLedgerError):
            await errand.answer(lambda context: response(lines))
            return
        lines = tuple([replace(line, short=()) for line in lines])
    if block := await errand.desk.final_block(height):
        errand.write(response(lines), block)


async def _require_no_risk(errand: Errand, transactions: Mapping[int, bytes], *, is_list: bool) -> None:
    """Raise InvalidInput ``risk_not_accepted`` if a transaction may publish a secret in vain, or approve a repeat."""
    for number, data in transactions.items():
        operations = _signed(data).transaction.operations
        for decision in (each for each in operations if isinstance(each, DecideApproval) and each.approve):
            warning = ""
            with suppress(P2PLedgerError):  # The submitter need not be a reader.
                warning = await errand.read_state(partial(find_repeated_deal, decision))
            if warning and not is_accepted(Risk.REPEATED_DEAL):
                hint = "Nothing was submitted. Reject the request, or for a further deal add ?accept_risk=repeated-deal"
                raise InvalidInput("the request may repeat a deal", why=warning, hint=hint, code="risk_not_accepted")
        try:
            await confirm_claims(await errand.desk.client(), operations, data)
        except InvalidInput as error:
            error.where = f"transactions[{number}]" if is_list else ""
            if error.code == "risk_not_accepted":
                error.hint = "Nothing was submitted. If the secret is public already, add ?accept_risk=exposed-secret"
            raise


def _require_equal_copies(given: Sequence[OutboxEntry]) -> None:
    """Refuse differing copies of a transaction. Its identifier omits the signatures, so they would share an outcome."""
    first: dict[bytes, bytes] = {}
    for number, each in enumerate(given):
        if first.setdefault(each.id, each.signed) != each.signed:
            what, hint = "a transaction appears twice, with different signatures", "Send only the fully signed copy"
            raise InvalidInput(what, where=f"transactions[{number}]", hint=hint, code="malformed")


def _listed(body: bytes) -> list[bytes]:
    """Return the transactions of ``{"transactions": ["BASE64", ...]}``."""
    if body.count(b",") >= MAX_TRANSACTIONS:  # Base64 has no commas, so this bounds what the parser allocates.
        hint = f"A request has at most {MAX_TRANSACTIONS:,}"
        raise InvalidInput("the request has too many transactions", hint=hint, code="too_large")
    try:
        match parse_json(body, make_object=reject_duplicate_keys):
            case {"transactions": [_, *_] as texts, **others} if not others:
                pass
            case _:
                raise ValueError("it needs one field, transactions, with at least one item")
    except ValueError as error:
        what, why = "the body is not a list of transactions", ascii(str(error))[1:-1][:200]
        raise InvalidInput(what, why=why, hint=_MANY_HINT, code="malformed") from None
    transactions = []
    for number, text in enumerate(texts):
        try:
            transactions.append(b64decode(text, validate=True))
        except ValueError, TypeError:
            where = f"transactions[{number}]"
            raise InvalidInput("an item is not base64", where=where, hint=_MANY_HINT, code="malformed") from None
    return transactions


def _identified(
    transactions: Sequence[bytes], genesis: Genesis, *, is_list: bool
) -> tuple[list[OutboxEntry], dict[int, bytes]]:
    """Check the form of signed transactions, and compute their identifiers. The node validates the rest.

    Also return the transactions that may have a risk, by their place. Only those need to be decoded.
    """
    columns, faults = core.scan_transactions(transactions, genesis.network_id, limits_of(genesis.parameters))
    if faults:  # Some may be well-formed, such as those of another network. They get the node's refusal.
        place = "transactions[{}]" if is_list else ""
        entries = [OutboxEntry(_signed(data, place.format(at)).id, data) for at, data in enumerate(transactions)]
        return entries, dict(enumerate(transactions))
    ids, overtakes = columns.ids, is_urgent(columns, _URGENT)
    entries = [
        OutboxEntry(ids[32 * at : 32 * at + 32], data, is_urgent=overtakes) for at, data in enumerate(transactions)
    ]
    return entries, {at: transactions[at] for at, count in enumerate(columns.work(_RISK_COSTS)) if count}


def _signed(data: bytes, where: str = "") -> SignedTransaction:
    try:
        return SignedTransaction.decode(data)
    except PeerFault as fault:
        what = f"{'an item' if where else 'the body'} is not a signed transaction"
        hint = "Send the bytes of a signed transaction, as Transaction.sign returns them"
        raise InvalidInput(what, where=where, why=str(fault), hint=hint, code="malformed") from None


def _line(outcome: Outcome, state: str, seconds: float) -> OutcomeAnswer:
    reason = outcome.reason
    title = f"reason_{outcome.code}" if reason is None else reason.title
    at = None if outcome.operation == WHOLE_TRANSACTION or not outcome.code else outcome.operation
    words = title, reason_message(outcome.code), outcome.rule
    rejection = rejection_of(title, outcome.rule)
    return OutcomeAnswer(outcome.id, state, *words, at, outcome.height, outcome.time_ms, seconds, (), rejection)


def _with_shortfalls(context: ReadContext, line: OutcomeAnswer, data: bytes) -> OutcomeAnswer:
    """Add the shortfalls that the reader may see."""
    if line.code != _SHORT or context.is_late:
        return line
    operations = tuple([encode(one.values()) for one in _signed(data).transaction.operations])
    try:
        found: Shortages = context.view("shortages", operations)
    except InvalidInput:
        return line
    return replace(line, short=found.lines)


_TAG: Final = "Submission"
RESOURCES: Final[tuple[Resource, ...]] = (
    do("POST", "/transactions", submit, _TAG, BYTES),
    do("POST", "/submissions", submit_many, _TAG, JSON),
    do("POST", "/simulations", simulate, _TAG, BYTES),
)
