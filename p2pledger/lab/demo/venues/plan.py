"""The day's trades, and when each settlement model (``Way``) should settle them.

Each model is a market with its own copy of every trader, so that all four run on one ledger and share no holding.
"""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import groupby
from typing import Final

from p2pledger.oversight.reports.liquidity import ObservedTrade
from p2pledger.primitives.names import asset_id, genesis_account_id

SHARE: Final = asset_id("CNE100000007@CSDC")
MONEY: Final = asset_id("CNY@ICBC")
DECIMALS: Final = 2
VENUES: Final = tuple(f"VENUE-{letter}" for letter in "ABCDEFGHIJKL")
BROKERS: Final = tuple(f"broker-{number}" for number in range(1, 7))
FAILING: Final = BROKERS[-1]
LATE: Final = "fund-7"
"""The fund that makes the day's last sale, and gets its shares one day too late."""
BROKER_OF: Final = {f"fund-{number + 1}": BROKERS[number % len(BROKERS)] for number in range(7)}
TRADERS: Final = (*BROKERS, *BROKER_OF)
COVER: Final = 20_000_00
SPARE_CASH: Final = 1_000_00
"""The late fund's extra cash, for its penalty."""

OPENING: Final = 8 * 60
ROUNDS: Final = range(9 * 60 + 15, 16 * 60, 30)
"""The minutes at which all venues trade."""
NOON: Final = 12 * 60
CLOSE: Final = 16 * 60 + 30
CUT_OFF: Final = 18 * 60
_TRADES_A_ROUND: Final = 3 * len(VENUES)


def price_at(minute: int) -> int:
    """Return the share's price at a time of day. It falls from 50.00 at 09:00 to 46.40 at noon, and stays there."""
    return 50_00 - 2 * (min(minute, NOON) - 9 * 60)


@dataclass(frozen=True, slots=True)
class Way:
    """A settlement model, such as gross T+0 or netted T+2.

    ``days`` lie between the trade date and the settlement date. ``closes`` has the closing times of its netting cycles,
    and is empty for gross settlement.
    """

    name: str
    market: str
    days: int
    closes: tuple[int, ...]

    def member(self, trader: str) -> str:
        return f"{self.market.lower()}-{trader}"

    def account(self, trader: str) -> bytes:
        return genesis_account_id(self.member(trader))

    def trades(self, seed: int) -> list[ObservedTrade]:
        """Return the day's trades, which are the same for every model.

        Venues take turns, and the failing broker buys more than it sells.
        """
        rng, trades = random.Random(seed), []
        traders = [name for name in TRADERS if name != LATE]

        def add(minute: int, seller: str, buyer: str) -> None:
            quantity, price = 100 * rng.randint(1, 50), price_at(minute) + rng.randint(-5, 5)
            sides = self.account(seller), self.account(buyer)
            trades.append(ObservedTrade(minute, *sides, SHARE, quantity, MONEY, quantity * price))

        for minute in ROUNDS:
            for _ in range(_TRADES_A_ROUND):
                seller, buyer = rng.sample(traders, 2)
                is_swapped = seller == FAILING and rng.random() < 0.6
                add(minute, *((buyer, seller) if is_swapped else (seller, buyer)))
        add(ROUNDS[-1], LATE, BROKERS[1])
        return trades

    def batches(self, seed: int) -> Iterator[list[ObservedTrade]]:
        """Yield the groups of trades that should settle together, in order.

        No trade of the failing broker settles after noon.
        """
        *trades, late = self.trades(seed)
        failing = self.account(FAILING)
        kept = [each for each in trades if self._due(each) < NOON or failing not in (each.seller, each.buyer)]
        if self.closes:
            yield from (list(batch) for _, batch in groupby(kept, self._due))
        else:
            yield from ([trade] for trade in kept)
        yield [late]

    def gains(self, seed: int) -> dict[bytes, int]:
        """Return, by counterparty, its net gain from closing out its trades with the failing broker at noon.

        The counterparty owes this gain to the failing broker. Counterparties without a gain are omitted.
        """
        failing, net = self.account(FAILING), Counter[bytes]()
        for trade in self.trades(seed):
            if trade.minute < NOON < self._due(trade) and failing in (trade.seller, trade.buyer):
                buyer_loss = trade.cash - trade.quantity * price_at(NOON)
                net.update({trade.buyer: buyer_loss, trade.seller: -buyer_loss})
        return {account: gain for account, gain in net.items() if gain > 0 and account != failing}

    def _due(self, trade: ObservedTrade) -> int:
        return next((close for close in self.closes if close > trade.minute), trade.minute)


WAYS: Final = (
    Way("gross", "GROSS", 0, ()),
    Way("net", "NET", 0, tuple(range(10 * 60 + 30, CLOSE + 1, 120))),
    Way("T+1", "T1", 1, (CLOSE,)),
    Way("T+2", "T2", 2, (CLOSE,)),
)
