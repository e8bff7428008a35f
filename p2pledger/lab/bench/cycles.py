"""One netting cycle of many instructions: the processor time of the blocks that it takes, in the ledger alone.

A venue enters trades between members drawn at random. Securities are drawn by Zipf's law, as few shares have most of a
day's trades. Each member holds exactly its net debits, except that the ``short`` ones lack a tenth of their securities.
"""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import count, islice
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.lab.bench.chain import START_MS, Chain
from p2pledger.lab.bench.coupon import Phase, phase_of
from p2pledger.market.features.netting import cycles
from p2pledger.primitives.chain.transactions import Define, Issue
from p2pledger.primitives.market.calendars import Lateness, SetCalendar
from p2pledger.primitives.market.instructions import AuthoriseVenue, Instruct, Leg, Origin
from p2pledger.primitives.market.instruments import SetVenue
from p2pledger.primitives.market.netting import NettingMode, SetNetting
from p2pledger.primitives.names import AssetKind, asset_id, genesis_account_id, is_valid_isin
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.dates import DAY_MS, NO_OFFSET

_CASH: Final = asset_id("CNY@ICBC")
_VENUE, _DEPOSITORY, _BANK = (genesis_account_id(name) for name in ("venue", "csdc", "icbc"))
_DAY: Final = START_MS // DAY_MS
_CLOSE_MINUTE: Final = 720
_PER_BLOCK: Final = 2_000


def measure(instructions: int, members: int, securities: int, short: int) -> Iterator[Phase]:
    """Time one netting cycle. Yield the times of entering the trades, of each closing phase, and of the whole close.

    A block that spans two phases is counted in the first.
    """
    names = [f"member-{number}" for number in range(members)]
    accounts, rng = [genesis_account_id(name) for name in names], random.Random(0)
    isins = (f"DE{number:09}{digit}" for number in count() for digit in range(10))
    assets = [asset_id(f"{isin}@CSDC") for isin in islice(filter(is_valid_isin, isins), securities)]
    trades: list[Operation] = []
    debits: Counter[tuple[bytes, bytes]] = Counter()
    for number, asset in enumerate(rng.choices(assets, [1 / (at + 1) for at in range(securities)], k=instructions)):
        (seller, buyer), units = rng.sample(accounts, 2), rng.randint(1, 500)
        legs = (Leg(seller, buyer, asset, units), Leg(buyer, seller, _CASH, units * rng.randint(500, 20_000)))
        trades.append(
            Instruct(_VENUE, number.to_bytes(16, "big"), Origin.VENUE, b"", "", _DAY, _DAY, "NET", 0, 2, legs)
        )
        for leg in legs:
            debits[leg.asset, leg.giver] += leg.amount
            debits[leg.asset, leg.taker] -= leg.amount
    held = +debits
    for account in accounts[:short]:
        held.subtract({(asset, account): held[asset, account] // 10 for asset in assets})
    chain = _market(names, assets)
    _send(chain, [Issue(*position, units) for position, units in (+held).items()], "csdc", "icbc")
    yield phase_of("entering", instructions, _send(chain, trades, "venue"))

    seconds: dict[cycles.Phase, list[float]] = {}
    while (row := next(Books(chain.version).rows(cycles.CycleRow))[1]).phase is not cycles.Phase.CLOSED:
        taken = chain.block(START_MS + 60_000 * _CLOSE_MINUTE)[1]
        seconds.setdefault(max(row.phase, cycles.Phase.GATHERING), []).append(taken)
    books = Books(chain.version)
    assert row.entered == instructions, "not all instructions entered the cycle"
    assert short or all(books.holding(*at).free == max(0, -debit) for at, debit in debits.items()), "wrong nets moved"
    for phase, blocks in seconds.items():
        yield phase_of(phase.name.lower().replace("_", " "), instructions, blocks)
    whole = [taken for blocks in seconds.values() for taken in blocks]
    yield phase_of(f"the close: {len(debits):,} nets, {row.removed:,} removed", instructions, whole)


def _market(names: Sequence[str], assets: Sequence[bytes]) -> Chain:
    roles = {"csdc": ("depository", "issuer"), "icbc": ("bank",), "venue": ("venue",)}
    chain = Chain(roles | dict.fromkeys(names, ("broker",)))
    opening: list[Operation] = [
        SetCalendar(_VENUE, "NET", NO_OFFSET, (), (), 0, 1_440, _CLOSE_MINUTE, Lateness.REFUSE),
        SetNetting(_VENUE, "NET", NettingMode.BOTH),
        Define(_CASH, AssetKind.MONEY, 2, _BANK, "Renminbi"),
    ]
    for asset in assets:
        opening.append(Define(asset, AssetKind.SECURITY, 0, _DEPOSITORY, asset[:12].decode()))
        opening.append(SetVenue(_DEPOSITORY, asset, _VENUE, True))
    _send(chain, opening, *roles)
    chain.block(
        START_MS, [chain.signed(AuthoriseVenue(genesis_account_id(name), _VENUE, True), name) for name in names]
    )
    return chain


def _send(chain: Chain, operations: Sequence[Operation], *signers: str) -> list[float]:
    """Send each operation in its own transaction. Return the processor time of each block."""
    return [
        chain.block(START_MS, [chain.signed(each, *signers) for each in operations[first : first + _PER_BLOCK]])[1]
        for first in range(0, len(operations), _PER_BLOCK)
    ]
