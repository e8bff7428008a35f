"""A seizure from an omnibus account that takes several blocks, in a closed register (protocol/corporate-actions.md)."""

import pytest

from p2pledger.market.features.corporate_actions.reorganisation_rows import Step
from p2pledger.market.features.orders import limits
from p2pledger.primitives.chain.transactions import Issue
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.parties import Allocate
from p2pledger.primitives.market.reorganisations import ReorganisationKind as Kind
from tests.market.authority import by_authority
from tests.market.features.corporate_actions.open_trades import DAVE, run_to
from tests.market.features.corporate_actions.reorganising import (
    MANDATORY,
    VOLUNTARY,
    announce,
    carry_out,
    outturn,
    terms_of,
)
from tests.market.features.corporate_actions.servicing import announced, market
from tests.market.features.parties.customers import BROKER, owned, with_customer
from tests.market.market_world import BOND, SHARE, account
from tests.market.trading import TODAY, at

CUSTOMERS = [account(name) for name in ("alice", "bob", "carol", "dealer", "icbc", "cmbc")]


@pytest.fixture(autouse=True)
def _one_customer_at_once(monkeypatch):
    monkeypatch.setattr(limits, "MAX_CUSTOMERS_AT_ONCE", 1)


def with_customers(**parameters):
    """The broker holds 10 shares for each of six customers."""
    world = with_customer(market(**parameters))
    shares = [Allocate(BROKER, b"", each, SHARE, 10) for each in CUSTOMERS]
    world.do([Issue(SHARE, BROKER, 60), *shares], "issuer", "broker")
    return world


def seize_all(world, at_ms=None):
    seizure = by_authority(power=Power.FORCED_TRANSFER, account=BROKER, asset=SHARE, target=DAVE)
    return world.judged(seizure, "regulator", "court", at_ms=at_ms)[0]


@pytest.mark.parametrize(
    ("waiting", "expected"), [("spin-off", "order_too_wide"), ("spin-off into it", "ok"), ("payment in it", "ok")]
)
def test_only_a_waiting_spin_off_of_the_security_itself_refuses_a_paged_seizure(waiting, expected):
    """A tender's grace period keeps the register closed."""
    world = with_customers()
    announce(world, VOLUNTARY["tender"])
    if waiting == "payment in it":
        announced(world, kind=ActionKind.RIGHTS, money=SHARE, record_day=TODAY + 5, payment_day=TODAY + 6)
    else:
        asset, paid = (SHARE, BOND) if waiting == "spin-off" else (BOND, SHARE)
        announce(world, terms_of(Kind.SPIN_OFF, outturn(paid, 1), asset=asset), 1)
    world.wait_until(at(TODAY + 2, 9))
    assert seize_all(world) == expected


def test_a_split_waits_until_a_seizure_has_reached_all_customers():
    world = with_customers(due_per_block=1)
    split = announce(world, MANDATORY["split"])
    run_to(world, at(TODAY + 1, 0, 4))
    assert seize_all(world, at(TODAY + 1, 0, 5)) == "ok"
    assert any(owned(world, SHARE, each) for each in CUSTOMERS)
    carry_out(world, split, Step.CHECK)
    assert [owned(world, SHARE, each) for each in CUSTOMERS] == [0] * 6
    assert (carry_out(world, split).lapsed, world.free("dave", SHARE)) == ("", 120)
