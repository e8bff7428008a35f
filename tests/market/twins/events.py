"""The issuer's deals: income, redemptions, reorganisations with their elections, ballots, options and drag-alongs."""

from fractions import Fraction
from functools import partial

from p2pledger.market.conditions.corporate_actions import ActionStatus, require_action
from p2pledger.market.contracts.terms import Terms
from p2pledger.market.features.ballots.rows import require_vote
from p2pledger.market.features.corporate_actions.reorganisation_rows import Step, require_reorganisation
from p2pledger.market.features.restrictions.rows import require_sale, status_of
from p2pledger.primitives.market.actions import ActionKind, AnnounceAction, FundAction, ServiceBond, WithdrawAction
from p2pledger.primitives.market.ballots import CallVote
from p2pledger.primitives.market.cap_table import ExerciseOptions, GrantOptions, SetShareClass
from p2pledger.primitives.market.reorganisations import AnnounceReorganisation, Elect, Outturn, ReorganisationKind
from p2pledger.primitives.market.restrictions import (
    AcceptSale,
    ConsentToDrag,
    ExerciseFirstRefusal,
    OfferSale,
    ProposeDrag,
    RestrictTransfers,
)
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.text.dates import DAY_MS, day_text
from p2pledger.primitives.text.rates import read_rate
from tests.market.market_world import account
from tests.market.twins.deal import Deal, Input, Printed, described
from tests.market.twins.market import (
    ASSETS,
    CASH,
    CENTRAL,
    INVESTORS,
    ISSUER,
    LOT,
    PRICE_FEN,
    date,
    when,
)

_FUNDING = {"cash": 5 * 10**10, "rights": 10**7}
"""Lots that cover any payment. The surplus returns."""


@described
class Event(Deal):
    """A deal with a record date. An announcement that is refused is tried again each morning until then."""

    record_day: int


@described
class Payment(Event):
    """Pays ``amount`` fen or rights for each unit, ``lag`` days after the record date."""

    amount: int = 1
    lag: int = 1
    is_funded: bool = True

    kind, money, ex_day = None, "cash", None

    def inputs(self):
        yield Input(self.at, self._announce)

    def _announce(self, twin):
        rate = self.amount * twin.factor(self.money, self.record_day) / twin.factor(self.asset, self._units_day(twin))
        days = date(self.record_day), date(self.record_day + self.lag)
        ex_day = 0 if self.ex_day is None else date(self.ex_day)
        for name in twin.registers(self.asset):
            terms = self.kind, ASSETS[name], rate.denominator, ASSETS[self.money], rate.numerator, *days
            yield (action := AnnounceAction(ISSUER, self.salt(name), *terms, ex_day=ex_day))
            if self.is_funded:
                yield FundAction(action.id, action.money, twin.units(self.money, _FUNDING[self.money]))

    def _units_day(self, twin):
        """Interest and principal are those of the bonds that exist at the announcement."""
        return twin.today

    def stage(self, twin, operations):
        return require_action(twin.books, operations[0].id).status.name.lower()


@described
class Dividend(Payment):
    ex_day: int | None = None

    kind = ActionKind.DIVIDEND

    def _units_day(self, twin):
        """A dividend is declared for each share of its record date."""
        return self.record_day


@described
class RightsIssue(Dividend):
    kind, money = ActionKind.RIGHTS, "rights"


@described
class Coupon(Payment):
    kind = ActionKind.INTEREST


@described
class Call(Payment):
    kind = ActionKind.REDEMPTION


@described
class ServicedBond(Event):
    """The ledger announces a coupon for this record date, and the redemption ``matures_after`` days later."""

    matures_after: int = 25

    def inputs(self):
        yield Input(self.at, self._service)

    def _service(self, twin):
        coupon_day = date(self.record_day + 1)
        terms = {
            "contractType": "PAM",
            "contractRole": "RPA",
            "currency": asset_text(CASH),
            "statusDate": day_text(date(twin.today)),
            "initialExchangeDate": day_text(coupon_day - 360),
            "cycleAnchorDateOfInterestPayment": day_text(coupon_day),
            "cycleOfInterestPayment": "P1Y",
            "maturityDate": day_text(coupon_day + self.matures_after),
            "notionalPrincipal": str(LOT * PRICE_FEN // 100),
            "nominalInterestRate": "0.9",
            "dayCountConvention": "A360",
        }
        for name in twin.registers(self.asset):
            yield ServiceBond(ISSUER, ASSETS[name], twin.units(self.asset, 1), Terms.read(terms).encode())


@described
class Election(Printed):
    at: int
    holder: str
    lots: int
    option: int = 1


@described
class Reorganisation(Event):
    """``outturns`` are (asset, units or fen for one unit, option). ``lots`` are called, or the most that is bought."""

    kind: str
    outturns: tuple[tuple[str, str, int], ...]
    elections: tuple[Election, ...] = ()
    lots: int = 0
    min_lots: int = 0
    price_fen: int = 0
    default: int = 0
    withdrawn_at: int | None = None

    @property
    def feature(self):
        return self.kind.title().replace("_", "")

    def inputs(self):
        yield Input(self.at, self._announce)
        yield from (Input(each.at, partial(self._elect, each), is_election=True) for each in self.elections)
        if self.withdrawn_at:
            yield Input(self.withdrawn_at, lambda twin: [WithdrawAction(each.id) for each in twin.sent[self]])

    def _announce(self, twin):
        kind, day = ReorganisationKind[self.kind.upper()], self.record_day
        by = account(CENTRAL) if kind is ReorganisationKind.TENDER else ISSUER
        units, min_units = (int(each * LOT * twin.factor(self.asset, day)) for each in (self.lots, self.min_lots))
        price = twin.price(self.outturns[0][0], self.price_fen, day)
        names = twin.registers(self.asset)
        for name in names[:1] if self.lots or self.min_lots else names:
            outturns = tuple(self._outturn(twin, name, *each) for each in self.outturns)
            money = CASH if price or any(each.fraction_price for each in outturns) else b""
            terms = kind, ASSETS[name], date(day), outturns, units, min_units, money, price, self.default
            yield AnnounceReorganisation(by, self.salt(name), *terms)

    def _outturn(self, twin, register, asset, ratio, option):
        day, is_money = self.record_day, asset.endswith("cash")
        new = Fraction(ratio) * twin.factor(asset, day) / twin.factor(self.asset, day) / (100 if is_money else 1)
        fraction_price = twin.price(asset, PRICE_FEN, day) if is_odd(ratio) and not is_money else 0
        paid = ASSETS[register if asset == self.asset else asset]
        return Outturn(paid, new.numerator * 10**8, new.denominator, fraction_price, option)

    def _elect(self, election, twin):
        action, units = twin.sent[self][0], twin.units(self.asset, election.lots)
        return [Elect(account(election.holder), action.id, action.asset, units, election.option)]

    def stage(self, twin, operations):
        identifier = operations[0].id
        if require_reorganisation(twin.books, identifier).step is not Step.ENDED:
            return "announced"
        if require_action(twin.books, identifier).status is not ActionStatus.PAID:
            return "lapsed"
        return "done with elections" if any(require_reorganisation(twin.books, identifier).elected) else "done"


def is_odd(ratio):
    """Return whether a ratio leaves fractions of a lot's units."""
    return bool(100 % Fraction(ratio).denominator)


@described
class Ballot(Event):
    """A vote of the asset's holders, and of those of ``second_class``. It is still open when the twins are compared."""

    second_class: str = ""

    states_units = False

    def inputs(self):
        assets = tuple(ASSETS[name] for name in (self.asset, self.second_class) if name)
        call = CallVote(ISSUER, self.salt(), "Approve", assets, date(self.record_day), when(100))
        yield Input(self.at, lambda twin: [call])

    def stage(self, twin, operations):
        return require_vote(twin.books, operations[0].id).status.name.lower()


@described
class Options(Deal):
    """Vested options at 2 fen. Both shares become classes, so that a merger can pass the options on."""

    holder: str
    lots: int
    exercised_at: int | None = None

    def inputs(self):
        yield Input(self.at, self._grant)
        if self.exercised_at:
            yield Input(self.exercised_at, self._exercise)

    def _grant(self, twin):
        yield from (SetShareClass(ASSETS[name], name, name[:2].upper()) for name in ("share", "successor"))
        terms = account(self.holder), twin.units(self.asset, self.lots), twin.price(self.asset, 2), CASH
        yield GrantOptions(ASSETS[self.asset], self.salt().hex(), *terms)

    def _exercise(self, twin):
        return [ExerciseOptions(ASSETS[self.asset], self.salt().hex(), twin.units(self.asset, self.lots) // 2)]


@described
class RestrictedSale(Deal):
    """The company restricts the share. For two days the investors may buy first, and the dealer may take half a lot."""

    seller: str
    buyer: str
    lots: int
    preempted_at: int | None = None

    investor_days = 2

    def inputs(self):
        yield Input(self.at, self._offer)
        if self.preempted_at:
            yield Input(self.preempted_at, self._preempt)

    def _offer(self, twin):
        asset, buyer = ASSETS[self.asset], account(self.buyer)
        yield RestrictTransfers(ISSUER, asset, CASH, investor_refusal=True, investor_days=self.investor_days)
        terms = twin.units(self.asset, self.lots), twin.price(self.asset, PRICE_FEN), when(twin.today + 5)
        yield (sale := OfferSale(account(self.seller), self.salt(), buyer, asset, *terms))
        yield AcceptSale(buyer, sale.id)

    def _preempt(self, twin):
        sale, units = twin.sent[self][1], twin.units(self.asset, 1) // 2
        return [ExerciseFirstRefusal(account(CENTRAL), sale.id, sale.asset, units)]

    def stage(self, twin, operations):
        return status_of(require_sale(twin.books, operations[1].id))


@described
class DragAlong(Deal):
    """The company restricts the share, and the majority agrees to a bid at once. Options delay it by ten days."""

    def inputs(self):
        yield Input(self.at, self._agree)

    def _agree(self, twin):
        asset, expires_ms = ASSETS[self.asset], (date(twin.today) + 5) * DAY_MS
        floor_price = twin.price(self.asset, 1) // 100
        yield RestrictTransfers(ISSUER, asset, CASH, drag_majority=read_rate("51%"), floor_price=floor_price)
        yield (bid := ProposeDrag(account(CENTRAL), self.salt(), asset, twin.price(self.asset, 18), expires_ms))
        yield from (ConsentToDrag(account(name), bid.id) for name in INVESTORS[:4])

    def stage(self, twin, operations):
        sale = require_sale(twin.books, operations[1].id)
        return require_action(twin.books, sale.action).status.name.lower() if sale.action else status_of(sale)
