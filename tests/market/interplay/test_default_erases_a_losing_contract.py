"""The losing side of a contract without a margin agreement empties its account over one payment date.

A default must not leave it better off than performing. The guide says that it owes the loss at the published price.
"""

import pytest

from p2pledger.primitives.chain.transactions import Define, Issue, Transfer
from p2pledger.primitives.market.contracts import PublishValue, SecureContract
from p2pledger.primitives.names import AssetKind, asset_id, asset_text
from tests.market.features.contracts.contracts import agreed, forward, loan
from tests.market.market_world import BOND, CASH, account, founded
from tests.market.trading import TODAY

BOB, DAVE, SSE, USD = account("bob"), account("dave"), account("sse"), asset_id("USD@ICBC")


@pytest.mark.quick_cases("dollars")
@pytest.mark.parametrize("asset", [BOND, USD], ids=["control: bonds", "dollars"])
def test_a_forward_seller_owes_the_rise(asset):
    """Bob has sold 20 at 7.00, and they now cost 8.00."""
    world, name = founded(), asset_text(asset)
    world.do(Define(USD, AssetKind.MONEY, 2, account("icbc"), "Dollars"), "icbc")
    world.do(Issue(USD, BOB, 2_000), "icbc")
    world.do(agreed("alice", "bob", ("sse",), 30, **forward(currency=name, notionalPrincipal2="140")), "alice", "bob")
    values = {name: "8", f"{name}/CNY@ICBC": "8", f"CNY@ICBC/{name}": "0.125"}
    world.do([PublishValue(SSE, each, TODAY, value) for each, value in values.items()], "sse")
    world.do(Transfer(BOB, DAVE, asset, world.free("bob", asset)), "bob")
    world.pass_days(12)
    world.do(Issue(USD, BOB, 2_000), "icbc")  # The debt may be in either money.
    world.pass_days(1)
    assert world.free("alice", CASH) + 8 * world.free("alice", USD) - 50_000 == 2_000


@pytest.mark.quick_cases("control")
@pytest.mark.parametrize("defaults", [False, True], ids=["control", "he misses the first payment"])
def test_a_swap_payer_does_not_shed_its_later_payments(defaults):
    """Bob owes 50.00 ten times, and has pledged 500 bonds. Keeping these until the swap is valued is right too."""
    world = founded()
    terms = loan(contractType="SWPPV", contractRole="RFL", notionalPrincipal="10000")
    swap = agreed(publishers=("sse",), nominalInterestRate2="0.02", deliverySettlement="S", **terms)
    world.do([swap, SecureContract(swap.id, BOB, BOND, 500)], "alice", "bob")
    if defaults:
        world.do(Transfer(BOB, DAVE, CASH, 50_000), "bob")
        world.pass_days(190)
        world.do(Transfer(DAVE, BOB, CASH, 50_000), "dave")
    world.pass_days(2 if defaults else 1_900)
    assert world.free("alice", CASH) - 50_000 >= 40_000 or world.free("bob", BOND) < 1_000
