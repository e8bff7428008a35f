"""Posted drafts and key recovery in the walks. A recovery gives an account the key that it had, so it can go on."""

from __future__ import annotations

from typing import TYPE_CHECKING

from p2pledger.market.features.approvals.rules import ApprovalRow, ApprovalStep
from p2pledger.market.features.bookings.rules import UnpairedBooking
from p2pledger.market.features.drafts.rules import DraftRow
from p2pledger.market.features.recovery.rules import RecoveryRow
from p2pledger.primitives.chain.transactions import Transfer, decode_operation
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.approvals import DecideApproval, ExecuteApproved
from p2pledger.primitives.market.bookings import ListBookedTrades, PairBooking
from p2pledger.primitives.market.drafts import (
    DeclineDraft,
    ExecuteDraft,
    PostDraft,
    SignDraft,
    StampDraft,
    encode_operations,
)
from p2pledger.primitives.market.instructions import Affirm
from p2pledger.primitives.market.recovery import CancelRecovery, OrderRecovery, SetRecovery, StartRecovery
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.schema.schemas import Operation
from tests.market.features.approvals.requests import requesting
from tests.market.market_world import BOND, CASH, DAY_MS, account
from tests.market.small_market import key
from tests.market.trading import dvp, instruct

if TYPE_CHECKING:
    from tests.market.walk.room import Room


def book_trade(room: Room, firm: str) -> list[Operation]:
    """Post the draft of a trade whose terms are the same all day."""
    days = {"trade_day": room.today, "settle_day": room.today + 1}
    trade = instruct("alice", dvp(quantity=2, price=23), "bob", salted=room.salt(), **days)
    operations = encode_operations([trade, Affirm(trade.id, trade.counterparty, trade.digest)])
    post = PostDraft(account(firm), room.salt(), operations, room.now_ms + DAY_MS)
    return [post, SignDraft(post.id, post.by)]


def draw_booking(room: Room, kind: type[Operation]) -> list[Operation]:
    if kind is ListBookedTrades:
        return [ListBookedTrades(one := room.person(), room.other(one), room.today, room.today, room.salt())]
    there = list(room.books.rows(UnpairedBooking))
    if not there or room.one_in(4):
        return book_trade(room, room.pick(("alice", "bob")))
    row_key, row = room.pick(there)
    if draft := row.draft and room.books.row(DraftRow, DraftRow.key(row.draft)):
        return [ExecuteDraft(row.draft, row.other), *map(decode_operation, draft.operations)]
    return [PairBooking(row_key[1:33], row.other)]


def draw_draft(room: Room, kind: type[Operation]) -> list[Operation]:
    if kind is StampDraft:  # Few different drafts, so that some are repeats.
        one, hour_ms = room.person(), room.now_ms - room.now_ms % (DAY_MS // 24)
        made_ms = hour_ms - room.pick((0, 0, 2, 61)) * DAY_MS
        other = room.other(one)
        keyed = (one, bytes(16), (one, other) if other[0] % 2 else ()) if one[0] % 2 else ()  # Some have a key.
        return [Transfer(one, other, room.pick((CASH, BOND)), 1), StampDraft(bytes(16), max(made_ms, 0), *keyed)]
    there = list(room.books.rows(DraftRow))
    if kind is PostDraft or not there:
        one = room.person()
        other = room.other(one)
        legs = encode_operations([Transfer(one, other, CASH, 2), Transfer(other, one, CASH, 1)])
        post = PostDraft(one, room.salt(), legs, room.now_ms + room.pick((-1, 5_000, 9 * DAY_MS, 9 * DAY_MS)))
        return [post, SignDraft(post.id, one)]
    row_key, row = room.pick([each for each in there if each[1].operations or room.one_in(4)] or there)
    draft, by = row_key[1:33], room.person() if room.one_in(4) else room.pick(row.asked)
    if kind is ExecuteDraft:
        return [ExecuteDraft(draft, by), *map(decode_operation, row.operations)]
    return [SignDraft(draft, by) if kind is SignDraft else DeclineDraft(draft, by)]


def draw_approval(room: Room, kind: type[Operation]) -> list[Operation]:
    there = [row for _, row in room.books.rows(ApprovalRow) if row.pending or room.one_in(4)]
    if kind not in (DecideApproval, ExecuteApproved) or not there:
        by = room.person()
        steps = [[Transfer(by, room.other(by), asset, 1)] for asset in (CASH, BOND)]
        unique = (by[:16], by[16:]) if by[0] % 2 else ()
        request, *added = requesting(by, steps, room.now_ms + room.pick((5_000, 9 * DAY_MS)), room.salt(), unique)
        has_key = room.stage.rules_version >= 10 and request.salt[-1] % 3 == 0
        return [replace(request, idempotency_key=bytes(16) * has_key), *added]
    row, number = room.pick(there), room.pick((1, 2))
    request, by = row.terms.id, room.person() if room.one_in(5) else row.terms.by
    if kind is DecideApproval:
        return [DecideApproval(request, by, room.one_in(2), room.pick((b"", b"\x01", row.pending)))]
    step = room.books.row(ApprovalStep, ApprovalStep.key(request, number.to_bytes(2)))
    keys = (bytes(32),) if room.one_in(5) else row.keys
    return [ExecuteApproved(request, by, number, keys), *map(decode_operation, step.operations if step else ())]


def draw_recovery(room: Room, kind: type[Operation]) -> list[Operation]:
    owner, guardians = account(room.pick(("dealer", "dave"))), (account("csdc"),)
    policy = Policy.of(key(room.signs[owner]).public_key)
    latest = room.books.row(RecoveryRow, RecoveryRow.key(owner))
    start = StartRecovery(owner, guardians, policy)
    cancel = CancelRecovery(owner, 1 + (latest.number if latest else 0), guardians)
    choices: dict[type[Operation], list[Operation]] = {
        SetRecovery: [SetRecovery(owner, guardians, room.pick((1, 1, 1, 2)), room.pick((1, 2)))],
        StartRecovery: [start],
        OrderRecovery: [OrderRecovery(account("regulator"), account("court"), owner, policy, bytes(32))],
        CancelRecovery: [cancel] if room.one_in(3) else [start, cancel],
    }
    return choices[kind]
