"""A party's open trades, sorted into the queues of a settlement desk, with the actions that each allows."""

from __future__ import annotations

from collections.abc import Iterator
from heapq import merge
from typing import Final

from p2pledger.market.conditions.parties import signer_of
from p2pledger.market.features.bookings.affirming import unbooked_key
from p2pledger.market.features.bookings.pending_steps import PendingSteps
from p2pledger.market.features.settlement.entry.cancelling import must_agree_to_cancel
from p2pledger.market.features.settlement.indexes import OPEN_INSTRUCTIONS
from p2pledger.market.features.settlement.matching.linking import conflicting_trade
from p2pledger.market.features.settlement.rows import (
    AffirmationRow,
    InstructionRow,
    Matched,
    Processing,
    Settlement,
    Situation,
    TradeId,
    participants_of,
    require_instruction,
)
from p2pledger.market.features.settlement.timing.closures import foreseen
from p2pledger.market.features.settlement.views.breaks import INSTRUCTIONS, Breaks, terms_of
from p2pledger.market.features.settlement.views.firm_sides import further_reference
from p2pledger.market.features.settlement.views.instruction_views import concerns, instruction_line, with_brokers
from p2pledger.market.features.settlement.views.reasons import MEANINGS, Standing
from p2pledger.market.features.settlement.views.selection import hindered_instructions
from p2pledger.market.features.settlement.views.sides import rejected_sides
from p2pledger.market.features.settlement.views.waits import wait_of
from p2pledger.market.reading.access import PAGE, NoView, Reading, optional
from p2pledger.market.reading.budget import Pager, page_of
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.instructions import MAX_CORRECTED_LEGS, Origin
from p2pledger.primitives.responses.labels import differences_text, labelled_differences
from p2pledger.primitives.responses.open_trades import QUEUES, OpenTrade, OpenTrades, OwnReferences, TradeAction

_MAX_SCANNED: Final = 2_000
_HINDERED_QUEUES: Final = ("breaks", "affirm", "unmatched", "fails", "held", "cancellations")
"""These queues have only hindered trades."""


def open_trades(read: Reading, fields: Fields) -> OpenTrades:
    """A party's open trades, each once, with its possible actions. ``only`` selects one queue: breaks, affirm,
    unmatched, fails, held, cancellations or approvals."""
    party, only = fields.binary("party", 32), fields.text("only", most=16) or "open"
    after, limit = optional(fields, "after"), fields.integer("limit", least=1, most=PAGE)
    if only not in QUEUES:
        raise NoView("bad_field", f"there is no queue {only!r}; the queues are: {', '.join(QUEUES)}")
    accounts = read.with_managed(read.accounts_for("the trades of", party))
    queue, pager = _Queue(read, accounts, only), Pager(read, max_rows=_MAX_SCANNED)
    principals: dict[bytes, bytes] = {}

    def lines() -> Iterator[OpenTrade]:
        rejected = ((key, row) for key, row, _ in rejected_sides(read.books, accounts, after))
        if only in _HINDERED_QUEUES:
            rows = hindered_instructions(read, accounts, after)
        else:
            rows = read.indexed(OPEN_INSTRUCTIONS, accounts, after)
        for key, row in pager.rows(merge(rows, rejected)):
            if trade := queue.trade(key, row) if row.is_open else queue.rejected_side(key, row):
                principals[trade.line.id] = key
                yield trade

    page, cursor = page_of(lines(), lambda trade: principals[trade.line.id], after, limit)
    return OpenTrades(page, cursor or pager.next)


class _Queue:
    def __init__(self, read: Reading, accounts: set[bytes], name: str) -> None:
        self._read, self._accounts, self._name = read, accounts, name
        self._breaks = Breaks(read)
        self._pending = PendingSteps(read, accounts)

    def trade(self, key: bytes, row: InstructionRow) -> OpenTrade | None:
        """Return the trade of a principal instruction, or None if it is not in the queue."""
        read, accounts = self._read, self._accounts
        is_ours, is_matched = row.by in accounts, row.matched is Matched.MATCHED
        wait = wait_of(read, key, row)
        if (row.conflict or wait) and row.origin is Origin.PARTY and not is_ours:  # Only its sender can resolve it.
            return None
        is_firm = is_ours or row.counterparty in accounts  # A customer's account is only in the legs.
        near = self._breaks.line(key, row) if is_firm else None
        if near and not is_ours and not near.is_duplicate:  # Our side of the break stands for both.
            return None
        own = {account: affirmation for account, affirmation in participants_of(read.books, key) if account in accounts}
        rival = self._breaks.rival(key, row) if row.counterparty in accounts else b""
        actions = _without_repeats(
            row,
            [
                TradeAction(name, by, signer_of(read.books, by))
                for by in own
                for name in _actions(read, key, row, by, own[by], rival)
            ],
        )
        affirming = [each for each in actions if each.action.startswith("affirm")]
        answers = self._pending.answers(key, row, affirming[0].account) if affirming else []
        prepared = {each: self._pending.request_affirming(key, row, each.account) for each in affirming}
        is_answered = self._pending.is_answered(key, row, answers)
        actions = tuple(each for each in actions if not (each in affirming and (is_answered or prepared[each])))
        naming = (each for side in (key, *row.followers) for each in self._pending.requests_naming(side))
        requests = tuple(sorted({*naming, *(each.request for each in answers), *filter(None, prepared.values())}))
        is_in = {
            "breaks": (is_ours and near) or row.conflict or (wait and wait.task == "correct_instruction"),
            "affirm": affirming,
            "unmatched": is_ours and not is_matched and not near and not row.conflict,
            "fails": row.settlement is Settlement.FAILING,
            "held": row.holds,
            "cancellations": row.cancels,
            "approvals": requests,
            "open": True,
        }
        if not is_in[self._name]:
            return None
        if row.pair and not is_ours and row.counterparty in accounts and not is_in["affirm"]:
            key, row = row.pair, require_instruction(read.books, row.pair)
        row = foreseen(read.books, row)
        is_accepted = row.processing is Processing.ACCEPTED
        if rival and not is_ours:
            other = read.books.row(InstructionRow, rival)
            name = (other and (other.own_reference or other.reference)) or rival.hex()[:8]
            code, why, near = "OTHR", f"it may be the same trade as your {name}, and would then settle twice", None
        elif near and near.is_duplicate:
            code, why, near = "OTHR", "it may repeat a trade that you have affirmed", None
        elif near and near.differences:
            code = near.differences[0].code
            why = differences_text(labelled_differences(near, read.labels.account, read.labels.asset))
        elif wait:
            code, why = wait.code, wait.sentence
        elif is_firm and row.counterparty and is_accepted and not is_matched and not row.conflict:
            code, why = "CMIS", "you have not affirmed it" if is_in["affirm"] else MEANINGS["CMIS"]
        else:
            standing = Standing(read, key, row, self._breaks.counterparts)
            code, why = standing.code(next(iter(own or accounts))), standing.sentence
        theirs, differences = (near.theirs, near.differences) if near else (None, ())
        line, queues = with_brokers(read, instruction_line(key, row, code)), tuple(filter(is_in.get, QUEUES))
        terms = terms_of(read, key, row)
        if is_matched and (reference := further_reference(read.books, key, accounts, row.reference)):
            terms = replace(terms, own_reference=reference)
        return OpenTrade(line, why, terms, theirs, differences, queues, actions, requests)

    def rejected_side(self, key: bytes, row: InstructionRow) -> OpenTrade | None:
        """Return a rejected side, which its sender's books still expect; None if it is not in the queue."""
        read, requests = self._read, tuple(sorted(self._pending.requests_naming(key)))
        queues = ("breaks", "approvals", "open") if requests else ("breaks", "open")
        if self._name not in queues:
            return None
        can_resend = row.matched is Matched.UNMATCHED and row.leg_count <= MAX_CORRECTED_LEGS
        names = ("correct", "resend", "cancel") if can_resend else ("cancel",)
        actions = tuple(TradeAction(name, row.by, signer_of(read.books, row.by)) for name in names)
        line, why = instruction_line(key, row, row.reported_reason), Standing(read, key, row).sentence
        return OpenTrade(line, why, terms_of(read, key, row), None, (), queues, actions, requests)


def _actions(
    read: Reading, key: bytes, row: InstructionRow, account: bytes, affirmation: AffirmationRow, rival: bytes
) -> Iterator[str]:
    if row.is_locked:
        return
    if row.origin is Origin.VENUE and row.conflict:
        yield from ["affirm_separate"] * (account != row.by) + ["cancel"] * (not affirmation.cancels)
        return
    can_withdraw = read.block.has(Gate.SIDES_CAN_BE_WITHDRAWN)
    if conflicting_trade(read.books, key, row):
        if account == row.by:
            yield "correct"
            if can_withdraw:
                yield "cancel" if row.situation is Situation.IN_DOUBT else "withdraw"
        return
    is_matched, is_sender = row.matched is Matched.MATCHED, account == row.by
    if row.processing is Processing.ACCEPTED:
        if not affirmation.affirmed:
            awaits_side = row.is_side and not is_matched and account == row.counterparty
            if awaits_side or (row.origin is Origin.VENUE and unbooked_key(read, key, row, account)):
                yield "affirm_own"
            yield "affirm_separate" if rival and account == row.counterparty else "affirm"
        if is_sender and not is_matched and row.leg_count <= MAX_CORRECTED_LEGS and not row.transformed_ms:
            yield "correct"
            if row.conflict:
                yield "resend"
    yield "release" if affirmation.held else "hold"
    decides = is_matched and (row.origin is Origin.VENUE or row.counterparty in (b"", account))
    if not affirmation.cancels and (is_sender or decides or not affirmation.affirmed):
        yield "cancel"
    if can_withdraw and is_matched and row.cancels:
        if affirmation.cancels or must_agree_to_cancel(read.books, read.block, TradeId(key), row, account):
            yield "keep"


def _without_repeats(row: InstructionRow, actions: list[TradeAction]) -> tuple[TradeAction, ...]:
    """Leave out the steps that another account of the same signer makes needless, such as a broker's for its customer.

    One hold stops a trade, and one cancellation ends an unmatched instruction. The account that it names acts.
    """
    once = ("hold",) if row.matched is Matched.MATCHED else ("hold", "cancel")
    done = {("hold", each.signer) for each in actions if each.action == "release"}
    kept = []
    for each in sorted(actions, key=lambda each: (each.account != row.by, each.account != row.counterparty)):
        if (each.action, each.signer) not in done:
            kept.append(each)
        if each.action in once:
            done.add((each.action, each.signer))
    return tuple(kept)


def own_references(read: Reading, fields: Fields) -> OwnReferences:
    """The own references that the senders of these instructions gave."""
    rows = ((key, read.books.row(InstructionRow, key)) for key in INSTRUCTIONS.read(fields))
    return OwnReferences(tuple([row.own_reference if row and concerns(read, key, row) else "" for key, row in rows]))
