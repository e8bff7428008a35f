"""The processor time and the bytes of one item of each kind of business, in the ledger and in the index.

    python benchmarks/bench_business.py [--count 2000] [--block 500] [--rounds 1] [--no-index] [--json FILE] [KIND ...]

No node runs, so a busy machine hardly matters. Transactions have real signatures. An item's whole life counts,
including the blocks that settle it on the next day. Each figure is the lowest of the rounds.

    ledger    scanning, signatures, execution, and freeing the previous state; "x plain" divides it by a plain trade's
    index     scanning, execution, making the history, and storing it
    work      the charge for the item's operations, in microseconds, without surcharges
    python    the share of transactions that left the bulk path

To compare with a release, run its own copy of this script, with its checkout in PYTHONPATH.
"""

from __future__ import annotations

import argparse
import cProfile
import gc
import json
import pstats
import signal
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, replace
from functools import partial
from hashlib import sha256
from itertools import count
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory
from time import process_time
from typing import Any

import p2pledger.market.application  # noqa: F401  (no timed block may include an import)
from p2pledger import core
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.lab.load.trades import isin_of
from p2pledger.market.execution.genesis_state import genesis_state
from p2pledger.market.execution.transition import execute_block
from p2pledger.market.features.obligations.rows import DebtCause, owe
from p2pledger.market.history.by_account import first_history, history_of
from p2pledger.market.holdings.due import next_due_ms
from p2pledger.market.index.store import Index
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.blocks import Block, Header, sign_batch
from p2pledger.primitives.chain.genesis import Genesis, Member, Register
from p2pledger.primitives.chain.parameters import Parameters
from p2pledger.primitives.chain.transactions import Define, Issue, Open, Operation, SetPolicy, Transaction, Transfer
from p2pledger.primitives.chain.validators import Validator
from p2pledger.primitives.chain.versions import NEWEST_RULES
from p2pledger.primitives.chain.work import COSTS
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.market.calendars import Lateness, SetCalendar
from p2pledger.primitives.market.contracts import Eligible, PublishValue
from p2pledger.primitives.market.credit import LimitKind, SetLimit
from p2pledger.primitives.market.instructions import AuthoriseVenue, Instruct, Leg, Origin, SetHold
from p2pledger.primitives.market.instruments import SetHolderRules, SetVenue
from p2pledger.primitives.market.links import AgreeLink, Cross
from p2pledger.primitives.market.netting import NettingMode, SetNetting
from p2pledger.primitives.market.orders import Order, Power
from p2pledger.primitives.market.parties import (
    AccountKind,
    Allocate,
    RegisterAccount,
    RegisterParty,
    RoleNumber,
    Tier,
    TrustIssuer,
)
from p2pledger.primitives.market.repos import AgreeRepoTerms, OpenRepo, RepoKind
from p2pledger.primitives.market.trading import BookPhase, EnterTradingOrder, SetBook, SetBookPhase, Side, book_id
from p2pledger.primitives.names import (
    AssetKind,
    asset_id,
    asset_text,
    genesis_account_id,
    opened_account_id,
    register_code,
)
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.responses.history import History
from p2pledger.primitives.text.dates import NO_OFFSET
from p2pledger.primitives.text.rates import read_rate

HOUR_MS, DAY_MS, DAY = 3_600_000, 86_400_000, 20_514
"""The day is a Monday."""
STEPS_PER_REQUEST = 100
LIMITS = core.Limits(100_000, 256, 16, 65_536, 100_000)
ROLES = {
    "csdc": ("depository", "operator", "issuer"),
    "ccdc": ("depository",),
    "icbc": ("bank",),
    "venue": ("venue",),
    "regulator": ("regulator",),
    "court": ("regulator",),
} | {f"broker-{number}": ("broker",) for number in range(32)}
KEYS = {genesis_account_id(name): Keypair.from_seed(sha256(name.encode()).digest()) for name in ROLES}
CSDC, CCDC, ICBC, VENUE, REGULATOR, COURT, *BROKERS = KEYS
CASH = asset_id("CNY@ICBC")
*SHARES, UNTRADED = (asset_id(isin_of(f"CNE{number:08d}") + "@CSDC") for number in range(11))


class Market:
    """A ledger without a node, in which 32 brokers hold cash and ten shares. ``spent`` adds up the measurements."""

    def __init__(self) -> None:
        genesis = Genesis(
            name="business",
            time_ms=DAY * DAY_MS,
            validators=(Validator(KEYS[CSDC].public_key, 1, "csdc"),),
            members=tuple(
                Member(name, Policy.of(KEYS[genesis_account_id(name)].public_key), ROLES[name]) for name in ROLES
            ),
            registers=tuple(Register(name.upper(), name, name) for name in ("ccdc", "csdc", "icbc")),
            parameters=Parameters(),
            exact_parameters=True,
        ).check()
        self.spec, self.state, self.last = Chainspec.of(genesis), genesis_state(genesis), genesis.block
        self.now_ms, self.random, self._salts = genesis.time_ms + 9 * HOUR_MS, Random(1), count(1)
        self.customers: list[tuple[bytes, bytes, bytes]] = []
        """A party, its broker, and the share that it holds there."""
        self.sub_accounts: dict[bytes, list[bytes]] = {broker: [] for broker in BROKERS}
        self.spent: Counter[str] = Counter()
        self.histories: list[History] | None = None
        shares = [Define(each, AssetKind.SECURITY, 0, CSDC, asset_text(each)) for each in (*SHARES, UNTRADED)]
        self.do([Define(CASH, AssetKind.MONEY, 2, ICBC, "Renminbi"), *shares], CSDC, ICBC)
        self.do([SetVenue(CSDC, each, VENUE, True) for each in SHARES], CSDC)
        self.do([SetCalendar(CSDC, "X", NO_OFFSET, (), (), 480, 1_080, 960, Lateness.REFUSE)], CSDC)
        for broker in BROKERS:
            units = [Issue(CASH, broker, 10**14), *(Issue(each, broker, 10**9) for each in SHARES)]
            self.do([AuthoriseVenue(broker, VENUE, True), *units], broker, CSDC, ICBC)

    def salt(self) -> bytes:
        return next(self._salts).to_bytes(16, "big")

    def sign(self, operations: Iterable[Operation], *signers: bytes, **fields: Any) -> bytes:
        body = Transaction(self.spec.network_id, self.last.height + 9_000, self.salt(), signers[0], tuple(operations))
        return replace(body, **fields).sign([KEYS[signer] for signer in signers])

    def do(self, operations: Iterable[Operation], *signers: bytes) -> None:
        if any(codes := self.execute([self.sign(operations, *signers)])):
            raise RuntimeError(f"the preparation was refused with the receipt {codes.hex()}")

    def draw(self) -> tuple[bytes, bytes, bytes, int]:
        """Return a seller, a buyer, a share and a quantity."""
        seller, buyer = self.random.sample(BROKERS, 2)
        return seller, buyer, self.random.choice(SHARES), 100 * self.random.randint(1, 9)

    @contextmanager
    def timed(self, name: str) -> Iterator[None]:
        begun_s = process_time()
        yield
        self.spent[name] += process_time() - begun_s

    def execute(self, transactions: Sequence[bytes] = ()) -> bytes:
        """Execute one block and return its receipt codes."""
        network, maker, zero, batches = self.spec.network_id, KEYS[CSDC], bytes(32), []
        height, self.now_ms = self.last.height + 1, self.now_ms + 20
        if transactions:
            batch = sign_batch(core.encode_batch(network, maker.public_key, 0, height, transactions), maker)
            with self.timed("scan"):
                batches.append(core.scan_batch(batch, network, LIMITS))
            with self.timed("verify"):
                if not core.verify_columns(batches[0]).valid:
                    raise RuntimeError("a signature is wrong")
            self.spent["work"] += sum(batches[0].work(COSTS))
        header = Header(
            network, 0, height, height, zero, self.now_ms, maker.public_key, zero, zero, zero, zero, NEWEST_RULES
        )
        self.last = Block(header, ())
        with self.timed("execute"):
            outcome = execute_block(self.state, batches, header=self.last.header, spec=self.spec)
        if self.histories is not None:
            with self.timed("history"):
                self.histories.append(history_of(self.last, self.state, outcome, batches))
        with self.timed("execute"):
            self.state.release()
        self.state = outcome.version
        self.spent.update(sent=len(outcome), in_python=len(outcome.told))
        return outcome.codes

    def next_task(self, until_ms: int) -> bool:
        """Execute a block of scheduled tasks, if any are due by then."""
        if (due_ms := next_due_ms(self.state)) is None or due_ms > until_ms:
            return False
        self.now_ms = max(self.now_ms, due_ms)
        self.execute()
        return True


# --- the transactions of one item -------------------------------------------------------------------------------------


def trade(market: Market, price: int = 1_000) -> list[bytes]:
    seller, buyer, share, quantity = market.draw()
    legs = Transfer(seller, buyer, share, quantity), Transfer(buyer, seller, CASH, quantity * price)
    return [market.sign(legs, seller, buyer)]


def transfer(market: Market) -> list[bytes]:
    payer, payee, _, amount = market.draw()
    return [market.sign([Transfer(payer, payee, CASH, amount)], payer)]


def entry(market: Market, is_paid: bool = False, has_once: bool = False) -> list[bytes]:
    """Return a replica's command of 200 bytes with an idempotency key, by one of the channel's 32 writers."""
    from p2pledger.primitives.market.channels import AppendEntry  # Early releases lack it.

    by, payee, _, amount = market.draw()
    appended, fields = AppendEntry(by, VENUE, "store", market.random.randbytes(200), b"\xf2" + market.salt()), {}
    if has_once:
        from p2pledger.primitives.chain.idempotency import Once

        fields["once"] = Once(*[market.random.randbytes(16)] * 3)
    return [market.sign([appended, *[Transfer(by, payee, CASH, amount)] * is_paid], by, **fields)]


def omnibus_trade(market: Market) -> list[bytes]:
    seller, buyer, share, quantity = market.draw()
    legs = Transfer(seller, buyer, share, quantity), Transfer(buyer, seller, CASH, quantity * 1_000)
    out_of, into = Allocate(seller, COURT, b"", share, quantity), Allocate(buyer, b"", COURT, share, quantity)
    return [market.sign([out_of, *legs, into], seller, buyer)]


def trade_of_many_customers(market: Market) -> list[bytes]:
    """Return a trade that changes one customer's share and creates another's, as in the workload ``market``."""
    customer, seller, share = market.random.choice(market.customers)
    other, buyer, _ = market.random.choice(market.customers)
    if buyer == seller:
        return trade_of_many_customers(market)
    legs = Transfer(seller, buyer, share, 100), Transfer(buyer, seller, CASH, 100_000)
    out_of, into = Allocate(seller, customer, b"", share, 100), Allocate(buyer, b"", other, share, 100)
    return [market.sign([out_of, *legs, into], seller, buyer)]


def cross_register_sale(market: Market) -> list[bytes]:
    seller, buyer, share, quantity = market.draw()
    crossing = Cross(seller, share, register_code("CCDC"), quantity, market.salt())
    legs = Transfer(seller, buyer, crossing.target, quantity), Transfer(buyer, seller, CASH, quantity * 1_000)
    return [market.sign([crossing, *legs], seller, buyer)]


def instructions(market: Market, by_venue: bool = False, factor: int = 1) -> list[bytes]:
    """Return both sides of a trade that settles on the next day, or the venue's one instruction."""
    seller, buyer, share, quantity = market.draw()
    price, reference = market.random.randint(900, 1_100), f"T-{int.from_bytes(market.salt())}"
    legs = Leg(seller, buyer, share, quantity * factor), Leg(buyer, seller, CASH, quantity * price)
    origin = Origin.VENUE if by_venue else Origin.PARTY
    return [
        market.sign([Instruct(by, market.salt(), origin, other, reference, DAY, DAY + 1, "X", 0, 2, legs)], by)
        for by, other in ([(VENUE, b"")] if by_venue else [(seller, buyer), (buyer, seller)])
    ]


def own_sides(market: Market, pair: Sequence[bytes] = ()) -> list[Instruct]:
    """Return the seller's and the buyer's side of a trade, as an import makes them."""
    from p2pledger.primitives.market.instructions import own_reference_salt

    *drawn, share, quantity = market.draw()
    seller, buyer = pair or drawn
    price, name = market.random.randint(9_000, 11_000), f"T-{int.from_bytes(market.salt())}"
    legs = Leg(seller, buyer, share, quantity), Leg(buyer, seller, CASH, quantity * price)
    return [
        Instruct(by, own_reference_salt(name), Origin.PARTY, other, "", DAY, DAY + 1, "X", 0, 2, legs, name)
        for by, other in ((seller, buyer), (buyer, seller))
    ]


def corrected(market: Market) -> list[bytes]:
    """Return a trade whose seller mistypes the cash amount, and then corrects it."""
    from p2pledger.primitives.market.instructions import CorrectInstruction

    ours, theirs = own_sides(market)
    delivery, payment = ours.legs
    mistyped = replace(ours, legs=(delivery, replace(payment, amount=payment.amount + 27)))
    correction = CorrectInstruction(ours.id, ours.by, "", DAY, DAY + 1, "X", ours.legs)
    return [market.sign([each], each.by) for each in (theirs, mistyped, correction)]


def held(market: Market) -> list[bytes]:
    """Return a trade whose seller enters its side on hold, and releases it after the match."""
    ours, theirs = own_sides(market)
    hold, release = (SetHold(ours.id, ours.by, is_on) for is_on in (True, False))
    return [market.sign([ours, hold], ours.by), market.sign([theirs], theirs.by), market.sign([release], ours.by)]


def four_eyes(market: Market) -> list[bytes]:
    """Return the trades of one approval request. One of the seller's keys prepares it, and the other approves."""
    from p2pledger.primitives.market import approvals
    from p2pledger.primitives.market.drafts import encode_operations

    firm, second_key = BROKERS[0], COURT
    ours, theirs = zip(*[own_sides(market, BROKERS[:2]) for _ in range(STEPS_PER_REQUEST)], strict=True)
    digest, steps = bytes(32), list[tuple[bytes, tuple[bytes, ...], bytes]]()
    for side in reversed(ours):
        steps.insert(0, (market.salt(), encode_operations([side]), digest))
        digest = approvals.step_digest(*steps[0])
    request = approvals.RequestApproval(firm, market.salt(), digest, len(steps), market.now_ms + DAY_MS)
    posts = [request, *(approvals.AddApprovalStep(request.id, firm, *step) for step in steps)]
    decision = approvals.DecideApproval(request.id, firm, True, approvals.to_bitmap(2 ** len(steps) - 1))
    keys = KEYS[firm].public_key, KEYS[second_key].public_key
    runs = [(approvals.ExecuteApproved(request.id, firm, number, keys), side) for number, side in enumerate(ours, 1)]
    return [
        *(market.sign([side], side.by) for side in theirs),
        *(market.sign(posts[at : at + 24], firm) for at in range(0, len(posts), 24)),
        market.sign([decision], second_key, fee_payer=firm),
        *(market.sign(run, second_key, fee_payer=firm) for run in runs),
    ]


def order(market: Market, off_tick: int = 0, account_of: Callable[[bytes], bytes] = bytes) -> list[bytes]:
    """Return a limit order within five ticks of one price. Most orders trade."""
    random, salt = market.random, market.salt()
    side, book = Side(random.getrandbits(1)), book_id(VENUE, f"S{random.randrange(len(SHARES))}")
    by, price = random.choice(BROKERS[side::2]), (10_000 + random.randint(-5, 5)) * 10**6 + off_tick
    entered = EnterTradingOrder(account_of(by), salt, book, side, random.randint(1, 9), price)
    return [market.sign([replace(entered, reference=f"O-{int.from_bytes(salt)}")], by)]


def customer_order(market: Market) -> list[bytes]:
    """Return an order like ``order``, in one of its broker's 64 sub-accounts."""
    return order(market, account_of=lambda broker: market.random.choice(market.sub_accounts[broker]))


def repo(market: Market) -> list[bytes]:
    at, share = market.random.randrange(0, len(BROKERS), 2), market.random.choice(SHARES)
    terms = RepoKind.PLEDGED_REPO, share, 500, CASH, 3_650_000, read_rate("2%"), DAY, DAY + 1
    return [market.sign([OpenRepo(*BROKERS[at : at + 2], market.salt(), *terms)], *BROKERS[at : at + 2])]


# --- preparations -----------------------------------------------------------------------------------------------------


def books(market: Market) -> None:
    market.do([SetBook(VENUE, f"S{number}", each, CASH, 10**6, 1) for number, each in enumerate(SHARES)], VENUE)


def channel(market: Market) -> None:
    from p2pledger.primitives.market.channels import OpenChannel

    market.do([OpenChannel(VENUE, "store", tuple(sorted(BROKERS)))], VENUE)


def netting(market: Market, mode: NettingMode = NettingMode.BOTH) -> None:
    market.do([SetNetting(CSDC, "X", mode, money=CASH if mode is NettingMode.CASH else b"")], CSDC)


def omnibus(market: Market) -> None:
    for broker in BROKERS:
        market.do([RegisterAccount(broker, broker, CSDC, Tier.BROKER, AccountKind.OMNIBUS)], broker, CSDC)
        market.do([Allocate(broker, b"", COURT, each, 10**8) for each in SHARES], broker)


def many_customers(market: Market) -> None:
    policy = Policy.of(KEYS[CSDC].public_key)
    for broker in BROKERS:
        openings = [Open(CSDC, market.salt(), policy) for _ in range(64)]
        parties = [opened_account_id(CSDC, each.salt, policy.values()) for each in openings]
        customers = [(each, broker, market.random.choice(SHARES)) for each in parties]
        market.do(openings, CSDC)
        market.do(
            [RegisterParty(CSDC, each, each.hex()[:12], "", "CN", (RoleNumber.INVESTOR,)) for each in parties], CSDC
        )
        market.do([Allocate(broker, b"", party, share, 10**5) for party, _, share in customers], broker)
        market.customers += customers


def sub_accounts(market: Market) -> None:
    from p2pledger.primitives.market.parties import OpenSubAccount

    for party, broker, _ in market.customers:
        opening = OpenSubAccount(broker, market.salt(), party)
        units = [Transfer(broker, opening.id, each, 10**9 if each == CASH else 10**5) for each in (CASH, *SHARES)]
        market.do([opening], broker)
        market.do(units, broker)
        market.sub_accounts[broker].append(opening.id)


def frozen_brokers(market: Market) -> None:
    market.do([Order(REGULATOR, COURT, market.salt(), Power.FREEZE, b"", each) for each in BROKERS], REGULATOR, COURT)


def links(market: Market) -> None:
    registers = register_code("CSDC"), register_code("CCDC")
    for share in SHARES:
        market.do([Define(share[:12] + registers[1], AssetKind.SECURITY, 0, CSDC, asset_text(share))], CSDC, CCDC)
        market.do([AgreeLink(*registers, share[:12], 10**12)], CSDC, CCDC)


def trust_limits(market: Market) -> None:
    for broker in BROKERS:
        market.do([SetLimit(broker, broker, LimitKind.TRUST, CASH, 10**16)], broker)


def unmet_holder_rules(market: Market) -> None:
    rules = [SetHolderRules(CSDC, each, required=("kyc",)) for each in SHARES]
    market.do([TrustIssuer(CSDC, "kyc", CSDC, True), *rules], CSDC)


def freezes(market: Market, brokers: Sequence[bytes] = BROKERS) -> None:
    """Freeze one unit of an asset that nobody trades."""
    market.do([Issue(UNTRADED, broker, 5) for broker in brokers], CSDC)
    power = Power.PARTIAL_FREEZE
    market.do(
        [Order(REGULATOR, COURT, market.salt(), power, b"", each, UNTRADED, 1) for each in brokers], REGULATOR, COURT
    )


def debts(market: Market) -> None:
    """Let each broker owe units of the asset that nobody trades."""
    block = BlockContext(market.last.height, market.now_ms, market.spec, NEWEST_RULES)
    with market.state.branch() as branch:
        rows = Books(branch)
        for broker in BROKERS:
            owe(rows, block, broker, COURT, UNTRADED, 5, DebtCause.PENALTY, bytes(32))
        rows.post(branch)
        market.state = branch.commit()


def auctions(market: Market) -> None:
    """Let every block's orders meet in an auction."""
    market.do([SetBookPhase(VENUE, book_id(VENUE, f"S{n}"), BookPhase.BATCH) for n in range(len(SHARES))], VENUE)


def two_keys(market: Market) -> None:
    policy = Policy.of(KEYS[BROKERS[0]].public_key, KEYS[COURT].public_key, threshold=2, version=2)
    market.do([SetPolicy(BROKERS[0], policy)], BROKERS[0])


def repo_terms(market: Market) -> None:
    eligible = tuple(Eligible(each, read_rate("2%")) for each in SHARES)
    market.do([PublishValue(CSDC, asset_text(each), DAY, "100") for each in SHARES], CSDC)
    for pair in zip(BROKERS[::2], BROKERS[1::2], strict=True):
        market.do([AgreeRepoTerms(*pair, CASH, eligible, (CSDC,), calendar="X")], *pair)


@dataclass(frozen=True)
class Kind:
    """``share`` of ``--count`` items are sent, so that slow kinds do not take long."""

    item: Callable[[Market], list[bytes]]
    preparations: Sequence[Callable[[Market], None]] = ()
    share: float = 1.0
    is_refused: bool = False
    items_per_call: int = 1


KINDS = {
    "plain": Kind(trade),
    "transfer": Kind(transfer),
    "entry": Kind(entry, [channel]),
    "entry-once": Kind(partial(entry, has_once=True), [channel]),
    "entry-paid": Kind(partial(entry, is_paid=True), [channel]),
    "order": Kind(order, [books]),
    "two-sided": Kind(instructions),
    "venue-gross": Kind(partial(instructions, by_venue=True)),
    "netted": Kind(partial(instructions, by_venue=True), [netting]),
    "plain-beside-freeze": Kind(trade, [freezes]),
    "two-sided-beside-freeze": Kind(instructions, [freezes]),
    "order-beside-freeze": Kind(order, [books, freezes]),
    "order-beside-one-freeze": Kind(order, [books, partial(freezes, brokers=BROKERS[:1])]),
    "netted-beside-freeze": Kind(partial(instructions, by_venue=True), [netting, freezes]),
    "auction": Kind(order, [books, auctions], 0.1),
    "auction-beside-freeze": Kind(order, [books, auctions, freezes], 0.1),
    "plain-beside-debt": Kind(trade, [debts]),
    "two-sided-beside-debt": Kind(instructions, [debts]),
    "order-beside-debt": Kind(order, [books, debts]),
    "cross-register": Kind(cross_register_sale, [links], 0.25),
    "omnibus-customers": Kind(omnibus_trade, [omnibus], 0.25),
    "omnibus-many-customers": Kind(trade_of_many_customers, [omnibus, many_customers], 0.25),
    "plain-omnibus": Kind(trade, [omnibus], 0.25),
    "two-sided-omnibus": Kind(instructions, [omnibus], 0.25),
    "order-omnibus": Kind(order, [books, omnibus], 0.25),
    "order-customer": Kind(customer_order, [books, omnibus, many_customers, sub_accounts]),
    "plain-trust-limit": Kind(trade, [trust_limits], 0.25),
    "refused-funds": Kind(partial(trade, price=10**13), is_refused=True),
    "refused-holder-rules": Kind(trade, [unmet_holder_rules], 0.25, is_refused=True),
    "refused-frozen": Kind(trade, [frozen_brokers], 0.25, is_refused=True),
    "refused-order-tick": Kind(partial(order, off_tick=1), [books], 0.25, is_refused=True),
    "four-eyes": Kind(four_eyes, [two_keys], 0.25, items_per_call=STEPS_PER_REQUEST),
    "corrected": Kind(corrected, share=0.1),
    "held": Kind(held, share=0.1),
    "repo": Kind(repo, [repo_terms], 0.1),
    "netted-cash": Kind(partial(instructions, by_venue=True), [partial(netting, mode=NettingMode.CASH)], 0.25),
    "fail": Kind(partial(instructions, factor=10**8), share=0.25),
}


def measure(kind: Kind, options: argparse.Namespace, profile: cProfile.Profile | None = None) -> dict[str, float]:
    market, calls = Market(), max(1, int(options.count * kind.share / kind.items_per_call))
    items = calls * kind.items_per_call
    for prepare in kind.preparations:
        prepare(market)
    while market.next_task(market.now_ms + 1_000):
        pass
    signed, index, size = [each for _ in range(calls) for each in kind.item(market)], None, 0

    def store(min_blocks: int) -> None:
        if index and market.histories and len(market.histories) >= min_blocks:
            with market.timed("store"):
                index.write(market.histories)
                market.histories = []

    def stored_bytes() -> int:
        """Return the size of the file with its free pages, which a running index has too."""
        if index:
            index._writer.execute("PRAGMA wal_checkpoint(TRUNCATE)")
        return index.size_bytes if index else 0

    with ExitStack() as stack:
        if not options.no_index:
            folder = Path(stack.enter_context(TemporaryDirectory()))
            index = stack.enter_context(closing(Index(folder, market.spec.network_id)))
            index.write([first_history(market.last, market.state)])
            market.histories, size = [], stored_bytes()
        market.spent.clear()
        gc.collect()
        gc.disable()  # As in the node and the index.
        stack.callback(gc.enable)
        if profile:
            stack.enter_context(profile)
        for start in range(0, len(signed), options.block):
            codes = market.execute(signed[start : start + options.block])
            if any(any(codes[at : at + 2]) != kind.is_refused for at in range(0, len(codes), 4)):
                raise RuntimeError(f"unexpected receipts: {codes[:32].hex(' ', 2)}")
            store(options.write)
        store(1)
        while market.next_task((DAY + 1) * DAY_MS + 20 * HOUR_MS):
            store(options.write)
        store(1)
        size = stored_bytes() - size
    spent = market.spent
    us = {name: 1e6 * spent[name] / items for name in ("scan", "verify", "execute", "history", "store")}
    figures = {
        "ledger us": us["scan"] + us["verify"] + us["execute"],
        "execute us": us["execute"],
        "work us": spent["work"] / items,
        "python %": 100 * spent["in_python"] / spent["sent"],
    }
    if index:
        figures["index us"] = us["scan"] + us["execute"] + us["history"] + us["store"]
        figures |= {"history us": us["history"], "store us": us["store"], "index bytes": size / items}
    return figures


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("kinds", nargs="*", metavar="KIND", help=f"default: all of {', '.join(KINDS)}")
    add("--count", type=int, default=2_000, help="items of a fast kind")
    add("--block", type=int, default=500, help="transactions in a block")
    add("--write", type=int, default=256, help="blocks in one write of the index; 1 for an index that keeps up")
    add("--rounds", type=int, default=1)
    add("--no-index", action="store_true")
    add("--profile", action="store_true", help="also print where the named kinds spend their time")
    add("--json", type=Path, help="write the figures to this file")
    options = parser.parse_args()
    if unknown := set(options.kinds) - set(KINDS):
        parser.error(f"unknown kinds: {', '.join(sorted(unknown))}")
    if min(options.count, options.block, options.write, options.rounds) < 1:
        parser.error("--count, --block, --write and --rounds must be positive")
    names = list(dict.fromkeys(["plain", *(options.kinds or KINDS)]))
    rounds = [{name: measure(KINDS[name], options) for name in names} for _ in range(options.rounds)]
    found = {name: {figure: min(one[name][figure] for one in rounds) for figure in rounds[0][name]} for name in names}
    for figures in found.values():
        figures["x plain"] = figures["ledger us"] / found["plain"]["ledger us"]
    print(core.description())
    print(" " * 24 + "".join(f"{figure:>12}" for figure in found["plain"]))
    for name, figures in found.items():
        print(f"{name:24}" + "".join(f"{value:12.1f}" for value in figures.values()))
    if options.json:
        options.json.write_text(json.dumps(found, indent=2) + "\n", encoding="utf-8")
    for name in options.kinds if options.profile else ():
        measure(KINDS[name], options, profile := cProfile.Profile())
        pstats.Stats(profile).sort_stats("tottime").print_stats(30)


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: signal.raise_signal(signal.SIGINT))  # Releases lack run_script.
    main()
