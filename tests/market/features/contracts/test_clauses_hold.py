"""The clauses on lateness, default and margin say what the ledger does. Each test quotes one, and then runs it."""

import pytest

from p2pledger.market.contracts.clauses import Agreement, render_text
from p2pledger.market.features.contracts.rows import ContractStatus
from p2pledger.market.features.obligations.rows import Obligation
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.market.contracts import AgreeMargin, SecureContract
from p2pledger.primitives.market.orders import Order, Power
from p2pledger.primitives.names import asset_text
from tests.market.features.contracts.contracts import agreed, begun, emptied, forward, option, row_of
from tests.market.features.contracts.defaults import short_loan
from tests.market.features.contracts.margin import BONDS, publish
from tests.market.features.corporate_actions.bonds import live
from tests.market.market_world import BOND, CASH, account, founded
from tests.market.trading import TODAY, salt

BOB = account("bob")


def english_of(world, identifier, margin=None):
    agreement = Agreement(bytes(32), row_of(world, identifier).terms, margin, decimals={CASH: 2})
    return render_text(agreement).partition("\n合约\n")[0]


@pytest.mark.parametrize("has_margin", [False, True])
def test_under_margin_a_missed_payment_is_closed_out_at_the_mark(has_margin):
    """Bob has bought an option and cannot pay its premium of 1.20. It is worth 300.00 to him, below the threshold."""
    world = founded()
    identifier = begun(world, agreed("bob", "alice", ("auditor",), 30, **option()))
    publish(world, 0, "300")
    margin = AgreeMargin(identifier, CASH, threshold=100_000, mark="MARK") if has_margin else None
    if margin:
        world.do(margin, "bob", "alice")
    text = english_of(world, identifier, margin)
    assert ("owes all of it, even if the other party is the defaulter" in text) == has_margin
    assert ("otherwise gets nothing for them" in text) != has_margin
    emptied(world, "bob")
    live(world, TODAY + 5)
    assert row_of(world, identifier).status is ContractStatus.DEFAULTED
    debts = {(row.debtor, row.asset): row.amount for _, row in world.books.rows(Obligation)}
    assert (world.free("bob", CASH), debts) == ((30_000, {}) if has_margin else (0, {(BOB, CASH): 120}))


def test_collateral_with_a_stale_price_counts_as_nothing():
    """Bob's bonds cover the mark twice. The mark stays fresh, but nobody publishes their price."""
    world = founded()
    bought = option(gracePeriod="P2D", purchaseDate=None, priceAtPurchaseDate=None)
    identifier = begun(world, agreed(publishers=("auditor",), age=1, **bought))
    publish(world, 0, "2", asset_text(BOND))
    for day in range(9):
        publish(world, day, "900")
    world.do(SecureContract(identifier, BOB, BOND, 1_000), "bob")
    emptied(world, "bob")
    margin = AgreeMargin(identifier, CASH, mark="MARK", eligible=BONDS)
    world.do(margin, "alice", "bob")
    text, held = english_of(world, identifier, margin), world.free("alice", BOND)
    assert "Collateral without a valid price counts as nothing, which can cause a margin call and a default" in text
    assert "such as that without a valid price, passes whole" in text
    assert "their last prices count" not in text
    live(world, TODAY + 8)
    assert (row_of(world, identifier).status, world.free("alice", BOND) - held) == (ContractStatus.DEFAULTED, 1_000)


def test_a_frozen_payer_with_enough_money_defaults():
    world = founded()
    identifier = short_loan(world)
    assert "Units that a freeze, a regulatory order or" in english_of(world, identifier)
    world.do(Transfer(account("dave"), BOB, CASH, 50_000), "dave")
    regulators = account("regulator"), account("court")
    world.do(
        Order(*regulators, salt(), Power.FREEZE, account=BOB, asset=CASH, document=bytes(32)), "regulator", "court"
    )
    live(world, TODAY + 5)
    assert row_of(world, identifier).status is ContractStatus.DEFAULTED


def test_the_delinquency_period_follows_the_grace_period():
    world, due_day = founded(), TODAY + 2
    identifier = short_loan(world, gracePeriod="P3D", delinquencyPeriod="P5D")
    assert "Any Delinquency period starts when the Grace period ends" in english_of(world, identifier)
    live(world, due_day + 7)
    assert row_of(world, identifier).status is ContractStatus.LATE
    live(world, due_day + 8)
    assert row_of(world, identifier).status is ContractStatus.DEFAULTED


@pytest.mark.parametrize("method", ["D", "S"])
def test_only_a_delivered_forward_states_the_penalty_in_money(method):
    world = founded()
    identifier = begun(world, agreed(publishers=("auditor",), **forward(deliverySettlement=method)))
    assert ("calculated on their agreed price, and paid in that money" in english_of(world, identifier)) == (
        method == "D"
    )
