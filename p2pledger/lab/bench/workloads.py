"""The named workloads: each has its trades, and the world (members, assets, holdings) that they need.

    dvp            delivery versus payment between 16 brokers in 20 securities: two legs, two signatures
    transfers      one leg, one signature
    hot-account    delivery versus payment in which one account, the central counterparty, is on one side of every trade
    credit         as dvp, but a venue settles them against limits and committed positions (``credit.py``)
    netting        as dvp, but a venue enters them, and cycles settle them net (``netting.py``)
    own-sides      as dvp, but each broker sends its own side, for a customer (``own_sides.py``)
    thousand-leg   instructions of a thousand legs, each settled by one operation (``instructions.py``)
    orders         trading orders and cancellations in 20 books, one in each transaction (``order_desk.py``)
    market         orders, instructions and six other kinds of business, among investors (``market_desk.py``)
    programs       calls of a program that takes money from the caller and pays it on (``program_desk.py``)
    cross          as dvp, but every trade moves a bond from one depository's register to the other's
    tape:FOLDER    a real tape of one-minute bars, expanded to single trades (``load/tape.py``)
    file:FILE      trades of a CSV file with the columns seller,buyer,asset,quantity,money,price
    MODULE:NAME    trades of a function of one's own, also FILE.py:NAME (``custom_workload.py``)

Equal seeds give equal trades.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import cycle, islice
from pathlib import Path
from typing import TYPE_CHECKING, Final

from p2pledger.engine.storage.files import read_bounded
from p2pledger.lab.bench.custom_workload import trades_of
from p2pledger.lab.load.tape import tape_source
from p2pledger.lab.load.trades import Instrument, Trade, TradeSource, World, generated_world
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.names import asset_id, is_valid_isin, suggest_name
from p2pledger.primitives.text.parsers import MAX_TABLE_BYTES
from p2pledger.primitives.text.saved_text import decode_text

if TYPE_CHECKING:
    from p2pledger.services.importing.saved_tables import Line, Table

BROKERS: Final = tuple(f"broker-{i + 1}" for i in range(16))
CREDIT: Final = "credit"
NETTING: Final = "netting"
OWN_SIDES: Final = "own-sides"
PROGRAMS: Final = "programs"
THOUSAND_LEG: Final = "thousand-leg"
"""The workload whose orders are built from the ledger. This module supplies only its world."""
ORDERS: Final = "orders"
"""The workload whose trades result from matching. This module supplies only its world."""
MARKET: Final = "market"
"""The mixed workload, which adds its investors to the world. This module supplies only that world."""
_COLUMNS: Final = ("seller", "buyer", "asset", "quantity", "money", "price")
_PLENTY: Final = 10**16


def workload(name: str, count: int, seed: int, *, money_register: str) -> TradeSource:
    """Return the named workload with ``count`` trades.

    Raises InvalidInput for an unknown name, suggesting the nearest.
    """
    kind, colon, rest = name.partition(":")
    if kind == "tape" and colon:
        return tape_source(
            Path(rest), brokers=BROKERS, money_register=money_register, register="CSDC", seed=seed, limit=count
        )
    if kind == "file" and colon:
        return _from_file(Path(rest), count)
    world = generated_world(money_register, BROKERS)
    rng = random.Random(f"p2pledger bench {name} {seed}")
    if kind and rest:
        return _source_of(list(_validated(name, trades_of(name, world, rng, count))), f"{name}, seed {seed}")
    require_known(name)
    if name == THOUSAND_LEG:
        return TradeSource(world, iter(()), count, f"{count:,} instructions of a thousand legs, seed {seed}")
    if name == ORDERS:
        return TradeSource(world, iter(()), count, f"{count:,} trading orders and cancellations, seed {seed}")
    if name == MARKET:
        return TradeSource(world, iter(()), count, f"{count:,} transactions of a market, seed {seed}")
    trades = islice(WORKLOADS[name](world, rng), count)
    return TradeSource(world, trades, count, f"{name}: {count:,} trades, seed {seed}")


def require_known(name: str, without: Sequence[str] = ()) -> None:
    """Raise InvalidInput unless the name is that of a built-in workload, or has the form of a user's."""
    (kind, _, rest), file = name.partition(":"), name.removesuffix(":")
    names = [each for each in (*WORKLOADS, THOUSAND_LEG, ORDERS, MARKET) if each not in without]
    if name not in names and not (kind and rest):
        names += ["tape:FOLDER", "file:FILE", "FILE.py:FUNCTION"]
        hint = f"Name its function too: {file}:FUNCTION" if file.endswith(".py") else suggest_name(name, names)
        raise InvalidInput(f"no workload is called {name!r}", hint=hint, code="unknown_workload")


def _dvp(world: World, rng: random.Random) -> Iterator[Trade]:
    money, number = world.moneys[0][0], 0
    while True:
        seller, buyer = rng.sample(world.brokers, 2)
        item = rng.choice(world.instruments)
        asset, quantity = item.asset(rng.choice(item.registers)), rng.randint(1, 50) * 100
        yield Trade(number, seller, buyer, asset, asset, quantity, money, quantity * rng.randint(500, 20_000))
        number += 1


def _transfers(world: World, rng: random.Random) -> Iterator[Trade]:
    for trade in _dvp(world, rng):
        yield Trade(
            trade.number, trade.seller, trade.buyer, trade.source, trade.target, trade.quantity, trade.money, price=0
        )


def _payments(world: World, rng: random.Random) -> Iterator[Trade]:
    for trade in _dvp(world, rng):
        yield Trade(
            trade.number, trade.seller, trade.buyer, trade.money, trade.money, trade.price, trade.money, price=0
        )


def _hot_account(world: World, rng: random.Random) -> Iterator[Trade]:
    house, sides = world.brokers[0], cycle((True, False))
    for trade, is_sale in zip(_dvp(world, rng), sides, strict=False):
        other = trade.seller if trade.seller != house else trade.buyer
        seller, buyer = (house, other) if is_sale else (other, house)
        yield Trade(trade.number, seller, buyer, trade.source, trade.target, trade.quantity, trade.money, trade.price)


def _cross(world: World, rng: random.Random) -> Iterator[Trade]:
    bonds = [item for item in world.instruments if len(item.registers) == 2]
    for trade in _dvp(world, rng):
        item = rng.choice(bonds)
        source, target = (item.asset(register) for register in rng.sample(item.registers, 2))
        yield Trade(trade.number, trade.seller, trade.buyer, source, target, trade.quantity, trade.money, trade.price)


WORKLOADS: Final[dict[str, Callable[[World, random.Random], Iterator[Trade]]]] = {
    "dvp": _dvp,
    CREDIT: _dvp,
    NETTING: _dvp,
    OWN_SIDES: _dvp,
    "transfers": _transfers,
    PROGRAMS: _payments,
    "hot-account": _hot_account,
    "cross": _cross,
}
"""The generator of an endless stream of trades, for each workload name."""


def _from_file(path: Path, count: int) -> TradeSource:
    """Read the first ``count`` trades of a file. Raises InvalidInput with the line of any invalid one."""
    from p2pledger.services.importing.saved_tables import Table  # It loads the whole importer.

    try:
        text = decode_text(read_bounded(path, MAX_TABLE_BYTES), str(path), code="usage")
    except OSError as error:
        why = error.strerror or str(error)
        raise InvalidInput("the trades cannot be read", where=str(path), why=why, code="usage") from None
    table = Table(text, str(path), _COLUMNS, wholes=("quantity", "price"), wrong="this is not a trade", code="usage")
    trades = [_trade(table, number, line) for number, line in enumerate(islice(table, count))]
    if not trades:
        raise InvalidInput("there are no trades", where=str(path), code="usage")
    return _source_of(trades, path.name)


def _source_of(trades: Sequence[Trade], where: str) -> TradeSource:
    """Return these trades with a world that has all their parties and assets."""
    registers: dict[str, set[str]] = {}
    for asset in {asset for trade in trades for asset in (trade.source, trade.target)}:
        isin, _, register = asset.partition("@")
        registers.setdefault(isin, set()).add(register)
    instruments = tuple(Instrument(isin, isin, tuple(sorted(codes))) for isin, codes in sorted(registers.items()))
    moneys = tuple((money, 2, money) for money in sorted({trade.money for trade in trades}))
    opening = {item.asset(register): _PLENTY for item in instruments for register in item.registers}
    opening |= {money: _PLENTY for money, _, _ in moneys}
    world = World(BROKERS, instruments, moneys, opening)
    return TradeSource(world, iter(trades), len(trades), f"{len(trades):,} trades of {where}")


def _trade(table: Table, number: int, line: Line) -> Trade:
    seller, buyer, asset, money = (line.cells[name] for name in ("seller", "buyer", "asset", "money"))
    quantity, price = int(line.cells["quantity"]), int(line.cells["price"])
    trade = Trade(number, seller, buyer, asset, asset, quantity, money, price)
    if fault := _fault_of(trade):
        raise table.line_error(line.number, *fault)
    return trade


def _validated(name: str, trades: Iterable[Trade]) -> Iterator[Trade]:
    """Return a function's trades, numbered. Raises InvalidInput for the first invalid trade, or if there is none."""
    number = -1
    for number, trade in enumerate(trades):
        if fault := _fault_of(trade):
            what, hint = fault
            raise InvalidInput(what, where=f"trade {number + 1} of {name}", hint=hint, code="bad_workload")
        yield replace(trade, number=number)
    if number < 0:
        raise InvalidInput(f"{name} gave no trades", code="bad_workload")


def _fault_of(trade: Trade) -> tuple[str, str] | None:
    """Return why a trade is invalid, and a hint; None if it is valid."""
    for asset in (trade.source, trade.target):
        if not is_valid_isin(asset.partition("@")[0]):
            return f"{asset!r} does not begin with a valid ISIN", ""
    for name in (trade.source, trade.target, trade.money):
        try:
            asset_id(name)
        except InvalidInput as error:
            return f"{error.what}: {error.why}", error.hint
    if trade.seller == trade.buyer or trade.quantity <= 0 or trade.price < 0:
        return "a trade needs two brokers, a positive quantity and a price in smallest units", ""
    for name in (trade.seller, trade.buyer):
        if name not in BROKERS:
            return f"no broker is called {name!r}", f"{BROKERS[0]} to {BROKERS[-1]}"
    return None
