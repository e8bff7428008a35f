"""The benchmark's own books. They share no code with the ledger's rules."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Mapping

Position = tuple[bytes, bytes]
"""Account and asset."""


class OwnBooks:
    """Holdings at the close of the last closed day, and the net changes of later days. Days count from 1."""

    def __init__(self) -> None:
        self._totals, self._pledged = Counter[Position](), Counter[Position]()
        self._changes: defaultdict[int, Counter[Position]] = defaultdict(Counter)
        self._pledges: defaultdict[int, Counter[Position]] = defaultdict(Counter)
        self._splits: dict[int, tuple[bytes, int, int]] = {}

    def issue(self, account: bytes, asset: bytes, amount: int, day: int = 1) -> None:
        """Book an issue, or a redemption if the amount is negative."""
        self._changes[day][account, asset] += amount

    def transfer(self, day: int, source: bytes, target: bytes, asset: bytes, amount: int) -> None:
        changes = self._changes[day]
        changes[source, asset] -= amount
        changes[target, asset] += amount

    def pledge(self, first_day: int, end_day: int, account: bytes, asset: bytes, amount: int) -> None:
        """Book a pledge. With an ``end_day`` of 0, the units stay encumbered."""
        self._pledges[first_day][account, asset] += amount
        self._pledges[end_day][account, asset] -= amount

    def split(self, day: int, asset: bytes, new: int, old: int) -> None:
        """Book a split, which takes effect in the night after the day's close."""
        self._splits[day] = asset, new, old

    def holders(self, asset: bytes) -> dict[bytes, int]:
        return {account: total for (account, held), total in self._totals.items() if held == asset}

    def close(self, day: int) -> None:
        self._totals.update(self._changes.pop(day, ()))
        self._pledged.update(self._pledges.pop(day, ()))
        if day in self._splits:
            asset, new, old = self._splits.pop(day)
            for account, units in self.holders(asset).items():
                self.issue(account, asset, units * new // old - units, day + 1)

    def differences(self, holdings: Mapping[Position, tuple[int, int]]) -> list[tuple[Position, str]]:
        """Compare the ledger's holdings, each as its total and its encumbered part, with these books."""
        found = []
        for position in sorted({*holdings, *self._totals}):
            ledger, own = holdings.get(position, (0, 0)), (self._totals[position], self._pledged[position])
            if ledger != own:
                found.append((position, "{:,} ({:,} encumbered) instead of {:,} ({:,})".format(*ledger, *own)))
        return found
