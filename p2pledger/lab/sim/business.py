"""Four days of market business under the newest rules, drawn from a seed.

Four dealers trade a security over its record date, lend to each other, run out of money and get new money. The calendar
changes, the whole network goes down over a cut-off, and regulators renew a clawback during a backlog. An order book
opens with an auction and trades; its security is split, and it is delisted. In the end everybody gets enough to pay, so
no debt may remain. Any transaction after the opening may be refused.

The business has its own members and register, so the ordinary orders of ``market.py`` run beside it undisturbed.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from itertools import permutations
from typing import Final

import msgpack

from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.obligations.rows import Obligation
from p2pledger.primitives.chain.genesis import Register
from p2pledger.primitives.chain.transactions import Define, Issue, Lock, Redeem, Release
from p2pledger.primitives.market.actions import ActionKind, AnnounceAction, FundAction
from p2pledger.primitives.market.calendars import CloseDay, Lateness, ReopenDay, SetCalendar
from p2pledger.primitives.market.contracts import AgreeContract, PublishValue
from p2pledger.primitives.market.fails import AuthorisePenalties, SetFailRules
from p2pledger.primitives.market.instructions import Instruct, Leg, Origin
from p2pledger.primitives.market.instruments import SetVenue
from p2pledger.primitives.market.obligations import PayObligation, SetOffObligations, WriteOffObligation
from p2pledger.primitives.market.offers import PlaceOffer
from p2pledger.primitives.market.orders import Order, Power
from p2pledger.primitives.market.reorganisations import AnnounceReorganisation, Outturn, ReorganisationKind
from p2pledger.primitives.market.trading import (
    AuctionRule,
    BookPhase,
    EnterTradingOrder,
    SetBook,
    SetBookPhase,
    Side,
    TimeInForce,
)
from p2pledger.primitives.names import asset_id, asset_text, genesis_account_id
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.dates import day_text
from p2pledger.primitives.text.prices import PRICE_SCALE
from p2pledger.primitives.text.rates import read_rate

_DEALERS: Final = tuple(f"dealer-{letter}" for letter in "abcd")
MEMBERS: Final = {
    "registrar": ("depository", "bank"),
    "venue": ("venue",),
    "issuer": ("issuer",),
    "regulator": ("regulator",),
    "court": ("regulator",),
    **dict.fromkeys(_DEALERS, ("broker",)),
}
REGISTER: Final = Register("DEAL", "registrar", "Market business")

_REGISTRAR, _ISSUER = genesis_account_id("registrar"), genesis_account_id("issuer")
_SECURITY, _SEIZED = asset_id("US0378331005@DEAL"), asset_id("US5949181045@DEAL")
_CASH, _LOAN_CASH = asset_id("USD@DEAL"), asset_id("CHF@DEAL")
_LISTED, _BOOK_CASH = asset_id("DE0005140008@DEAL"), asset_id("EUR@DEAL")
_MARKET: Final = "DEALS"
_CALENDAR: Final = SetCalendar(_REGISTRAR, _MARKET, 1_440, (), (), 9 * 60, 22 * 60, 21 * 60, Lateness.MOVE)
"""Settlement at 21:00 and the cut-off at 22:00 UTC: late, so that a grace period ends after few hourly retries."""
_HOUR_MS: Final = 3_600_000
_DAY_MS: Final = 24 * _HOUR_MS
_PLENTY: Final = 10_000_000


@dataclass(frozen=True, slots=True)
class Cue:
    """A planned event at a ledger time: a transaction that is built from the current state, or an outage.

    A time of 0 marks the opening of the market.
    """

    time_ms: int
    operations: Callable[[Books], Sequence[Operation]] = lambda _: ()
    outage_ms: int = 0


class Plan:
    """The cues of one run, in the order of their times. Day 0 is the day after ``start_ms``."""

    def __init__(self, chance: random.Random, start_ms: int) -> None:
        self._chance, self._day = chance, start_ms // _DAY_MS + 1
        self._dealers = [genesis_account_id(name) for name in _DEALERS]
        self.cues: list[Cue] = []
        for part in (self._open, self._trades, self._income, self._loans, self._clawback, self._disturb, self._close):
            part()
        self._exchange()
        self._split()
        self.cues.sort(key=lambda cue: cue.time_ms)

    def _at(self, days: int, hour: float) -> int:
        return (self._day + days) * _DAY_MS + int(hour * _HOUR_MS)

    def _send(self, time_ms: int, *operations: Operation) -> None:
        self.cues.append(Cue(time_ms, lambda _: operations))

    def _drain(self, time_ms: int, asset: bytes, accounts: Sequence[bytes]) -> None:
        def redeem(books: Books) -> list[Operation]:
            return [Redeem(asset, who, free) for who in accounts if (free := books.holding(asset, who).free)]

        self.cues.append(Cue(time_ms, redeem))

    def _mandates(self, limit: int) -> list[Operation]:
        return [AuthorisePenalties(who, _MARKET, _CASH, limit) for who in self._dealers]

    def _funds(self, accounts: Sequence[bytes]) -> list[Operation]:
        return [Issue(money, who, _PLENTY) for who in accounts for money in (_CASH, _LOAN_CASH)]

    def _open(self) -> None:
        securities = [Define(asset, 0, 0, _ISSUER, asset_text(asset)) for asset in (_SECURITY, _SEIZED)]
        monies = [Define(money, 1, 0, _REGISTRAR, asset_text(money)) for money in (_CASH, _LOAN_CASH)]
        self._send(0, _CALENDAR, *securities, *monies)
        rules = SetFailRules(_REGISTRAR, _MARKET, _CASH, (_REGISTRAR,), cash_rate=read_rate("3.6%"), greatest_age=99)
        price = PublishValue(_REGISTRAR, asset_text(_SECURITY), self._day - 1, "5000")
        self._send(0, rules, price, *self._mandates(self._chance.choice((10, _PLENTY))), *self._funds(self._dealers))

    def _trades(self) -> None:
        """Plan a chain of two sales. The first seller lacks units, and the last buyer may lack money."""
        chance = self._chance
        seller, middle, buyer, holder = chance.sample(self._dealers, 4)
        pairs, settle_day = ((seller, middle), (middle, buyer)), self._day + chance.choice((0, 0, 0, 1))
        sides: list[Operation] = []
        for one, other in pairs:
            legs = Leg(one, other, _SECURITY, 100), Leg(other, one, _CASH, chance.randrange(490_000, 510_000))
            for by, counterparty in ((one, other), (other, one)):
                terms = "", self._day - 1, settle_day, _MARKET, 0, 2, legs
                sides.append(Instruct(by, chance.randbytes(16), Origin.PARTY, counterparty, *terms))
        chance.shuffle(sides)
        self._send(0, Issue(_SECURITY, seller, chance.choice((99, 30))), Issue(_SECURITY, holder, 11), *sides[:2])
        self._send(0, *sides[2:])
        self._send(self._at(chance.choice((0, 1, 1)), chance.choice((12, 21.25, 21.5))), Issue(_SECURITY, seller, 70))
        if not chance.randrange(3):
            self._drain(self._at(0, 12), _CASH, [buyer])
            self._send(self._at(1, chance.choice((21.25, 23))), Issue(_CASH, buyer, _PLENTY))
        if chance.randrange(2):
            self._drain(self._at(2, 12), _CASH, [seller])  # Its market claim stays owed.

    def _income(self) -> None:
        """Plan interest or a dividend with day 0 as its record date, which the issuer may not fund in full."""
        chance, day = self._chance, self._day
        kind = chance.choice((ActionKind.INTEREST, ActionKind.DIVIDEND))
        action = AnnounceAction(_ISSUER, chance.randbytes(16), kind, _SECURITY, 4, _CASH, 70, day, day + 2, _MARKET)
        funded = chance.choice((5_000, 277))
        self._send(0, action, Issue(_CASH, _ISSUER, funded))
        self._send(0, FundAction(action.id, _CASH, funded))

    def _loans(self) -> None:
        """Plan three-day loans between two dealers in both directions. One or both dealers run out of money."""
        chance, day = self._chance, self._day
        pair = chance.sample(self._dealers, 2)
        loans = []
        for (lender, borrower), principal in zip(permutations(pair), (90_000, 47_000), strict=True):
            terms = {
                "contractType": "LAM", "contractRole": "RPA", "currency": asset_text(_LOAN_CASH), "calendar": _MARKET,
                "statusDate": _moment(day - 1), "initialExchangeDate": _moment(day), "maturityDate": _moment(day + 3),
                "notionalPrincipal": str(principal), "nominalInterestRate": "0.365", "dayCountConvention": "A365",
                "cycleOfInterestPayment": "P1DL1", "cycleOfPrincipalRedemption": "P1DL1", "gracePeriod": "P1DL1",
                "nextPrincipalRedemptionPayment": str(principal // 7_000 * 1_000),
                **chance.choice(({}, {"businessDayConvention": "CSF"}, {"businessDayConvention": "CSP"})),
            }  # fmt: skip
            encoded = msgpack.packb([1, sorted(terms.items())])
            loans.append(AgreeContract(lender, borrower, chance.randbytes(16), encoded))
        self._send(0, *loans)
        days = chance.choice((1, 2, 2))
        self._drain(self._at(days, 12), _LOAN_CASH, pair[: chance.choice((1, 2, 2))])
        if not chance.randrange(3):
            self._send(self._at(days, 22.5), Issue(_LOAN_CASH, pair[0], _PLENTY))  # Within the grace period.
        for act in (_set_off, _write_off, _pay):
            self.cues.append(Cue(self._at(chance.choice((4, 4, 35)), 12), act))

    def _clawback(self) -> None:
        """Plan a clawback of locked units that is renewed as it expires, while expiring offers fill the task queue."""
        chance, expires_ms = self._chance, self._at(0, 12) - 1
        holder, controller, target = chance.sample(self._dealers, 3)
        authorities = genesis_account_id("regulator"), genesis_account_id("court")
        order = Order(*authorities, bytes(16), Power.CLAWBACK, b"", holder, _SEIZED, 0, bytes(32), expires_ms)
        order = replace(order, target=target)
        offers = [PlaceOffer(target, chance.randbytes(16), _SEIZED, 1, _CASH, 9, 1, expires_ms, b"") for _ in range(12)]
        locked = Issue(_SEIZED, holder, 1_000), Lock(holder, _SEIZED, 1_000, controller)
        self._send(0, *locked, order, Issue(_SEIZED, target, len(offers)), *offers)
        renewed = replace(order, salt=chance.randbytes(16), expires_ms=expires_ms + 9 * _HOUR_MS)
        self.cues.insert(0, Cue(expires_ms + 1, lambda _: [Release(holder, _SEIZED, 300, controller), renewed]))

    def _exchange(self) -> None:
        """Plan an auction that takes several blocks, and continuous trading during or before the outage."""
        chance, venue = self._chance, genesis_account_id("venue")
        book = SetBook(
            venue, "LISTED", _LISTED, _BOOK_CASH, PRICE_SCALE, 1, auction_rule=chance.choice(list(AuctionRule))
        )

        def orders(count: int) -> list[Operation]:
            sides = [Side(chance.randrange(2)) for _ in range(count)]
            return [
                EnterTradingOrder(
                    *(chance.choice(self._dealers[side : side + 3]), chance.randbytes(16), book.id, side),
                    *(chance.randrange(1, 9), chance.randrange(18, 23) * PRICE_SCALE, TimeInForce(chance.randrange(3))),
                )
                for side in sides
            ]

        assets = Define(_LISTED, 0, 0, _ISSUER, "Listed"), Define(_BOOK_CASH, 1, 0, _REGISTRAR, "Euro")
        self._send(0, *assets, SetVenue(_REGISTRAR, _LISTED, venue, True), book)
        funds = [Issue(asset, who, _PLENTY) for who in self._dealers for asset in (_LISTED, _BOOK_CASH)]
        self._send(0, *funds, SetBookPhase(venue, book.id, BookPhase.CALL))
        self._send(self._at(0, 12), *orders(30), SetBookPhase(venue, book.id, BookPhase.CONTINUOUS))
        self._send(self._at(chance.randrange(3), 21.25), *orders(12))
        self._send(self._at(36, 12), SetBookPhase(venue, book.id, BookPhase.DELISTED))

    def _split(self) -> None:
        """Plan a split of the listed security while orders rest in its book, with cash for fractions."""
        outturn = Outturn(_LISTED, self._chance.choice((2, 9)) * PRICE_SCALE, 7, 50 * PRICE_SCALE)
        terms = ReorganisationKind.SPLIT, _LISTED, self._day + 3, (outturn,)
        split = AnnounceReorganisation(_ISSUER, self._chance.randbytes(16), *terms, money=_BOOK_CASH)
        self._send(self._at(3, 12), split, Issue(_BOOK_CASH, _ISSUER, 1_000))

    def _disturb(self) -> None:
        """Plan an outage over a cut-off, and a day that is closed or made a holiday, perhaps only for a while."""
        chance = self._chance
        if chance.randrange(3):
            start_ms = self._at(chance.randrange(3), chance.choice((20, 21.25, 21.5)))
            self.cues.append(Cue(start_ms, outage_ms=chance.choice((3, 14)) * _HOUR_MS))
        days = chance.choice((1, 2))
        day, start_ms = self._day + days, self._at(days, chance.choice((-12, -1, 12, 23)))
        closed = CloseDay(_REGISTRAR, _MARKET, day, "Typhoon"), ReopenDay(_REGISTRAR, _MARKET, day)
        change, undo = chance.choice((closed, closed, (replace(_CALENDAR, holidays=(day,)), _CALENDAR)))
        self._send(start_ms, change)
        if chance.randrange(3):
            self._send(min(start_ms + chance.choice((2, 13, 24)) * _HOUR_MS, self._at(days, 23.5)), undo)

    def _close(self) -> None:
        """Plan the end: after the issuer's grace period everybody gets money, and the ledger finishes its tasks."""
        self._send(self._at(36, 12), *self._mandates(_PLENTY), *self._funds([*self._dealers, _ISSUER]))
        self.cues += [Cue(self._at(38, 12)), Cue(self._at(70, 12))]


def _moment(day: int) -> str:
    return f"{day_text(day)}T00:00:00"


def _debts(books: Books) -> list[tuple[bytes, Obligation]]:
    return [(key[1:33], row) for key, row in books.rows(Obligation)]


def _set_off(books: Books) -> list[Operation]:
    possible: list[Operation] = [
        SetOffObligations(one.debtor, identifier, against)
        for (identifier, one), (against, other) in permutations(_debts(books), 2)
        if (one.debtor, one.creditor, one.asset) == (other.creditor, other.debtor, other.asset)
    ]
    return possible[:1]


def _write_off(books: Books) -> list[Operation]:
    return [WriteOffObligation(row.creditor, key, row.asset, row.amount // 3 + 1) for key, row in _debts(books)[:2]]


def _pay(books: Books) -> list[Operation]:
    for identifier, row in sorted(_debts(books), key=lambda debt: debt[1].queue_key):  # Receipts pay the oldest first.
        amount = row.amount // 2 + 1
        return [Issue(row.asset, row.debtor, amount), PayObligation(row.debtor, identifier, row.asset, amount)]
    return []
