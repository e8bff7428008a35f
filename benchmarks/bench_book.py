"""The cost of a trading order in a ledger without a network (docs/operating/performance.md).

    python benchmarks/bench_book.py [ORDERS.csv] [--only transfers|batch|depth] [--resting 1000000]

transfers   The orders and cancellations of a file in the format of 'p2pledger book replay', or else a seeded flow,
            against as many plain transfers in blocks of the same sizes. The target is at most 3.
batch       The same, in the phase with an auction after each block.
depth       A seeded flow in a large book against that in a book of 10,000 orders. The target is at most 2.

Each transaction has one operation and one signature. Both sides count scanning, signature checks, execution, the state
root, and freeing the previous state. Times are processor time, and the medians of alternating runs. The exit code is 1
if a target is missed.
"""

from __future__ import annotations

import argparse
import csv
import gc
import heapq
import random
import statistics
import struct
import time
from collections.abc import Callable, Iterator, Sequence
from copy import copy
from decimal import Decimal
from functools import partial
from hashlib import sha256
from itertools import islice
from pathlib import Path

import p2pledger.market.application  # noqa: F401  (no timed block may include an import)
from p2pledger import core
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.system import cpu_model
from p2pledger.lab.bench.chain import START_MS
from p2pledger.lab.bench.interruption import run_script
from p2pledger.market.execution.genesis_state import genesis_state
from p2pledger.market.execution.transition import execute_block
from p2pledger.market.features.exchange.rows import Ticker, Uncrossing, ticker_of
from p2pledger.market.holdings.due import next_due_ms
from p2pledger.primitives.chain.blocks import Header, sign_batch
from p2pledger.primitives.chain.genesis import Genesis, Member, Register
from p2pledger.primitives.chain.parameters import Parameters
from p2pledger.primitives.chain.transactions import Define, Issue, Transaction, Transfer
from p2pledger.primitives.chain.validators import Validator
from p2pledger.primitives.chain.versions import NEWEST_RULES
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.market.instruments import SetVenue
from p2pledger.primitives.market.trading import (
    BookPhase,
    CancelTradingOrder,
    EnterTradingOrder,
    SetBook,
    SetBookPhase,
    Side,
)
from p2pledger.primitives.names import AssetKind, asset_id, genesis_account_id
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import Operation

FEN = 10**6
SHARE, CASH = asset_id("CNE0000018R8@CSDC"), asset_id("CNY@ICBC")
OFFICES = {"csdc": ("depository",), "icbc": ("bank",), "sse": ("venue",), "issuer": ("issuer",)}
CSDC, ICBC, SSE, ISSUER = map(genesis_account_id, OFFICES)
TERMS = SetBook(SSE, "600519", SHARE, CASH, FEN, 1)
BOOK = TERMS.id
LIMITS = core.Limits(100_000, 256, 16, 65_536, 100_000)
BATCH_SIZE = 500
SMALL_BOOK = 10_000
ORDERS_AT_A_PRICE = 10

Message = EnterTradingOrder | CancelTradingOrder | SetBookPhase
Block = list[bytes]
"""Its signed batches."""


class Ledger:
    """A book in continuous trading, and traders with plenty of shares and money. A copy goes its own way."""

    def __init__(self, accounts: int) -> None:
        roles = OFFICES | {f"trader{number}": ("investor",) for number in range(accounts)}
        self.keys = {genesis_account_id(name): Keypair.from_seed(sha256(name.encode()).digest()) for name in roles}
        self.traders = list(self.keys)[len(OFFICES) :]
        genesis = Genesis(
            name="bench",
            time_ms=START_MS,
            validators=(Validator(self.keys[CSDC].public_key, 1, "csdc"),),
            members=tuple(
                Member(name, Policy.of(self.keys[genesis_account_id(name)].public_key), of)
                for name, of in roles.items()
            ),
            registers=(Register("CSDC", "csdc", "securities"), Register("ICBC", "icbc", "cash")),
            parameters=Parameters(),
            exact_parameters=True,
        ).check()
        self.spec, self.version, self.height = Chainspec.of(genesis), genesis_state(genesis), 0
        self.salts, self.expected = random.Random(0), set[int]()
        security, money = int(AssetKind.SECURITY), int(AssetKind.MONEY)
        self.prepare([Define(SHARE, security, 0, ISSUER, "Share"), Define(CASH, money, 2, ICBC, "Yuan")])
        self.prepare([SetVenue(CSDC, SHARE, SSE, True), TERMS])
        self.prepare([Issue(asset, each, 10**14) for each in self.traders for asset in (SHARE, CASH)])

    def prepare(self, operations: Sequence[Operation], signers: Sequence[bytes] = (CSDC, ICBC, SSE, ISSUER)) -> None:
        signed = [self.signed(operations[at : at + 200], signers) for at in range(0, len(operations), 200)]
        self.execute(self.block(signed))

    def signed(self, operations: Sequence[Operation], signers: Sequence[bytes]) -> bytes:
        last_height, salt = self.spec.parameters.replay_window, self.salts.randbytes(16)
        body = Transaction(self.spec.network_id, last_height, salt, signers[0], tuple(operations))
        return body.sign([self.keys[each] for each in signers])

    def block(self, transactions: Sequence[bytes]) -> Block:
        maker, pieces = self.keys[CSDC], range(0, len(transactions), BATCH_SIZE)
        unsigned = partial(core.encode_batch, self.spec.network_id, maker.public_key, 0, 0)
        return [sign_batch(unsigned(transactions[at : at + BATCH_SIZE]), maker) for at in pieces]

    def execute(self, block: Block) -> None:
        """Do what a validator does with a block, apart from network and disk. Empty blocks finish a long auction."""
        self.height += 1
        zero, time_ms, network_id = bytes(32), START_MS + self.height, self.spec.network_id
        header = Header(
            *(network_id, 0, self.height, self.height, zero, time_ms, self.keys[CSDC].public_key, zero, zero, zero),
            *(zero, NEWEST_RULES),
        )
        batches = [core.scan_batch(each, network_id, LIMITS) for each in block]
        assert all(verdict.valid for verdict in core.verify_all(batches))
        outcome = execute_block(self.version, batches, header=header, spec=self.spec)
        self.version = outcome.version
        if outcome.codes != bytes(len(outcome.codes)):
            refusals = {code for code, _ in set(struct.iter_unpack(">HH", outcome.codes)) if code} - self.expected
            assert not refusals, [Reason(code).title for code in refusals]
        if next_due_ms(self.version) is not None:
            self.execute([])

    def run_s(self, blocks: Sequence[Block]) -> float:
        begun = time.process_time()
        for block in blocks:
            self.execute(block)
        return time.process_time() - begun

    @property
    def ticker(self) -> Ticker:
        return ticker_of(Books(self.version), BOOK)

    def trader(self, side: Side, rng: random.Random) -> bytes:
        """Half of the traders buy and half sell, so that no order meets one of its own party."""
        return self.traders[2 * rng.randrange(len(self.traders) // 2) + side]


class SeededFlow:
    """Keeps about so many orders in a book, ten at a price.

    Half of the messages are orders that rest at a random price. Three in ten cancel a random resting order, and the
    others take the best order of a side.
    """

    def __init__(self, ledger: Ledger, resting: int) -> None:
        self.ledger, self.rng, self.prices = ledger, random.Random(resting), max(1, resting // ORDERS_AT_A_PRICE // 2)
        self.salts = 0
        self.open: dict[int, EnterTradingOrder] = {}
        self.numbers: list[int] = []
        self.queues: tuple[list[tuple[int, int]], ...] = ([], [])
        for start in range(0, resting, 20_000):
            orders = [self.passive(at // 20) for at in range(start, min(resting, start + 20_000))]
            pieces = (orders[at : at + 20] for at in range(0, len(orders), 20))
            ledger.execute(ledger.block([ledger.signed(each, [each[0].by]) for each in pieces]))

    def order(self, side: Side, quantity: int, price: int, by: bytes = b"") -> EnterTradingOrder:
        self.salts += 1
        by = by or self.ledger.trader(side, self.rng)
        return EnterTradingOrder(by, self.salts.to_bytes(16, "big"), BOOK, side, quantity, price)

    def passive(self, transaction: int | None = None) -> EnterTradingOrder:
        """The orders of one transaction have the same trader."""
        traders = self.ledger.traders
        at = self.rng.randrange(len(traders)) if transaction is None else transaction % len(traders)
        side, distance = Side(at % 2), self.rng.randint(1, self.prices)
        price = (self.prices + 1 + (distance if side else -distance)) * FEN
        order = self.order(side, 100 * self.rng.randint(1, 9), price, traders[at])
        self.open[self.salts] = order
        self.numbers.append(self.salts)
        heapq.heappush(self.queues[side], (distance, self.salts))
        return order

    def messages(self) -> Iterator[Message]:
        rng, numbers = self.rng, self.numbers
        while True:
            draw, ended = rng.random(), None
            if draw < 0.5 or not self.open:
                yield self.passive()
            elif draw < 0.8:
                while ended is None:
                    at = rng.randrange(len(numbers))
                    numbers[at], numbers[-1] = numbers[-1], numbers[at]
                    ended = self.open.pop(numbers.pop(), None)
                yield CancelTradingOrder(ended.by, ended.id)
            else:
                queue = rng.choice(self.queues)
                while queue and ended is None:
                    ended = self.open.pop(heapq.heappop(queue)[1], None)
                if ended is not None:
                    yield self.order(ended.side.opposite, ended.quantity, ended.price)


def recorded(path: Path, ledger: Ledger) -> Iterator[Message]:
    rng, orders = random.Random(1), {}
    with path.open(newline="") as file:
        for row in csv.DictReader(file):
            if row["action"] == "new":
                side, salt = Side[row["side"].upper()], int(row["row"]).to_bytes(16, "big")
                size = int(row["quantity"]), int(Decimal(row["price"]) * 100) * FEN
                orders[row["order"]] = order = EnterTradingOrder(ledger.trader(side, rng), salt, BOOK, side, *size)
                yield order
            elif row["action"] == "cancel":
                yield CancelTradingOrder(orders[row["order"]].by, orders[row["order"]].id)
            else:
                yield SetBookPhase(SSE, BOOK, BookPhase.CALL if row["action"] == "call" else BookPhase.CONTINUOUS)


def in_blocks(messages: Sequence[Message], size: int) -> list[list[Message]]:
    """A change of phase ends its block."""
    blocks: list[list[Message]] = [[]]
    for message in messages:
        blocks[-1].append(message)
        if len(blocks[-1]) == size or isinstance(message, SetBookPhase):
            blocks.append([])
    return [each for each in blocks if each]


def signed_blocks(ledger: Ledger, blocks: Sequence[Sequence[Message]]) -> list[Block]:
    return [ledger.block([ledger.signed([each], [each.by]) for each in block]) for block in blocks]


def compare(what: str, sides: dict[str, Callable[[], float]], count: int, rounds: int) -> float:
    """Print the time of a message on two sides, and return the median of the first's ratio to the second."""
    gc.collect()
    gc.freeze()  # The collector must not walk the benchmark's own million objects.
    runs = [[run() for run in sides.values()] for _ in range(rounds)]
    ratios = sorted(first / second for first, second in runs)
    times = (
        f"{name} {10**6 * statistics.median(each) / count:.1f} us" for name, *each in zip(sides, *runs, strict=True)
    )
    print(f"{what:<10}{', '.join(times)}: {statistics.median(ratios):.2f} times ({ratios[0]:.2f} to {ratios[-1]:.2f})")
    return statistics.median(ratios)


def against_transfers(options: argparse.Namespace, *, is_batch: bool) -> float:
    idle, rng = Ledger(options.accounts), random.Random(2)
    start = copy(idle)
    if options.orders:
        messages = list(recorded(options.orders, start))
    else:
        messages = list(islice(SeededFlow(start, SMALL_BOOK).messages(), 2 * options.messages))
    if is_batch:
        messages = [each for each in messages if not isinstance(each, SetBookPhase)]
        start.expected = {Reason.TRADING_ORDER_ENDED}  # Auctions fill other orders than continuous trading does.
        start.prepare([SetBookPhase(SSE, BOOK, BookPhase.BATCH)])
    blocks = in_blocks(messages, options.block)
    orders, transfers, ledger = signed_blocks(start, blocks), [], start
    for block in blocks:
        pairs = (rng.sample(idle.traders, 2) for _ in block)
        transfers.append(idle.block([idle.signed([Transfer(*pair, CASH, 1)], pair[:1]) for pair in pairs]))

    def trade() -> float:
        nonlocal ledger
        ledger = copy(start)
        return ledger.run_s(orders)

    sides = {"an order": trade, "a transfer": lambda: copy(idle).run_s(transfers)}
    ratio = compare("batch" if is_batch else "transfers", sides, len(messages), options.rounds)
    assert not any(Books(ledger.version).rows(Uncrossing))
    extra = ledger.height - start.height - len(blocks)
    print(f"{'':<10}{len(messages):,} messages, {ledger.ticker.trades:,} trades, {len(blocks)} + {extra} empty blocks")
    return ratio


def against_small_book(options: argparse.Namespace) -> float:
    """Every run has new messages, so that none finds its rows in the processor's caches."""

    def side(resting: int) -> Callable[[], float]:
        ledger = Ledger(options.accounts)
        messages = SeededFlow(ledger, resting).messages()
        runs = [in_blocks(list(islice(messages, options.messages)), options.block) for _ in range(options.rounds)]
        waiting = iter([signed_blocks(ledger, each) for each in runs])
        return lambda: ledger.run_s(next(waiting))

    sides = {f"among {resting:,}": side(resting) for resting in (options.resting, SMALL_BOOK)}
    return compare("depth", sides, options.messages, options.rounds)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("orders", type=Path, nargs="?", help="a file of trading orders; by default a seeded flow")
    parser.add_argument("--only", choices=("transfers", "batch", "depth"), help="one comparison instead of all")
    parser.add_argument("--resting", type=int, default=1_000_000, help="orders in the large book")
    parser.add_argument("--messages", type=int, default=20_000, help="of one run in the large book")
    parser.add_argument("--block", type=int, default=1_000, help="transactions in a block")
    parser.add_argument("--accounts", type=int, default=1_000, help="traders")
    parser.add_argument("--rounds", type=int, default=7, help="runs of each side")
    options = parser.parse_args()
    if (
        min(options.messages, options.block, options.rounds) < 1
        or options.resting <= SMALL_BOOK
        or options.accounts < 2
    ):
        parser.error(f"counts must be positive, --accounts at least 2, and --resting above {SMALL_BOOK:,}")
    if options.orders and not options.orders.is_file():
        parser.error(f"there is no file {options.orders}")
    print(f"{cpu_model()}; {core.description()}")
    is_missed = False
    if options.only in (None, "transfers"):
        is_missed |= against_transfers(options, is_batch=False) > 3
    if options.only in (None, "batch"):
        against_transfers(options, is_batch=True)
    if options.only in (None, "depth"):
        is_missed |= against_small_book(options) > 2
    return int(is_missed)


if __name__ == "__main__":
    run_script(main)
