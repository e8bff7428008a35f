"""A freeze of everything keeps native money out of new stakes, and gives regulators no power over existing ones."""

import pytest

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.elections import pos
from p2pledger.market.conditions.orders import NativeFreeze
from p2pledger.primitives.chain import transactions as tx
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.orders import Appeal, Power
from p2pledger.primitives.market.parties import AccountKind, RegisterAccount, Tier
from p2pledger.primitives.names import opened_account_id
from p2pledger.primitives.policies import Policy
from tests.engine.ledger.engines import network
from tests.market.authority import by_authority, release
from tests.market.features.validators.frozen_stakes import ALICE, BOB, NEW, NODE, OLD, frozen
from tests.market.small_market import BOND, account, key


def attempts(chain):
    return chain.titles(chain.signed(NEW, "alice"), chain.signed(tx.Pay(ALICE, BOB, 5), "alice"))


@pytest.mark.quick_cases("terms0-dpos")
@pytest.mark.parametrize("engine", ["pos", "dpos"])
@pytest.mark.parametrize("terms", [{}, {"catches_later": True}, {"party": b"", "account": ALICE}])
def test_a_frozen_party_stakes_neither_itself_nor_through_another_until_it_is_released(engine, terms):
    chain, order = frozen(engine, **terms)
    assert attempts(chain) == ["order_stops", "order_stops"]
    assert chain.titles(chain.signed(tx.Pay(BOB, ALICE, 5), "bob")) == ["ok"]
    assert chain.titles(chain.signed(release(order), "bob", "regulator", "court")) == ["ok"]
    assert attempts(chain) == ["ok", "ok"]


@pytest.mark.parametrize(
    "terms",
    [
        {"rules_version": 4},
        {"asset": BOND},
        {"power": Power.PARTIAL_FREEZE, "asset": BOND, "quantity": 1},
        {"consumes": (Bucket.SETTLING,), "catches_later": True},
    ],
)
def test_narrower_orders_and_earlier_rules_leave_native_money_alone(terms):
    assert attempts(frozen(**terms)[0]) == ["ok", "ok"]


def test_without_stakes_native_money_only_pays_fees_and_is_not_frozen():
    assert attempts(frozen("pow")[0]) == ["wrong_engine", "ok"]


def test_an_existing_stake_produces_blocks_and_can_be_withdrawn():
    chain, _ = frozen()
    chain.block(at=chain.header(producer=NODE, proof=OLD.id))
    assert pos.stake_of(chain.version, OLD.id).since_height == chain.height
    withdrawal = chain.signed(tx.Unstake(ALICE, OLD.id), "alice")
    assert chain.titles(withdrawal) == ["ok"]
    assert attempts(chain) == ["order_stops", "order_stops"]


def test_a_frozen_party_pays_the_fee_of_its_appeal():
    chain, order = frozen()
    before = Books(chain.version).native_balance(ALICE)
    assert chain.titles(chain.signed(Appeal(order.id, ALICE, bytes(range(32))), "alice")) == ["ok"]
    assert Books(chain.version).native_balance(ALICE) == before - chain.spec.parameters.least_fee


def test_an_expired_freeze_leaves_no_row():
    genesis = network("pos")
    chain, _ = frozen(expires_ms=genesis.time_ms + 4 * genesis.parameters.slot_ms)
    assert attempts(chain) == ["order_stops", "order_stops"]
    assert attempts(chain) == ["ok", "ok"]
    assert not any(Books(chain.version).rows(NativeFreeze))


def test_a_freeze_of_a_party_reaches_its_money_when_its_securities_lie_in_another_account():
    chain, order = frozen()
    opening = tx.Open(ALICE, bytes(16), Policy.of(key("alice").public_key))
    depot = opened_account_id(ALICE, opening.salt, opening.policy.values())
    for operation, signers in (
        (release(order), "bob regulator court"),
        (opening, "alice"),
        (RegisterAccount(depot, ALICE, account("csdc"), Tier.BROKER, AccountKind.OWN), "alice csdc"),
        ([tx.Transfer(ALICE, depot, BOND, 10), tx.Pay(ALICE, depot, 9)], "alice"),
        (by_authority(power=Power.FREEZE, party=ALICE), "bob regulator court"),
    ):
        assert chain.titles(chain.signed(operation, *signers.split())) == ["ok"]
    assert attempts(chain) == ["order_stops", "order_stops"]
    assert chain.titles(chain.signed(tx.Pay(depot, BOB, 5), "alice")) == ["order_stops"]
