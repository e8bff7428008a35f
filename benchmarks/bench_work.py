"""Compares execution time with the work that is charged (docs/operating/capacity.md).

    python benchmarks/bench_work.py [--only-blocks | --only-exchange | --only-approvals]
                                    [--block-work 500000] [--steps 3000]

First a block forgets many expired transactions.

Then come full blocks of ordinary, refused and guarded transactions, each executed once, against half a default view:
transfers, trading orders, instructions, allocations, crossings and channel entries. The last of a group joins the
slowest static work with the slowest surcharges.

Then come the worst blocks of the exchange, all in Python, against their work and that of the matches of a block.

Then each operation runs in the rules in Python. Operations come from the walk of the tests, which meets all of them,
and from cases at the limits of the rules. The fastest of three tries counts. For each kind the case that comes nearest
to its charge is printed.

All times are processor time. The exit code is 1 if a block exceeds half a view, or an operation its charge.
"""

from __future__ import annotations

import argparse
import struct
import sys
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from copy import copy
from dataclasses import dataclass, replace
from functools import partial
from hashlib import sha256
from itertools import count as count_from
from itertools import cycle, product
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parent.parent))

import p2pledger.market.application  # noqa: F401  (no timed block may include an import)
from p2pledger import core
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.capacity import block_limits
from p2pledger.engine.ledger.tables import Holding, ReplayRow, Table, holding_key, replay_key
from p2pledger.lab.bench.interruption import run_script
from p2pledger.market.catalogue import RULES
from p2pledger.market.conditions.holders import MAX_COUNTED
from p2pledger.market.conditions.permissions import MAX_PERMISSIONS
from p2pledger.market.execution.due_budget import DueBudget
from p2pledger.market.execution.transition import execute_block, execute_block_in_python
from p2pledger.market.rule import MATCHES_PER_BLOCK, BlockContext, Refused
from p2pledger.primitives.chain.parameters import Parameters
from p2pledger.primitives.chain.transactions import OPERATIONS, Issue, SignedTransaction, Transfer, read_operation
from p2pledger.primitives.chain.work import (
    COSTS,
    LEGS_IN_BASE_COST,
    MATCH_WORK,
    SCHEDULED_TASK_WORK,
    SIMPLE_DEALINGS,
    simple_flag_tables,
)
from p2pledger.primitives.codec import decode, encode
from p2pledger.primitives.market.channels import MAX_DATA_BYTES, AppendEntry, OpenChannel
from p2pledger.primitives.market.contracts import CorrectValue, PublishValue
from p2pledger.primitives.market.drafts import StampDraft
from p2pledger.primitives.market.instructions import (
    MAX_LEGS,
    AddLegs,
    AuthoriseVenue,
    CorrectInstruction,
    Instruct,
    Leg,
    LockInstruction,
    Origin,
    Settle,
)
from p2pledger.primitives.market.instruments import SetHolderRules, SetVenue
from p2pledger.primitives.market.links import AgreeLink, Cross
from p2pledger.primitives.market.offers import PlaceOffer, TakeOffer
from p2pledger.primitives.market.orders import Order, Power, StopMarket
from p2pledger.primitives.market.parties import (
    AccountKind,
    Allocate,
    Effect,
    RegisterAccount,
    RoleNumber,
    SetPermission,
    Tier,
)
from p2pledger.primitives.market.trading import BookPhase, EnterTradingOrder, SetBookPhase, Side, TimeInForce
from p2pledger.primitives.names import asset_text, register_code
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import Operation, operation_name
from tests.market.authority import by_authority
from tests.market.features.approvals.requests import requesting
from tests.market.features.exchange.venue import BOOK, FEN, SSE, TERMS, ask, bid, cancel, listed, name_of
from tests.market.guarded_world import ALICE, BOB, CAROL, FROZEN, PERMISSIONED, RULED, batch, guarded_world, next_header
from tests.market.market_world import BOND, CASH, DAY_MS, LIMITS, OTHER_CASH, World, account
from tests.market.trades.routes import WAYS
from tests.market.trades.routes import prepare as prepare_sale
from tests.market.trading import calendar
from tests.market.trading import instruct as instructed
from tests.market.walk.room import SeededDice
from tests.market.walk.stage import Stage, crowd, founded, opened
from tests.market.walk.tally import Tally
from tests.market.walk.walker import Walker

SALT_MARK = b"a salt of ops."
"""Begins the salts of a template's operations. Each copy replaces it."""
_SALTS = count_from(1)
_TABLE_BYTES = 256 * 8
"""The first table of ``COSTS`` has the charges for the rules in Python."""
MAKERS = ("csdc", "ccdc", "pboc", "icbc")
TRADERS = ("alice", "bob", "carol", "broker", "sse")


@dataclass(frozen=True)
class Case:
    what: str
    took_us: int
    charged: int
    size_bytes: int = 0


def fastest_us(run: Callable[[], object]) -> int:
    def once() -> int:
        begun = time.thread_time_ns()
        run()
        return (time.thread_time_ns() - begun) // 1_000

    return min(once() for _ in range(3))


def executed(
    version: core.Version, block: BlockContext, data: bytes, signed: SignedTransaction | None = None
) -> core.Version:
    """The state after one encoded operation, read, judged and hashed as in a block."""
    operation = read_operation(decode(data, limit_bytes=len(data), what="operation"))
    rule = RULES[type(operation)]
    with version.branch() as branch, suppress(Refused):
        books = Books(branch)
        books.signed = signed
        for signer in rule.must_sign(books, operation):
            books.account(signer)
        DueBudget(1).take(books, operation, 0, block.rules_version)
        rule.execute(books, operation, block)
        books.post(branch)
        version = branch.commit()
        version.root()
    return version


def timed(stage: Stage | World, operations: Sequence[Operation], *, must_succeed: bool = False) -> list[Case]:
    """Operations one after the other, on a copy of the stage's state."""
    block = BlockContext(stage.height + 1, stage.now_ms + 1, stage.spec, stage.rules_version)
    version, cases = stage.version, []
    for operation in operations:
        name, data = operation_name(type(operation)), encode(operation.values())
        fixed, by_byte = struct.unpack_from(">II", COSTS, 8 * operation.code)
        large = DueBudget(1).take(Books(version), operation, 0, block.rules_version)
        charged = fixed + by_byte * len(data) + SCHEDULED_TASK_WORK * large
        run = partial(executed, version, block, data)
        cases.append(Case(name, fastest_us(run), charged, len(data)))
        before, version = version, run()
        assert version is not before or not must_succeed, f"{name} was refused"
    return cases


def walked(steps: int) -> list[Case]:
    cases = []
    for seed, engine in enumerate(("simplex", *["pos"] * 5)):
        walker = Walker.on(engine, SeededDice.of(seed), Tally())
        walker.stage.checked = False
        for _ in range(steps // 6):
            operations = walker.draw()
            cases += timed(walker.stage, operations)
            walker.send([walker.room.transaction(operations)], walker.room.moment_of_next_block())
    return cases


def instruction(stage: Stage, count: int, number: int = 0) -> Instruct:
    """Alice pays many accounts today; at most 512 of the legs come with it."""
    takers, today = crowd(), stage.now_ms // DAY_MS
    legs = tuple(Leg(ALICE, opened(takers[at % len(takers)]), CASH, 1) for at in range(min(count, 512)))
    return Instruct(ALICE, number.to_bytes(16, "big"), Origin.PARTY, b"", "", today, today, "", 0, count, legs)


def at_the_limits() -> list[Case]:
    stage = founded("pos").again()
    stories: list[list[Operation]] = []
    for count in (LEGS_IN_BASE_COST, MAX_LEGS):
        made = instruction(stage, count)
        more = [AddLegs(made.id, ALICE, first, made.legs) for first in range(512, count, 512)]
        stories += [[made, *more, last(made.id, ALICE)] for last in (Settle, LockInstruction)]
    sale = replace(instruction(stage, LEGS_IN_BASE_COST), counterparty=BOB, own_reference="A")
    sale = replace(sale, legs=tuple(Leg(each.taker, BOB, CASH, 1) for each in sale.legs))
    corrected = CorrectInstruction(sale.id, ALICE, "", sale.trade_day, sale.settle_day, "", sale.legs)
    purchase = replace(sale, by=BOB, counterparty=ALICE)
    stories.append([purchase, replace(sale, settle_day=sale.settle_day + 1), corrected])
    stories.append([calendar("LONG", holidays=tuple(range(30_000, 34_096)))])
    freeze = Order(account("regulator"), account("court"), bytes(16), Power.FREEZE, account("giant"))
    stories.append([*(Transfer(ALICE, opened(name), CASH, 1) for name in crowd()), freeze])
    cases = [case for story in stories for case in timed(stage, story, must_succeed=True)]
    with stage.version.branch() as branch:
        for number in range(MAX_COUNTED - 10):
            branch.put(Table.HOLDINGS, holding_key(BOND, sha256(b"%d" % number).digest()), Holding(1).encode())
        stage.version = branch.commit()
    return cases + timed(stage, [SetHolderRules(account("csdc"), BOND, most_holders=10**6)], must_succeed=True)


def approval_steps() -> list[Case]:
    """The largest steps, each after as many equal ones as it can be compared with: their drafts have settled."""
    stage, cases = founded("pos").again(), []
    calendars = [calendar(name, holidays=tuple(range(30_000, 33_500))) for name in ("A", "B", "C")]
    for business in calendars, [Transfer(ALICE, BOB, CASH, 1)] * 31:
        for number in range(16):
            salt = next(_SALTS).to_bytes(16, "big")
            draft = [*business, StampDraft(salt, stage.now_ms)]
            request = requesting(ALICE, [draft], stage.now_ms + DAY_MS, salt)
            signed = SignedTransaction.decode(stage.signed(request, ("alice",), ALICE))
            block = BlockContext(stage.height + 1, stage.now_ms + 1, stage.spec, stage.rules_version)
            stage.version = executed(stage.version, block, encode(request[0].values()), signed)
            if number in (0, 15):
                [case] = timed(stage, request[1:], must_succeed=True)
                cases.append(replace(case, what=f"{case.what} after {number} equal ones"))
            stage.version = executed(stage.version, block, encode(request[1].values()))
            signed = SignedTransaction.decode(stage.signed(draft, ("alice",), ALICE))
            stage.version = executed(stage.version, block, encode(draft[-1].values()), signed)
    return cases


def checks_of_trades() -> list[Case]:
    """Each route under the most permissions, and a bare price among more kinds of ISIN than a search reads."""
    market, cases = listed(), []
    market.checked = market.witnessed = False
    used = {each.code for way in WAYS for each in prepare_sale(copy(market), way)}
    codes = tuple(sorted({*used, Instruct.code, PlaceOffer.code}))
    for number in range(MAX_PERMISSIONS):
        market.do(
            SetPermission(account("operator"), f"rule {number}", Effect.DENY, RoleNumber.BANK, b"", codes), "operator"
        )
    for way in WAYS:
        operations = prepare_sale(world := copy(market), way)
        cases += timed(world, operations, must_succeed=True)
    with market.version.branch() as branch:
        for letters in product(b"ABCDEFG", repeat=3):
            branch.put(Table.ASSETS, bytes(letters) + BOND[3:], market.books.read(Table.ASSETS, BOND))
        market.version = branch.commit()
    price = ALICE, asset_text(BOND), market.now_ms // DAY_MS
    return cases + timed(market, [PublishValue(*price, "1"), CorrectValue(*price, "2", "typo")], must_succeed=True)


def full_block(world: World, template: bytes, *, is_copied: bool = False) -> list[core.Columns]:
    """As many transactions like this one as a block holds, from four makers. Execution reads no signature."""
    limits, network_id = block_limits(world.version), world.spec.network_id
    work = sum(core.scan_transactions([template], network_id, LIMITS)[0].work(COSTS))
    count = min(limits.work // work, limits.size_bytes // len(template))
    salt = world.salt.to_bytes(16, "big")
    signed = [template.replace(salt, (2**99 + (0 if is_copied else at)).to_bytes(16, "big")) for at in range(count)]
    signed = [each.replace(SALT_MARK, next(_SALTS).to_bytes(len(SALT_MARK), "big")) for each in signed]
    return batches_of(world, signed)


def batches_of(world: World, signed: Sequence[bytes]) -> list[core.Columns]:
    size, network_id = max(1, min(len(signed) // 4, 250_000 // len(signed[0]))), world.spec.network_id
    pieces = zip(range(0, len(signed), size), cycle(MAKERS))
    return [core.scan_batch(batch(world, maker, signed[at : at + size]), network_id, LIMITS) for at, maker in pieces]


def with_permissions(world: World) -> World:
    """The most permissions that a ledger may have. All cover every bulk operation, and all must be weighed."""
    codes, operator = (1, 2, 34, 50, 52, 56, 57, 58, 74, 141, 165), account("operator")
    for number in range(MAX_PERMISSIONS - 1):
        world.do(SetPermission(operator, f"rule {number}", Effect.DENY, RoleNumber.AUDITOR, b"", codes), "operator")
    return world


def worst_transfers(world: World) -> Iterator[tuple[str, list[core.Columns]]]:
    def trade(asset: bytes, buyer: bytes = BOB, price: int = 1) -> list[Operation]:
        return [Transfer(buyer, ALICE, CASH, price), Transfer(ALICE, buyer, asset, 1)]

    def instruct(asset: bytes) -> Instruct:
        legs, day = (Leg(ALICE, BOB, asset, 1), Leg(BOB, ALICE, CASH, 1)), world.now_ms // DAY_MS
        return Instruct(ALICE, (world.salt + 1).to_bytes(16, "big"), Origin.PARTY, b"", "", day, day, "", 0, 2, legs)

    def offer(by: bytes, lots: int) -> PlaceOffer:
        return PlaceOffer(by, bytes(16), BOND, 1, CASH, 1, lots, world.now_ms + DAY_MS, b"")

    world.do(offer(ALICE, 1_000), "alice")
    cases: dict[str, Callable[[], Sequence[Operation]]] = {
        "trades": lambda: trade(BOND),
        "trades within holder rules": lambda: trade(RULED),
        "64 transfers within holder rules": lambda: [Transfer(ALICE, BOB, RULED, 1)] * 64,
        "missing funds": lambda: trade(BOND, price=10**9),
        "missing funds, holder rules": lambda: trade(RULED, price=10**9),
        "refused by holder rules": lambda: trade(RULED, CAROL),
        "refused by a permission": lambda: [Transfer(CAROL, BOB, PERMISSIONED, 1)],
        "from a frozen account": lambda: [Transfer(FROZEN, BOB, BOND, 1)],
        "to a frozen account": lambda: [Transfer(BOB, FROZEN, RULED, 1)],
        "64 transfers, the last refused": lambda: [*[Transfer(ALICE, BOB, RULED, 1)] * 62, *trade(RULED, CAROL)],
        "65 transfers, the last refused": lambda: [*[Transfer(ALICE, BOB, RULED, 1)] * 63, *trade(RULED, CAROL)],
        "instructions": lambda: [instruct(BOND)],
        "refused instructions": lambda: [instruct(OTHER_CASH)],
        "refused offers": lambda: [offer(BOB, 10**9)],
        "refused takers": lambda: [TakeOffer(offer(ALICE, 1_000).id, FROZEN, 1)],
    }
    signers = ("alice", "bob", "carol", "dave")
    for what, operations in cases.items():
        made = operations()
        names = [name for name in signers if account(name) in encode([each.values() for each in made])]
        yield what, full_block(world, world.signed(made, *names))
    for asset, suffix in ((BOND, ""), (RULED, ", holder rules")):
        yield f"wrong signers{suffix}", full_block(world, world.signed(trade(asset), "alice"))
        yield f"duplicates{suffix}", full_block(world, world.signed(trade(asset), "alice", "bob"), is_copied=True)
        world.height -= 1_000
        expired = world.signed(trade(asset), "alice", "bob")
        world.height += 1_000
        yield f"expired{suffix}", full_block(world, expired)


def template_of(world: World, operations: Sequence[Operation]) -> bytes:
    """A transaction whose copies in ``full_block`` make new orders, instructions and crossings."""
    salted = [
        replace(each, salt=SALT_MARK + at.to_bytes(2, "big")) if hasattr(each, "salt") else each
        for at, each in enumerate(operations)
    ]
    named = encode([each.values() for each in operations])
    return world.signed(salted, *(name for name in TRADERS if account(name) in named))


def fill_with(world: World, operations: Sequence[Operation]) -> None:
    """Execute a full block of these, to make the state for a later one."""
    batches = full_block(world, template_of(world, operations))
    outcome = execute_block(world.version, batches, header=next_header(world), spec=world.spec)
    world.version, world.height = outcome.version, world.height + 1


def worst_dealings(world: World) -> Iterator[tuple[str, list[core.Columns]]]:
    """The book's security has holder rules. One unit of Bob's money is frozen, and one of Alice's other bonds."""
    csdc, broker, day, ccdc = account("csdc"), account("broker"), world.now_ms // DAY_MS, register_code("CCDC")
    world.do([SetVenue(csdc, RULED, SSE, True), replace(TERMS, security=RULED)], "sse", "csdc")
    world.do([SetHolderRules(csdc, RULED, most_holders=9), AgreeLink(b"CSDC", ccdc, BOND[:12], 10**9)], "csdc", "ccdc")
    world.do(
        [RegisterAccount(broker, broker, csdc, Tier.BROKER, AccountKind.OMNIBUS), Issue(RULED, broker, 10**6)],
        "broker",
        "csdc",
        "issuer",
    )
    world.do([AuthoriseVenue(each, SSE, True) for each in (ALICE, CAROL)], "alice", "carol")
    for holder, asset in (BOB, CASH), (ALICE, PERMISSIONED):
        world.do(
            by_authority(power=Power.PARTIAL_FREEZE, account=holder, asset=asset, quantity=1),
            "regulator",
            "court",
        )

    def buy(by: bytes, quantity: int, price: int = FEN) -> Operation:
        return EnterTradingOrder(by, bytes(16), BOOK, Side.BUY, quantity, price, TimeInForce.IOC)

    def sale(by: str, legs: int = 2, cash: int = 10**12, **terms: int | str) -> Operation:
        moves = [Leg(CAROL, ALICE, CASH, cash), *[Leg(ALICE, CAROL, RULED, 1)] * (legs - 1)]
        other = {"alice": "carol", "carol": "alice"}.get(by, "")
        origin = Origin.PARTY if other else Origin.VENUE
        return instructed(by, moves, other, origin=origin, trade_day=day, settle_day=day + 1, **terms)

    resting = ask("alice", 1, 1, expires_ms=world.now_ms + DAY_MS)
    for _ in range(4):
        fill_with(world, [resting] * 64)
    # Each instruction of Alice that waits is too far below Carol's to match, and takes a bisection to find.
    for _ in range(8):
        far = [sale("alice", 3, 10**12 - 2**30 - 2**20 * next(_SALTS) % 2**29, tolerance=2**30) for _ in range(32)]
        world.do(far, "alice")
    off_tick = buy(CAROL, 1, FEN + 1)
    cases: dict[str, Sequence[Operation]] = {
        "orders that rest": [resting],
        "orders with two fills": [buy(CAROL, 2)],
        "16 orders with two fills": [buy(CAROL, 2)] * 16,
        "orders that use all matches": [buy(CAROL, 10)],
        "late cancellations": [cancel(resting)],
        "orders off the tick": [off_tick],
        "orders with frozen money": [buy(BOB, 2)],
        "16 orders with frozen money": [buy(BOB, 2)] * 16,
        "16 orders, the last refused": [*[buy(CAROL, 2)] * 15, off_tick],
        "128 fills, then a refusal": [buy(CAROL, 128), off_tick],
        "130 fills beside a transfer": [buy(CAROL, 130), Transfer(CAROL, ALICE, CASH, 1)],
        "two fills beside a transfer": [buy(CAROL, 2), Transfer(CAROL, ALICE, CASH, 1)],
        "trades of a venue": [sale("sse")],
        "trades of 16 legs": [sale("sse", 16)],
        "trades of 17 legs": [sale("sse", 17)],
        "trades of 512 legs": [sale("sse", 512)],
        "instructions that match": [sale("alice", reference="a"), sale("carol", reference="a")],
        "instructions with many neighbours": [sale("carol", 4, 1, reference="b")],
        "instructions with long searches": [sale("carol", 3, tolerance=2**31)] * 16,
        "64 allocations": [Allocate(broker, b"", BOB, RULED, 1)] * 64,
        "64 crossings": [Cross(BOB, BOND, ccdc, 1, bytes(16))] * 64,
    }
    for what, operations in cases.items():
        yield what, full_block(world, template_of(world, operations))
    page = (Leg(ALICE, CAROL, BOND, 300),) * 512
    for _ in range(32):
        large = instructed("alice", page, "broker", trade_day=day, settle_day=day + 1, leg_count=MAX_LEGS)
        for each in large, *(AddLegs(large.id, ALICE, first, page) for first in range(512, MAX_LEGS, 512)):
            world.do(each, "alice")
    small = instructed("broker", page[:1], "alice", trade_day=day, settle_day=day + 1)
    yield "instructions with large neighbours", full_block(world, template_of(world, [small]))
    for legs, together in (4, 1), (16, 1), (16, 16):
        trades = [
            replace(sale("sse", legs, 1), salt=next(_SALTS).to_bytes(16, "big"), settle_day=day)
            for _ in range(5_000 if legs == 4 else 256)
        ]
        yield (
            f"settlements of {legs} legs" + f", {together} at once" * (together > 1),
            settlements(world, trades, together),
        )


def settlements(world: World, trades: Sequence[Instruct], together: int) -> list[core.Columns]:
    """Enter a venue's trades, and return the block that settles them."""
    entries = [world.signed(trades[at : at + 16], "sse") for at in range(0, len(trades), 16)]
    for at in range(0, len(entries), 32):
        assert all(receipt.succeeded for receipt in world.block(*entries[at : at + 32]))
    settles = [Settle(each.id, SSE) for each in trades]
    signed = [world.signed(settles[at : at + together], "sse") for at in range(0, len(settles), together)]
    return batches_of(world, signed[: block_limits(world.version).work // (2 + together * SIMPLE_DEALINGS["settle"])])


def worst_entries(world: World) -> Iterator[tuple[str, list[core.Columns]]]:
    world.do(OpenChannel(ALICE, "store", (BOB,)), "alice")
    entry, payment = AppendEntry(BOB, ALICE, "store", b"", b"\xf2" + SALT_MARK), Transfer(BOB, ALICE, RULED, 1)
    largest = replace(entry, data=bytes(MAX_DATA_BYTES))
    cases: dict[str, Sequence[Operation]] = {
        "empty entries": [entry],
        "largest entries": [largest],
        "paid entries": [entry, payment],
        "refused entries": [replace(entry, channel="other")],
        "entries whose 63rd payment fails": [largest, *[payment] * 62, replace(payment, amount=0)],
    }
    for what, operations in cases.items():
        yield what, full_block(world, template_of(world, operations))


def worst_in_stop(world: World) -> Iterator[tuple[str, list[core.Columns]]]:
    stop = StopMarket(account("regulator"), account("court"), bytes([1]) * 16, world.now_ms + DAY_MS, bytes(32))
    world.do(stop, "regulator", "court")
    yield "transfers in a market-wide stop", full_block(world, template_of(world, [Transfer(ALICE, BOB, BOND, 1)]))


def timed_full_block(world: World, what: str, batches: Sequence[core.Columns]) -> tuple[int, int]:
    """Print a block's line. Return its milliseconds, and the number of transactions that ran in Python."""
    begun = time.thread_time_ns()
    outcome = execute_block(world.version, batches, header=next_header(world), spec=world.spec)
    took_ms = (time.thread_time_ns() - begun) // 1_000_000
    reasons = Counter(Reason(code).title for code, _ in struct.iter_unpack(">HH", outcome.codes))
    deferred = reasons.pop("block_full", 0)
    print(f"{what:<36}{len(outcome):>7,}{len(outcome.told):>8,}{deferred:>10,}{took_ms:>6}  {', '.join(reasons)}")
    return took_ms, len(outcome.told)


def slowest_together(world: World, blocks: Sequence[tuple[int, int, list[core.Columns]]]) -> list[core.Columns]:
    """Join three of these (milliseconds, transactions in Python, batches), beyond what a block's limits allow.

    They are the slowest block without surcharges, the slowest flood of small surcharges, and twice, from makers with
    unused shares, the slowest transaction that exceeds the budget.
    """
    marks, by_time = simple_flag_tables(world.rules_version), sorted(blocks, key=lambda block: -block[0])
    surcharged = [(count, batches) for _, count, batches in by_time if count and batches[0].work(marks)[0]]
    paid = next(batches for _, count, batches in by_time if not count or not batches[0].work(marks)[0])
    flood = next(batches for count, batches in surcharged if count > 8)
    large = next(batches for count, batches in surcharged if count <= 8)
    pieces = [(maker, each, min(each.count, 256)) for maker, each in zip(MAKERS, flood, strict=False)]
    made = [batch(world, maker, [each.transaction(at) for at in range(count)]) for maker, each, count in pieces]
    made += [batch(world, maker, [each.transaction(0)]) for maker, each in zip(("cmbc", "sse"), large, strict=False)]
    return [*paid, *(core.scan_batch(each, world.spec.network_id, LIMITS) for each in made)]


def full_blocks(block_work: int) -> bool:
    """Print the time of each full block. Return whether all stay within half a view."""
    half_ms, slowest_ms = Parameters().view_timeout_ms // 2, 0
    for title, prepare in (("one permission", lambda world: world), ("256 permissions", with_permissions)):
        founded_world = prepare(guarded_world(block_work=block_work))
        print(f"{'full blocks, ' + title:<36}{'count':>7}{'Python':>8}{'deferred':>10}{'ms':>6}  other receipts")
        for blocks_of in worst_transfers, worst_dealings, worst_entries, worst_in_stop:
            world = copy(founded_world)
            blocks = [(*timed_full_block(world, what, batches), batches) for what, batches in blocks_of(world)]
            slowest_ms = max(slowest_ms, *(took_ms for took_ms, _, _ in blocks))
            if len(blocks) > 1:
                together = slowest_together(world, blocks)
                slowest_ms = max(slowest_ms, timed_full_block(world, "the slowest of these together", together)[0])
        print()
    print(f"the slowest took {slowest_ms} ms; half a view is {half_ms} ms\n")
    return slowest_ms <= half_ms


def due_settlements() -> Case:
    stage = founded("pos").again()
    spec, header = stage.spec, stage.header(stage.now_ms + 1)
    signed = [stage.signed([instruction(stage, 2, number)], ("alice",), ALICE) for number in range(200)]
    batches = [core.scan_transactions(signed, spec.network_id, LIMITS)[0]]
    entered = execute_block(stage.version, batches, header=header, spec=spec).version
    later = replace(header, height=header.height + 1, view=header.view + 1, time_ms=header.time_ms + DAY_MS)
    due = partial(execute_block_in_python, entered, [], header=later, spec=spec)
    return Case("a block of due settlements in Python", fastest_us(due), due().due.cost * SCHEDULED_TASK_WORK)


def exchange_blocks() -> Iterator[Case]:
    """Every fill is between two holders that are counted. No transaction counts as simple."""
    world = listed()
    world.checked = world.witnessed = False
    world.do([Issue(BOND, ALICE, 10**6), SetHolderRules(account("csdc"), BOND, most_holders=9)], "issuer", "csdc")
    asks = [ask("alice", 1, 1 + at // 256, expires_ms=world.now_ms + DAY_MS) for at in range(256 * 11)]
    world.block(*(world.signed(asks[at : at + 256], "alice") for at in range(0, len(asks), 256)))
    world.do(Issue(CASH, CAROL, 10**6), "icbc")
    takers = [[bid("carol", size, 20) for _ in range(256)] for size in (2, 2 + MATCHES_PER_BLOCK // 256)]

    def timed_block(what: str, transactions: Sequence[Sequence[Operation]], matches: int = 0) -> Case:
        signed = [world.signed(each, name_of(each[0].by)) for each in transactions]
        batches = [core.scan_transactions(signed, world.spec.network_id, LIMITS)[0]]
        run = partial(execute_block_in_python, world.version, batches, header=next_header(world), spec=world.spec)
        outcome = run()
        assert not any(outcome.codes), what
        charged = (
            sum(batches[0].work(COSTS[:_TABLE_BYTES])) + outcome.due.cost * SCHEDULED_TASK_WORK + matches * MATCH_WORK
        )
        return Case(what, fastest_us(run), charged, sum(map(len, signed)))

    yield timed_block("256 orders with two fills each", [[each] for each in takers[0]])
    yield timed_block("the same in one transaction", takers[:1])
    yield timed_block("256 orders that use all matches", [[each] for each in takers[1]], MATCHES_PER_BLOCK)
    yield timed_block("the same in one transaction", takers[1:], MATCHES_PER_BLOCK)
    yield timed_block("256 cancellations in one transaction", [[cancel(each) for each in asks[:256]]])
    world.do(SetBookPhase(SSE, BOOK, BookPhase.BATCH), "sse")
    replacing = [ask("alice", 1, 30, replaces=each.id, time_in_force=TimeInForce.GTC) for each in asks[:256]]
    yield timed_block("256 replacements in the phase batch", [replacing])
    world.do(bid("carol", len(asks), 20), "carol")
    yield timed_block("a block that prices an auction", [])
    for _ in range(3):
        world.block()
    yield timed_block("a block that fills an auction", [])


def report(cases: Sequence[Case]) -> bool:
    """Print the cases. Return whether all stay within their charges."""
    print(f"{'':<42}{'bytes':>10}{'took, us':>10}{'charged':>10}")
    for case in cases:
        mark = "  above its charge" if case.took_us > case.charged else ""
        print(f"{case.what:<42}{case.size_bytes:>10,}{case.took_us:>10,}{case.charged:>10,}{mark}")
    return all(case.took_us <= case.charged for case in cases)


def forgetting(count: int) -> str:
    """Time the block at whose height all of so many remembered transactions expire, and the release of its parent."""
    world, row = guarded_world(block_work=500_000), ReplayRow(1, 0, 0).encode()
    with world.version.branch() as branch:
        for number in range(count):
            branch.put(Table.REPLAY, replay_key(world.height, sha256(b"%d" % number).digest()), row)
        world.version = branch.commit()
    del branch
    world.version.root()
    begun = time.thread_time_ns()
    child = execute_block(world.version, [], header=next_header(world), spec=world.spec).version
    executed_ns = time.thread_time_ns()
    world.version = child
    block_ms, release_ms = (executed_ns - begun) // 10**6, (time.thread_time_ns() - executed_ns) // 10**6
    return f"{count:,} transactions expire at once: {block_ms} ms in the block, {release_ms} ms to free them\n"


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--steps", type=int, default=3_000, help="transactions of the walk")
    parser.add_argument("--block-work", type=int, default=500_000, help="the voted limit of the full blocks")
    parser.add_argument("--only-blocks", action="store_true", help="leave out the single operations")
    parser.add_argument("--only-exchange", action="store_true", help="time only the blocks of the exchange")
    parser.add_argument("--only-approvals", action="store_true", help="time only the steps of approval requests")
    parser.add_argument("--expiring", type=int, default=1_000_000, help="transactions that expire at one height")
    options = parser.parse_args()
    if options.only_exchange:
        return int(not report(list(exchange_blocks())))
    if options.only_approvals:
        return int(not report(approval_steps()))
    print(forgetting(options.expiring))
    are_fast = full_blocks(options.block_work)
    if options.only_blocks:
        return int(not are_fast)
    blocks, cases = (
        [*approval_steps(), *exchange_blocks(), due_settlements()],
        at_the_limits() + checks_of_trades() + walked(options.steps),
    )
    nearest = {case.what: case for case in sorted(cases, key=lambda case: case.took_us / case.charged)}
    are_covered = report([*(nearest[name] for name in sorted(nearest)), *blocks])
    if unmet := sorted(set(map(operation_name, OPERATIONS.values())) - set(nearest)):
        print(f"not met in so few steps: {', '.join(unmet)}")
    return int(not (are_fast and are_covered))


if __name__ == "__main__":
    run_script(main)
