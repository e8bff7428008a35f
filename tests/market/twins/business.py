"""The deals of holders, venues and regulators, which are open while the issuer's events take place."""

from dataclasses import replace

from p2pledger.market.conditions.custody import allocated
from p2pledger.market.contracts.terms import Terms
from p2pledger.market.features.contracts.rows import ContractRow
from p2pledger.market.features.escrow.rules import EscrowRow
from p2pledger.market.features.exchange.rows import finished_order, open_order
from p2pledger.market.features.offerings.rows import require_offering
from p2pledger.market.features.repo.rows import RepoRow
from p2pledger.market.features.settlement.rows import (
    InstructionRow,
    Processing,
    Settlement,
    legs_of,
    require_instruction,
)
from p2pledger.primitives.chain import transactions
from p2pledger.primitives.market.contracts import AgreeContract, Eligible, SecureContract
from p2pledger.primitives.market.escrow import FulfilEscrow, OpenEscrow
from p2pledger.primitives.market.fails import AllowPartial
from p2pledger.primitives.market.links import AgreeLink, Cross
from p2pledger.primitives.market.offerings import (
    LeaveCampaign,
    Milestone,
    OpenCampaign,
    OpenOffering,
    Subscribe,
    Verdict,
    VoteInCampaign,
)
from p2pledger.primitives.market.orders import Order, Power
from p2pledger.primitives.market.parties import Allocate
from p2pledger.primitives.market.programs import DeployProgram
from p2pledger.primitives.market.repos import AgreeRepoTerms, CloseOutRepos, IncomeTo, OpenRepo, RepoKind
from p2pledger.primitives.market.trading import (
    BookPhase,
    EnterTradingOrder,
    PhaseChange,
    SetBookPhase,
    Side,
    TimeInForce,
)
from p2pledger.primitives.names import asset_text, register_code
from p2pledger.primitives.text.dates import day_text
from p2pledger.primitives.text.rates import NO_RATE, read_rate
from tests.market.features.programs import assembly
from tests.market.market_world import HOUR_MS, account
from tests.market.trading import affirm, instruct, leg, lock
from tests.market.twins.deal import WIND_DOWN, Deal, Input, described
from tests.market.twins.market import (
    ASSETS,
    CASH,
    CENTRAL,
    ISSUER,
    LOT,
    OMNIBUS,
    PRICE_FEN,
    PUBLISHER,
    REGULATORS,
    SHORT,
    VENUE,
    book_of,
    date,
    day_of,
    when,
)


@described
class Bilateral(Deal):
    """``lots`` of the asset pass from the seller to the buyer, or secure a debt to the buyer."""

    seller: str
    buyer: str
    lots: int

    @property
    def parties(self):
        return self.seller, self.buyer

    @property
    def accounts(self):
        return account(self.seller), account(self.buyer)

    @property
    def cash(self):
        return self.lots * LOT * PRICE_FEN

    def quantity(self, twin):
        return twin.units(self.asset, self.lots)


@described
class Transfer(Bilateral):
    def inputs(self):
        yield Input(self.at, self._transfer)

    def _transfer(self, twin):
        return [transactions.Transfer(*self.accounts, ASSETS[self.asset], self.quantity(twin))]


@described
class Delivery(Bilateral):
    """A binding deal that a scheduled task performs."""


@described
class Trade(Delivery):
    """A matched trade that is due ``lag`` days after it is made. It fails while its seller is ``SHORT``."""

    lag: int = 0
    market: str = ""
    is_locked: bool = False
    in_parts: bool = False

    @property
    def feature(self):
        return (
            "FailingTrade" if self.seller == SHORT else "NettedTrade" if self.market not in ("", "GROSS") else "Trade"
        )

    @property
    def parties(self):
        return self.seller, self.buyer, *[CENTRAL] * (self.market == "CCP")

    def inputs(self):
        yield Input(self.at, self._match)

    def _match(self, twin):
        legs = [leg(self.seller, self.buyer, ASSETS[self.asset], self.quantity(twin))]
        legs.append(leg(self.buyer, self.seller, CASH, self.cash))
        days = {"trade_day": date(twin.today), "settle_day": date(twin.today + self.lag)}
        yield (trade := instruct(self.seller, legs, self.buyer, calendar=self.market, salted=self.salt(), **days))
        yield affirm(trade, self.buyer)
        if self.in_parts:
            yield from (AllowPartial(each, True, trade.id) for each in self.accounts)
        if self.is_locked:
            yield lock(trade.id, self.seller)

    def stage(self, twin, operations):
        row = require_instruction(twin.books, operations[0].id)
        if row.settlement is Settlement.SETTLED:
            return "settled"
        if row.processing is Processing.ACCEPTED:
            is_whole = any(each.amount == self.cash for each in legs_of(twin.books, operations[0].id))
            return "open" if is_whole else "partly settled"
        rows = (each for _, each in twin.books.rows(InstructionRow) if each.calendar == self.market == "CCP")
        sides = sum(
            each.processing is Processing.ACCEPTED and each.settlement is not Settlement.SETTLED for each in rows
        )
        return f"novated, {sides} open" if sides else "cancelled or novated"


@described
class Repo(Delivery):
    """A repo at 3.65%, which starts ``lag`` days after it is agreed. Its cash is half the collateral's value."""

    days: int
    kind: str = "title_transfer"
    lag: int = 0
    income_to: str = "seller"

    def inputs(self):
        yield Input(self.at, self._open)

    def _open(self, twin):
        asset, start = ASSETS[self.asset], date(twin.today + self.lag)
        yield AgreeRepoTerms(*self.accounts, CASH, (Eligible(asset, NO_RATE),), (PUBLISHER,), 100, 10**18, 30)
        terms = RepoKind[self.kind.upper()], asset, self.quantity(twin), CASH, self.cash // 2, read_rate("3.65%")
        yield OpenRepo(*self.accounts, self.salt(), *terms, start, start + self.days, IncomeTo[self.income_to.upper()])

    def stage(self, twin, operations):
        return twin.books.row(RepoRow, RepoRow.key(operations[1].id)).status.name.lower()


@described
class MarginedRepo(Repo):
    """An hour later the haircut rises to 75%, so that the seller is called. The sides may agree to close out."""

    closed_at: int | None = None

    def inputs(self):
        yield Input(self.at, self._open)
        yield Input(self.at + HOUR_MS, self._raise_haircut)
        if self.closed_at:
            yield Input(self.closed_at, lambda twin: [CloseOutRepos(*reversed(self.accounts), CASH, agreed=True)])

    def _raise_haircut(self, twin):
        eligible = Eligible(ASSETS[self.asset], read_rate("75%"))
        return [replace(twin.sent[self][0], eligible=(eligible,), threshold=LOT, grace_days=0)]


@described
class Contract(Delivery):
    """Its grace period outlasts every freeze."""

    days: int

    def agreement(self, twin, **terms):
        dates = {"statusDate": day_text(date(twin.today)), "maturityDate": day_text(date(twin.today + self.days))}
        encoded = Terms.read({"contractRole": "RPA", "gracePeriod": "P30D", **dates, **terms}).encode()
        return AgreeContract(account(self.buyer), account(self.seller), self.salt(), encoded)

    def stage(self, twin, operations):
        return twin.books.row(ContractRow, ContractRow.key(operations[0].id)).status.name.lower()


@described
class Forward(Contract):
    def inputs(self):
        yield Input(self.at, self._agree)

    def _agree(self, twin):
        legs = {"currency": asset_text(ASSETS[self.asset]), "currency2": asset_text(CASH)}
        amounts = {"notionalPrincipal": str(self.quantity(twin)), "notionalPrincipal2": str(self.cash // 100)}
        return [self.agreement(twin, contractType="FXOUT", **legs, **amounts)]


@described
class SecuredLoan(Contract):
    """The buyer lends from tomorrow on, without interest, and the seller pledges the units."""

    def inputs(self):
        yield Input(self.at, self._agree)

    def _agree(self, twin):
        terms = {"notionalPrincipal": str(self.cash // 200), "nominalInterestRate": "0", "dayCountConvention": "A365"}
        start = day_text(date(twin.today + 1))
        loan = self.agreement(twin, contractType="PAM", currency=asset_text(CASH), initialExchangeDate=start, **terms)
        return [loan, SecureContract(loan.id, account(self.seller), ASSETS[self.asset], self.quantity(twin))]


@described
class Escrow(Bilateral):
    expires_at: int
    fulfilled_at: int | None = None

    def inputs(self):
        yield Input(self.at, self._open)
        if self.fulfilled_at:
            yield Input(self.fulfilled_at, lambda twin: [FulfilEscrow(twin.sent[self][0].id)])

    def _open(self, twin):
        terms = ASSETS[self.asset], self.quantity(twin), account(self.buyer)
        return [OpenEscrow(account(self.seller), self.salt(), *terms, after_ms=1, expires_ms=self.expires_at)]

    def stage(self, twin, operations):
        return twin.books.row(EscrowRow, operations[0].id).status.name.lower()


@described
class Omnibus(Bilateral):
    """The seller keeps units with the broker, which later reallocates half a lot to the buyer."""

    reallocated_at: int | None = None

    def inputs(self):
        yield Input(self.at, self._deposit)
        if self.reallocated_at:
            yield Input(self.reallocated_at, self._reallocate)

    def _deposit(self, twin):
        yield transactions.Transfer(account(self.seller), OMNIBUS, ASSETS[self.asset], self.quantity(twin))
        yield Allocate(OMNIBUS, b"", account(self.seller), ASSETS[self.asset], self.quantity(twin))

    def _reallocate(self, twin):
        return [Allocate(OMNIBUS, *self.accounts, ASSETS[self.asset], twin.units(self.asset, 1) // 2)]

    def stage(self, twin, operations):
        return "reallocated" if allocated(twin.books, OMNIBUS, ASSETS[self.asset], account(self.buyer)) else "done"


_PAYER = assembly.creation(assembly.functions(send=assembly.pay(*map(assembly.argument, range(3)))))


@described
class Program(Bilateral):
    """A program holds the seller's units, and later pays half a lot to the buyer."""

    paid_at: int | None = None

    @property
    def deployment(self):
        return DeployProgram(account("broker"), self.salt(), "Payer", _PAYER)

    def inputs(self):
        yield Input(self.at, self._deposit)
        if self.paid_at:
            yield Input(self.paid_at, self._pay)

    def _deposit(self, twin):
        yield self.deployment
        yield transactions.Transfer(account(self.seller), self.deployment.id, ASSETS[self.asset], self.quantity(twin))

    def _pay(self, twin):
        terms = ASSETS[self.asset], account(self.buyer), twin.units(self.asset, 1) // 2
        return [assembly.call(self.deployment.id, "send", *terms, by=self.seller)]


@described
class TradingOrders(Bilateral):
    """The last operation of the first input is the seller's order."""

    @property
    def book(self):
        return book_of(self.asset)

    def order(self, twin, side, time_in_force, expires_ms=0):
        by = account(self.buyer if side is Side.BUY else self.seller)
        terms = self.quantity(twin), twin.price(self.asset, PRICE_FEN), time_in_force, expires_ms
        return EnterTradingOrder(by, self.salt(side.name), self.book.id, side, *terms)

    def stage(self, twin, operations):
        """A finished order leaves the state after two days, and then has no stage."""
        if open_order(twin.books, operations[-1].id):
            return "open"
        row = finished_order(twin.books, twin.world.now_ms, operations[-1].id)
        return row.status.name.lower() if row else ""


@described
class RestingOrder(TradingOrders):
    """An order to sell rests in the book until the buyer takes it, or until it expires."""

    taken_at: int
    expires_at: int = WIND_DOWN

    def inputs(self):
        yield Input(self.at, lambda twin: [self.order(twin, Side.SELL, TimeInForce.GTC, self.expires_at)])
        yield Input(self.taken_at, lambda twin: [self.order(twin, Side.BUY, TimeInForce.IOC)])


@described
class Auction(TradingOrders):
    """A book of its own collects two day orders, and executes them at 19:00 by its timetable."""

    @property
    def book(self):
        timetable = PhaseChange(7 * 60, BookPhase.CALL), PhaseChange(19 * 60, BookPhase.CLOSED)
        return replace(book_of(self.asset, self.salt().hex()[:8].upper()), calendar="NET", timetable=timetable)

    def inputs(self):
        yield Input(self.at, self._list)
        yield Input(when(day_of(self.at) + 2, 6), lambda twin: [SetBookPhase(VENUE, self.book.id, BookPhase.DELISTED)])

    def _list(self, twin):
        yield self.book
        yield SetBookPhase(VENUE, self.book.id, BookPhase.CALL)
        yield from (self.order(twin, side, TimeInForce.DAY) for side in Side)


@described
class Offering(Bilateral):
    """The issuer sells new units. The seller and the buyer subscribe ``lots`` each."""

    closes_at: int

    def inputs(self):
        yield Input(self.at, self._open)

    def terms(self, twin):
        units = 2 * self.quantity(twin)
        return ISSUER, self.salt(), ASSETS[self.asset], units, twin.price(self.asset, PRICE_FEN), CASH

    def offering(self, twin):
        return OpenOffering(*self.terms(twin), self.closes_at, self.salt().hex())

    def _open(self, twin):
        yield (offering := self.offering(twin))
        yield from (Subscribe(each, offering.id, self.quantity(twin)) for each in self.accounts)

    def stage(self, twin, operations):
        return require_offering(twin.books, operations[0].id).status.name.lower()


@described
class Campaign(Offering):
    """The seller is the lead investor. The investors may stop it, and then return their units for the money."""

    stopped_at: int | None = None

    def inputs(self):
        yield Input(self.at, self._open)
        if self.stopped_at:
            yield Input(self.stopped_at, self._stop)
            for each in self.accounts:
                yield Input(when(20, 9), lambda twin, by=each: [LeaveCampaign(by, twin.sent[self][0].id)])

    def offering(self, twin):
        stages = 20, (Milestone("launch", 80, when(30)),)
        lead = {"lead": account(self.seller), "lead_quantity": self.quantity(twin)}
        return OpenCampaign(*self.terms(twin), 1, self.closes_at, self.closes_at, self.salt().hex(), *stages, **lead)

    def _stop(self, twin):
        return [VoteInCampaign(each, twin.sent[self][0].id, Verdict.STOP) for each in self.accounts]


@described
class Crossing(Deal):
    """A holder moves units to the second register, and later moves half a lot back."""

    holder: str
    lots: int
    returned_at: int | None = None

    def inputs(self):
        yield Input(self.at, self._leave)
        if self.returned_at:
            yield Input(self.returned_at, self._return)

    def _leave(self, twin):
        home, abroad, asset = register_code("CSDC"), register_code("CCDC"), ASSETS[self.asset]
        yield from (AgreeLink(*each, asset[:12], 10**13) for each in ((home, abroad), (abroad, home)))
        yield Cross(account(self.holder), asset, abroad, twin.units(self.asset, self.lots), self.salt())

    def _return(self, twin):
        asset, units = ASSETS[f"{self.asset} abroad"], twin.units(self.asset, 1) // 2
        return [Cross(account(self.holder), asset, register_code("CSDC"), units, self.salt("back"))]


@described
class Freeze(Deal):
    """Freezes a holder's units of the asset, or of all assets. A regulator does not wait for a corporate action."""

    holder: str
    lifted_at: int = WIND_DOWN
    of_all_assets: bool = False
    catches_later: bool = False

    states_units = False

    def inputs(self):
        scope = {"account": account(self.holder), "asset": b"" if self.of_all_assets else ASSETS[self.asset]}
        order = Order(*REGULATORS, self.salt(), Power.FREEZE, catches_later=self.catches_later, **scope)
        yield Input(self.at, lambda twin: [order])
        yield Input(self.lifted_at, lambda twin: [Order(*REGULATORS, self.salt("lift"), Power.RELEASE, lifts=order.id)])


@described
class Clawback(Deal):
    holder: str
    lots: int

    def inputs(self):
        yield Input(self.at, self._seize)

    def _seize(self, twin):
        terms = {"asset": ASSETS[self.asset], "quantity": twin.units(self.asset, self.lots), "target": account("court")}
        return [Order(*REGULATORS, self.salt(), Power.CLAWBACK, account=account(self.holder), **terms)]


@described
class Supply(Deal):
    """Ends the fails of ``SHORT`` in one asset."""

    def inputs(self):
        yield Input(self.at, self._issue)

    def _issue(self, twin):
        units = twin.units(self.asset, 10**6 if self.asset == "cash" else 10**4)
        return [transactions.Issue(ASSETS[self.asset], account(SHORT), units)]
