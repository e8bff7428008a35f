"""Independent books, which share no code with the ledger.

They start from the opening issues, and apply each trade that becomes final. At the end their holdings are compared with
a node's, account by account. They are also compared with the node's supply: each register must hold what was issued,
plus what crossed into it, less what crossed out. The units of an ISIN are also added over all registers, since moving a
bond between depositories must not change their total.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping

from p2pledger.lab.load.trades import Trade, World


class Books:
    """An independent record of holdings, for checking the ledger. Assets and holders are given by name.

    ``holdings`` is by (asset, holder). ``issued`` and ``crossed``, the net inflow from other registers, are by asset.
    """

    def __init__(self, world: World) -> None:
        self.holdings: Counter[tuple[str, str]] = Counter()
        self.issued: Counter[str] = Counter()
        self.crossed: Counter[str] = Counter()
        for asset, units in world.opening.items():
            for broker in world.brokers:
                self.issue(asset, broker, units)

    def issue(self, asset: str, holder: str, units: int) -> None:
        self.holdings[asset, holder] += units
        self.issued[asset] += units

    def transfer(self, asset: str, source: str, target: str, units: int) -> None:
        self.holdings[asset, source] -= units
        self.holdings[asset, target] += units

    def cross(self, source: str, target: str, holder: str, units: int) -> None:
        """Move a holder's units from the asset in one register to the same security in another register."""
        for asset, change in ((source, -units), (target, units)):
            self.holdings[asset, holder] += change
            self.crossed[asset] += change

    def settle(self, trade: Trade) -> None:
        """Apply a trade that is final and succeeded."""
        self._move(trade, trade.quantity, trade.price)

    def reverse(self, trade: Trade) -> None:
        """Undo ``settle`` for a trade that was entered in advance and did not succeed."""
        self._move(trade, -trade.quantity, -trade.price)

    def _move(self, trade: Trade, quantity: int, price: int) -> None:
        self.holdings[trade.source, trade.seller] -= quantity
        self.holdings[trade.target, trade.buyer] += quantity
        self.holdings[trade.money, trade.buyer] -= price
        self.holdings[trade.money, trade.seller] += price
        if trade.is_cross:
            self.crossed[trade.source] -= quantity
            self.crossed[trade.target] += quantity

    def compare(
        self,
        supply: Mapping[str, tuple[int, int, int]],
        holdings: Mapping[tuple[str, str], int],
    ) -> list[str]:
        """Return a sentence for each difference from a node's figures.

        ``supply``: asset -> (issued, redeemed, held) as a node counts them; ``holdings``: (asset, holder) -> units.
        """
        findings = []
        for asset in sorted(self.issued.keys() | supply.keys()):
            issued, redeemed, held = supply.get(asset, (0, 0, 0))
            if (issued, redeemed) != (self.issued[asset], 0):
                findings.append(
                    f"{asset}: the ledger says {issued} issued and {redeemed} redeemed, "
                    f"the recount {self.issued[asset]} and 0"
                )
            if held != (expected := issued - redeemed + self.crossed[asset]):
                findings.append(f"{asset}: {held} held, but {expected} in existence in this register")
        for asset, holder in sorted(self.holdings.keys() | holdings.keys()):
            if holdings.get((asset, holder), 0) != self.holdings[asset, holder]:
                findings.append(
                    f"{holder} holds {holdings.get((asset, holder), 0)} of {asset} on the ledger, "
                    f"{self.holdings[asset, holder]} by the recount"
                )
        findings += self._instrument_findings({asset: held for asset, (_, _, held) in supply.items()})
        return findings

    def _instrument_findings(self, held: Mapping[str, int]) -> Iterable[str]:
        opened, now = _by_instrument(self.issued), _by_instrument(held)
        for instrument in sorted(opened.keys() | now.keys()):
            if now[instrument] != opened[instrument]:
                yield f"{instrument}: {now[instrument]} units over all registers, {opened[instrument]} before"


def _by_instrument(units: Mapping[str, int]) -> Counter[str]:
    """Return the units of each instrument, summed over all registers."""
    sums: Counter[str] = Counter()
    for asset, count in units.items():
        sums[asset.partition("@")[0]] += count
    return sums
