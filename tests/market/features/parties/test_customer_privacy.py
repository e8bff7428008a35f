"""No view, row or refusal connects a sub-account with its customer, except for readers that may look through it."""

from contextlib import suppress
from dataclasses import replace
from itertools import product
from types import SimpleNamespace

import pytest

from p2pledger.engine.application import NotEntitled
from p2pledger.engine.ledger.tables import Table
from p2pledger.market.conditions.orders import OrderRow
from p2pledger.market.conditions.parties import SubAccount
from p2pledger.market.features.orders.reports import accounts_concerned
from p2pledger.market.history.causes import causes_of
from p2pledger.market.overview import views
from p2pledger.market.reading.access import NoView, Reading
from p2pledger.market.serving.queries import answer_about
from p2pledger.oversight.reports.exposure import exposures
from p2pledger.primitives.chain.messages import Query
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.codec import encode
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.schema import fields
from p2pledger.primitives.schema.schemas import ListOf
from tests.market.authority import by_authority
from tests.market.closing import close
from tests.market.features.ballots import ballots
from tests.market.features.corporate_actions import servicing
from tests.market.features.exchange import venue
from tests.market.features.parties.customers import BOB, BROKER, CAROL, open_sub, order_over, sale, with_customer
from tests.market.market_world import BOND, account
from tests.market.reading.queries import reader
from tests.market.trading import TODAY


@pytest.fixture(scope="module", params=["open", "closed"])
def market(request):
    """Carol has a partly filled order, income, a ballot, an unmatched sale, and one that fails under a freeze."""
    hers = open_sub(world := venue.listed(with_customer(servicing.market())))
    ask, failing = replace(venue.ask("broker", 9, 20), by=hers), sale(hers, 5, 100, settle_day=TODAY + 2)
    unmatched = sale(hers, 6, 100)[0]
    world.do([ask, venue.bid("bob", 4, 20), *failing, unmatched], "broker", "bob")
    servicing.fund(world, coupon := servicing.announced(world))
    vote = ballots.opened(world, assets=(BOND,))
    ballots.cast(world, vote, "carol", vote.choices[0], asset=BOND, holder=hers)
    freeze = order_over(world, CAROL, Power.FREEZE, asset=BOND)
    world.pass_days(1.5)
    world.refuse("order_stops", Transfer(hers, BOB, BOND, 1), "broker", rule="a regulatory order")
    if request.param == "closed":
        close(world)
    records = [venue.BOOK, *(each.id for each in (ask, failing[0], unmatched, coupon, vote))]
    return SimpleNamespace(world=world, hers=hers, freeze=freeze.id, records=records)


def choices(market, who, field):
    if field.name == "after":
        return [b"", 0]
    match field:
        case fields.Account():
            return [account(who)] if field.name == "reader" else [market.hers, CAROL, BROKER, BOB, venue.SSE, b""]
        case fields.AssetName():
            return [BOND]
        case fields.Reference():
            return [*market.records, b""]
        case fields.Text():
            return ["", "account", market.hers.hex()[:16]]
        case fields.Number():
            return [0, 1, 100]
        case ListOf():
            return [(encode(Transfer(market.hers, BOB, BOND, 999).values()),), (market.hers,)]
    return [b"", False]


def revealing_views(market, who):
    """Return the views whose answer adds the customer to a query about her business, or her business to her name."""
    world, scope, found = market.world, reader(market.world, who, who), set()
    person = CAROL, b"carol", market.freeze, market.freeze.hex()[:8].encode()
    business = market.hers, market.hers.hex()[:12].encode(), *market.records[1:4]
    for name, schema in views.ARGUMENTS.items():
        for arguments in product(*(choices(market, who, field) for field in schema)):
            with suppress(PeerFault):
                try:
                    answer = views.view(world.version, world.place, scope.key, name, arguments, scope)
                except NoView as refusal:
                    answer = str(refusal).encode()
                asked = encode(arguments)
                is_given, is_told = (
                    all(any(mark in text for mark in marks) for marks in (person, business))
                    for text in (asked, asked + answer)
                )
                if is_told and not is_given:
                    found.add(name)
    return found - {"directory"}  # It lists all parties and accounts, and the broker as this one's owner.


@pytest.mark.quick_cases("closed-issuer")
@pytest.mark.parametrize("who", ["bob", "sse", "issuer"])
def test_no_view_reveals_the_customer(market, who):
    assert revealing_views(market, who) == set()


@pytest.mark.parametrize(
    "who", ["carol", *(pytest.param(who, marks=pytest.mark.slow) for who in ("broker", "auditor"))]
)
def test_entitled_readers_see_the_customer(market, who):
    assert revealing_views(market, who) >= {"positions", "sub_accounts", "instruction"}


def test_the_rows_that_name_the_customer_are_not_served(market):
    version, scope = market.world.version, reader(market.world, "auditor", "auditor")
    state = SimpleNamespace(final_height=1, final_version=version)
    _, rows = answer_about(state, b"", Query(0, "rows", (int(Table.SHARED), b"", 1_000)), scope).result
    assert len(rows) == version.count(Table.SHARED) - 3
    assert not any(CAROL in key + row and market.hers in key + row for key, row in rows)
    with pytest.raises(NotEntitled):
        scope.require_proofs([(Table.SHARED, bytes(81), SubAccount.key(market.hers))])


def test_a_sub_accounts_events_do_not_name_the_order_over_its_customer():
    hers = open_sub(world := with_customer())
    before, seizure = world.version, by_authority(party=CAROL, power=Power.CLAWBACK, asset=BOND, target=BOB)
    outcome = world.outcome([world.signed(seizure, "regulator", "court")])
    causes = causes_of(before, world.version, ((0, item) for item in outcome.told[0]))
    assert causes[hers] == [("regulatory_order", "", "clawback", b"", None)]
    assert hers not in accounts_concerned(world.books, seizure.id, world.row(OrderRow, seizure.id))


def test_exposure_names_the_customer_only_to_entitled_readers(market):
    def bonds_owed(who, party):
        scope = reader(market.world, who, who)
        read = Reading(market.world.version, market.world.place, scope.key, scope)
        return [(x.debtor, x.creditor, x.trades) for x in exposures(read, party=party, asset=BOND) if x.trades]

    assert bonds_owed("carol", CAROL) == bonds_owed("auditor", CAROL) == [("carol", "bob", 5)]
    assert bonds_owed("auditor", BROKER) == bonds_owed("auditor", BOB) == [("broker", "bob", 5)]
    assert bonds_owed("bob", CAROL) == []
