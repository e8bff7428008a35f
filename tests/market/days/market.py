"""The market in which every day begins, and the operations that state a day's business."""

from copy import copy
from dataclasses import dataclass, replace
from functools import cache

from p2pledger.primitives.chain.genesis import Member
from p2pledger.primitives.chain.transactions import Define, Issue
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.market.actions import ActionKind, AnnounceAction, FundAction
from p2pledger.primitives.market.calendars import Lateness
from p2pledger.primitives.market.contracts import PublishValue
from p2pledger.primitives.market.fails import (
    EU_2017_389,
    AllocateBlock,
    Allocation,
    AllowPartial,
    AuthorisePenalties,
    Categorised,
    SetFailRules,
)
from p2pledger.primitives.market.instructions import AuthoriseVenue, Instruct, Leg, LegLabel, Origin, own_reference_salt
from p2pledger.primitives.market.instruments import SetVenue
from p2pledger.primitives.market.netting import JoinMarket, NettingMode, PostCover, SetNetting
from p2pledger.primitives.market.parties import AccountKind, OpenSubAccount, RegisterAccount, Tier
from p2pledger.primitives.market.reorganisations import AnnounceReorganisation, Outturn, ReorganisationKind
from p2pledger.primitives.names import AssetKind, asset_id, asset_text
from p2pledger.primitives.policies import Policy
from tests.market.closing import close
from tests.market.days.day import (
    CASH_UNIT,
    CASHLESS,
    CENTRAL,
    CLEARER,
    FIRMS,
    PAYEES,
    PAYING_AGENT,
    ROLES,
    SCARCE,
    SECURITIES,
    SHORT,
    THROUGH_VENUE,
    VENUES,
    firm_of,
    other_role,
)
from tests.market.market_world import BOND, CASH, SHARE, World, account, genesis
from tests.market.small_market import key
from tests.market.trading import TODAY, at, calendar

MARKETS = ("GROSS", "REAL", "NET", "CASH", "CCP")
"""Calendars: gross; real time; netted; gross deliveries against net cash; netted with a central counterparty."""
ASSETS = {"bond": BOND, "share": SHARE, SCARCE: asset_id("US5949181045@CSDC"), "cash": CASH}
TOLERANCE = 2
UNITS = 1_000
"""What an account has of each security, which is more than it sells in a day."""

_CUSTOMERS = [f"{firm}/{number}" for firm in FIRMS for number in (1, 2, 3)]
_OPENINGS = {
    name: OpenSubAccount(account(firm_of(name)), name.encode().ljust(16), account(f"customer-{name[0]}{name[-1]}"))
    for name in _CUSTOMERS
}
TRADERS = (*FIRMS, *_CUSTOMERS)
ACCOUNTS = {name: account(name) for name in (*FIRMS, *VENUES, *PAYEES, CENTRAL, CLEARER, PAYING_AGENT)}
ACCOUNTS |= {name: opening.id for name, opening in _OPENINGS.items()}
_ISSUER, _CSDC, _PUBLISHER = map(account, ("issuer", "csdc", "auditor"))


@dataclass
class ChainWorld(World):
    """A world that keeps each block's header, batches, earlier state and outcome."""

    chain: tuple = ()

    def outcome(self, transactions, *, at_ms=None):
        before = self.version
        outcome = super().outcome(transactions, at_ms=at_ms)
        self.chain += ((self._header(), self.batches, before, outcome),)
        return outcome


def _assets():
    yield Define(CASH, AssetKind.MONEY, 2, account("icbc"), "Yuan"), "icbc"
    yield Issue(CASH, _ISSUER, 10**12), "icbc"
    for name in (*SECURITIES, SCARCE):
        yield Define(ASSETS[name], AssetKind.SECURITY, 0, _ISSUER, name), "csdc", "issuer"
        yield PublishValue(_PUBLISHER, asset_text(ASSETS[name]), TODAY, str(CASH_UNIT // 100)), "auditor"
        yield from ((SetVenue(_CSDC, ASSETS[name], ACCOUNTS[venue], True), "csdc") for venue in VENUES)


def _accounts():
    for firm in FIRMS:
        yield RegisterAccount(ACCOUNTS[firm], ACCOUNTS[firm], _CSDC, Tier.BROKER, AccountKind.OMNIBUS), firm, "csdc"
    yield from ((opening, firm_of(name)) for name, opening in _OPENINGS.items())
    for name in (*TRADERS, CLEARER):
        yield from ((AuthoriseVenue(ACCOUNTS[name], ACCOUNTS[venue], True), firm_of(name)) for venue in VENUES)
    for name in (*TRADERS, CENTRAL):
        held = [each for each in SECURITIES if (name, each) != (SHORT, "share")]
        yield from ((Issue(ASSETS[each], ACCOUNTS[name], UNITS), "issuer") for each in held)
        yield AllowPartial(ACCOUNTS[name], True, asset=ASSETS[SCARCE]), firm_of(name)
    yield Issue(ASSETS[SCARCE], ACCOUNTS[CENTRAL], UNITS), "issuer"
    for name in (*TRADERS, *VENUES, CENTRAL, CLEARER):
        if name not in CASHLESS:
            yield Issue(CASH, ACCOUNTS[name], 10 * UNITS * CASH_UNIT), "icbc"


def _markets():
    owner, cap = ACCOUNTS["sse"], 3 * UNITS * CASH_UNIT
    for name in MARKETS:
        yield calendar(name, by="sse", weekend=(), late=Lateness.MOVE, real_time=name == "REAL"), "sse"
    central = {"central_counterparty": ACCOUNTS[CENTRAL], "publishers": (_PUBLISHER,), "greatest_age": 10}
    yield SetNetting(owner, "NET", NettingMode.BOTH, money=CASH), "sse"
    yield SetNetting(owner, "CASH", NettingMode.CASH, money=CASH), "sse"
    yield SetNetting(owner, "CCP", NettingMode.BOTH, money=CASH, **central), "sse", CENTRAL
    for market in "CASH", "CCP":
        for firm in FIRMS:
            yield PostCover(ACCOUNTS[firm], market, CASH, cap), firm
            yield JoinMarket(ACCOUNTS[firm], market, CASH, cap), firm, "sse", *[CENTRAL] * (market == "CCP")


def _penalties():
    owner, categories = ACCOUNTS["sse"], (Categorised(SHARE, "liquid_shares"),)
    for name in MARKETS:
        yield SetFailRules(owner, name, CASH, (_PUBLISHER,), EU_2017_389, categories, greatest_age=10), "sse"
        yield AuthorisePenalties(ACCOUNTS[SHORT], name, CASH, CASH_UNIT), SHORT


@cache
def _founded(rules_version, has_penalties, is_closed):
    roles = dict.fromkeys((*FIRMS, CLEARER), "broker") | dict.fromkeys((*PAYEES, PAYING_AGENT), "investor")
    roles |= {"szse": "venue"}
    roles |= {f"customer-{name[0]}{name[-1]}": "investor" for name in _CUSTOMERS}
    members = [Member(name, Policy.of(key(name).public_key), (role,)) for name, role in roles.items()]
    world = ChainWorld(replace(genesis(), members=(*genesis().members, *members)).check(), rules_version=rules_version)
    world.checked = world.witnessed = False
    steps = [*_assets(), *_accounts(), *_markets(), *(_penalties() if has_penalties else ())]
    for step, receipt in zip(steps, world.block(*(world.signed(*step) for step in steps)), strict=True):
        assert receipt.succeeded, (step, receipt)
    if is_closed:
        close(world)
    world.pass_days((at(TODAY, 9) - world.now_ms) / at(1))
    return world


def founded(rules_version, has_penalties=False, is_closed=False):
    """Return a new world at 9:00. Its blocks run once, in the compiled core. Penalties make each cut-off dear."""
    return copy(_founded(rules_version, has_penalties, is_closed))


# Operations


def announcements(day):
    """Yield the operations and signers of the day's corporate actions."""
    if day.dividend:
        yield _dividend_of(day), "issuer", "csdc"
    if day.split:
        terms = ReorganisationKind.SPLIT, ASSETS[day.split], TODAY, (Outturn(ASSETS[day.split], 2 * 10**8, 1),)
        yield AnnounceReorganisation(_ISSUER, b"split".ljust(16), *terms), "issuer", "csdc"


def funding_of(day):
    return FundAction(_dividend_of(day).id, CASH, 20 * UNITS * CASH_UNIT), "issuer"


def _dividend_of(day):
    terms = ActionKind.DIVIDEND, ASSETS[day.dividend], 1, CASH, CASH_UNIT, TODAY, TODAY + 1
    return AnnounceAction(_ISSUER, b"dividend".ljust(16), *terms)


def issue_to_seller(trade, units):
    return Issue(ASSETS[SCARCE], ACCOUNTS[trade.seller], units)


def report_id(trade):
    return report_of(trade, Gate.FIRMS_MATCH.since).id


def report_of(trade, rules_version, *, is_repeat=False):
    legs, marks = _legs(trade, "report", {"seller": trade.seller, "buyer": trade.buyer}, trade.quantity, rules_version)
    sender = ACCOUNTS[trade.venue], f"{trade.name}{' again' * is_repeat}".encode().ljust(16), Origin.VENUE, b""
    dates = TODAY, TODAY + trade.settlement_day
    return Instruct(*sender, trade.reference, *dates, trade.market, 0, len(legs), legs, **marks)


def sides_of(trade, role, rules_version):
    """Yield a firm's instructions for a trade, with the fields that a rules version knows."""
    side, other = trade.sides[role], other_role(role)
    bookings = [("", trade.buyer, trade.quantity)]
    if side.books_allocations:
        bookings = [(f"/{number}", *each) for number, each in enumerate(trade.receipts, 1)]
    for suffix, buyer, quantity in bookings:
        accounts = {"seller": trade.seller, "buyer": buyer}
        if not side.names_client:
            accounts[other] = trade.trader(other)
        own_reference = f"{role.upper()}-{trade.name}{suffix}"
        legs, marks = _legs(trade, role, accounts, quantity, rules_version)
        yield Instruct(
            ACCOUNTS[trade.trader(role)],
            own_reference_salt(own_reference),
            Origin.PARTY,
            ACCOUNTS[trade.trader(other)],
            trade.reference + suffix if side.has_reference else "",
            TODAY,
            TODAY + trade.settlement_day,
            trade.market,
            TOLERANCE,
            len(legs),
            legs,
            own_reference,
            **(place_of(trade) if side.has_place and Gate.PLACE_OF_TRADE.applies(rules_version) else {}),
            **marks,
        )


def role_of(instruction):
    """Return the role of a side's sender; empty for a report."""
    return instruction.own_reference.partition("-")[0].lower()


def wrong_side_of(trade, rules_version):
    """Return a side that names its trade, but has a tenth more cash."""
    precise = replace(trade.sides[trade.actor], has_reference=True, has_place=True)
    (side,) = sides_of(replace(trade, sale=precise, purchase=precise), trade.actor, rules_version)
    delivery, price, *others = side.legs
    legs, reference = (delivery, replace(price, amount=price.amount * 11 // 10), *others), f"WRONG-{trade.name}"
    return replace(side, salt=own_reference_salt(reference), own_reference=reference, legs=legs)


def place_of(trade):
    return {"venue": ACCOUNTS[trade.venue]} if trade.venue else {"otc": True}


def allocation_of(trade, block):
    shares = tuple(Allocation(ACCOUNTS[name], quantity) for name, quantity in trade.receipts)
    return AllocateBlock(block, ACCOUNTS[trade.buyer], ASSETS[trade.security], shares, (ACCOUNTS[trade.seller],))


def _legs(trade, sender, accounts, quantity, rules_version):
    """Return the legs that a sender states, and the field with their marks if it gives any."""
    seller, buyer = (accounts[role] for role in ROLES)
    marked = [(Leg(ACCOUNTS[seller], ACCOUNTS[buyer], ASSETS[trade.security], quantity), LegLabel.DELIVERY)]
    for payer, payee, amount in trade.price_for(quantity, seller, buyer):
        # A firm does not know the price between a dealing venue and the other firm.
        if trade.route != THROUGH_VENUE or sender == "report" or accounts[sender] in (payer, payee):
            payment = Leg(ACCOUNTS[payer], ACCOUNTS[payee], CASH, amount + trade.rounding * (sender == "buyer"))
            marked.append((payment, LegLabel.PRICE))
    for charge in trade.charges:
        if sender in charge.stated_by:
            payer = trade.payer_of(charge) if charge.paid_by else accounts[charge.payer]
            ends = ACCOUNTS[payer], ACCOUNTS[trade.payee_of(charge)]
            payment = Leg(*(ends if charge.amount > 0 else reversed(ends)), CASH, abs(charge.amount))
            marked.append((payment, LegLabel.CHARGE))
    legs, labels = zip(*marked, strict=True)
    has_marks = (trade.is_marked or trade.needs_marks) and Gate.DEFINED_PRICE.applies(rules_version)
    return legs, {"labels": labels} if has_marks else {}
