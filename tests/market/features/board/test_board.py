"""The over-the-counter board: negotiation, settlement, bounds, and who sees what."""

from dataclasses import replace
from itertools import count

import pytest

from p2pledger.engine.ledger.tables import Holding, Table
from p2pledger.market.catalogue import check_invariants
from p2pledger.market.conditions.postings import Listed, Negotiation, PostingOf, PostingRow, posting_of
from p2pledger.market.features.board import rules
from p2pledger.market.features.board import views as board_views
from p2pledger.market.overview import views
from p2pledger.market.reading.access import NoView
from p2pledger.market.reading.readers import Reader
from p2pledger.market.serving.contents import concerns
from p2pledger.primitives.chain.transactions import Define, Issue, Transfer
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.market.board import (
    AcceptQuote,
    DeclinePosting,
    PostIndication,
    RequestQuotes,
    SendQuote,
    WithdrawPosting,
)
from p2pledger.primitives.market.offers import TakeOffer, WithdrawOffer
from p2pledger.primitives.market.orders import Order, Power
from p2pledger.primitives.market.parties import AccountKind, RegisterAccount, Tier
from p2pledger.primitives.market.trading import Side
from p2pledger.primitives.names import AssetKind, asset_id
from p2pledger.primitives.responses.board import Postings
from p2pledger.primitives.responses.identifiers import Identifiers
from p2pledger.primitives.responses.packing import unpack
from p2pledger.primitives.responses.views import Tasks
from tests.market.closing import close
from tests.market.market_world import (
    BOND,
    CASH,
    DAY_MS,
    HOUR_MS,
    OTHER_CASH,
    SHARE,
    START_MS,
    account,
    founded,
)
from tests.market.small_market import key

ALICE, BOB, CAROL, DAVE = map(account, ("alice", "bob", "carol", "dave"))
LATER = START_MS + HOUR_MS
YUAN = 10**8
_SALTS = count()


def salt():
    return next(_SALTS).to_bytes(16)


@pytest.fixture
def world():
    world = founded()
    yield world
    assert check_invariants(world.version) == []


def request(world, *dealers, quantity=100):
    """Carol wants to buy bonds."""
    made = RequestQuotes(CAROL, salt(), Side.BUY, BOND, quantity, CASH, LATER, tuple(sorted(dealers)))
    world.do(made, "carol")
    return made


def answer(by, posting, price=2 * YUAN, **terms):
    side = posting.side.opposite
    made = SendQuote(by, salt(), posting.id, side, posting.security, posting.quantity, price, CASH, LATER)
    return replace(made, **terms)


def quote(world, name, posting, price=2 * YUAN, **terms):
    made = answer(account(name), posting, price, **terms)
    world.do(made, name)
    return made


def is_clean(world):
    """Whether no posting, look-up, offer, reservation or task is left."""
    rows = [row for kind in (PostingRow, Listed, PostingOf, Negotiation) for row in world.books.rows(kind)]
    return not rows and not any(world.version.count(each) for each in (Table.OFFERS, Table.ENCUMBRANCES, Table.DUE))


def ask(world, reader, kind, view, *arguments):
    return unpack(kind, views.view(world.version, world.place, key(reader).public_key, view, arguments))


def negotiations(world, name):
    return {line.posting: line for line in ask(world, name, Postings, "negotiations", account(name), b"").lines}


def tasks(world, name):
    return [(line.what, line.reference) for line in ask(world, name, Tasks, "tasks", account(name)).lines]


def test_a_negotiation_reserves_one_side_at_a_time_and_settles_in_parts(world):
    asked = request(world, ALICE, BOB)
    assert world.holding("carol", CASH) == Holding(50_000)
    assert tasks(world, "alice") == tasks(world, "bob") == [("send_quote", asked.id)]

    first = quote(world, "alice", asked)
    assert world.holding("alice", BOND) == Holding(900, 100)
    assert (tasks(world, "alice"), tasks(world, "carol")) == ([("wait", first.id)], [("accept_quote", first.id)])

    counter = quote(world, "carol", first, 195_500_000)
    assert (world.holding("alice", BOND), world.holding("carol", CASH)) == (Holding(1_000), Holding(30_450, 19_550))
    world.refuse("unknown_posting", AcceptQuote(CAROL, first.id, BOND, 100), "carol")
    line = negotiations(world, "alice")[counter.id]
    assert (line.kind, line.side, line.price, line.lot, line.origin) == ("counter_offer", "buy", "1.955", "2", asked.id)

    world.do(AcceptQuote(ALICE, counter.id, BOND, 40), "alice")
    assert (world.free("carol", BOND), world.free("alice", CASH)) == (40, 57_820)
    assert [line.quantity for line in negotiations(world, "carol").values()] == ["60", "60"]
    world.do(AcceptQuote(ALICE, counter.id, BOND, 60), "alice")
    assert (world.free("carol", BOND), world.holding("carol", CASH)) == (100, Holding(30_450))
    assert tasks(world, "bob") == []
    assert is_clean(world)


def test_a_new_quote_replaces_the_open_one_and_may_use_its_units(world):
    asked = request(world, quantity=1_000)
    first = quote(world, "alice", asked)
    world.refuse("insufficient_free", answer(ALICE, asked, quantity=1_001), "alice")
    second = quote(world, "alice", asked, YUAN)
    assert posting_of(world.books, first.id) is None
    counter = quote(world, "carol", second, YUAN // 4)
    third = quote(world, "alice", asked, YUAN // 2)
    assert negotiations(world, "carol").keys() == {asked.id, third.id}
    world.refuse("unknown_posting", AcceptQuote(ALICE, counter.id, BOND, 4), "alice")


def test_worse_terms_cannot_take_over_the_identifier_of_a_quote(world):
    first = quote(world, "alice", request(world))
    world.refuse("identifier_used", first, "alice")
    world.do(replace(first, price=4 * YUAN), "alice")
    world.refuse("unknown_posting", AcceptQuote(CAROL, first.id, BOND, 100), "carol")


def _seizure(made):
    authorities = account("regulator"), account("court")
    return Order(*authorities, salt(), Power.CLAWBACK, account=ALICE, asset=BOND, quantity=950, target=DAVE)


ENDINGS = {
    "accepted": lambda made: (AcceptQuote(CAROL, made.id, BOND, 100), "carol"),
    "declined": lambda made: (DeclinePosting(CAROL, made.id), "carol"),
    "withdrawn": lambda made: (WithdrawPosting(ALICE, made.id), "alice"),
    "taken as an offer": lambda made: (TakeOffer(made.id, CAROL, 100), "carol"),
    "withdrawn as an offer": lambda made: (WithdrawOffer(made.id, ALICE), "alice"),
    "seized": lambda made: (_seizure(made), "regulator", "court"),
    "expired": None,
}


@pytest.mark.parametrize("ending", ENDINGS)
def test_a_quote_outlives_its_request_and_leaves_no_row_however_it_ends(world, ending):
    asked = request(world, ALICE)
    made = quote(world, "alice", asked)
    world.do(WithdrawPosting(CAROL, asked.id), "carol")
    assert negotiations(world, "carol").keys() == {made.id}
    if ENDINGS[ending]:
        world.do(*ENDINGS[ending](made))
    else:
        world.wait_until(LATER + 1)
    assert is_clean(world)


def test_postings_last_until_their_last_millisecond(world):
    indication = PostIndication(CAROL, salt(), Side.BUY, BOND, 100, CASH, LATER, YUAN)
    world.do(indication, "carol")
    made = answer(ALICE, indication)
    world.do([made, AcceptQuote(CAROL, made.id, BOND, 1)], "alice", "carol", at_ms=LATER)
    world.refuse("unknown_posting", AcceptQuote(CAROL, made.id, BOND, 1), "carol", at_ms=LATER + 1)
    assert is_clean(world)


def test_a_request_ends_when_its_last_dealer_declines(world):
    asked = request(world, ALICE, BOB)
    world.do(DeclinePosting(ALICE, asked.id), "alice")
    assert (negotiations(world, "alice"), negotiations(world, "carol")[asked.id].addressees) == ({}, (BOB,))
    world.refuse("not_addressed", answer(ALICE, asked), "alice")
    world.do(DeclinePosting(BOB, asked.id), "bob")
    assert is_clean(world)


def test_no_party_takes_more_than_one_place(world, monkeypatch):
    monkeypatch.setattr(rules, "MAX_DEALERS", 2)
    loose, second = world.open("alice", "loose"), world.open("alice", "second")
    custody = RegisterAccount(second, ALICE, account("csdc"), Tier.INVESTOR, AccountKind.OWN)
    world.do(custody, "csdc", "alice", "second")
    world.do([Transfer(ALICE, each, BOND, 100) for each in (loose, second, DAVE)], "alice")
    asked = request(world)
    world.refuse("unknown_party", answer(loose, asked), "alice", "loose")
    world.do(answer(second, asked), "alice", "second")
    world.refuse("too_many_quotes", answer(ALICE, asked), "alice", rule="another account of this party is negotiating")
    taken = quote(world, "bob", asked)
    world.refuse("too_many_quotes", answer(DAVE, asked), "dave", rule="2 other parties are negotiating")
    counter = quote(world, "carol", taken)  # A full request does not stop its negotiations.
    world.do(DeclinePosting(BOB, counter.id), "bob")
    quote(world, "dave", asked)


@pytest.mark.parametrize(
    ("terms", "reason", "rule"),
    [
        ({"answers": bytes(32)}, "unknown_posting", ""),
        ({"side": Side.BUY}, "bad_posting", "an answer takes the opposite side"),
        ({"security": SHARE}, "bad_posting", "the answered posting has another security or money"),
        ({"money": OTHER_CASH}, "bad_posting", "the answered posting has another security or money"),
        ({"security": CASH}, "bad_posting", "the asset to trade is not a security"),
        ({"money": SHARE}, "bad_posting", "the asset that pays is not money"),
        ({"price": 0}, "bad_posting", "a quote needs a price"),
        ({"quantity": 0}, "zero_amount", ""),
        ({"lot": 30}, "bad_posting", "the quantity is not a multiple of the lot"),
        ({"price": 100_125_000}, "bad_posting", "the value is exact only for multiples of 8"),
        ({"price": 100_500_000, "lot": 25}, "bad_posting", "the value is exact only for multiples of 50"),
        ({"quantity": U64_MAX}, "overflow", ""),
        ({"expires_ms": START_MS}, "wrong_time", "the expiry has passed"),
        ({"expires_ms": LATER + 31 * DAY_MS}, "wrong_time", "a posting expires within 31 days"),
    ],
)
def test_a_wrong_quote_is_refused_by_name(world, terms, reason, rule):
    world.refuse(reason, answer(ALICE, request(world), **terms), "alice", rule=rule)


def test_only_the_right_party_acts_on_a_posting_and_only_in_whole_lots(world):
    asked = request(world)
    world.refuse("self_trade", answer(CAROL, asked), "carol")
    world.refuse("self_trade", replace(asked, dealers=(CAROL,)), "carol")
    world.refuse("unknown_account", replace(asked, dealers=(bytes(32),)), "carol")
    world.refuse("bad_posting", AcceptQuote(ALICE, asked.id, BOND, 100), "alice")
    world.refuse("not_addressed", DeclinePosting(ALICE, asked.id), "alice")
    made = quote(world, "alice", asked, lot=50)
    for operation in (AcceptQuote(BOB, made.id, BOND, 50), DeclinePosting(BOB, made.id), answer(BOB, made)):
        world.refuse("not_addressed", operation, "bob")
    world.refuse("not_a_participant", TakeOffer(made.id, BOB, 1), "bob")
    world.refuse("not_permitted", WithdrawPosting(CAROL, made.id), "carol")
    accept = AcceptQuote(CAROL, made.id, BOND, 50)
    world.refuse("bad_posting", replace(accept, security=SHARE), "carol")
    world.refuse("bad_posting", replace(accept, quantity=70), "carol", rule="the quote trades in multiples of 50")
    world.refuse("insufficient_encumbered", replace(accept, quantity=150), "carol", rule="the quote has 100 left")
    world.refuse("zero_amount", replace(accept, quantity=0), "carol")


def test_a_price_is_that_of_a_whole_unit(world):
    fund = asset_id("US5949181045@CSDC")
    world.do(Define(fund, int(AssetKind.SECURITY), 3, account("issuer"), "Fund"), "csdc", "issuer")
    world.do(Issue(fund, ALICE, 10_000), "issuer")
    indication = PostIndication(ALICE, salt(), Side.SELL, fund, 2_500, CASH, LATER)
    world.do(indication, "alice")
    made = quote(world, "bob", indication, 1_250_000_000)
    line = negotiations(world, "alice")[made.id]
    assert (line.quantity, line.lot, line.price) == ("2.500", "0.004", "12.50")
    world.do(AcceptQuote(ALICE, made.id, fund, 2_500), "alice")
    assert world.free("alice", CASH) == 53_125


def test_a_closed_network_shows_the_board_to_all_and_a_negotiation_to_its_parties(world):
    close(world)
    public, private = request(world), request(world, ALICE, BOB)
    made = quote(world, "alice", private)
    world.do(AcceptQuote(CAROL, made.id, BOND, 30), "carol")
    assert [line.posting for line in ask(world, "dave", Postings, "board", b"", b"").lines] == [public.id]
    with pytest.raises(NoView, match="may not read the negotiations of carol"):
        ask(world, "bob", Postings, "negotiations", CAROL, b"")
    [line] = negotiations(world, "bob").values()
    assert (line.posting, line.quantity, line.addressees) == (private.id, "100", (BOB,))
    assert negotiations(world, "carol")[private.id].quantity == "70"
    found = {
        name: [bool(ask(world, name, Identifiers, "identifiers", "posting", each.id.hex()[:16]).lines)
               for each in (public, private, made)]
        for name in ("alice", "bob", "dave")
    }  # fmt: skip
    assert found == {"alice": [True, True, True], "bob": [True, True, False], "dave": [True, False, False]}


def test_a_dealer_reads_no_transaction_that_names_its_rivals(world):
    close(world)
    for asked, readers in ([ALICE], {"carol", "csdc", "alice"}), ([ALICE, BOB], {"carol", "csdc"}):
        operation = RequestQuotes(CAROL, salt(), Side.BUY, BOND, 100, CASH, LATER, tuple(sorted(asked)))
        for operations in [operation], [operation, Transfer(CAROL, ALICE, CASH, 1)]:
            data, names = world.signed(operations, "carol"), ("alice", "bob", "carol", "dave", "csdc")
            assert {x for x in names if concerns(Reader(world.version, key(x).public_key, x), data)} == readers


def test_a_dealer_whose_money_is_quoted_reads_no_rivals_either(world):
    close(world)
    bank = Reader(world.version, key("icbc").public_key, "icbc")
    for asked, may_read in ([ALICE, BOB], True), ([account("icbc")], True), ([ALICE, account("icbc")], False):
        operation = RequestQuotes(CAROL, salt(), Side.BUY, BOND, 100, CASH, LATER, tuple(sorted(asked)))
        assert concerns(bank, world.signed(operation, "carol")) == may_read


def test_a_dealer_whose_money_is_quoted_reads_no_rivals_quote(world):
    close(world)
    data = world.signed(answer(ALICE, request(world, ALICE, account("icbc"))), "alice")
    names = "alice", "bob", "csdc", "icbc"
    assert {x for x in names if concerns(Reader(world.version, key(x).public_key, x), data)} == {"alice", "csdc"}


def test_views_come_in_pages(world, monkeypatch):
    monkeypatch.setattr(board_views, "PAGE", 2)
    made = [PostIndication(ALICE, salt(), Side.SELL, asset, 1, CASH, LATER) for asset in (BOND, SHARE) * 3]
    world.do(made, "alice")
    for view, subject, expected in (("board", b"", made), ("board", SHARE, made[1::2]), ("negotiations", ALICE, made)):
        pages = [ask(world, "alice", Postings, view, subject, b"")]
        while pages[-1].next:
            pages.append(ask(world, "alice", Postings, view, subject, pages[-1].next))
        assert sorted(line.posting for page in pages for line in page.lines) == sorted(each.id for each in expected)
        assert max(len(page.lines) for page in pages) == 2
