"""Answers *new, repeat, counterpart or conflict* for sides that a firm has not sent yet.

The view decides nothing itself. It enters the sides in order, by the ledger's own rule, on a trial state that it drops,
and reads their states. So it cannot disagree with the rule, and each side sees the earlier ones of its query.

    the side would be       answer
    waiting                 new
    refused as known        repeat
    matched or linked       counterpart
    conflicting, in doubt   conflict
    refused otherwise       refused

A query has at most 256 sides of at most 16 legs. The rule bounds each search, and the view's row budget applies.
"""

from __future__ import annotations

from bisect import bisect_left, insort
from collections import defaultdict
from itertools import takewhile
from typing import Final

from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.market.conditions.parties import holder_of, signer_of
from p2pledger.market.features.settlement.rows import InstructionRow, require_instruction
from p2pledger.market.features.settlement.search.repeats import Repeated
from p2pledger.market.features.settlement.versions import RULES
from p2pledger.market.features.settlement.views.instruction_views import concerns
from p2pledger.market.features.settlement.views.places import place_status
from p2pledger.market.features.settlement.views.sides import state_of
from p2pledger.market.reading.access import NoView, Reading, operations_of
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.chain.work import LEGS_IN_BASE_COST
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.market.instructions import Instruct, Origin
from p2pledger.primitives.reasons import Reason, reason_message
from p2pledger.primitives.responses.matching import MAX_ANSWERED_SIDES, SideAnswer, SideAnswers
from p2pledger.primitives.schema.fields import Blob
from p2pledger.primitives.schema.schemas import ListOf, Operation

SIDES: Final = ListOf("operations", Blob("operation", 1, 65_536), 1, MAX_ANSWERED_SIDES)
_REPEATS: Final = (Reason.IDENTIFIER_USED, Reason.RETIRED)
_ANSWERS: Final = {
    "waiting": ("new", "it would wait for the counterparty's side"),
    "awaits_report": ("new", "it would wait for its venue's report"),
    "matched": ("counterpart", "it would match the counterparty's instruction"),
    "linked": ("counterpart", "it would be linked to an existing trade"),
    "conflicting": ("conflict", "its terms differ from the trade that its common reference names"),
    "in_doubt": ("conflict", "it names no place of trade, and equals a trade that its firm has not booked"),
}
"""The answer and its explanation, by the status of a side's place of trade, or else by its state."""


class _Trial:
    """A state with the writes of the sides so far.

    Each side has books of its own, as each transaction does. One set of books would search all earlier writes in every
    scan, so that a query's time would grow with the square of its sides.
    """

    def __init__(self, state: Readable) -> None:
        self._state = state
        self._rows: defaultdict[int, dict[bytes, bytes | None]] = defaultdict(dict)
        self._sorted_keys: defaultdict[int, list[bytes]] = defaultdict(list)

    def keep(self, books: Books) -> None:
        for table, key in books.written_keys():
            if key not in self._rows[table]:
                insort(self._sorted_keys[table], key)
            self._rows[table][key] = books.read(table, key)

    def get(self, table: int, key: bytes) -> bytes | None:
        rows = self._rows[table]
        return rows[key] if key in rows else self._state.get(table, key)

    def scan(
        self, table: int, prefix: bytes = b"", after: bytes | None = None, limit: int = 1_000
    ) -> list[tuple[bytes, bytes]]:
        keys = self._sorted_keys[table]
        first = bisect_left(keys, prefix if after is None else max(prefix, after + b"\0"))
        written = list(takewhile(lambda key: key.startswith(prefix), (keys[at] for at in range(first, len(keys)))))
        stored = self._state.scan(table, prefix, after, limit + len(written))  # Each write may delete one.
        if not written:
            return stored
        rows = {**dict(stored), **{key: self._rows[table][key] for key in written}}
        return [(key, row) for key, row in sorted(rows.items()) if row is not None][:limit]


def side_answers(read: Reading, fields: Fields) -> SideAnswers:
    """What the ledger would make of these sides, if they were sent in this order. Nothing is written."""
    sides = [_require_own_side(read, operation) for operation in operations_of(fields)]
    trial, last = _Trial(read.version), read.block
    block = BlockContext(last.height + 1, last.time_ms, last.spec, last.rules_version)
    refusals = [_enter(trial, block, side) for side in sides]
    # The states are read last, since a side that books a trade ends an earlier side's doubt.
    books = Books(trial)
    return SideAnswers(
        tuple(
            _answer_refusal(books, side, refusal) if refusal else _answer_state(read, books, side)
            for side, refusal in zip(sides, refusals, strict=True)
        )
    )


def _require_own_side(read: Reading, operation: Operation) -> Instruct:
    """Return an operation as a side. In a closed network, the reader must have one of its sender's keys."""
    if not isinstance(operation, Instruct) or operation.origin is not Origin.PARTY or not operation.own_reference:
        raise NoView("bad_field", "only a party's instruction with an own reference is a side")
    if not len(operation.legs) == operation.leg_count <= LEGS_IN_BASE_COST:
        raise NoView("bad_field", f"a side must have all of its legs, and at most {LEGS_IN_BASE_COST}")
    if read.scope.reads_all:
        return operation
    books = read.books
    signer = books.account(signer_of(books, operation.by))
    if signer is None or all(key != read.reader for key, _ in signer.policy.keys):
        raise read.scope.refusal("the answers to another party's sides")
    if read.block.has(Gate.DEFINED_PRICE):  # The rule itself refuses the fees of others.
        return operation
    # The answer says whether a stated charge is the trade's, so it would confirm guesses of other parties' fees.
    firm = holder_of(books, operation.by)
    if any(firm not in (holder_of(books, leg.giver), holder_of(books, leg.taker)) for leg in operation.legs):
        raise read.scope.refusal("the answer to a side with a leg between other parties")
    return operation


def _enter(trial: _Trial, block: BlockContext, side: Instruct) -> Refused | None:
    """Enter a side, or return its refusal and leave the state unchanged."""
    if side.min_rules_version() > block.rules_version:
        return Refused(Reason.NOT_IN_FORCE)
    books = Books(trial)
    try:
        RULES[Instruct].execute(books, side, block)
    except Refused as refusal:
        return refusal
    trial.keep(books)
    return None


def _answer_refusal(books: Books, side: Instruct, refusal: Refused) -> SideAnswer:
    why = reason_message(refusal.reason).rstrip(".") + f" ({refusal.rule})" * bool(refusal.rule)
    if refusal.reason not in _REPEATS:
        return SideAnswer(side.id, "refused", b"", refusal.reason.title, why)
    return SideAnswer(side.id, "repeat", _repeated_side(books, side, refusal), refusal.reason.title, why)


def _repeated_side(books: Books, side: Instruct, refusal: Refused) -> bytes:
    """Return the firm's instruction that a side repeats; empty if it has retired."""
    if books.row(InstructionRow, side.id):
        return side.id
    return refusal.repeated if isinstance(refusal, Repeated) else b""


def _answer_state(read: Reading, books: Books, side: Instruct) -> SideAnswer:
    row = require_instruction(books, side.id)
    state, other = state_of(books, side.id, row)
    state = place_status(books, read.block, side.id, row)[0] or state
    if state not in _ANSWERS:
        return SideAnswer(side.id, "refused", b"", state, f"the ledger would reject it: {row.rule}")
    if other == side.id:  # Its own legs would settle.
        other = row.pair
    if other and (stored := read.books.row(InstructionRow, other)) and not concerns(read, other, stored):
        other = b""
    answer, why = _ANSWERS[state]
    return SideAnswer(side.id, answer, other, state, why)
