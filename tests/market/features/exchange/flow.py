"""Seeded random order flow in the book of ``venue.py``. ``World`` compares each block with the rules in Python."""

import random
from collections import Counter
from dataclasses import replace

from p2pledger.market.catalogue import check_invariants
from p2pledger.market.features.exchange.rows import OpenOrder, Uncrossing, open_order
from p2pledger.market.holdings.due import next_due_ms
from p2pledger.primitives.chain.transactions import Issue, Transfer
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.market.instructions import AuthoriseVenue
from p2pledger.primitives.market.instruments import SetHolderRules, SetVenue
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.parties import (
    AccountKind,
    Allocate,
    Effect,
    RegisterAccount,
    RoleNumber,
    SetPermission,
    Tier,
)
from p2pledger.primitives.market.trading import (
    AdmitTrader,
    AuctionRule,
    BookPhase,
    CancelTradingOrder,
    EnterTradingOrder,
    HaltBook,
    SelfTradePolicy,
    SetBookPhase,
    Side,
    TimeInForce,
)
from p2pledger.primitives.text.rates import read_rate
from tests.market.authority import by_authority, release
from tests.market.features.exchange.venue import BOOK, FEN, SSE, TERMS, book, listed
from tests.market.market_world import BOND, CASH, DAY_MS, account

CSDC = account("csdc")
NAMES = ("alice", "bob", "carol", "dave", "broker")
PHASES = (*[BookPhase.CONTINUOUS] * 4, *[BookPhase.BATCH] * 3, BookPhase.CALL, BookPhase.LOCKED_CALL, BookPhase.CLOSED)


class Flow:
    """Ordinary business: the core must decide all of it. ``seen`` counts receipts by reason, and where work ran."""

    is_ordinary = True
    tick = FEN

    def __init__(self, seed, **terms):
        self.rng = rng = random.Random(seed)
        self.seen, self.orders, self.resting = Counter(), [], []
        limits = {"reference_price": 100 * FEN, "price_limit": read_rate("50%"), "members_only": rng.random() < 0.5}
        terms = {**limits, "auction_rule": rng.choice(list(AuctionRule)), **terms}
        self.terms = replace(TERMS, **terms)
        self.world = world = listed(**terms)
        world.checked = False
        self.signers = {account(name): name for name in NAMES}
        second, omnibus = world.open("alice", "alice"), world.open("broker", "broker")
        self.signers |= {second: "alice", omnibus: "broker"}
        self.traders = list(self.signers)
        self.signers[SSE] = "sse"
        world.do(
            RegisterAccount(second, account("alice"), CSDC, Tier.INVESTOR, AccountKind.SEGREGATED), "alice", "csdc"
        )
        world.do(RegisterAccount(omnibus, account("broker"), CSDC, Tier.BROKER, AccountKind.OMNIBUS), "broker", "csdc")
        world.do([AdmitTrader(SSE, account(name), True) for name in NAMES], "sse")
        world.do([AuthoriseVenue(each, SSE, True) for each in self.traders], *NAMES)
        self.fund(omnibus)

    def fund(self, omnibus):
        """Dave stays poor. The rules and the permission stop nobody."""
        world, rich = self.world, [each for each in self.traders if each != account("dave")]
        world.do([Issue(BOND, each, 10**5) for each in rich], "issuer")
        world.do([Issue(CASH, each, 10**7) for each in rich], "icbc")
        world.do(Allocate(omnibus, b"", account("carol"), BOND, 10), "broker")
        if self.rng.random() < 0.5:
            world.do(SetHolderRules(CSDC, BOND, most_holders=9, most_share_ppm=900_000), "csdc")
            world.do(self.permission("no banks", RoleNumber.BANK), "operator")

    def permission(self, name, role, **terms):
        return SetPermission(account("operator"), name, Effect.DENY, role, b"", (EnterTradingOrder.code,), **terms)

    def size_and_price(self, side):
        rng = self.rng
        return rng.choice((1, 2, 5, 5, 10, 10, 60)), (rng.randint(95, 103) + 2 * side) * FEN

    def order(self):
        rng, is_continuous = self.rng, book(self.world).row.phase is BookPhase.CONTINUOUS
        side, trader = rng.choice(list(Side)), rng.choice(self.traders)
        order = EnterTradingOrder(trader, rng.randbytes(16), BOOK, side, *self.size_and_price(side))
        order = replace(order, self_trade=rng.choice(list(SelfTradePolicy)), reference="é" * rng.choice((0, 3, 32)))
        lasting = [TimeInForce.DAY, TimeInForce.GTC] * 2
        order = replace(
            order, time_in_force=rng.choice([*lasting, TimeInForce.IOC, *[TimeInForce.FOK] * is_continuous])
        )
        if order.time_in_force in lasting and rng.random() < 0.3:
            order = replace(order, expires_ms=rng.choice((self.next_ms + rng.randrange(4_000), U64_MAX)))
        elif order.time_in_force not in lasting and is_continuous and rng.random() < 0.2:
            order = replace(order, price=0)
        if self.orders and rng.random() < 0.15:
            old = self.earlier()
            order = replace(order, by=old.account or old.by, side=old.side, replaces=old.id)
            if old.price and rng.random() < 0.5:
                order = replace(order, price=old.price)
        if rng.random() < 0.2:
            order = replace(order, by=SSE, account=order.by)
        self.orders.append(order)
        return order

    def earlier(self):
        """Return an order that was sent: mostly one that rested before this block."""
        return self.rng.choice(self.resting if self.resting and self.rng.random() < 0.7 else self.orders[-30:])

    def operation(self):
        draw = self.rng.random()
        if not self.orders or draw < 0.83:
            return self.order()
        old = self.earlier()
        if draw < 0.84:  # It is sent again.
            return replace(old, expires_ms=0, time_in_force=TimeInForce.GTC, price=old.price or 100 * self.tick)
        return CancelTradingOrder(SSE if draw < 0.87 else old.account or old.by, old.id)

    def transaction(self):
        count = self.rng.choice((1, 1, 1, 1, 1, 2, 4))
        operations = [self.operation() for _ in range(count)]
        return self.world.signed(operations, *sorted({self.signers[each.by] for each in operations}))

    def event(self):
        """Return a transaction that changes the circumstances."""
        if self.rng.random() < 0.8 and not book(self.world).row.is_halted:
            return self.world.signed(SetBookPhase(SSE, BOOK, self.rng.choice(PHASES)), "sse")
        return self.world.signed(HaltBook(SSE, BOOK, not book(self.world).row.is_halted), "sse")

    def block(self):
        rng, world = self.rng, self.world
        self.next_ms = world.now_ms + (rng.choice((1, 1_000, 1_000)) if rng.random() < 0.97 else DAY_MS)
        self.resting = [each for each in self.orders[-300:] if open_order(world.books, each.id)]
        sent = [self.transaction() for _ in range(rng.choice((0, 3, 12, 30)))]
        row = book(world).row
        is_stalled = row.is_halted or row.phase is BookPhase.CLOSED
        events = [self.event()] if rng.random() < (0.7 if is_stalled else 0.25) else []
        with world.version.branch() as branch:
            cost, _ = branch.settle_due(world.height + 1, self.next_ms, 10**6, world.rules_version)
            has_left_task = (next_due_ms(branch) or U64_MAX) <= self.next_ms
        outcome = world.outcome([*sent, *events], at_ms=self.next_ms)
        in_python = [index for index in outcome.told if index < len(sent)]
        self.seen.update(receipt.reason.title for receipt in outcome.receipts())
        self.seen.update(transactions=len(sent), in_python=len(in_python), steps_in_core=cost)
        self.seen["work_over_blocks"] += any(world.books.rows(Uncrossing))
        if self.is_ordinary:
            assert row.must_close or not has_left_task, "only the new reference price is for Python"
            assert {outcome.rules.get(index, "") for index in in_python} <= {
                "the book is uncrossing: needs a separate transaction"
            }

    def run(self, blocks):
        for count in range(blocks):
            self.block()
            assert count % 10 or check_invariants(self.world.version) == []
        self.world.checked = True
        while self.world.block(self.world.signed(SetBookPhase(SSE, BOOK, BookPhase.DELISTED), "sse"))[0].succeeded:
            self.world.pass_days(0.01)
        assert not any(self.world.books.rows(OpenOrder))
        return self.seen


class TroubledFlow(Flow):
    """Unsound orders, and rules that change under the resting ones."""

    is_ordinary = False
    freeze = None

    def order(self):
        rng, order = self.rng, super().order()
        faults = (
            *({"quantity": each} for each in (0, 10**5 - 5, U64_MAX)),
            *({"price": each} for each in (0, order.price + 1, 20 * self.tick, 200 * self.tick)),
            {"time_in_force": TimeInForce.FOK},
            {"expires_ms": self.next_ms - rng.randrange(2)},
            {"side": order.side.opposite},
            {"account": rng.choice([*self.traders, bytes(32)])},
            {"book": bytes(32)},
        )
        return replace(order, **rng.choice(faults)) if rng.random() < 0.15 else order

    def operation(self):
        if self.orders and self.rng.random() < 0.03:
            return CancelTradingOrder(self.rng.choice(self.traders), self.earlier().id)
        return super().operation()

    def event(self):
        rng, signed, name = self.rng, self.world.signed, self.rng.choice(NAMES)
        if self.freeze is not None:
            lifted, self.freeze = release(self.freeze), None
            return signed(lifted, "regulator", "court")
        match rng.randrange(16):
            case 0:
                self.freeze = by_authority(power=Power.FREEZE, account=account(name), asset=rng.choice((BOND, CASH)))
                return signed(self.freeze, "regulator", "court")
            case 1 | 2:
                limits = {"most_holders": rng.choice((0, 3, 4, 5)), "most_share_ppm": rng.choice((0, 333_000))}
                asset, keeper = rng.choice(((BOND, "csdc"), (BOND, "csdc"), (CASH, "icbc")))
                return signed(SetHolderRules(account(keeper), asset, **limits), keeper)
            case 3:
                return signed(self.permission("size", RoleNumber.INVESTOR, most_amount=rng.choice((9, 99))), "operator")
            case 4:
                return signed(AdmitTrader(SSE, account(name), rng.random() < 0.6), "sse")
            case 5:
                return signed(AuthoriseVenue(account(name), SSE, rng.random() < 0.6), name)
            case 6:
                return signed([SetVenue(CSDC, BOND, SSE, rng.random() < 0.7)], "csdc")
            case 7:
                terms = replace(self.terms, reference_price=rng.choice((66, 100, 100, 198)) * FEN)
                return signed(terms, "sse")
            case 8:
                return signed(Transfer(account("bob"), account("dave"), CASH, 2_000), "bob")
        return super().event()


class HugeFlow(TroubledFlow):
    """Prices, quantities and sums near 2^64. One lot at one tick is worth one fen."""

    def __init__(self, seed):
        self.tick = 1 if seed % 2 else FEN
        super().__init__(seed, tick=self.tick, lot=FEN // self.tick, reference_price=0, price_limit=read_rate("0%"))

    def fund(self, omnibus):
        for asset, issuer in (BOND, "issuer"), (CASH, "icbc"):
            self.world.do([Issue(asset, each, 10**9) for each in self.traders], issuer)
            room = U64_MAX - self.world.books.asset(asset).issued
            self.world.do([Issue(asset, account(name), room // 2) for name in ("alice", "bob")], issuer)

        self.traders += [account("alice"), account("bob")] * 5

    def size_and_price(self, side):
        rng, lot = self.rng, FEN // self.tick
        most_lots, most_ticks = U64_MAX // lot, U64_MAX // self.tick
        lots = rng.choice((1, 1, 2, 3, most_lots // rng.choice((3, 10, 40))))
        ticks = rng.choice(
            (1, 2, 3, most_ticks // 2 + rng.randrange(3), most_ticks // 41, most_ticks - rng.randrange(2))
        )
        return (lots if ticks < 4 else 1) * lot, ticks * self.tick

    def order(self):
        order = super().order()
        return order if order.price <= U64_MAX else replace(order, price=U64_MAX)
