"""Corporate actions that meet a fault or unfinished work (docs/reference/protocol/corporate-actions.md)."""

import pytest

from p2pledger.market.catalogue import CATALOGUE
from p2pledger.market.conditions.corporate_actions import ActionStatus, open_actions_of
from p2pledger.market.features.corporate_actions import bonds, record_dates, servicing
from p2pledger.market.features.corporate_actions.register_closure import _is_busy
from p2pledger.market.features.corporate_actions.reorganisation_rows import require_reorganisation
from p2pledger.market.features.netting.cycles import Phase
from p2pledger.market.features.orders import limits
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.parties import Allocate
from p2pledger.primitives.market.reorganisations import ReorganisationKind as Kind
from tests.market.authority import by_authority
from tests.market.features.corporate_actions.bonds import bond
from tests.market.features.corporate_actions.reorganising import announce, outturn, terms_of
from tests.market.features.corporate_actions.servicing import announced, market, row_of
from tests.market.features.netting import house
from tests.market.features.parties.customers import BROKER, with_customer
from tests.market.market_world import BOND, CASH, DAY_MS, SHARE, account
from tests.market.trading import TODAY, at


def is_waiting(world, terms):
    """Return whether the reorganisation would have to wait if it were due now."""
    return _is_busy(CATALOGUE, world.books, world.place, require_reorganisation(world.books, terms.id))


def test_only_a_reorganisation_of_a_security_in_a_closing_cycle_waits_for_it():
    world = house.house(due_per_block=1, alice={BOND: 10}, bob={CASH: 1_000})
    splits = [announce(world, terms_of(Kind.SPLIT, outturn(each, 2), asset=each)) for each in (BOND, SHARE)]
    house.trade(world, "alice", "bob")
    house.run_until(world, Phase.PAYING_IN)
    assert [is_waiting(world, each) for each in splits] == [True, False]


@pytest.mark.parametrize(
    ("asset", "paid", "expected"),
    [(SHARE, CASH, True), (BOND, SHARE, True), (BOND, CASH, False)],
    ids=["its asset", "its outturn", "another security"],
)
def test_a_merger_waits_for_an_unfinished_seizure_in_its_securities(monkeypatch, asset, paid, expected):
    monkeypatch.setattr(limits, "MAX_CUSTOMERS_AT_ONCE", 1)
    world = with_customer(market())
    shares = [Allocate(BROKER, b"", account(name), SHARE, 10) for name in ("alice", "bob", "carol")]
    world.do([Issue(SHARE, BROKER, 30), *shares], "issuer", "broker")
    merger = announce(world, terms_of(Kind.MERGER, outturn(paid, 1), asset=asset))
    seizure = by_authority(power=Power.FORCED_TRANSFER, account=BROKER, asset=SHARE, target=account("dave"))
    world.do(seizure, "regulator", "court")
    assert is_waiting(world, merger) == expected


@pytest.mark.parametrize(("rules", "error"), [(5, TypeError("a bug")), (10, InvalidInput("no day", code="bad_terms"))])
def test_a_payment_that_cannot_be_calculated_announces_nothing_and_is_retried_a_day_later(monkeypatch, rules, error):
    def announce_and_fail(books, row):
        announce_action(books, row)
        raise error

    announce_action, world = servicing.announce, market(rules_version=rules)
    monkeypatch.setattr(servicing, "announce", announce_and_fail)
    world.do(bond(), "issuer", "csdc")
    world.block()
    row = world.row(bonds.BondRow, bonds.BondRow.key(BOND))
    assert (row.untold, row.next_ms) == (bonds.STALLED, world.now_ms + DAY_MS)
    assert not open_actions_of(world.books, BOND)


def test_a_fault_in_one_record_date_leaves_a_late_bond_to_its_own_task(monkeypatch):
    """The bond's timer and the dividend's record date expire in the same block."""

    def fail(*_):
        raise KeyError("an injected fault")

    world = market()
    dividend = announced(world, kind=ActionKind.DIVIDEND, asset=SHARE)
    world.do(bond(), "issuer", "csdc")
    world.may_fault = True
    monkeypatch.setattr(record_dates, "record_former_holders", fail)
    assert len(world.wait_until(at(TODAY + 1)).faults) == 1
    assert (row_of(world, dividend).status, len(open_actions_of(world.books, BOND))) == (ActionStatus.ANNOUNCED, 1)
