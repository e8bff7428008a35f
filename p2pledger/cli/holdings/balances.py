"""The columns of a balance. Its free bucket may contain frozen units."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from p2pledger.cli.output import Column, wants_csv
from p2pledger.primitives.text.amounts import amount_text


class Balance(NamedTuple):
    """A holding in smallest units. ``held`` is the frozen amount, which may have been read a block later."""

    free: int
    locked: int
    held: int
    decimals: int

    @property
    def frozen(self) -> int:
        return min(self.held, self.free)

    @property
    def available(self) -> int:
        return self.free - self.frozen


def balance_columns(balances: Mapping[bytes, Balance]) -> list[Column[bytes]]:
    """Return the columns for the keys of ``balances``. A table splits the free units if any are frozen."""

    def column(name: str) -> Column[bytes]:
        return f">{name}", lambda key: amount_text(getattr(balances[key], name), balances[key].decimals)

    names = ["free", "locked"]
    if any(each.held for each in balances.values()):
        names = [*names, "frozen", "available"] if wants_csv() else ["available", "frozen", "locked"]
    return list(map(column, names))
