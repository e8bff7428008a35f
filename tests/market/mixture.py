"""Seeded daily business of all kinds, among regulatory orders and debts that come and go."""

import random
from collections import Counter

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.orders import OrderRow, OrderStatus
from p2pledger.market.features.obligations.rows import DebtCause, owe
from p2pledger.primitives.chain.transactions import Issue, Lock, Release, Transfer
from p2pledger.primitives.market.instructions import AuthoriseVenue, Leg, Origin
from p2pledger.primitives.market.offers import TakeOffer
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.parties import AccountKind, RegisterAccount, Tier
from p2pledger.primitives.market.trading import BookPhase, EnterTradingOrder, SetBookPhase, Side, TimeInForce
from tests.market.authority import by_authority, release
from tests.market.features.exchange.venue import BOOK, FEN, SSE, cancel, listed
from tests.market.features.netting import house
from tests.market.market_world import BOND, CASH, DAY_MS, SHARE, account
from tests.market.trading import HOUR_MS, affirm, instruct, lock, offer, salt, settle

NAMES = ("alice", "bob", "carol", "broker")
SIGNERS = (*NAMES, "sse")
ASSETS = (BOND, SHARE, CASH)


def funded(rules_version):
    """Return a market with a book and netting, in which each of ``NAMES`` holds all of ``ASSETS``."""
    world = house.house(**{name: {BOND: 10**4, SHARE: 10**4, CASH: 10**6} for name in NAMES})
    world.rules_version = rules_version
    return listed(world)


def add_debt(world, debtor, creditor, asset, amount):
    with world.version.branch() as branch:
        books = Books(branch)
        owe(books, world.place, debtor, creditor, asset, amount, DebtCause.PENALTY, salt() * 2)
        books.post(branch)
        world.keep(branch)


class Mixture:
    """``seen`` counts the receipts by reason, and the transactions that ran in Python."""

    def __init__(self, seed, world):
        self.rng, self.world, self.seen = random.Random(seed), world, Counter()
        second = world.open("alice", "alice")
        registered = RegisterAccount(second, account("alice"), account("csdc"), Tier.INVESTOR, AccountKind.SEGREGATED)
        issues = [Issue(asset, second, 10**4) for asset in ASSETS]
        world.do([registered, AuthoriseVenue(second, SSE, True), *issues], "alice", "csdc", "issuer", "icbc")
        self.accounts = [*map(account, NAMES), second]
        self.orders, self.trading_orders, self.offers, self.instructions = [], [], [], []

    def legs(self, seller, buyer):
        rng = self.rng
        return [Leg(seller, buyer, rng.choice((BOND, SHARE)), rng.randint(1, 9)), Leg(buyer, seller, CASH, 100)]

    def business(self):
        """Return the operations of one transaction."""
        rng, today = self.rng, self.world.now_ms // DAY_MS
        (one, other), (name, other_name) = rng.sample(self.accounts, 2), rng.sample(NAMES, 2)
        asset, amount = rng.choice(ASSETS), rng.choice((1, 1, 5, 5, 9_990, 10**7))
        days = {"trade_day": today, "settle_day": today}
        match rng.randrange(14):
            case 0 | 1:
                return [Transfer(each.giver, each.taker, each.asset, each.amount) for each in self.legs(one, other)]
            case 2:
                return [Transfer(one, other, asset, amount)]
            case 3:
                return [Lock(one, asset, 5, other), Release(one, asset, rng.choice((1, 5, 6)), other)]
            case 4:
                self.offers.append(
                    offer(name, gives=asset, takes_amount=3, lots=3, expires_ms=self.world.now_ms + 9_000)
                )
                return self.offers[-1:]
            case 5 if self.offers:
                return [TakeOffer(rng.choice(self.offers[-3:]).id, one, 1)]
            case 6:
                calendar = rng.choice(("", house.NET))
                return [instruct("sse", self.legs(one, other), origin=Origin.VENUE, calendar=calendar, **days)]
            case 7:
                legs = self.legs(account(name), account(other_name))
                entered = instruct(name, legs, other_name, calendar=rng.choice(("", house.NET)), **days)
                self.instructions.append((entered.id, name))
                agreement = rng.choice((affirm(entered, other_name), instruct(other_name, legs, name, **days)))
                return [entered, agreement, *[lock(entered.id, name)] * (rng.random() < 0.3)]
            case 8 if self.instructions:
                return [settle(*rng.choice(self.instructions[-3:]))]
            case 9 if self.trading_orders:
                return [cancel(rng.choice(self.trading_orders[-9:]))]
        side, kind = rng.choice(list(Side)), rng.choice([TimeInForce.GTC] * 4 + [TimeInForce.IOC, TimeInForce.FOK])
        quantity, price = rng.choice((1, 1, 1, 2, 9)), rng.randint(99, 101) * FEN
        self.trading_orders.append(EnterTradingOrder(one, salt(), BOOK, side, quantity, price, kind))
        return self.trading_orders[-1:]

    def regulatory_order(self):
        rng, books = self.rng, self.world.books
        rows = [(each, books.row(OrderRow, each.id)) for each in self.orders]
        standing = [each for each, row in rows if row is not None and row.status is OrderStatus.STANDING]
        if len(standing) > rng.randrange(4):
            return release(rng.choice(standing))
        scope = rng.choice(({"account": rng.choice(self.accounts)}, {"party": account(rng.choice(NAMES))}))
        power = rng.choice((Power.FREEZE, Power.PARTIAL_FREEZE, Power.CLAWBACK, Power.FORCED_TRANSFER))
        terms = {"catches_later": rng.random() < 0.5, "expires_ms": rng.choice((0, self.world.now_ms + 3_000))}
        if power is not Power.FREEZE or rng.random() < 0.7:
            terms["asset"] = rng.choice((*ASSETS, SHARE))
        if power is not Power.FREEZE:
            terms["quantity"] = rng.choice((1, 9_995, 10_020))
        if power in (Power.CLAWBACK, Power.FORCED_TRANSFER):
            terms["target"] = account("dave")
        self.orders.append(by_authority(power=power, **scope, **terms))
        return self.orders[-1]

    def transactions(self, count=20):
        """Change the circumstances, and return the transactions of a block."""
        rng, world = self.rng, self.world
        sent = [world.signed(self.business(), *SIGNERS, payer=rng.choice(NAMES)) for _ in range(count)]
        if rng.random() < 0.6:
            sent.insert(rng.randrange(count), world.signed(self.regulatory_order(), "regulator", "court"))
        if rng.random() < 0.2:
            phase = rng.choice((BookPhase.CONTINUOUS, BookPhase.CONTINUOUS, BookPhase.BATCH))
            sent.append(world.signed(SetBookPhase(SSE, BOOK, phase), "sse"))
        if rng.random() < 0.15:  # A debt between two accounts of Alice has a queue, but sets no flag.
            debtor, creditor = rng.choice((rng.sample(self.accounts, 2), (self.accounts[-1], account("alice"))))
            add_debt(world, debtor, creditor, rng.choice((SHARE, SHARE, BOND)), rng.choice((5, 10_020)))
        if rng.random() < 0.1:
            world.now_ms += HOUR_MS
        return sent

    def block(self):
        outcome = self.world.outcome(self.transactions())
        self.seen.update(receipt.reason.title for receipt in outcome.receipts())
        self.seen.update(in_python=len(outcome.told), in_core=len(outcome) - len(outcome.told))
