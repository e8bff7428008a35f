"""The market of the benchmark, and the signed transactions of each business day.

Every day draws the same parties, securities and quantities from the seed, under new identifiers. Two days therefore
differ only in the history before them. The generator holds one round of trades at a time.

    08:00           prices, deliveries to yesterday's short seller, a coupon's announcement and funding, repos
    09:00 to 15:00  trades, in rounds
    16:00           the ledger settles, closes the netting cycle, pays the coupon and ends repos
    18:00           the cut-off: the ledger collects penalties
    23:00           the close, at which the day is measured

``services.py`` adds the business of the other features.
"""

from __future__ import annotations

import random
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import date
from itertools import count, islice
from typing import Final

from p2pledger.client.access.consortium import BANK, Consortium, MemberPlan
from p2pledger.lab.bench.year.books import OwnBooks
from p2pledger.lab.bench.year.plan import Plan
from p2pledger.lab.load.trades import isin_of
from p2pledger.primitives.chain.transactions import Define, Issue, Transaction, Transfer
from p2pledger.primitives.market.actions import ActionKind, AnnounceAction, FundAction
from p2pledger.primitives.market.calendars import CloseDay, Lateness, SetCalendar
from p2pledger.primitives.market.contracts import Eligible, PublishValue
from p2pledger.primitives.market.fails import AuthorisePenalties, SetFailRules
from p2pledger.primitives.market.instructions import AuthoriseVenue, Instruct, Leg, Origin
from p2pledger.primitives.market.instruments import SetVenue
from p2pledger.primitives.market.netting import NettingMode, SetNetting
from p2pledger.primitives.market.repos import AgreeRepoTerms, OpenRepo, RepoKind
from p2pledger.primitives.names import AssetKind, asset_id, asset_text, genesis_account_id
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.dates import DAY_MS, NO_OFFSET
from p2pledger.primitives.text.rates import read_rate

GROSS, NETTED = "XGRS", "XNET"
"""The calendars, which name the two markets."""
BROKERS: Final = tuple(f"broker-{number + 1}" for number in range(16))
VENUE: Final = "VENUE-A"
_DEPOSITORY, _ISSUER, _LENDER = "CSDC", "issuer", "lender"
_SHORT_SELLERS: Final = ("short-1", "short-2")
"""Two sellers that take turns, day by day, to fail to deliver.

A short seller receives its missing units the next morning. With only one seller, that day's new sales could use up
those units.
"""
SERVICE_MEMBERS: Final = (
    MemberPlan("company", ("issuer",)),
    MemberPlan("exchange", ("venue",)),
    MemberPlan("PBOC", ("central_bank",), "PBOC"),
    *(MemberPlan(name, ("broker",)) for name in ("investor", "dealer")),
    *(MemberPlan(name, ("regulator",)) for name in ("regulator", "court")),
)
"""The additional members that take part in the business of ``services.py``."""
_ACCOUNTS: Final = {
    name: genesis_account_id(name) for name in (*BROKERS, *_SHORT_SELLERS, VENUE, BANK, _DEPOSITORY, _ISSUER, _LENDER)
}
MONEY: Final = asset_id(f"CNY@{BANK}")
_SECURITIES: Final = tuple(asset_id(f"{isin_of(f'CNE{number:08d}')}@{_DEPOSITORY}") for number in range(50))
BONDS, _SHARES = _SECURITIES[:10], _SECURITIES[10:]

_EPOCH: Final = date(1970, 1, 1).toordinal()
_FIRST_DATE: Final = date(2101, 1, 3).toordinal() - _EPOCH
"""The first business day, a Monday in the future.

A node that starts on the directory continues from the last block's time, so no task is due.
"""
_HOLIDAYS: Final = tuple(
    date(year, *day).toordinal() - _EPOCH
    for year in range(2101, 2113)
    for day in ((1, 1), (1, 6), (5, 1), (10, 3), (12, 25))
)
_CLOSURE_ANNOUNCED: Final = 2
"""The day on which both markets announce that the next day is closed."""
_HOUR_MS: Final = 3_600_000

_TRADES_PER_ROUND: Final = 1_000
_MIN_ROUNDS: Final = 3
_OPERATIONS_PER_TRANSACTION: Final = 32
_VALID_HEIGHTS: Final = 50
_MAX_REPOS: Final = 400
"""The most repos in a day. More would exceed the open repos that the eight master agreements may have."""
_OPENING_UNITS, _OPENING_CASH = 10**10, 10**16
_COUPON: Final = 150
_REPO_UNITS, _REPO_CASH, _REPO_INTEREST = 500, 3_650_000, 200
"""The terms of each repo. The interest is that of one calendar day at 2 %."""
_PENALTY_DIVISOR: Final = 20_000
"""The divisor that gives the penalty rate of half a basis point."""

Orders = dict[tuple[str, ...], list[Operation]]
"""Operations by their signers. Those of the same signers keep their order."""


@dataclass(frozen=True, slots=True)
class InstructedTrade:
    """A trade that both sides instruct. ``sale`` is the seller's instruction."""

    seller: str
    buyer: str
    sale: Instruct
    purchase: Instruct

    @property
    def orders(self) -> Orders:
        return {(self.seller,): [self.sale], (self.buyer,): [self.purchase]}


def consortium_of(plan: Plan) -> Consortium:
    """Return a consortium of one validator and all members. Raises BadConfiguration for an invalid retention."""
    members = [
        MemberPlan(VENUE, ("venue",)),
        MemberPlan(_ISSUER, ("issuer",)),
        *(MemberPlan(name, ("broker",)) for name in (_LENDER, *_SHORT_SELLERS)),
        *SERVICE_MEMBERS,
    ]
    retention = {"retention_days": plan.retention_days, "duplicate_window_days": plan.duplicate_window_days}
    overrides = retention if plan.retention_days else None
    consortium = Consortium.make(1, seed=plan.seed, brokers=len(BROKERS), members=members, overrides=overrides)
    return replace(consortium, genesis=replace(consortium.genesis, time_ms=_FIRST_DATE * DAY_MS))


def _price(day: int, asset: bytes) -> int:
    """Return an asset's price on a day, in cents. It is always a whole number of yuan."""
    return 100 * (100 + (day + asset[10]) % 10)


class Business:
    """Generates each day's transactions, and records them in ``books``.

    Days count from 1 and must be played in order.
    """

    def __init__(self, plan: Plan, consortium: Consortium) -> None:
        self._plan, self._consortium = plan, consortium
        weekdays = (each for each in count(_FIRST_DATE) if (each + 3) % 7 < 5 and each not in _HOLIDAYS)
        self._scheduled = [0, *islice(weekdays, plan.days + 5)]
        """The date of each business day as first planned, before the markets announce that one day is closed."""
        self._dates = self._scheduled[: _CLOSURE_ANNOUNCED + 1] + self._scheduled[_CLOSURE_ANNOUNCED + 2 :]
        self._salts = count(1)
        self._undelivered = Counter[bytes]()
        self.books = OwnBooks()
        self.gross_due = Counter[int]()
        self.all_due = Counter[int]()
        """The number of trades that settle on each day, gross or netted."""
        self.first_trade: InstructedTrade | None = None
        self.last_trade: InstructedTrade | None = None
        self.last_repo = b""
        self.keys = dict(consortium.member_keys)
        self.last_signed: dict[tuple[str, ...], Transaction] = {}
        """The last signed transaction, by its signers."""

    def date_of(self, day: int) -> int:
        return self._dates[day]

    def time_ms(self, day: int, hour: float) -> int:
        return self._dates[day] * DAY_MS + round(hour * _HOUR_MS)

    def sign(self, orders: Orders, height: int) -> list[bytes]:
        """Sign orders into transactions that are valid for the next blocks above ``height``."""
        network_id, signed = self._consortium.genesis.network_id, []
        for signers, operations in orders.items():
            keys, payer = [self.keys[name] for name in signers], genesis_account_id(signers[0])
            for at in range(0, len(operations), _OPERATIONS_PER_TRANSACTION):
                some = tuple(operations[at : at + _OPERATIONS_PER_TRANSACTION])
                self.last_signed[signers] = Transaction(network_id, height + _VALID_HEIGHTS, self.salt(), payer, some)
                signed.append(self.last_signed[signers].sign(keys))
        return signed

    def salt(self) -> bytes:
        return next(self._salts).to_bytes(16, "big")

    def opening(self) -> Iterator[Orders]:
        """Yield the operations that set up the market, in steps. Each step needs those before it."""
        depository, issuer, venue, bank = (_ACCOUNTS[name] for name in (_DEPOSITORY, _ISSUER, VENUE, BANK))
        keepers = (_DEPOSITORY, _ISSUER, BANK)
        yield {
            keepers: [
                Define(MONEY, AssetKind.MONEY, 2, bank, "Renminbi"),
                *(Define(each, AssetKind.SECURITY, 0, issuer, asset_text(each)) for each in _SECURITIES),
                *(
                    SetCalendar(depository, name, NO_OFFSET, (5, 6), _HOLIDAYS, 480, 1_080, 960, Lateness.REFUSE)
                    for name in (GROSS, NETTED)
                ),
            ]
        }
        issues = [
            Issue(MONEY, issuer, 100 * _OPENING_CASH),
            *(Issue(MONEY, _ACCOUNTS[name], _OPENING_CASH) for name in (*BROKERS, *_SHORT_SELLERS)),
            *(Issue(each, _ACCOUNTS[name], _OPENING_UNITS) for each in _SECURITIES for name in (*BROKERS, _LENDER)),
        ]
        for issue in issues:
            self.books.issue(issue.target, issue.asset, issue.amount)
        yield {
            keepers: [
                *issues,
                *(SetVenue(depository, each, venue, True) for each in _SECURITIES),
                SetNetting(depository, NETTED, NettingMode.BOTH),
                SetFailRules(depository, GROSS, MONEY, (depository,)),
            ]
        }
        orders: Orders = {(name,): [AuthoriseVenue(_ACCOUNTS[name], venue, True)] for name in BROKERS}
        for name in _SHORT_SELLERS:
            orders[name,] = [AuthorisePenalties(_ACCOUNTS[name], GROSS, MONEY, _OPENING_CASH)]
        eligible = tuple(Eligible(bond, read_rate("2%")) for bond in BONDS)
        for pair in _repo_pairs():
            one, other = (_ACCOUNTS[name] for name in pair)
            orders[pair] = [AgreeRepoTerms(one, other, MONEY, eligible, (depository,), calendar=GROSS)]
        yield orders

    def rounds(self, day: int) -> Iterator[tuple[int, Orders]]:
        """Yield a day's operations in rounds, each round with its time."""
        yield self.time_ms(day, 8), self._morning(day)
        yield self.time_ms(day, 8.5), self._repos(day)
        trades, draw = self._plan.trades, random.Random(self._plan.seed)
        rounds = max(_MIN_ROUNDS, -(-trades // _TRADES_PER_ROUND))
        for at in range(rounds):
            numbers = range(at * trades // rounds, (at + 1) * trades // rounds)
            yield self.time_ms(day, 9 + 6 * at / rounds), self._trades(day, numbers, draw)

    def close(self, day: int) -> None:
        """Close a day in the benchmark's books, and book tomorrow's coupon for today's holders."""
        self.books.close(day)
        if day > 1:
            for holder, units in self.books.holders(BONDS[(day - 1) % len(BONDS)]).items():
                self.books.transfer(day + 1, _ACCOUNTS[_ISSUER], holder, MONEY, units * _COUPON)

    def _coupon(self, day: int) -> AnnounceAction:
        """Return the announcement of a coupon. Its record date is the next day, and it is paid on the day after."""
        salt, bond, dates = day.to_bytes(16, "big"), BONDS[day % len(BONDS)], self._dates[day + 1 : day + 3]
        return AnnounceAction(
            _ACCOUNTS[_ISSUER], salt, ActionKind.INTEREST, bond, 1, MONEY, _COUPON, dates[0], dates[1], GROSS
        )

    def _morning(self, day: int) -> Orders:
        depository, today = _ACCOUNTS[_DEPOSITORY], self._dates[day]
        notices: list[Operation] = [
            PublishValue(depository, f"{asset_text(each)}/{asset_text(MONEY)}", today, str(_price(day, each) // 100))
            for each in _SECURITIES
        ]
        if day == _CLOSURE_ANNOUNCED:
            notices += [CloseDay(depository, name, self._scheduled[day + 1], "typhoon") for name in (GROSS, NETTED)]
        coupons: list[Operation] = [self._coupon(day)]
        if day > 2:
            supply = _OPENING_UNITS * (len(BROKERS) + 1)
            coupons.append(FundAction(self._coupon(day - 2).id, MONEY, supply * _COUPON))
        lender, short = _ACCOUNTS[_LENDER], _ACCOUNTS[_SHORT_SELLERS[(day - 1) % 2]]
        deliveries: list[Operation] = []
        for share, units in self._undelivered.items():
            deliveries.append(Transfer(lender, short, share, units))
            self.books.transfer(day, lender, short, share, units)
        self._undelivered.clear()
        return {(_DEPOSITORY,): notices, (_ISSUER, _DEPOSITORY): coupons, (_LENDER,): deliveries}

    def _repos(self, day: int) -> Orders:
        orders: Orders = defaultdict(list)
        pairs, today, rate = _repo_pairs(), self._dates[day], read_rate("2%")
        for number in range(min(_MAX_REPOS, 1 + self._plan.trades // 1_000)):
            pair, bond, end = pairs[number % len(pairs)], BONDS[number % len(BONDS)], day + 1 + number % 3
            seller, buyer = (_ACCOUNTS[name] for name in pair)
            terms = (RepoKind.PLEDGED_REPO, bond, _REPO_UNITS, MONEY, _REPO_CASH, rate, today, self._dates[end])
            orders[pair].append(repo := OpenRepo(seller, buyer, self.salt(), *terms))
            self.books.pledge(day, end, seller, bond, _REPO_UNITS)
            self.books.transfer(day, buyer, seller, MONEY, _REPO_CASH)
            self.books.transfer(end, seller, buyer, MONEY, _REPO_CASH + _REPO_INTEREST * (self._dates[end] - today))
            self.last_repo = repo.id
        return orders

    def _trades(self, day: int, numbers: Iterable[int], draw: random.Random) -> Orders:
        """Generate one round of trades.

        One in ten is netted, and one in 500 fails for a day. The others settle gross, at T+0, T+1 or T+2.
        """
        orders: Orders = defaultdict(list)
        books, today = self.books, self._dates[day]
        # Until the closure is announced, trades name the day that it will close. The ledger moves them to the next.
        dates = self._scheduled if day < _CLOSURE_ANNOUNCED else self._dates
        for number in numbers:
            one, step, security, lots = _digits(draw.getrandbits(48), (len(BROKERS), len(BROKERS) - 1, 50, 10))
            seller, buyer = BROKERS[one], BROKERS[(one + 1 + step) % len(BROKERS)]
            asset, units, lag = _SECURITIES[security], 100 * (lots + 1), number % 3
            is_netted, fails = number % 10 == 9, number % 500 == 3
            if fails:
                seller, asset, lag = _SHORT_SELLERS[day % 2], _SHARES[security % len(_SHARES)], 0
            elif is_netted:
                lag = 1
            deliverer, receiver, cash = _ACCOUNTS[seller], _ACCOUNTS[buyer], units * _price(day, asset)
            settled = day + lag + fails
            books.transfer(settled, deliverer, receiver, asset, units)
            books.transfer(settled, receiver, deliverer, MONEY, cash)
            self.all_due[settled] += 1
            self.gross_due[settled] += not is_netted
            if fails:
                self._undelivered[asset] += units
                books.transfer(day, deliverer, receiver, MONEY, (2 * cash + _PENALTY_DIVISOR) // (2 * _PENALTY_DIVISOR))

            legs = (Leg(deliverer, receiver, asset, units), Leg(receiver, deliverer, MONEY, cash))
            terms = (f"T{day}-{number}", today, dates[day + lag], NETTED if is_netted else GROSS, 0, 2, legs)
            salt = self.salt()
            if is_netted:
                orders[VENUE,].append(Instruct(_ACCOUNTS[VENUE], salt, Origin.VENUE, b"", *terms))
                continue
            orders[seller,].append(sale := Instruct(deliverer, salt, Origin.PARTY, receiver, *terms))
            orders[buyer,].append(purchase := Instruct(receiver, salt, Origin.PARTY, deliverer, *terms))
            if number == 0:
                self.last_trade = InstructedTrade(seller, buyer, sale, purchase)
                self.first_trade = self.first_trade or self.last_trade
        return orders


def _repo_pairs() -> list[tuple[str, str]]:
    return list(zip(BROKERS[::2], BROKERS[1::2], strict=True))


def _digits(number: int, bases: Sequence[int]) -> Iterator[int]:
    """Split one random number into several draws, which is faster than calling the random generator for each."""
    for base in bases:
        number, digit = divmod(number, base)
        yield digit
