"""One sale, and the routes by which it can be made.

The seller commits herself at ``OFFERED_AT``, and the buyer agrees at ``AGREED_AT``. A way that needs both signatures at
once happens at the second moment. The owners do the same whatever the ledger answers, so a refusal ends the sale.
"""

from copy import copy
from dataclasses import replace
from functools import cache

from p2pledger.market.conditions.custody import allocated
from p2pledger.market.conditions.parties import sub_account_of
from p2pledger.market.contracts.terms import Terms
from p2pledger.market.features.contracts.rows import ContractRow, ContractStatus
from p2pledger.market.features.repo.rows import RepoRow
from p2pledger.market.features.settlement.rows import Settlement, require_instruction
from p2pledger.primitives.chain.transactions import Define, Issue, Transfer
from p2pledger.primitives.market.contracts import AgreeContract, Eligible, PublishValue
from p2pledger.primitives.market.instructions import Affirm, Instruct, Leg, Origin, Settle
from p2pledger.primitives.market.instruments import Accredit, Describe, InstrumentStatus, Nature, SetStatus
from p2pledger.primitives.market.links import AgreeLink, Cross
from p2pledger.primitives.market.offerings import OpenOffering, Subscribe
from p2pledger.primitives.market.offers import PlaceOffer, TakeOffer
from p2pledger.primitives.market.parties import AccountKind, Allocate, OpenSubAccount, RegisterAccount, Tier
from p2pledger.primitives.market.repos import AgreeRepoTerms, OpenRepo, RepoKind
from p2pledger.primitives.market.trading import EnterTradingOrder, Side, TimeInForce
from p2pledger.primitives.names import AssetKind, asset_id, asset_text
from p2pledger.primitives.text.dates import day_text
from p2pledger.primitives.text.rates import NO_RATE
from tests.market.market_world import account
from tests.market.trading import calendar
from tests.market.twins.deal import Printed, described
from tests.market.twins.disturbances import Disturbance
from tests.market.twins.market import (
    ASSETS,
    CASH,
    CSDC,
    ISSUER,
    LOT,
    NEWCOMERS,
    PRICE_FEN,
    PUBLISHER,
    book_of,
    date,
    when,
)
from tests.market.twins.twin import Twin

TRADE_DAY, FORWARD_DAY = 1, 3
OFFERED_AT, AGREED_AT, EXPIRES_AT, CROSSED_AT = (when(TRADE_DAY, hour) for hour in (10, 12, 14, 17))
"""The day ends at 16:00 in the second register, so the buyer's units cross between the ends of one date."""
ENDS_AT = when(9)

SHARE, ABROAD, DOLLARS = ASSETS["share"], ASSETS["share abroad"], asset_id("USD@ICBC")
FEN_PER_CENT = 4
HELD_LOTS, HELD_FEN = 5, 10**12
"""The shares and the money with which each owner starts. The income of all these shares buys less than a lot."""
OWNERS = {"seller": account(NEWCOMERS[0]), "buyer": account(NEWCOMERS[1])}
BROKERS = {"seller": account("broker"), "buyer": account("dealer")}
"""The omnibus accounts. Neither broker has units of its own."""
BYSTANDER = account("erin")
_SALT = bytes(16)


@described
class Route(Printed):
    """``customers`` are the sides that keep everything at a broker.

    With two registers, the seller brings the shares from the second one, and the buyer takes them there. With two
    currencies, the share is quoted in yuan and paid in dollars.
    """

    way: str = "plain trade"
    customers: tuple[str, ...] = ()
    registers: int = 1
    currencies: int = 1

    @property
    def money(self):
        return CASH if self.currencies == 1 else DOLLARS

    @property
    def settlement_day(self):
        return FORWARD_DAY if self.way in ("later instruction", "forward") else TRADE_DAY

    def amount(self, fen):
        return fen if self.currencies == 1 else fen // FEN_PER_CENT

    def account(self, side):
        return (BROKERS if side in self.customers else OWNERS)[side]

    def delivered(self, side):
        """Return the asset from which a side delivers, in the register where it starts."""
        return self.money if side == "buyer" else SHARE if self.registers == 1 else ABROAD


def _book(money):
    return replace(book_of("share", asset_text(money)[:3]), money=money)


def _market(books):
    yield Define(DOLLARS, AssetKind.MONEY, 2, account("icbc"), "dollars")
    yield Describe(CSDC, SHARE, Nature.NATIVE, "ESVUFR", "", "SHARE", "CNY", 0, 0, 0, "CN")
    yield Accredit(CSDC, ISSUER, 0)
    yield SetStatus(CSDC, SHARE, InstrumentStatus.ACTIVE)
    yield PublishValue(PUBLISHER, "USD@ICBC/CNY@ICBC", date(-1), str(FEN_PER_CENT))
    yield calendar("EAST", weekend=(), utc_offset_minutes=8 * 60)
    yield from map(_book, (CASH, DOLLARS))
    yield from (AgreeLink(*each, SHARE[:12], 10**13) for each in ((b"CSDC", b"CCDC"), (b"CCDC", b"CSDC")))
    for holder in BROKERS.values():
        for asset in ASSETS.values():
            if units := books.holding(asset, holder).free:
                yield Transfer(holder, BYSTANDER, asset, units)
    yield from (RegisterAccount(each, each, CSDC, Tier.BROKER, AccountKind.OMNIBUS) for each in BROKERS.values())
    yield Issue(DOLLARS, BYSTANDER, 10**15)
    yield from (Issue(ASSETS["unrelated"], each, 1) for each in OWNERS.values())  # An order needs something to hold.
    yield Cross(BYSTANDER, SHARE, b"CCDC", HELD_LOTS * LOT, _SALT)


def _holdings(route):
    for side, owner in OWNERS.items():
        share = route.delivered(side) if side == "seller" else SHARE
        for asset, units in (share, HELD_LOTS * LOT), (route.money, route.amount(HELD_FEN)):
            yield Transfer(BYSTANDER, route.account(side), asset, units)
            if side in route.customers:
                yield Allocate(BROKERS[side], b"", owner, asset, units)


@cache
def _founded(rules_version, route=None):
    twin = Twin(Disturbance(), rules_version, ())
    if route:
        twin.world = copy(_founded(rules_version))
    refusal, _ = twin.send(list(_holdings(route) if route else _market(twin.books)), when(-1, 1 + bool(route)))
    assert not refusal, refusal
    return twin.world


class Sale(Twin):
    """A ledger on which ``lots`` are sold by one route. Each subclass is one way of trading."""

    def __init__(self, route, lots, rules_version):
        super().__init__(Disturbance(), rules_version, ("share",))
        self.world = copy(_founded(rules_version, replace(route, way="")))
        self.route, self.refusal = route, ""
        has_sub_accounts = rules_version >= OpenSubAccount.rules_version and route.way != "house trade"
        self.pooled = () if has_sub_accounts else route.customers
        self.quantity, self.money, self.cash = lots * LOT, route.money, route.amount(lots * LOT * PRICE_FEN)
        self.unit_price = route.amount(PRICE_FEN) * 10**6

    def account(self, side):
        """Return the account in which a side trades. A broker opens a customer's sub-account when it first needs it."""
        if side not in self.route.customers or self.pooled:
            return self.route.account(side)
        if not sub_account_of(self.books, BROKERS[side], OWNERS[side]):
            refusal = self.transact([OpenSubAccount(BROKERS[side], _SALT, OWNERS[side])], self.world.now_ms)
            assert not refusal, refusal
        return sub_account_of(self.books, BROKERS[side], OWNERS[side])

    @property
    def seller(self):
        return self.account("seller")

    @property
    def buyer(self):
        return self.account("buyer")

    def offer(self):
        """Return the seller's operations, if this way lets her act first."""
        return []

    def agree(self):
        raise NotImplementedError

    def has_settled(self):
        """Return whether the units were delivered, given that nothing was refused."""
        return True

    def steps(self):
        """Yield the owners' actions, each with its time."""
        if self.route.registers == 2:
            yield OFFERED_AT - 1_000, lambda at: self._trade(self._cross("seller", ABROAD, SHARE), at)
            yield CROSSED_AT, lambda at: self.transact(self._cross("buyer", SHARE, ABROAD), at)
        yield OFFERED_AT, lambda at: self._trade(self.offer(), at)
        yield AGREED_AT, lambda at: self._trade(self.agree(), at)
        for at in (EXPIRES_AT + 60_000, when(FORWARD_DAY, 1), ENDS_AT):
            yield at, self._allocate_receipts

    def transact(self, operations, time_ms):
        """Send one transaction, and return its refusal or an empty text."""
        return self.send([operations], max(time_ms, self.world.now_ms + 1))[0] if operations else ""

    def _trade(self, operations, time_ms):
        self.refusal = self.refusal or self.transact(operations, time_ms)

    def _cross(self, side, source, target):
        crossing = Cross(self.account(side), source, target[12:], self.quantity, _SALT)
        return [*self.taken(side, source, self.quantity), crossing, *self.given(side, target, self.quantity)]

    # Without sub-accounts, a broker trades the house's part, and allocates before and afterwards.

    def taken(self, side, asset, units):
        return [Allocate(BROKERS[side], OWNERS[side], b"", asset, units)] * (side in self.pooled)

    def given(self, side, asset, units):
        return [Allocate(BROKERS[side], b"", OWNERS[side], asset, units)] * (side in self.pooled)

    def for_seller(self, *operations):
        return [*self.taken("seller", SHARE, self.quantity), *operations]

    def for_buyer(self, *operations):
        return [*self.taken("buyer", self.money, self.cash), *operations]

    def _allocate_receipts(self, time_ms):
        if self.route.settlement_day > self.today and not self.refusal:
            return
        for side in self.pooled:
            for asset in (SHARE, ASSETS["successor"], CASH, DOLLARS):
                units = self.books.holding(asset, BROKERS[side]).free - allocated(self.books, BROKERS[side], asset)
                if units > 0:
                    self.transact(self.given(side, asset, units), time_ms)


class PlainTrade(Sale):
    def agree(self):
        return [
            *self.for_seller(Transfer(self.seller, self.buyer, SHARE, self.quantity)),
            *self.for_buyer(Transfer(self.buyer, self.seller, self.money, self.cash)),
            *self.given("seller", self.money, self.cash),
            *self.given("buyer", SHARE, self.quantity),
        ]


class Instruction(Sale):
    @property
    def terms(self):
        legs = Leg(self.seller, self.buyer, SHARE, self.quantity), Leg(self.buyer, self.seller, self.money, self.cash)
        days = date(TRADE_DAY), date(self.route.settlement_day)
        return Instruct(self.seller, _SALT, Origin.PARTY, self.buyer, "", *days, "", 0, len(legs), legs)

    def offer(self):
        return self.for_seller(self.terms)

    def agree(self):
        at_once = [Settle(self.terms.id, self.buyer)] * (self.route.settlement_day == TRADE_DAY)
        return self.for_buyer(Affirm(self.terms.id, self.buyer, self.terms.digest), *at_once)

    def has_settled(self):
        return require_instruction(self.books, self.terms.id).settlement is Settlement.SETTLED


class Offer(Sale):
    @property
    def terms(self):
        return PlaceOffer(self.seller, _SALT, SHARE, self.quantity, self.money, self.cash, 1, EXPIRES_AT, b"")

    def offer(self):
        return self.for_seller(self.terms)

    def agree(self):
        return self.for_buyer(TakeOffer(self.terms.id, self.buyer, 1), *self.given("buyer", SHARE, self.quantity))


class OrderBook(Sale):
    """The bid is fill-or-kill, so it is refused unless it trades."""

    def order(self, by, side, *validity):
        return EnterTradingOrder(by, _SALT, _book(self.money).id, side, self.quantity, self.unit_price, *validity)

    def offer(self):
        return self.for_seller(self.order(self.seller, Side.SELL, TimeInForce.GTC, EXPIRES_AT))

    def agree(self):
        return self.for_buyer(self.order(self.buyer, Side.BUY, TimeInForce.FOK))


class Forward(Sale):
    @property
    def terms(self):
        terms = {
            "contractType": "FXOUT",
            "contractRole": "RPA",
            "gracePeriod": "P0D",
            "statusDate": day_text(date(TRADE_DAY)),
            "maturityDate": day_text(date(FORWARD_DAY)),
            "currency": asset_text(SHARE),
            "currency2": asset_text(self.money),
            "notionalPrincipal": str(self.quantity),
            "notionalPrincipal2": str(self.cash // 100),
        }
        return AgreeContract(self.buyer, self.seller, _SALT, Terms.read(terms).encode(), (PUBLISHER,), 100)

    def agree(self):
        return [self.terms]

    def has_settled(self):
        return self.books.row(ContractRow, ContractRow.key(self.terms.id)).status is ContractStatus.ENDED


class Repo(Sale):
    """An open repo without a haircut, whose cash the ledger derives from the published price."""

    def agree(self):
        return [
            AgreeRepoTerms(self.seller, self.buyer, self.money, (Eligible(SHARE, NO_RATE),), (PUBLISHER,), 100),
            OpenRepo(self.seller, self.buyer, _SALT, RepoKind.TITLE_TRANSFER, SHARE, self.quantity, self.money),
        ]

    def has_settled(self):
        return any(row.is_running for _, row in self.books.rows(RepoRow))


class Subscription(Sale):
    """The issuer sells instead."""

    def agree(self):
        offering = OpenOffering(ISSUER, _SALT, SHARE, self.quantity, self.unit_price, self.money, EXPIRES_AT, "New")
        return [offering, Subscribe(self.buyer, offering.id, self.quantity)]

    def has_settled(self):
        before = _founded(self.world.rules_version).books
        return self.books.holding(self.money, ISSUER).total > before.holding(self.money, ISSUER).total


WAYS = {
    "plain trade": PlainTrade,
    "house trade": PlainTrade,  # The broker uses no sub-account, as before rules version 7.
    "instruction": Instruction,
    "later instruction": Instruction,
    "offer": Offer,
    "order book": OrderBook,
    "forward": Forward,
    "repo": Repo,
    "subscription": Subscription,
}
