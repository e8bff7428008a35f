"""Views, tasks and reports of trades across ledgers, and what a closed network discloses."""

from types import SimpleNamespace

import pytest

from p2pledger.engine.application import NotEntitled
from p2pledger.engine.ledger import proofs
from p2pledger.market.conditions.cross_ledger import trade_key
from p2pledger.market.features.cross_ledger.feature import CROSS_LEDGER
from p2pledger.market.features.cross_ledger.packing import checkpoint_key, vote_key
from p2pledger.market.history.causes import causes_of
from p2pledger.market.history.report import reported_items
from p2pledger.market.overview.views import view
from p2pledger.market.reading.access import NoView, Reading
from p2pledger.market.reading.readers import Reader
from p2pledger.primitives.market.changes import AssetCap, UnlinkLedger
from p2pledger.primitives.market.cross_ledger import CheckpointLink, RefuseTrade
from p2pledger.primitives.responses import cross_ledger as responses
from p2pledger.primitives.responses.views import Positions, Tasks
from p2pledger.services.web.ladder import ladder
from tests.market.closing import close
from tests.market.features.cross_ledger.ledgers import ALICE, BOB, CAROL, DAVE, ask, linked, relay, sale, trade
from tests.market.market_world import BOND, CASH, DAY_MS, SHARE
from tests.market.small_market import key


def test_parties_see_where_a_trade_stands_and_what_it_waits_for():
    a, b = linked()
    terms = sale(a, b)
    with pytest.raises(NoView, match="no earmark or refusal"):
        ask(a, responses.CrossTrade, "cross_trade", terms.id)
    a.earmark(terms)
    shown = ask(a, responses.CrossTrade, "cross_trade", terms.id)
    assert (shown.status, shown.waits_for) == ("earmarked", "proof of the vote of B")
    assert {each.name: each.vote for each in shown.ledgers} == {"": "earmarked", "B": ""}
    assert shown.legs == (responses.CrossLegLine(0, ALICE, BOB, BOND, 0, 10),)
    assert ask(a, responses.CrossTrades, "cross_trades", BOB, b"").lines == (shown,)
    assert [line.what for line in ask(a, Tasks, "tasks", BOB).lines] == ["wait"]
    a.pass_days(1)
    (task,) = ask(a, Tasks, "tasks", ALICE).lines
    assert (task.what, task.reference, task.sentence.endswith("anybody may now refuse it")) == (
        "relay_votes",
        terms.id,
        True,
    )
    (line,) = ask(a, responses.AwaitedVotes, "awaited_votes", b.hash, b"").lines
    b.do(RefuseTrade(DAVE, line.deadline_ms, line.parts), "dave", at_ms=a.now_ms)
    assert ask(b, responses.TradeVotes, "trade_votes", (terms.id, bytes(32))).votes == (2, 0)
    assert ask(b, responses.CrossTrade, "cross_trade", terms.id).status == "refused"
    relay(b, a, terms.id)
    assert ask(a, responses.CrossTrade, "cross_trade", terms.id).status == "returned"
    assert not ask(a, Tasks, "tasks", ALICE).lines


def test_a_trade_names_the_link_that_needs_governance():
    a, b = linked()
    a.earmark(terms := sale(a, b))
    a.wait_until(a.now_ms + 15 * DAY_MS)
    (link,) = ask(a, responses.LedgerLinks, "ledger_links").lines
    assert (link.name, link.status, link.open, link.validators) == ("B", "lapsed", 1, b.validators.members)
    assert "renew or close the lapsed link to B" in ask(a, responses.CrossTrade, "cross_trade", terms.id).waits_for
    a.enact(UnlinkLedger(b.hash))
    assert "force the vote of B" in ask(a, responses.CrossTrade, "cross_trade", terms.id).waits_for


def test_exposure_the_cash_ladder_and_statements():
    a, b = linked()
    terms = sale(a, b)
    a.earmark(terms)

    def causes(operation):
        before, outcome = b.version, b.outcome([b.signed(operation, "bob")])
        return causes_of(before, outcome.version, reported_items(outcome, b.batches))

    assert causes(terms.earmark(b.hash)) == {BOB: [("earmark_reservation", "", "with A", None, ALICE)]}
    read = Reading(b.version, b.place, key("bob").public_key)
    assert [(x.creditor, x.column, x.amount) for x in CROSS_LEDGER.exposure(read)] == [
        (ALICE, "trades", 1_000),
        (ALICE, "secured", 1_000),
    ]
    flows = [(x.asset, x.amount, x.is_agreed) for who in (BOB, ALICE) for x in CROSS_LEDGER.cash_ladder(read, {who})]
    assert flows == [(CASH, -1_000, True), (CASH, 1_000, False)]
    assert causes(a.votes(terms.id)) == {
        who: [("cross_ledger_trade", "", "with A", None, None)] for who in (ALICE, BOB)
    }


def test_a_closed_network_discloses_votes_but_no_legs():
    a, b = linked()
    a.enact(b.link(caps=(AssetCap(BOND, 99), AssetCap(SHARE, 99))))
    terms = trade((a, (ALICE, BOB, BOND, 10), (CAROL, BOB, SHARE, 1)), (b, (BOB, ALICE, CASH, 5)))
    a.earmark(terms)
    a.do(CheckpointLink(b.hash), "dave")
    close(a)
    assert len(ask(a, responses.CrossTrade, "cross_trade", terms.id, who="bob").legs) == 2
    assert [leg.asset for leg in ask(a, responses.CrossTrade, "cross_trade", terms.id).legs] == [BOND]
    for name, arguments in (("cross_trade", (terms.id,)), ("cross_trades", (ALICE, b""))):
        with pytest.raises(NoView, match="may not read"):
            view(a.version, a.place, key("dave").public_key, name, arguments)
    assert not ask(a, responses.CrossTrades, "cross_trades", b"", b"", who="dave").lines
    assert ask(a, responses.TradeVotes, "trade_votes", (terms.id,), who="dave").votes == (1,)
    for who, amounts in (("dave", [None, None]), ("issuer", [10, 1])):
        (link,) = ask(a, responses.LedgerLinks, "ledger_links", who=who).lines
        assert [each.earmarked for each in link.assets] == amounts
    stranger = Reader(a.version, key("dave").public_key)
    stranger.require_proofs(
        [proofs.proved_keys(a.proof(each)) for each in (vote_key(terms.id), checkpoint_key(b.hash))]
    )
    for hidden in (trade_key(terms.id), vote_key(bytes(32))):  # The second would show its neighbour.
        with pytest.raises(NotEntitled):
            stranger.require_proofs([proofs.proved_keys(a.proof(hidden))])


def test_the_cash_ladder_deducts_an_earmarked_payment_once():
    a, b = linked()
    b.earmark(sale(a, b))
    read = Reading(b.version, b.place, key("bob").public_key)
    positions = ask(b, Positions, "positions", BOB, who="bob")
    look = SimpleNamespace(
        read=read, time_ms=b.now_ms, view=lambda name, who: positions, decimals=read.decimals, asset=b.books.asset
    )
    [cash] = [line for line in ladder(look, BOB).lines if line.asset == CASH]
    assert [(day.outgoing, day.balance) for day in cash.days] == [(1_000, b.free("bob", CASH))]
