"""The cost of an own-side trade from its entry to its retirement, for the row ``life`` of ``bench_state.py``.

The real rules and the real page store run in this process, with a node's rule for checkpoints. There is no consensus,
and signatures are not checked. Each side is in a customer's sub-account, and follows the other side by one block.

The retained trades are executed, so they have their index entries. The duplicate window is filled with the identifiers
of earlier trades.
"""

from __future__ import annotations

import os
import pickle
import shutil
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from hashlib import sha256
from itertools import islice
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory
from time import process_time

import p2pledger.market.application  # noqa: F401  (no timed block may include an import)
from p2pledger import core
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.ledger.state_size import memory_bytes
from p2pledger.engine.ledger.tables import Table
from p2pledger.engine.server.state_store import StateStore
from p2pledger.market.conditions.retired import MAX_RETIRED_ENTRIES, RetiredIds
from p2pledger.market.execution.genesis_state import genesis_state
from p2pledger.market.execution.transition import execute_block
from p2pledger.market.sweep import next_work_ms
from p2pledger.primitives.chain.blocks import Header, sign_batch
from p2pledger.primitives.chain.genesis import Genesis, Member, Register
from p2pledger.primitives.chain.parameters import Parameters
from p2pledger.primitives.chain.transactions import Define, Issue, Open, Transaction, Transfer
from p2pledger.primitives.chain.validators import Validator
from p2pledger.primitives.chain.versions import NEWEST_RULES
from p2pledger.primitives.codec import encode
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.market.calendars import Lateness, SetCalendar
from p2pledger.primitives.market.instructions import Instruct, Leg, Origin, own_reference_salt
from p2pledger.primitives.market.parties import (
    AccountKind,
    OpenSubAccount,
    RegisterAccount,
    RegisterParty,
    RoleNumber,
    Tier,
)
from p2pledger.primitives.names import AssetKind, asset_id, genesis_account_id, opened_account_id
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.dates import DAY_MS, NO_OFFSET

MIB = 2**20
_MONDAY, _RETENTION_DAYS, _BLOCK_MS, _BLOCK_TRADES, _CHECKPOINT_BLOCKS = 20_514, 2, 20, 250, 2_000
_ALL_CACHED_BYTES = 2**34
_IDS_PER_PAGE = round(0.7 * MAX_RETIRED_ENTRIES)
"""Pages that split in half are 70 % full on average."""
_ROLES = {"csd": ("bank", "depository", "issuer", "operator")} | {f"broker-{each}": ("broker",) for each in range(16)}
_KEYS = {genesis_account_id(name): Keypair.from_seed(sha256(name.encode()).digest()) for name in _ROLES}
_CSD, *_BROKERS = _KEYS
_CASH, _BOND = asset_id("EUR@CSD"), asset_id("DE0001102580@CSD")
_LIMITS = core.Limits(100_000, 256, 16, 65_536, 100_000)
_GENESIS = Genesis(
    name="life",
    time_ms=_MONDAY * DAY_MS,
    validators=(Validator(_KEYS[_CSD].public_key, 1, "csd"),),
    members=tuple(Member(name, Policy.of(_KEYS[genesis_account_id(name)].public_key), _ROLES[name]) for name in _ROLES),
    registers=(Register("CSD", "csd", "csd"),),
    rules=NEWEST_RULES,
    parameters=Parameters(retention_days=_RETENTION_DAYS, replay_window=100_000),
    exact_parameters=True,
).check()
_SPEC = Chainspec.of(_GENESIS)


@dataclass
class _Progress:
    """All of a market that is not in its state."""

    investors: int
    height: int = 0
    time_ms: int = _GENESIS.time_ms + 9 * 3_600_000
    serial: int = 0
    random: Random = field(default_factory=lambda: Random(1))
    retained_bytes: int = 0


def _account_of(investor: int) -> bytes:
    return sha256(investor.to_bytes(8)).digest()


def _broker_of(investor: int) -> bytes:
    return _BROKERS[investor % len(_BROKERS)]


class _Market:
    def __init__(self, progress: _Progress, states: StateStore, state: core.Version) -> None:
        self.progress, self.states, self.state = progress, states, state
        self.cpu_s = self.longest_block_s = 0.0

    def next_salt(self) -> bytes:
        self.progress.serial += 1
        return self.progress.serial.to_bytes(16)

    def wrap(self, operations: Sequence[Operation], *signers: bytes) -> bytes:
        """Return a transaction with blank signatures."""
        body = Transaction(
            _SPEC.network_id, self.progress.height + 100, self.next_salt(), signers[0], tuple(operations)
        )
        return b"\x92" + body.encode() + encode(sorted({(_KEYS[each].public_key, bytes(64)) for each in signers}))

    def execute(self, transactions: Sequence[bytes] = ()) -> None:
        progress, network, maker, zero = self.progress, _SPEC.network_id, _KEYS[_CSD], bytes(32)
        height, time_ms = progress.height, progress.time_ms = progress.height + 1, progress.time_ms + _BLOCK_MS
        header = Header(
            network,
            0,
            height,
            height,
            zero,
            time_ms,
            maker.public_key,
            zero,
            zero,
            zero,
            zero,
            protocol_version=NEWEST_RULES,
        )
        batches = []
        if transactions:
            batch = core.encode_batch(network, maker.public_key, 0, height, transactions)
            batches.append(core.scan_batch(sign_batch(batch, maker), network, _LIMITS))
        began_s = process_time()
        outcome = execute_block(self.state, batches, header=header, spec=_SPEC)
        self.state.release()
        self.state = outcome.version
        block_s = process_time() - began_s
        self.cpu_s, self.longest_block_s = self.cpu_s + block_s, max(self.longest_block_s, block_s)
        assert not any(outcome.codes), outcome.rules
        assert not outcome.faults, outcome.faults
        if self.states.is_due(height, self.state, _CHECKPOINT_BLOCKS):
            self.checkpoint()

    def checkpoint(self) -> None:
        began_s = process_time()
        self.states.save(self.progress.height, bytes(32), self.state)
        self.cpu_s += process_time() - began_s

    def open_market(self) -> None:
        assets = Define(_CASH, AssetKind.MONEY, 2, _CSD, "Euro"), Define(_BOND, AssetKind.SECURITY, 0, _CSD, "Bond")
        calendar = SetCalendar(_CSD, "RT", NO_OFFSET, (), (), 480, 1_080, 960, Lateness.REFUSE, real_time=True)
        issues = [Issue(asset, broker, 10**14) for broker in _BROKERS for asset in (_CASH, _BOND)]
        self.execute([self.wrap([*assets, calendar], _CSD), self.wrap(issues, _CSD)])
        omnibus = [RegisterAccount(each, each, _CSD, Tier.BROKER, AccountKind.OMNIBUS) for each in _BROKERS]
        self.execute([self.wrap([each], broker, _CSD) for each, broker in zip(omnibus, _BROKERS, strict=True)])

    def add_investors(self) -> None:
        """Register one customer with each broker, and copy the rows of its funded sub-account."""
        before, policy, models = self.state.branch().commit(), Policy.of(_KEYS[_CSD].public_key), {}
        for broker in _BROKERS:
            party = opened_account_id(_CSD, salt := self.next_salt(), policy.values())
            entry = RegisterParty(_CSD, party, party.hex()[:12], "", "CN", (RoleNumber.INVESTOR,))
            opening = OpenSubAccount(broker, salt, party)
            funding = [Transfer(broker, opening.id, asset, 10**10) for asset in (_CASH, _BOND)]
            for operations, signer in ([Open(_CSD, salt, policy)], _CSD), ([entry], _CSD), ([opening], broker):
                self.execute([self.wrap(operations, signer)])
            self.execute([self.wrap(funding, broker)])
            models[broker] = opening.id
        tables = Table.ACCOUNTS, Table.OWNERS, Table.HOLDINGS, Table.SHARED
        rows = [(table, key, new) for table in tables for key, _, new in self.state.changes(before, table)]
        rows_of = {broker: [row for row in rows if model in row[1]] for broker, model in models.items()}
        with self.state.branch() as branch:
            for investor in range(self.progress.investors):
                model, account = models[_broker_of(investor)], _account_of(investor)
                for table, key, value in rows_of[_broker_of(investor)]:
                    branch.put(table, key.replace(model, account), value.replace(model, account))
            self.state = branch.commit()

    def fill_duplicate_window(self, trades: int) -> None:
        """Write the pages of identifiers that these trades would have left behind."""
        pages, day = 2 * trades // _IDS_PER_PAGE, _MONDAY.to_bytes(4)
        with self.state.branch() as branch:
            for number in range(1, pages + 1):
                start = (number * (2**64 - 1) // pages).to_bytes(8)
                entries = b"".join(start + each.to_bytes(8) + day for each in range(_IDS_PER_PAGE))
                branch.put(Table.SHARED, RetiredIds.key(start + b"\xff" * 8, b"\1"), RetiredIds(entries).encode())
            self.state = branch.commit()

    def draw_investors(self) -> list[int]:
        while True:
            pair = self.progress.random.sample(range(self.progress.investors), 2)
            if _broker_of(pair[0]) != _broker_of(pair[1]):
                return pair

    def draw_sides(self, days_to_settle: int) -> Iterator[list[bytes]]:
        today, random = self.progress.time_ms // DAY_MS, self.progress.random
        while True:
            pair, quantity = self.draw_investors(), 100 * random.randint(1, 50)
            seller, buyer = map(_account_of, pair)
            legs = (
                Leg(seller, buyer, _BOND, quantity),
                Leg(buyer, seller, _CASH, quantity * random.randint(9_000, 11_000)),
            )
            terms, sides = ("", today, today + days_to_settle, "RT", 0, 2, legs), []
            for investor, by, other in zip(pair, (seller, buyer), (buyer, seller), strict=True):
                name = f"T-{10**8 + self.progress.serial}"
                side = Instruct(by, own_reference_salt(name), Origin.PARTY, other, *terms, name)
                sides.append(self.wrap([side], _broker_of(investor)))
            yield sides

    def trade_by_sides(self, count: int, days_to_settle: int = 0) -> None:
        trades, waiting = islice(self.draw_sides(days_to_settle), count), []
        while (new := list(islice(trades, _BLOCK_TRADES))) or waiting:
            self.execute([*waiting, *(first for first, _ in new)])
            waiting = [second for _, second in new]
        self.work_until(lambda: not self.state.count(Table.DUE))

    def trade_by_transfers(self, count: int) -> None:
        def draw_trade() -> bytes:
            seller, buyer = map(_account_of, pair := self.draw_investors())
            return self.wrap(
                [Transfer(seller, buyer, _BOND, 1), Transfer(buyer, seller, _CASH, 99)], *map(_broker_of, pair)
            )

        for first in range(0, count, 2 * _BLOCK_TRADES):
            self.execute([draw_trade() for _ in range(min(2 * _BLOCK_TRADES, count - first))])

    def retire(self, count: int) -> None:
        kept = self.state.count(Table.INSTRUCTIONS)
        self.work_until(lambda: self.state.count(Table.INSTRUCTIONS) <= kept - 2 * count)

    def work_until(self, is_done: Callable[[], bool]) -> None:
        while not is_done():
            self.progress.time_ms = max(self.progress.time_ms, next_work_ms(self.state) - _BLOCK_MS)
            self.execute()

    def load_all(self) -> None:
        for table in Table:
            after = None
            while page := self.state.export_chunk(table, after, MIB):
                after = page[1]

    def measure(self, work: Callable[[int], None], count: int) -> tuple[float, float]:
        """Return the CPU microseconds and the bytes written for a trade, between two checkpoints."""
        self.checkpoint()
        self.cpu_s, self.longest_block_s, written = 0.0, 0.0, self.states.statistics()[2]
        kept = self.state.count(Table.INSTRUCTIONS)
        work(count)
        self.checkpoint()
        count = max(count, (kept - self.state.count(Table.INSTRUCTIONS)) // 2)  # A block retires hundreds.
        return 1e6 * self.cpu_s / count, (self.states.statistics()[2] - written) / count


def fill_market(folder: Path, investors: int, retained: int, in_window: int) -> None:
    """Write the state of a market with these numbers of investors, retained trades and trades in the window."""
    states = StateStore(folder, _SPEC.network_id, _ALL_CACHED_BYTES)
    market = _Market(_Progress(investors), states, states.adopt(genesis_state(_GENESIS)))
    market.open_market()
    market.add_investors()
    market.fill_duplicate_window(in_window)

    def memory_at_rest() -> int:
        for _ in range(101):  # The rows against replay expire.
            market.execute()
        market.checkpoint()
        market.load_all()
        return states.statistics()[0]

    before = memory_at_rest()
    market.trade_by_sides(retained)
    market.progress.retained_bytes = (memory_at_rest() - before) // retained
    (folder / "progress").write_bytes(pickle.dumps(market.progress))
    states.close()


def _resume(folder: Path, copy: Path, cache_bytes: int) -> _Market:
    *older, last = sorted(folder.glob("*.pages"))
    for path in older:
        os.link(path, copy / path.name)
    for path in last, folder / "checkpoint":
        shutil.copy(path, copy)
    states = StateStore(copy, _SPEC.network_id, cache_bytes)
    return _Market(pickle.loads((folder / "progress").read_bytes()), states, states.resume(states.read_checkpoint()))


def measure_life(folder: Path, cache_mib: int, trades: int, days_to_settle: int) -> Iterator[tuple[str, str]]:
    """Yield the lines of a report, from a copy of a filled market. With ``cache_mib`` 0, all rows are cached.

    Behind a smaller cache, trading first goes on until compaction has deleted a segment of the log.
    """
    with TemporaryDirectory(dir=folder.parent) as copy:
        market = _resume(folder, Path(copy), cache_mib * MIB or _ALL_CACHED_BYTES)
        yield (
            "state",
            f"{memory_bytes(market.state) // MIB:,} MiB, {market.progress.retained_bytes:,} B a retained trade",
        )
        if cache_mib:
            oldest = min(Path(copy).glob("*.pages"))
            while oldest.exists():
                market.trade_by_sides(4 * _BLOCK_TRADES)
        else:
            market.load_all()
            market.trade_by_sides(trades // 2)
        costs = {"plain trade": market.measure(market.trade_by_transfers, trades)}
        costs["entry and settlement"] = market.measure(
            lambda count: market.trade_by_sides(count, days_to_settle), trades
        )
        market.progress.time_ms = (_MONDAY + _RETENTION_DAYS + 1) * DAY_MS
        market.retire(1)  # The passes over other kinds of rows come first.
        costs["retirement"] = market.measure(market.retire, trades)
        costs["whole life"] = tuple(map(sum, zip(costs["entry and settlement"], costs["retirement"], strict=True)))
        market.states.close()
    yield from ((label, f"{cpu_us:,.0f} us, {written:,.0f} B a trade") for label, (cpu_us, written) in costs.items())
    yield "a block that retires", f"at most {1e3 * market.longest_block_s:,.1f} ms"
