"""The events that meet a sale. Each concerns an owner or an asset, and never a route.

``forbids`` states the business rule, so that a result which is equally wrong on both routes is found too.
"""

from dataclasses import replace

from p2pledger.market.contracts.terms import Terms
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.market.actions import AnnounceAction
from p2pledger.primitives.market.contracts import AgreeContract, PublishValue
from p2pledger.primitives.market.credit import LimitKind, SetLimit
from p2pledger.primitives.market.instructions import Affirm, Instruct, Settle
from p2pledger.primitives.market.instruments import InstrumentStatus, SetHolderRules, SetStatus
from p2pledger.primitives.market.offerings import Subscribe
from p2pledger.primitives.market.offers import PlaceOffer, TakeOffer
from p2pledger.primitives.market.orders import Order, Power
from p2pledger.primitives.market.parties import Allocate, Effect, IssueClaim, RoleNumber, SetPermission, TrustIssuer
from p2pledger.primitives.market.repos import OpenRepo
from p2pledger.primitives.market.trading import EnterTradingOrder
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.text.dates import day_text
from tests.market.market_world import account
from tests.market.twins import events
from tests.market.twins.deal import Input, Printed, described
from tests.market.twins.market import ASSETS, CSDC, LOT, PRICE_FEN, PUBLISHER, REGULATORS, date, when
from tests.market.twins.routes.route import (
    AGREED_AT,
    BROKERS,
    BYSTANDER,
    FORWARD_DAY,
    HELD_FEN,
    HELD_LOTS,
    OWNERS,
    SHARE,
    TRADE_DAY,
)

BEFORE, BETWEEN, AFTER = when(0, 9), when(TRADE_DAY, 11), when(7, 9)
"""Before the seller's step, between hers and the buyer's, and after every route has settled."""
HEIR = account("court")
_TRADING = Transfer, Instruct, Affirm, Settle, PlaceOffer, TakeOffer, EnterTradingOrder, AgreeContract, OpenRepo
_TRADING_CODES = tuple(sorted(each.code for each in (*_TRADING, Subscribe, Allocate)))


@described
class Hazard(Printed):
    at, forbids = BEFORE, False

    def inputs(self):
        yield Input(self.at, self.operations)

    def operations(self, sale):
        raise NotImplementedError

    def order(self, power, **terms):
        return Order(*REGULATORS, type(self).__name__.encode().ljust(15) + bytes([power]), power, **terms)


@described
class Prohibition(Hazard):
    """Forbids a sale that is agreed afterwards."""

    side: str
    at: int = BEFORE

    @property
    def forbids(self):
        return self.at < AGREED_AT


@described
class Freeze(Prohibition):
    catches_later: bool = False

    def operations(self, sale):
        yield self.order(Power.FREEZE, party=OWNERS[self.side], catches_later=self.catches_later)


@described
class Bar(Prohibition):
    """The operator bars an owner from the register of the share, or from that of the money."""

    register: bytes = b"CSDC"

    def operations(self, sale):
        terms = Effect.DENY, RoleNumber.ANYBODY, OWNERS[self.side], _TRADING_CODES
        yield SetPermission(account("operator"), "barred", *terms, register=self.register)


@described
class Sanction(Prohibition):
    """The owner may acquire no more shares, but may sell hers."""

    @property
    def forbids(self):
        return self.side == "buyer" and super().forbids

    def operations(self, sale):
        yield TrustIssuer(CSDC, "sanctioned", PUBLISHER, True)
        yield IssueClaim(PUBLISHER, OWNERS[self.side], "sanctioned")
        yield from (SetHolderRules(CSDC, ASSETS[each], refused=("sanctioned",)) for each in ("share", "successor"))


@described
class Suspension(Hazard):
    at: int = BEFORE

    forbids = True

    def operations(self, sale):
        yield SetStatus(CSDC, SHARE, InstrumentStatus.SUSPENDED)


@described
class Limit(Hazard):
    """Leaves exactly enough for the sale, or one lot too little."""

    side: str
    forbids: bool = False

    def room(self, sale, *, in_shares):
        units = sale.quantity - LOT * self.forbids
        return units if in_shares else sale.route.amount(units * PRICE_FEN)

    def held(self, sale, *, in_shares):
        return HELD_LOTS * LOT if in_shares else sale.route.amount(HELD_FEN)


@described
class PartialFreeze(Limit):
    def scope(self, sale):
        in_shares = self.side == "seller"
        quantity = self.held(sale, in_shares=in_shares) - self.room(sale, in_shares=in_shares)
        return {"party": OWNERS[self.side], "asset": sale.route.delivered(self.side), "quantity": quantity}

    def operations(self, sale):
        yield self.order(Power.PARTIAL_FREEZE, **self.scope(sale))


@described
class Clawback(PartialFreeze):
    def operations(self, sale):
        yield self.order(Power.CLAWBACK, target=HEIR, **self.scope(sale))


@described
class TrustLimit(Limit):
    """Limits the holding of the account in which the owner receives."""

    def operations(self, sale):
        in_shares, holder = self.side == "buyer", sale.account(self.side)
        limit = self.held(sale, in_shares=in_shares) + self.room(sale, in_shares=in_shares)
        yield SetLimit(holder, holder, LimitKind.TRUST, SHARE if in_shares else sale.money, limit)


@described
class CreditLine(Limit):
    """Limits the open deliveries of the account from which the owner delivers."""

    def operations(self, sale):
        in_shares = self.side == "seller"
        terms = LimitKind.CREDIT, SHARE if in_shares else sale.money, self.room(sale, in_shares=in_shares)
        yield SetLimit(account("icbc"), sale.account(self.side), *terms)


@described
class Inheritance(Prohibition):
    """Everything that the owner has passes to an heir."""

    def operations(self, sale):
        yield self.order(Power.FORCED_TRANSFER, party=OWNERS[self.side], target=HEIR)


@described
class BrokerSeizure(Hazard):
    """A court seizes the broker's present and future units of the share, or of the money."""

    side: str
    in_shares: bool = False

    at = BETWEEN

    def operations(self, sale):
        scope = {"party": BROKERS[self.side], "asset": SHARE if self.in_shares else sale.money}
        yield self.order(Power.FORCED_TRANSFER, target=HEIR, catches_later=True, **scope)


@described
class BrokerDefault(Hazard):
    """The owner's broker spends a loan of its own, and has defaulted on it by the trade date."""

    side: str

    def inputs(self):
        yield Input(when(-1, 9), self._borrow)
        yield Input(when(0, 1), lambda sale: [Transfer(BROKERS[self.side], HEIR, sale.money, sale.cash)])

    def _borrow(self, sale):
        days = {"statusDate": -1, "initialExchangeDate": 0, "maturityDate": TRADE_DAY}
        terms = {name: day_text(date(day)) for name, day in days.items()}
        terms |= {
            "contractType": "PAM",
            "contractRole": "RPA",
            "gracePeriod": "P0D",
            "currency": asset_text(sale.money),
        }
        terms |= {"notionalPrincipal": str(sale.cash // 100), "nominalInterestRate": "0", "dayCountConvention": "A365"}
        yield AgreeContract(BYSTANDER, BROKERS[self.side], bytes(16), Terms.read(terms).encode())


@described
class Default(Hazard):
    """The price moves against an owner, who then cannot deliver for some days."""

    side: str

    @property
    def price_fen(self):
        return PRICE_FEN + (4 if self.side == "seller" else -4)

    def inputs(self):
        price = PublishValue(PUBLISHER, asset_text(SHARE), date(TRADE_DAY + 1), str(self.price_fen / 100))
        freeze = self.order(Power.FREEZE, party=OWNERS[self.side], catches_later=True, expires_ms=when(FORWARD_DAY + 2))
        yield Input(when(TRADE_DAY + 1, 9), lambda sale: [price, freeze])


@described
class CorporateAction(Hazard):
    """It is announced in both registers, each of which has its own calendar."""

    record_day: int

    def operations(self, sale):
        for each in next(self.event().inputs()).build(sale):
            is_abroad = isinstance(each, AnnounceAction) and each.asset != SHARE
            yield replace(each, calendar="EAST") if is_abroad else each


@described
class Coupon(CorporateAction):
    def event(self):
        return events.Coupon(self.at, "share", self.record_day)


@described
class Dividend(CorporateAction):
    ex_day: int | None = None

    def event(self):
        return events.Dividend(self.at, "share", self.record_day, ex_day=self.ex_day)


@described
class Reorganisation(CorporateAction):
    kind: str = "split"

    def inputs(self):
        yield from super().inputs()
        yield Input(when(self.record_day + 1, 0, 30), self._publish)

    def _publish(self, sale):
        """The outturns of a share are together worth its former price."""
        names = {"merger": ("successor",), "spin_off": ("share", "successor")}.get(self.kind, ())
        price = str(PRICE_FEN / (1 + len(names)) / 100)
        for name in names:
            yield PublishValue(PUBLISHER, f"{asset_text(ASSETS[name])}/CNY@ICBC", date(sale.today), price)

    def event(self):
        outturn = "share" if self.kind in ("split", "stock_dividend") else "successor"
        return events.Reorganisation(self.at, "share", self.record_day, self.kind, ((outturn, "2", 1),))
