"""Why an unmatched side or report waits, when no difference from a counterpart explains it."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import NamedTuple

from p2pledger.market.features.settlement.lifecycle.participants import require_able_to_trade
from p2pledger.market.features.settlement.matching.decision import doubted_trade
from p2pledger.market.features.settlement.matching.held_reports import held_reports
from p2pledger.market.features.settlement.matching.linking import conflicting_trade
from p2pledger.market.features.settlement.rows import (
    BEING_REGISTERED,
    MATCH_REFUSED,
    InstructionRow,
    Situation,
    TradeId,
    legs_of,
    require_instruction,
)
from p2pledger.market.features.settlement.search.match_index import find_counterpart
from p2pledger.market.features.settlement.search.statements import statement_of
from p2pledger.market.features.settlement.trade.record import record_of
from p2pledger.market.features.settlement.trade.trade_keys import (
    UNREPORTED,
    TradeKey,
    subject_of,
    terms_key,
    trading_accounts,
    with_equal_terms,
)
from p2pledger.market.reading.access import Reading
from p2pledger.market.rule import Refused
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.instructions import Origin
from p2pledger.primitives.reasons import MAX_RULE_BYTES


class Wait(NamedTuple):
    code: str
    """The ISO 20022 reason code."""
    sentence: str
    task: str = ""
    """The kind of task that it gives to a side's sender, or to the two firms of a report; empty for none."""


def wait_of(read: Reading, identifier: bytes, row: InstructionRow) -> Wait | None:
    """Return why an instruction waits; None if it waits for its counterpart, or differs from a trade."""
    if not read.block.has(Gate.PLACE_OF_TRADE) or not row.is_unmatched:
        return None
    if row.situation is Situation.BEING_REGISTERED:
        return Wait("OTHR", f"it waits while {BEING_REGISTERED}")
    if row.origin is Origin.VENUE:
        # Each side may belong to another of several identical fills, and the report to another equal trade.
        question = "if it or an identical live fill is an unreported trade of theirs"
        choice = f"{question}, both firms cancel {identifier.hex()[:16]}; if not, either affirms that as separate"
        return Wait("OTHR", f"it may be the firms' own trade {row.conflict.hex()[:16]}: {choice}", "compare")
    if not row.is_side:
        return None
    if row.conflict:
        is_in_doubt = row.situation is Situation.IN_DOUBT and _is_still_in_doubt(read, identifier, row)
        return _doubt(read, row, row.conflict) if is_in_doubt else None
    return _wait_of_side(read, identifier, row)


def equal_trades(read: Reading, key: TradeKey, identifier: bytes, row: InstructionRow) -> list[bytes]:
    """Return the trade that holds a report in doubt, and the others that have the report's figures and no report."""
    terms = terms_key(read.books, key, row, legs_of(read.books, identifier))
    others = (trade for trade, _ in with_equal_terms(read.books, terms, UNREPORTED))
    return list(dict.fromkeys((row.conflict, *others)))


def is_asked_about(read: Reading, identifier: bytes, row: InstructionRow, trades: Sequence[bytes]) -> bool:
    """Return whether the firms get a task for a report in doubt, given its ``equal_trades``.

    They are asked about one equal report at a time: one that a firm has answered, or else the earliest. Each answer
    changes the question about the others, and a late answer to a released one would count as a real cancellation.
    """
    books, rank = read.books, (not row.cancels, row.entry.height, identifier)
    for each in (each for trade in trades for each in held_reports(books, trade) if read.block.has(Gate.EXACT_LINKS)):
        other = require_instruction(books, each)
        if (not other.cancels, other.entry.height, each) < rank:
            with suppress(Refused):  # Nobody can declare such a report separate.
                require_able_to_trade(books, read.block, TradeId(each), other)
                return False
    return True


def _is_still_in_doubt(read: Reading, identifier: bytes, row: InstructionRow) -> bool:
    """Return whether the trade that a side may repeat is unbooked. It may have retired."""
    books, key = read.books, subject_of(read.books, identifier, row)
    if key is None or books.row(InstructionRow, row.conflict):
        return bool(conflicting_trade(books, identifier, row))
    return bool(doubted_trade(books, read.block, record_of(books, identifier, row), key))


def _wait_of_side(read: Reading, identifier: bytes, row: InstructionRow) -> Wait | None:
    books = read.books
    key = subject_of(books, identifier, row)
    without_place = record_of(books, identifier, replace(row, venue=b""))
    equal = doubted_trade(books, read.block, without_place, key) if key else b""
    if row.venue:
        sentence = f"it waits for the report of {read.owner_text(row.venue)}"
        if equal and (accounts := _other_own_accounts(read, identifier, row, equal)):
            # A status advice has room for 210 characters.
            sentence += f"; its hold would not stop the equal trade {equal.hex()[:16]} in {accounts}"
            choice = "if that is yours, correct the account or give its reference"
            return Wait("SAFE", f"{sentence}: {choice}", "correct_instruction")
        if equal:
            sentence += f"; if it is the equal trade {equal.hex()[:16]}, correct its reference, accounts or charges"
        return Wait("CMIS", sentence, "correct_instruction" if equal else "")
    if equal:
        return _doubt(read, row, equal)
    if row.situation is not Situation.MATCH_REFUSED:
        return None
    if find_counterpart(books, statement_of(books, identifier, row, with_accounts=True)) is None:
        return None
    obstacle = row.rule.removeprefix(MATCH_REFUSED)
    if len(row.rule.encode()) == MAX_RULE_BYTES:  # The last word may be cut off.
        obstacle = obstacle.rpartition(" ")[0]
    sentence = f"its counterpart waits too, but its match is refused: {obstacle}; the ledger tries again"
    return Wait("OTHR", sentence, "wait")


def _other_own_accounts(read: Reading, identifier: bytes, side: InstructionRow, trade: bytes) -> str:
    """Name the accounts of a side's firm in an equal trade, if only they keep a side without a reference from it.

    It names no customer, since a gateway that may know the customer also writes the other firm's advice.
    """
    books, key = read.books, subject_of(read.books, identifier, side)
    if key is None or key.reference or not read.block.has(Gate.EXACT_LINKS):
        return ""
    bit = key.bit_of(books, side.by)
    stated, reported = (trading_accounts(books, key, legs_of(books, each), bit) for each in (identifier, trade))
    if not reported or reported == stated:
        return ""
    names = [each.hex()[:16] for each in sorted(reported) if read.scope.may_read(each)]
    return f"the account {', '.join(names)}" if names else "another account"


def _doubt(read: Reading, side: InstructionRow, trade: bytes) -> Wait:
    if (row := read.books.row(InstructionRow, trade)) and not row.place_of_trade:
        choice = "if it is, give that reference; if not, give another, and declare it over the counter"
        return Wait("OTHR", f"it may be the allocation {row.reference}: {choice}", "correct_instruction")
    if row and side.otc:
        sentence = "too many unbooked trades equal it to rule out an allocation: give it a common reference"
        return Wait("OTHR", sentence, "correct_instruction")
    if row is None:
        choice = "if it is, cancel your side; if not, give its place of trade and its own common reference"
        return Wait("OTHR", f"it may be the retired trade {trade.hex()[:16]}: {choice}", "correct_instruction")
    choice = "correct it with that trade's venue or reference, or as over the counter"
    return Wait("OTHR", f"it may be the reported trade {trade.hex()[:16]}: {choice}", "correct_instruction")
