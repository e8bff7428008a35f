"""Every kind of open trade and resting business that a corporate action can meet."""

from collections import Counter
from copy import copy
from dataclasses import replace
from functools import cache

from p2pledger.engine.ledger.tables import Table
from p2pledger.market.catalogue import check_invariants
from p2pledger.market.conditions.holders import HolderSum, miscounts
from p2pledger.market.conditions.limits import LimitRow, limit_key
from p2pledger.market.conditions.postings import posting_of
from p2pledger.market.features.drafts.rules import DraftRow, DraftStatus
from p2pledger.market.features.exchange.rows import finished_order, open_order
from p2pledger.market.features.netting.guarantees import Guarantee
from p2pledger.market.features.offers.rules import OfferRow
from p2pledger.market.features.settlement.search.terms import Statement
from p2pledger.market.history.report import changed_rows
from p2pledger.primitives.chain.transactions import Issue, Transfer
from p2pledger.primitives.market.actions import ActionKind, AnnounceAction, FundAction
from p2pledger.primitives.market.board import RequestQuotes, SendQuote
from p2pledger.primitives.market.credit import CommitUnits, LimitKind, SetLimit
from p2pledger.primitives.market.drafts import PostDraft, encode_operations
from p2pledger.primitives.market.fails import AllocateBlock, Allocation, AllowPartial, SettlePart
from p2pledger.primitives.market.instructions import AuthoriseVenue, Cancel, Origin, SetHold
from p2pledger.primitives.market.instruments import SetHolderRules, SetVenue
from p2pledger.primitives.market.netting import JoinMarket, LeaveMarket, PostCover
from p2pledger.primitives.market.trading import BookPhase, EnterTradingOrder, SetBook, SetBookPhase, Side, TimeInForce
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.matching import NOVATED
from tests.market.features.corporate_actions.reorganising import MANDATORY, NEW_SHARE, with_outturns
from tests.market.features.netting import house
from tests.market.market_world import BOND, CASH, DAY_MS, SHARE, World, account, founded
from tests.market.trading import TODAY, affirm, at, calendar, instruct, leg, lock, offer, salt, state
from tests.market.walk.causes import check_causes
from tests.market.walk.credit import recount_credit

ISSUER, ALICE, BOB, CAROL, DAVE, SSE, CSDC = map(account, ("issuer", "alice", "bob", "carol", "dave", "sse", "csdc"))
PAYMENTS = {
    "dividend": (ActionKind.DIVIDEND, CASH, 3),
    "rights": (ActionKind.RIGHTS, NEW_SHARE, 2),
    "redemption": (ActionKind.REDEMPTION, CASH, 200),
}
DUE = TODAY + 2
SALE = [leg("alice", "bob", SHARE, 100), leg("bob", "alice", CASH, 3_000)]
BOOK = SetBook(SSE, "SHARE", SHARE, CASH, 10**6, 1)
_DERIVED = ("version", "spec")
FEN = 10**6


def received(action, units):
    """Return what a holder of so many shares has after the action. A partial call repays 30.05 % at 1.03."""
    called = (601 * units + 1_000) // 2_000
    return +Counter(
        {
            "split": {SHARE: 2 * units},
            "reverse_split": {SHARE: units // 7, CASH: units % 7 * 624 // 7},
            "stock_dividend": {SHARE: units + units // 9, CASH: units % 9 * 300 // 9},
            "spin_off": {SHARE: units, NEW_SHARE: 2 * units // 7, CASH: 2 * units % 7 * 500 // 7},
            "merger": {NEW_SHARE: 3 * units // 7, CASH: 125 * units + 3 * units % 7 * 500 // 7},
            "cash_merger": {CASH: 250 * units},
            "partial_call": {SHARE: units - called, CASH: 103 * called},
            "forced_conversion": {NEW_SHARE: units // 3, CASH: units % 3 * 400 // 3},
            "lapse_of_rights": {},
            "dividend": {SHARE: units, CASH: 3 * units},
            "rights": {SHARE: units, NEW_SHARE: 2 * units},
            "redemption": {CASH: 200 * units},
        }.get(action, {SHARE: units})
    )


class Explained(World):
    """Each movement must also have its cause for statements."""

    def outcome(self, transactions, *, at_ms=None):
        before = self.version
        result = super().outcome(transactions, at_ms=at_ms)
        changed = list(changed_rows(before, self.version, without=(Table.REPLAY, Table.ENGINE)))
        check_causes(before, result, self.batches, self._header(), changed)
        return result


@cache
def _market(**parameters):
    world = Explained(**{name: value for name, value in vars(founded(**parameters)).items() if name not in _DERIVED})
    world.version = founded(**parameters).version
    venues = [SetVenue(CSDC, asset, SSE, True) for asset in (SHARE, NEW_SHARE)]
    authorities = [AuthoriseVenue(each, SSE, True) for each in (ALICE, BOB, CAROL)]
    setup = [calendar(house.NET, by="sse"), house.terms(central="dealer"), *venues, *authorities, BOOK]
    with_outturns(world).do(setup, "sse", "dealer", "csdc", "alice", "bob", "carol", at_ms=at(TODAY, 9))
    return world


def market(**parameters):
    """Alice and Carol have 1,000 shares. They and Bob have 500.00. The venue has a book, and nets through a dealer."""
    return copy(_market(**parameters))


def pay(world, action, record_day=TODAY, funded=2_000):
    kind, money, amount = PAYMENTS[action]
    terms = AnnounceAction(ISSUER, salt(), kind, SHARE, 1, money, amount, record_day, record_day + 1)
    world.do(terms, "issuer", "csdc")
    world.do(FundAction(terms.id, money, funded * amount), "issuer")
    return terms


def run_to(world, time_ms):
    world.pass_days((time_ms - world.now_ms) / DAY_MS)


def check(world):
    assert check_invariants(world.version) == miscounts(world.books) == []
    recount_credit(world.books)


def gains(world, name="bob", cash=50_000):
    held = {asset: world.holding(name, asset).total for asset in (SHARE, NEW_SHARE, CASH)}
    return {asset: amount for asset, amount in (held | {CASH: held[CASH] - cash}).items() if amount}


def bought(action, units=100, price=3_000, *, is_firm=False):
    """Return the buyer's gains. If nothing is left to deliver, only a firm trade is paid."""
    amounts = received(action, units)
    amounts[CASH] -= price if amounts or is_firm else 0
    return {asset: amount for asset, amount in amounts.items() if amount}


def sold(world, legs=SALE, **terms):
    entered = instruct("alice", legs, "bob", **{"settle_day": DUE} | terms)
    world.do([entered, affirm(entered, "bob")], "alice", "bob")
    return entered.id


def matched_pair(world, action):
    halves = [instruct(by, SALE, other, settle_day=DUE) for by, other in (("bob", "alice"), ("alice", "bob"))]
    world.do(halves, "alice", "bob")
    yield
    assert gains(world) == bought(action)
    assert {(state(world, half.id).trade_day, state(world, half.id).settle_day) for half in halves} == {(TODAY, DUE)}


def locked(world, action):
    world.do([SetHolderRules(CSDC, asset, most_holders=9) for asset in (SHARE, NEW_SHARE)], "csdc")
    trade = sold(world)
    world.do(lock(trade, "alice"), "alice")
    yield lambda: world.refuse("irrevocable", SetHold(trade, ALICE, True), "alice")
    drawn_up = {SHARE: 69, CASH: 31 * 103 - 3_000} if action == "partial_call" else None
    assert gains(world) in (bought(action, is_firm=True), drawn_up)
    assert not any(row.promised for _, row in world.books.rows(HolderSum))


def locked_with_two_buyers(world, action):
    """Each gets the outturn of its own leg, although one reservation serves both."""
    legs = [leg("alice", "bob", SHARE, 40), leg("alice", "dave", SHARE, 60), SALE[1]]
    world.do(lock(sold(world, legs), "alice"), "alice")
    yield
    if action == "partial_call":
        assert gains(world) == bought(action, 40)
        assert gains(world, "dave", 0) in (received(action, 60), {SHARE: 41, CASH: 19 * 103})
    else:
        assert (gains(world), gains(world, "dave", 0)) == (bought(action, 40, is_firm=True), received(action, 60))


def held_back(world, action):
    trade = sold(world, settle_day=TODAY + 1)
    world.do(SetHold(trade, ALICE, True), "alice")

    def release():
        assert gains(world) == {}
        if action != "lapse_of_rights":
            world.do(SetHold(trade, ALICE, False), "alice")

    yield release
    assert gains(world) == bought(action)


def partly_settled(world, action):
    world.do([AllowPartial(ALICE, True), AllowPartial(BOB, True)], "alice", "bob")
    entered = instruct("alice", SALE, "bob")
    part = SettlePart(entered.id, ALICE, SHARE, 40)
    world.do([entered, affirm(entered, "bob"), part, SetHold(entered.id, BOB, True)], "alice", "bob")
    yield lambda: action == "lapse_of_rights" or world.do(SetHold(entered.id, BOB, False), "bob")
    expected = Counter(bought(action, 40, 1_200, is_firm=True))
    expected.update(bought(action, 60, 1_800))
    drawn_up = {SHARE: 69, CASH: 31 * 103 - 3_000} if action == "partial_call" else None
    assert gains(world) in (dict(expected), drawn_up)


def allocated(world, action):
    pieces = Allocation(BOB, 40), Allocation(DAVE, 60)
    allocation = AllocateBlock(sold(world), BOB, SHARE, pieces, (ALICE,))
    world.do([allocation, Issue(CASH, DAVE, 50_000)], "bob", "dave", "alice", "icbc")
    yield
    assert (gains(world), gains(world, "dave")) == (bought(action, 40, 1_200), bought(action, 60, 1_800))


def unmatched(world, action):
    entered = instruct("alice", SALE, "bob", settle_day=DUE)
    world.do(entered, "alice")

    def agree():
        if action in MANDATORY:
            world.refuse("bad_value_date", affirm(entered, "bob"), "bob")
            if bought(action):
                world.do(instruct("bob", SALE, "alice", settle_day=DUE), "bob")
            else:  # Nothing is left to deliver.
                world.refuse("bad_value_date", instruct("bob", SALE, "alice", settle_day=DUE), "bob")
                world.do(Cancel(entered.id, ALICE), "alice")
        else:
            world.do(affirm(entered, "bob"), "bob")

    yield agree
    assert gains(world) == bought(action)
    assert not any(world.books.rows(Statement))


def committed(world, action):
    """The trade's outturns stay committed, and its use of the limits ends with it."""
    limits = [SetLimit(SSE, ALICE, LimitKind.VENUE, asset, 700) for asset in (SHARE, NEW_SHARE)]
    entered = instruct("sse", SALE, origin=Origin.VENUE, settle_day=DUE)
    world.do([*limits, CommitUnits(ALICE, SSE, SHARE, 300), entered], "sse", "alice")

    def still_committed():
        if action in MANDATORY and action != "partial_call":
            held = {asset: world.holding("alice", asset).locked for asset in (SHARE, NEW_SHARE, CASH)}
            assert +Counter(held) == received(action, 100)

    yield still_committed
    assert gains(world) == bought(action)
    limit = world.row(LimitRow, limit_key(LimitKind.VENUE, ALICE, SHARE, SSE))
    assert (limit.limit, limit.used) == (
        {"split": 1_400, "reverse_split": 100, "stock_dividend": 777}.get(action, 700),
        0,
    )


def netted(world, action):
    """Bob sells 40 of the shares on, which only the nets let him deliver in any order."""
    onward = [leg("bob", "carol", SHARE, 63), leg("carol", "bob", CASH, 2_000)]
    sale = [leg("alice", "bob", SHARE, 126), SALE[1]]
    world.do([house.traded(legs, settle_day=DUE) for legs in (onward, sale)], "sse")
    yield
    expected = Counter(bought(action, 126))
    expected.subtract(bought(action, 63, 2_000))
    assert gains(world) == {asset: amount for asset, amount in expected.items() if amount}


def novated(world, action):
    """Alice holds her delivery back, so Bob's side waits for the central counterparty's units."""
    house.join(world, "alice", "bob", cap=10_000, cover={CASH: 10_000})
    entered = house.traded(SALE)
    world.do([entered, SetHold(entered.id, ALICE, True)], "sse", "alice")
    house.run(world)
    assert state(world, entered.id).rule == NOVATED
    [side] = [key[49:] for key, _ in world.books.rows(Guarantee) if key[17:49] == ALICE]
    yield lambda: action == "lapse_of_rights" or world.do(SetHold(side, ALICE, False), "alice")
    assert gains(world) == bought(action)
    assert (gains(world, "dealer", 0), list(world.books.rows(Guarantee))) == ({}, [])
    world.do([LeaveMarket(each, house.NET) for each in (ALICE, BOB)], "alice", "bob", "dealer")


def cover(world, action):
    """All outturns are returned with the membership."""
    pledge = [
        Transfer(ALICE, BOB, SHARE, 100),
        PostCover(BOB, house.NET, SHARE, 100),
        JoinMarket(BOB, house.NET, CASH, 0),
    ]
    world.do(pledge, "alice", "bob", "dealer")

    def leave():
        if action in MANDATORY:
            assert (world.free("bob", SHARE), world.free("bob", NEW_SHARE), world.free("bob", CASH)) == (0, 0, 50_000)
        world.do(LeaveMarket(BOB, house.NET), "bob", "dealer")

    yield leave
    drawn_up = {SHARE: 69, CASH: 31 * 103} if action == "partial_call" else None
    assert gains(world) in (received(action, 100), drawn_up)


def resting(world, action):
    """Trading orders in a call, offers that give and take shares, a request, its quote, and two drafts."""
    orders = [
        EnterTradingOrder(by, salt(), BOOK.id, side, 100, 30 * 10**6, time_in_force=TimeInForce.GTC)
        for by, side in ((ALICE, Side.SELL), (BOB, Side.BUY))
    ]
    terms = {"takes_amount": 100, "expires_ms": at(DUE)}
    offers = [offer(gives=SHARE, **terms), offer("bob", gives=BOND, takes=SHARE, **terms)]
    request = RequestQuotes(BOB, salt(), Side.BUY, SHARE, 100, CASH, at(DUE), (ALICE,))
    quote = SendQuote(ALICE, salt(), request.id, Side.SELL, SHARE, 100, 10**8, CASH, at(DUE))
    contents = Transfer(ALICE, BOB, SHARE, 100), replace(orders[0], salt=salt())
    drafts = [PostDraft(ALICE, salt(), encode_operations([each]), at(DUE)) for each in contents]
    call = SetBookPhase(SSE, BOOK.id, BookPhase.LOCKED_CALL)
    world.do([call, *orders, *offers, request, quote, *drafts], "alice", "bob", "sse")

    def observe():
        books, stays = world.books, action not in MANDATORY
        found = [
            *(books.row(OfferRow, each.id) for each in offers),
            *(posting_of(books, x.id) for x in (request, quote)),
        ]
        assert {each is not None for each in found} == {stays}
        statuses = {books.row(DraftRow, DraftRow.key(each.id)).status for each in drafts}
        assert statuses == {DraftStatus.OPEN if stays else DraftStatus.EXPIRED}
        ask_stays = stays and action != "redemption"
        bid_stays = ask_stays and action not in ("dividend", "rights")
        assert [open_order(books, each.id) is not None for each in orders] == [ask_stays, bid_stays]
        if not stays:
            assert {finished_order(books, world.now_ms, each.id).reason for each in orders} == {Reason.REGISTER_CLOSED}
        elif action != "redemption":
            world.do(SetBookPhase(SSE, BOOK.id, BookPhase.DELISTED), "sse")

    yield observe
    drawn_up = {SHARE: 700, CASH: 300 * 103} if action == "partial_call" else None
    assert gains(world, "alice") in (received(action, 1_000), drawn_up)
    assert gains(world) == {}


OBJECTS = [
    *(matched_pair, locked, locked_with_two_buyers, held_back, partly_settled, allocated, unmatched, committed),
    *(netted, novated, cover, resting),
]


def order(name, side, quantity, fen):
    return EnterTradingOrder(account(name), salt(), BOOK.id, side, quantity, fen * FEN, time_in_force=TimeInForce.GTC)
