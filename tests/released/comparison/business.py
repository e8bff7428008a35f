"""Draws that are dense in matching, settlement, fails, approvals and idempotency keys.

Parties, amounts and keys come from small sets, so that instructions nearly match and keys collide.
"""

from dataclasses import replace

from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.primitives.chain.idempotency import Once, key_digest
from p2pledger.primitives.chain.transactions import Issue, SetPolicy, SignedTransaction, Transfer
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.market.approvals import APPROVAL_OPERATIONS, DecideApproval, ExecuteApproved
from p2pledger.primitives.market.bookings import BOOKING_OPERATIONS
from p2pledger.primitives.market.calendars import CloseDay
from p2pledger.primitives.market.contracts import PublishValue
from p2pledger.primitives.market.credit import CommitUnits, ReleaseUnits, ReserveUnits
from p2pledger.primitives.market.fails import FAIL_OPERATIONS, AllowPartial, AuthorisePenalties, SettlePart
from p2pledger.primitives.market.instructions import (
    INSTRUCTION_OPERATIONS,
    AddLegs,
    Affirm,
    AuthoriseVenue,
    Cancel,
    CorrectInstruction,
    Instruct,
    Leg,
    LockInstruction,
    Origin,
    SetHold,
    Settle,
)
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.policies import Policy
from tests.market.features.approvals.requests import requesting
from tests.market.features.settlement.fails import RULES
from tests.market.market_world import BOND, CASH, DAY_MS, SHARE, account
from tests.market.small_market import key
from tests.market.trading import calendar
from tests.market.walk import sides

KINDS = (
    *INSTRUCTION_OPERATIONS,
    *FAIL_OPERATIONS,
    *APPROVAL_OPERATIONS,
    *BOOKING_OPERATIONS,
    *(CloseDay, CommitUnits, ReserveUnits, ReleaseUnits),
)
"""The operations of the general walk that are drawn most often."""
TRADERS = tuple(map(account, ("alice", "bob", "carol")))
VENUE = account("sse")
FIRM = account("giant")
CLERKS = ("ann", "ben", "cat")
"""Two of their keys sign for the firm."""


def set_up_markets(room):
    """Return transactions that set up the firm, and penalties in three markets. C settles in real time if it can."""
    operations = [calendar("C"), calendar("C", real_time=True), Issue(CASH, FIRM, 1_000)]
    operations.append(SetPolicy(FIRM, Policy.of(*_public_keys(CLERKS), threshold=2, version=2)))
    operations += [AuthoriseVenue(trader, VENUE, True) for trader in TRADERS]
    operations.append(PublishValue(VENUE, asset_text(SHARE), room.today, "50"))
    operations += sides.open_sub_account(room)
    for market in "ABC":
        operations.append(replace(RULES, calendar=market, retry_minutes=room.pick((0, 0, 60))))
        operations += [AuthorisePenalties(trader, market, CASH, room.pick((10, 10_000))) for trader in TRADERS]
    return [room.transaction([each]) for each in operations]


def draw(room):
    """Return the transactions that enter one trade and act on it."""
    trade = _draw_trade(room)
    operations = [*_draw_entry(room, trade), *_draw_actions(room, trade)]
    return [_draw_key(room, room.transaction([each])) for each in operations]


def draw_sides(room):
    """Return the transactions of a trade with a sub-account, a repeated venue reference or a rejection."""
    market = room.pick(("A", "C", ""))
    day = require_calendar(room.books, market).open_day_from(room.today, room.now_ms)
    return [room.transaction([each]) for each in sides.draw_steps(room, BOND, *room.two(TRADERS), market, day)]


def _draw_trade(room):
    seller, buyer = room.two(TRADERS)
    asset = room.pick((SHARE, SHARE, BOND))
    quantity = room.books.holding(asset, seller).free + 50 if room.one_in(6) else room.pick((10, 10, 20))
    price = 10**7 if room.one_in(15) else room.pick((100, 100, 101))
    legs = (Leg(seller, buyer, asset, quantity), Leg(buyer, seller, CASH, price))
    if room.one_in(6):
        legs += (Leg(seller, VENUE, CASH, 1),)
    market, reference = room.pick(("A", "A", "A", "B", "C", "C", "")), room.pick(("", "", "T1", "T2"))
    day = require_calendar(room.books, market).open_day_from(room.today, room.now_ms)
    if room.one_in(4):
        day += room.pick((1, 2, -1, -28, -28, 140))  # A trade of four weeks ago is about to expire.
    terms = (reference, min(day, room.today), day, market, room.pick((0, 2)), len(legs), legs)
    if room.one_in(5):
        return Instruct(VENUE, room.salt(), Origin.VENUE, b"", *terms)
    return Instruct(seller, room.salt(), Origin.PARTY, buyer, *terms)


def _draw_entry(room, trade):
    delivery, payment, *fees = trade.legs
    seller, buyer = delivery.giver, delivery.taker
    if trade.origin is Origin.VENUE:
        revoke, authorise = (AuthoriseVenue(seller, VENUE, on) for on in (False, True))
        first, rest = replace(trade, legs=(delivery,)), AddLegs(trade.id, VENUE, 1, (payment, *fees))
        commit = CommitUnits(seller, VENUE, delivery.asset, 20, trade.calendar)
        return room.pick(([trade], [trade], [first, revoke, rest, authorise], [commit, revoke, trade, authorise]))
    side = replace(trade, by=buyer, counterparty=seller, salt=room.salt())
    if room.one_in(3):
        other_price = (delivery, replace(payment, amount=payment.amount + room.pick((1, 2, 3))), *fees)
        changes = ({"legs": other_price}, {"reference": "T2"}, {"settle_day": trade.settle_day + 1})
        side = replace(side, **room.pick(changes))
    affirmed = room.pick((trade, replace(trade, legs=(delivery, payment))))
    affirm = Affirm(trade.id, buyer, affirmed.digest)
    if Gate.TRADES_SETTLE_ONCE.applies(room.stage.rules_version) and room.one_in(2):
        return _draw_own_sides(room, trade, side)
    return room.pick(([trade], [trade, affirm], [trade, affirm], [trade, side], [side, trade], [side, trade, affirm]))


def _draw_own_sides(room, trade, side):
    """Both firms give own references. The buyer may repeat its side, correct it, or affirm the seller's."""
    trade, side = (replace(each, own_reference=f"R{room.dice.below(12)}") for each in (trade, side))
    repeat = replace(side, salt=room.salt())
    wrong_side = replace(side, trade_day=side.trade_day - 1)
    terms = (trade.reference, trade.trade_day, trade.settle_day, trade.calendar, trade.legs)
    correction = CorrectInstruction(side.id, side.by, *terms)
    affirm = Affirm(trade.id, side.by, trade.digest, separate=room.one_in(3))
    steps = ([side, repeat], [side, correction], [wrong_side, correction, repeat], [wrong_side, affirm], [affirm, side])
    return [trade, *room.pick(steps)]


def _draw_actions(room, trade):
    asset, sides = trade.legs[0].asset, (trade.legs[0].giver, trade.legs[0].taker)
    party = room.pick(sides)
    settle = Settle(trade.id, party)
    earlier = room.one(lambda row: row.matched) or trade.id
    return room.pick(
        (
            [],
            [settle, settle],
            [settle, Cancel(trade.id, party), settle],
            [settle, LockInstruction(trade.id, party)],
            [LockInstruction(trade.id, party), settle],
            [SetHold(trade.id, party, True), settle, SetHold(trade.id, party, room.one_in(3))],
            [Cancel(trade.id, side) for side in reversed(sides)],
            [Cancel(earlier, trader) for trader in TRADERS],
            [*(AllowPartial(side, True, trade.id) for side in sides), SettlePart(trade.id, party, asset, 5)],
            [Issue(asset, party, 100), PublishValue(VENUE, asset_text(asset), room.today, "40")],
        )
    )


def _draw_key(room, transaction):
    """Return the transaction, at times with an idempotency key. Its signer's clock may be days off."""
    if not Gate.IDEMPOTENCY_KEYS.applies(room.stage.rules_version) or not room.one_in(4):
        return transaction
    data, operations = transaction
    signed = SignedTransaction.decode(data)
    digests = [key_digest(str(room.dice.below(count))) for count in (30, 8, 8)]
    once = Once(*digests, room.one_in(4), b"")
    if Gate.KEYS_EXPIRE.applies(room.stage.rules_version) and not room.one_in(3):
        earliest_ms, latest_ms = sorted(room.now_ms + room.pick((0, 0, 0, -4, 6)) * DAY_MS for _ in range(2))
        once = replace(once, earliest_ms=earliest_ms, latest_ms=latest_ms)
    keyed = replace(signed.transaction, once=once)
    return keyed.signed(dict(signed.signatures)), operations


def draw_request(room, boundary_ms):
    """Return the transactions that post and decide a request of the firm, and the operations that execute each step."""
    steps = [[Transfer(FIRM, room.person(), CASH, room.pick((1, 1, 2, 10**6)))] for _ in range(3)]
    unique = [room.dice.below(20).to_bytes(16) for _ in steps] if room.one_in(3) else ()
    posting = requesting(FIRM, steps, boundary_ms + room.pick((-1, 0, 0, DAY_MS)), room.salt(), unique)
    request = posting[0].id
    decision = DecideApproval(request, FIRM, not room.one_in(6), b"\x01" if room.one_in(6) else b"\x07")
    clerks = room.two(CLERKS)
    executions = [
        [ExecuteApproved(request, FIRM, number, _public_keys(clerks)), *step] for number, step in enumerate(steps, 1)
    ]
    return [sign_as_clerk(room, posting, clerks[0]), sign_as_clerk(room, [decision], clerks[1])], executions


def sign_as_clerk(room, operations, clerk="ann"):
    """Mostly another account pays the fee, which the firm may not pay on one signature."""
    payer = FIRM if room.one_in(10) else account("alice")
    return _draw_key(room, (room.stage.signed(operations, (clerk, "alice"), payer), tuple(operations)))


def _public_keys(names):
    return tuple(key(name).public_key for name in names)
