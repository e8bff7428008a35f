"""Trades, and the seeded generator that makes them.

A *plain* trade is delivery versus payment in one register: securities to the buyer, money to the seller (at a price of
0 there is only a delivery). A *cross* trade finds its buyer in the other depository's market: in one transaction the
units cross from the seller's register to the other one, under the link of the two depositories, go to the buyer there,
and the money goes to the seller. Either everything happens or nothing, so an ISIN's units over both registers are the
same before and after.
"""

from __future__ import annotations

import random
from collections.abc import Iterator
from dataclasses import dataclass, fields
from operator import attrgetter
from typing import Final


@dataclass(frozen=True, slots=True)
class Instrument:
    """A security: its ISIN, a name for people, and the registers that keep it (two for a bond in both markets)."""

    isin: str
    name: str
    registers: tuple[str, ...]

    def asset(self, register: str) -> str:
        return f"{self.isin}@{register}"


@dataclass(frozen=True, slots=True)
class Trade:
    """One trade. ``price`` is the money for all of it, in the money's smallest unit; source = target if plain."""

    number: int
    seller: str
    buyer: str
    source: str
    """The security as the seller holds it, such as ``CND100000017@CSDC``."""
    target: str
    """The security as the buyer gets it."""
    quantity: int
    money: str
    price: int

    @classmethod
    def plain(cls, seller: str, buyer: str, asset: str, quantity: int, money: str, *, price: int) -> Trade:
        """Return a trade within one register, for use in a custom benchmark workload. Its number is assigned later."""
        return cls(0, seller, buyer, asset, asset, quantity, money, price)

    @property
    def is_cross(self) -> bool:
        return self.source != self.target


trade_values: Final = attrgetter(*(each.name for each in fields(Trade)))
"""Returns the arguments that rebuild a trade, much faster than ``astuple``."""


@dataclass(frozen=True, slots=True)
class World:
    """The opening state that the trades need: the assets, and every broker's holdings."""

    brokers: tuple[str, ...]
    instruments: tuple[Instrument, ...]
    moneys: tuple[tuple[str, int, str], ...]
    """The currencies, as (asset, decimals, name)."""
    opening: dict[str, int]
    """The units that each broker gets at the start, by asset."""

    @property
    def assets_count(self) -> int:
        return len(self.moneys) + sum(len(item.registers) for item in self.instruments)

    @property
    def holdings_count(self) -> int:
        return len(self.opening) * len(self.brokers)


@dataclass(frozen=True, slots=True)
class TradeSource:
    """A world and the trades in it, in the order in which they fall due."""

    world: World
    trades: Iterator[Trade]
    count: int
    description: str


def isin_of(prefix: str) -> str:
    """Return the ISIN that begins with these 11 characters, by appending its Luhn check digit (ISO 6166)."""
    digits = "".join(str(int(character, 36)) for character in prefix)
    total = 0
    for position, digit in enumerate(reversed(digits)):
        # The check digit will stand to the right of these, so doubling starts at the last of them.
        doubled = int(digit) * (2 - position % 2)
        total += doubled // 10 + doubled % 10
    return f"{prefix}{-total % 10}"


_SHARES = 12
_BONDS = 8
_PLENTY_UNITS = 10**12
_PLENTY_MONEY = 10**16


def generated_world(money_register: str, brokers: tuple[str, ...]) -> World:
    """Return the default market: shares kept by CSDC, bonds kept by both depositories, and one currency at the bank."""
    shares = [Instrument(isin_of(f"CNE{i + 1:08d}"), f"Share {i + 1}", ("CSDC",)) for i in range(_SHARES)]
    bonds = [
        Instrument(isin_of(f"CND{i + 1:08d}"), f"Government bond {i + 1}", ("CCDC", "CSDC")) for i in range(_BONDS)
    ]
    money = f"CNY@{money_register}"
    opening = {item.asset(register): _PLENTY_UNITS for item in (*shares, *bonds) for register in item.registers}
    opening[money] = _PLENTY_MONEY
    return World(brokers, (*shares, *bonds), ((money, 2, "Renminbi"),), opening)


def generated_trades(world: World, seed: int, count: int) -> Iterator[Trade]:
    """Generate ``count`` trades. Equal seeds give equal trades. About one in twelve crosses between registers."""
    rng = random.Random(f"p2pledger demo {seed}")
    money = world.moneys[0][0]
    shares = [item for item in world.instruments if len(item.registers) == 1]
    bonds = [item for item in world.instruments if len(item.registers) == 2]
    prices = {item.isin: rng.randint(500, 20_000) for item in world.instruments}
    for number in range(count):
        seller, buyer = rng.sample(world.brokers, 2)
        cast = rng.random()
        item = rng.choice(shares if cast < 0.60 else bonds)
        source = target = item.asset(rng.choice(item.registers))
        if cast >= 0.92:
            source, target = (item.asset(register) for register in rng.sample(item.registers, 2))
        price = prices[item.isin] = max(100, prices[item.isin] + rng.randint(-5, 5))
        quantity = rng.randint(1, 50) * 100
        yield Trade(number, seller, buyer, source, target, quantity, money, quantity * price)
