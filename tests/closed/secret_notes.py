"""An RSCoin scheme. Its reserve is public, and the owners of its notes are secret."""

from p2pledger.primitives.chain.transactions import Define, Issue
from p2pledger.primitives.market.money import AuthoriseMoney, MoneyKind
from p2pledger.primitives.market.rscoin import IssueRscoin
from p2pledger.primitives.names import AssetKind
from tests.market.features.rscoin.periods import period
from tests.market.market_world import BASE_CASH, account, key


def plant_notes(days, source, owner):
    days.block(days.world.now_ms + 1_000, ([Define(BASE_CASH, AssetKind.MONEY, 2, account("pboc"), "Yuan")], "pboc"))
    opening = [AuthoriseMoney(account("pboc"), BASE_CASH, MoneyKind.BASE), period(1), Issue(BASE_CASH, source, 100)]
    days.block(days.world.now_ms + 1_000, (opening, "pboc"))
    days.block(days.world.now_ms + 1_000, ([IssueRscoin(source, BASE_CASH, 100, key(owner).public_key)], "csdc hidden"))
