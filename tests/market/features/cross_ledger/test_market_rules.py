"""Every market rule has its say at the earmark, and none at the finish."""

from dataclasses import replace

import pytest

from p2pledger.engine.ledger.tables import Holding
from p2pledger.market.conditions.held import disposable
from p2pledger.primitives.chain.transactions import Define, Issue, Transfer
from p2pledger.primitives.market.changes import ExpelMember
from p2pledger.primitives.market.cross_ledger import Earmark, RelayVotes
from p2pledger.primitives.market.instruments import (
    Accredit,
    Describe,
    Nature,
    SetHolderRules,
)
from p2pledger.primitives.market.money import LockedTrades, Quarantine
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.parties import Effect, RoleNumber, SetPermission
from p2pledger.primitives.market.restrictions import RestrictTransfers
from p2pledger.primitives.names import AssetKind
from tests.market.authority import by_authority
from tests.market.features.cross_ledger.ledgers import (
    ALICE,
    BOB,
    CAROL,
    COURT,
    CSDC,
    DAVE,
    earmarked,
    finish,
    linked,
    trade,
)
from tests.market.market_world import BASE_CASH, BOND, CASH, SHARE, account, with_money


def order(world, power, **terms):
    return world.judged(by_authority(power=power, **terms), "regulator", "court")[0]


def denial(*codes):
    return SetPermission(account("operator"), "none", Effect.DENY, RoleNumber.INVESTOR, b"", codes)


def suspend(world):
    described = Describe(CSDC, SHARE, Nature.NATIVE, "ESVUFR", "", "SHARE", "CNY", 0, 0, 0, "CN")
    world.do([Accredit(CSDC, account("issuer"), 0), described], "csdc", "issuer")


OBSTACLES = {
    "freeze of the deliverer": ("order_stops", lambda a: order(a, Power.FREEZE, party=ALICE)),
    "freeze of the asset": ("order_stops", lambda a: order(a, Power.FREEZE, asset=SHARE, catches_later=True)),
    "holder rules": ("ineligible", lambda a: a.do(SetHolderRules(CSDC, SHARE, ("qualified",)), "csdc")),
    "number of holders": ("holder_limit", lambda a: a.do(SetHolderRules(CSDC, SHARE, most_holders=2), "csdc")),
    "inactive instrument": ("inactive", suspend),
    "permission": ("not_permitted", lambda a: a.do(denial(Transfer.code, Earmark.code), "operator")),
    "expelled deliverer": ("expelled", lambda a: a.enact(ExpelMember(ALICE))),
    "expelled receiver": ("expelled", lambda a: a.enact(ExpelMember(BOB))),
}


@pytest.mark.parametrize("settles", [True, False])
@pytest.mark.parametrize("name", OBSTACLES)
def test_an_obstacle_stops_an_earmark_but_no_finish(name, settles):
    (a, b), (reason, raise_it) = linked(), OBSTACLES[name]
    terms = earmarked(a, b)
    raise_it(a)
    a.refuse(reason, trade((a, (ALICE, BOB, SHARE, 1)), (b, (BOB, ALICE, CASH, 1))).earmark(a.hash), "alice")
    finish(a, b, terms, settles)
    assert (a.holding("alice", SHARE), a.free("bob", SHARE)) == (Holding(1_000 - 10 * settles), 10 * settles)


def test_a_quarantine_that_holds_locked_trades_does_not_hold_an_earmark():
    a, b = linked()
    a.do(Define(BASE_CASH, int(AssetKind.MONEY), 2, account("pboc"), "reserves"), "pboc")
    with_money(a)
    terms = earmarked(a, b, CASH, CAROL)
    a.do(Quarantine(account("pboc"), CASH, True, bytes(32), LockedTrades.HOLD), "pboc")
    a.refuse("quarantined", trade((a, (CAROL, BOB, CASH, 1)), (b, (BOB, ALICE, CASH, 1))).earmark(a.hash), "carol")
    finish(a, b, terms)


def test_restricted_shares_are_not_earmarked_and_earmarked_ones_not_restricted():
    a, b = linked()
    terms, restriction = earmarked(a, b), RestrictTransfers(account("issuer"), SHARE, CASH)
    a.refuse("bad_restriction", restriction, "issuer", "csdc")
    finish(a, b, terms)
    a.do(restriction, "issuer", "csdc")
    a.refuse("transfer_restricted", replace(terms, salt=bytes(16)).earmark(a.hash), "alice")


def test_no_permission_reaches_a_relayer():
    linked()[0].refuse("bad_permission", denial(RelayVotes.code), "operator")


@pytest.mark.parametrize("settles", [True, False])
def test_an_earmark_reserves_the_last_place_among_the_holders(settles):
    a, b = linked()
    a.do(SetHolderRules(CSDC, SHARE, most_holders=3), "csdc")
    terms = earmarked(a, b)
    a.refuse("holder_limit", Transfer(CAROL, DAVE, SHARE, 1), "carol")
    finish(a, b, terms, settles)
    assert a.judged(Transfer(CAROL, DAVE, SHARE, 1), "carol")[0] == ("holder_limit" if settles else "ok")


def test_a_frozen_receiver_gets_frozen_units():
    a, b = linked()
    terms = earmarked(a, b)
    assert order(a, Power.FREEZE, party=BOB, catches_later=True) == "ok"
    finish(a, b, terms)
    assert (a.free("bob", SHARE), disposable(a.books, a.place, SHARE, BOB)) == (10, 0)


@pytest.mark.parametrize("settles", [True, False])
def test_a_clawback_gets_earmarked_units_only_if_they_return(settles):
    a, b = linked()
    terms = earmarked(a, b)
    assert order(a, Power.FORCED_TRANSFER, account=ALICE, asset=SHARE, target=COURT) == "out_of_reach"
    assert order(a, Power.CLAWBACK, account=ALICE, asset=SHARE, target=COURT) == "ok"
    finish(a, b, terms, settles)
    assert (a.free("court", SHARE), a.free("bob", SHARE)) == (1_000 - 10 * settles, 10 * settles)


def test_the_largest_holding_cannot_overflow_at_the_finish():
    a, b = linked()
    terms = earmarked(a, b, BOND)
    a.do(Issue(BOND, BOB, 2**64 - 1 - 2_000), "issuer")
    a.refuse("overflow", Issue(BOND, BOB, 1), "issuer")
    finish(a, b, terms)
