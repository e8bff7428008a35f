"""A register stays closed until the split's tasks have ended. Their work should depend on open business alone."""

from copy import copy
from dataclasses import replace

import pytest

from p2pledger.market.catalogue import CATALOGUE, check_invariants
from p2pledger.market.conditions.corporate_actions import ActionStatus, require_action
from p2pledger.market.feature import Follower
from p2pledger.market.features.corporate_actions import followers
from p2pledger.primitives.chain.transactions import Define, Issue, Transfer
from p2pledger.primitives.chain.validity import SHORT_LEAD_MS
from p2pledger.primitives.market.board import RequestQuotes, WithdrawPosting
from p2pledger.primitives.market.contracts import Eligible, EndContract, SecureContract
from p2pledger.primitives.market.credit import LimitKind, ReserveUnits, SetLimit
from p2pledger.primitives.market.drafts import DeclineDraft, PostDraft, encode_operations
from p2pledger.primitives.market.escrow import FulfilEscrow, OpenEscrow
from p2pledger.primitives.market.fails import AllowPartial
from p2pledger.primitives.market.instructions import AuthoriseVenue, Cancel
from p2pledger.primitives.market.instruments import SetVenue
from p2pledger.primitives.market.links import AgreeLink
from p2pledger.primitives.market.netting import NettingMode
from p2pledger.primitives.market.offers import WithdrawOffer
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.repos import AgreeRepoTerms, EndRepo, OpenRepo, RepoKind
from p2pledger.primitives.market.trading import Side
from p2pledger.primitives.names import AssetKind
from p2pledger.primitives.text.rates import read_rate
from tests.market.authority import by_authority, release
from tests.market.features.corporate_actions.encumbered import AUDITOR, REGULATORS, loan, price
from tests.market.features.corporate_actions.reorganising import MANDATORY, NEW_SHARE, announce, outturn
from tests.market.features.cross_ledger import ledgers
from tests.market.features.exchange import venue
from tests.market.features.netting import house
from tests.market.features.obligations.obligations import owed
from tests.market.market_world import BOND, CASH, DAY_MS, SHARE, account, founded
from tests.market.trading import TODAY, affirm, instruct, leg, offer, salt

ALICE, BOB, DAVE, SSE = map(account, ("alice", "bob", "dave", "sse"))
LATER_MS = (TODAY + 20) * DAY_MS


def cost_of_split(asset, settled):
    world = founded()
    world.checked = world.witnessed = False
    for number in range(settled // 100):
        seller, buyer = ("bob", "alice") if number % 2 else ("alice", "bob")
        trades = [
            instruct(seller, [leg(seller, buyer, asset, 1), leg(buyer, seller, CASH, 1)], buyer) for _ in range(100)
        ]
        signed = world.signed([each for trade in trades for each in (trade, affirm(trade, buyer))], seller, buyer)
        assert world.block(signed)[0].succeeded
        world.pass_days(0.0001)
    world.pass_days(2)
    announce(world, MANDATORY["split"])
    cost = sum(each.due.cost for each in world.pass_days(1.5))
    assert world.free("alice", SHARE) == 2_000
    return cost


@pytest.mark.slow
@pytest.mark.parametrize("asset", [SHARE, BOND], ids=["in the share", "in another security"])
def test_settled_trades_do_not_prolong_a_split(asset) -> None:
    assert cost_of_split(asset, 10_000) <= 2 * cost_of_split(asset, 200)


# Each kind of business. A function opens some in an asset, and returns the operation and signers that end it.


def trade(world, asset):
    entered = instruct("alice", [leg("alice", "bob", asset, 1), leg("bob", "alice", CASH, 1)], "bob")
    world.do(entered, "alice")
    return Cancel(entered.id, ALICE), "alice"


def sell_offer(world, asset):
    world.do(placed := offer(gives=asset, expires_ms=LATER_MS), "alice")
    return WithdrawOffer(placed.id, ALICE), "alice"


def buy_offer(world, asset):
    world.do(placed := offer(gives=CASH, takes=asset, takes_amount=1, expires_ms=LATER_MS), "alice")
    return WithdrawOffer(placed.id, ALICE), "alice"


def posting(world, asset):
    world.do(request := RequestQuotes(ALICE, salt(), Side.BUY, asset, 1, CASH, LATER_MS, (BOB,)), "alice")
    return WithdrawPosting(ALICE, request.id), "alice"


def escrow(world, asset):
    world.do(opened := OpenEscrow(ALICE, salt(), asset, 1, BOB, after_ms=1, expires_ms=LATER_MS), "alice")
    return FulfilEscrow(opened.id), "alice"


def repo(world, asset):
    agreement = AgreeRepoTerms(ALICE, BOB, CASH, (Eligible(asset, read_rate("0%")),), (AUDITOR,), 30, threshold=10**9)
    world.do([price(0, "10", asset), agreement], "auditor", "alice", "bob")
    world.do(opened := OpenRepo(ALICE, BOB, salt(), RepoKind.PLEDGE, asset, 10, CASH, 100), "alice", "bob")
    return EndRepo(opened.id, by=BOB, release=True), "bob"


def contract(world, asset):
    agreed = loan(BOB, ALICE, 60, notionalPrincipal="1")
    world.do([agreed, SecureContract(agreed.id, ALICE, asset, 1)], "alice", "bob")
    return EndContract(agreed.id), "alice", "bob"


def draft(world, asset):
    operations = Transfer(BOB, ALICE, asset, 1), Transfer(ALICE, BOB, CASH, 1)
    world.do(posted := PostDraft(ALICE, salt(), encode_operations(operations), LATER_MS), "alice")
    return DeclineDraft(posted.id, BOB), "bob"


def regulatory_order(world, asset):
    world.do(freeze := by_authority(power=Power.FREEZE, account=ALICE, asset=asset), *REGULATORS)
    return release(freeze), *REGULATORS


def debt(world, asset):
    owed(world, (DAVE, ALICE, 1), asset=asset)
    return Transfer(ALICE, DAVE, asset, 1), "alice"


def limit(world, asset):
    world.do(SetLimit(ALICE, ALICE, LimitKind.TRUST, asset, 10**6), "alice")


def committed_position(world, asset):
    world.do([SetVenue(account("csdc"), asset, SSE, True), AuthoriseVenue(ALICE, SSE, True)], "csdc", "alice")
    world.do(ReserveUnits(SSE, ALICE, asset, 5), "sse")


def consent(world, asset):
    world.do(AllowPartial(ALICE, True, asset=asset, least=2), "alice")


def link(world, asset):
    world.do(AgreeLink(b"CSDC", b"CCDC", asset[:12], 100), "csdc", "ccdc")


def book(world, asset):
    venue.enter(venue.listed(world), venue.ask("alice", 1, 100))


def rows_read(monkeypatch, world, asset=SHARE):
    """Split an asset, and return the kind of each row that its followers have read.

    Rows of other assets that the split's own block has changed do not count.
    """
    world, read, candidates = copy(world), [], followers._candidates

    def counted(catalogue, books, place, follower, row, limit):
        for key, stored in candidates(catalogue, books, place, follower, row, limit):
            if stored == place.parent.get(follower.row.table, key) or asset in key + stored:
                read.append(follower.row.__name__)
            yield key, stored

    world.witnessed = False
    terms = announce(world, replace(MANDATORY["split"], asset=asset, outturns=(outturn(asset, 2),)))
    with monkeypatch.context() as patch:
        patch.setattr(followers, "_candidates", counted)
        world.pass_days(1)
        world.wait_until(world.now_ms + SHORT_LEAD_MS + 1)
    assert require_action(world.books, terms.id).status is ActionStatus.PAID
    assert check_invariants(world.version) == []
    return sorted(read)


ENDING = (trade, sell_offer, buy_offer, posting, escrow, repo, contract, draft, regulatory_order, debt)
OF_ONE_SECURITY = (*(each for each in ENDING if each is not draft), limit, committed_position, consent, link, book)


@pytest.mark.quick_cases("draft")
@pytest.mark.parametrize("business", ENDING)
def test_a_split_reads_open_business_and_no_finished_business(monkeypatch, business):
    world = founded()
    idle = rows_read(monkeypatch, world)
    ending = business(world, SHARE)
    assert len(rows_read(monkeypatch, world)) > len(idle)
    world.do(*ending)
    world.pass_days(0.01)
    standing = ["AgreementRow"] if business is repo else []
    assert rows_read(monkeypatch, world) == sorted(idle + standing)


@pytest.mark.quick_cases("consent")
@pytest.mark.parametrize("business", OF_ONE_SECURITY)
def test_a_split_reads_no_open_business_of_another_security(monkeypatch, business):
    world = founded()
    idle = rows_read(monkeypatch, world)
    business(world, BOND)
    assert rows_read(monkeypatch, world) == idle
    assert len(rows_read(monkeypatch, world, BOND)) > len(idle)


def test_a_split_reads_only_the_open_trades_with_other_ledgers_in_its_security(monkeypatch):
    a, b = ledgers.linked()
    terms = ledgers.sale(a, b, deadline_ms=a.now_ms + DAY_MS)
    a.earmark(terms)
    assert "CrossTradeRow" in rows_read(monkeypatch, a, BOND)
    assert "CrossTradeRow" not in rows_read(monkeypatch, a)
    b.earmark(terms)
    ledgers.relay(b, a, terms.id)
    assert a.status(terms) == "settled"
    assert "CrossTradeRow" not in rows_read(monkeypatch, a, BOND)


@pytest.mark.slow
def test_a_split_reads_only_the_guaranteed_trades_in_its_security(monkeypatch):
    world = house.house(NettingMode.BOTH, central="dealer", alice={CASH: 5_000, SHARE: 1}, bob={CASH: 5_000})
    house.join(world, "alice", "bob", cap=5_000, cover={CASH: 5_000})
    house.trade(world, "alice", "bob")
    house.run(world)
    assert "Guarantee" in rows_read(monkeypatch, world, BOND)
    assert "Guarantee" not in rows_read(monkeypatch, world)

    issuer = account("issuer")
    world.do(Define(NEW_SHARE, AssetKind.SECURITY, 0, issuer, "Share of the successor"), "csdc", "issuer")
    world.do(Issue(NEW_SHARE, issuer, 10_000), "issuer")
    announce(world, replace(MANDATORY["merger"], asset=BOND, outturns=(outturn(NEW_SHARE, 1),), money=b""))
    world.pass_days(0.6)
    assert "Guarantee" in rows_read(monkeypatch, world, NEW_SHARE)


def test_every_follower_has_a_prefix_or_an_index_by_asset():
    """Only a vote makes a link to a ledger, and ``Restated`` rows exist only during a conversion."""
    indexed = {each.followed for each in CATALOGUE.asset_indexes}
    unindexed = (each for each in CATALOGUE.reorganisation if isinstance(each, Follower) and each.row not in indexed)
    scanned = {each.row.__name__ for each in unindexed if not (each.prefix and SHARE in each.prefix(SHARE))}
    assert scanned <= {"LedgerLink", "Restated"}
