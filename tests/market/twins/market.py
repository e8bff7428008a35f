"""The market in which both twins start: a few securities, a few parties, and a calendar of days around day 0.

Every investor has more units and money than any scenario spends, so a delay alone makes nobody short. Only ``SHORT``
starts with nothing. One key signs for all accounts, because signatures are not the subject here.
"""

from copy import copy
from dataclasses import replace
from functools import cache

from p2pledger.primitives.chain.genesis import Member
from p2pledger.primitives.chain.transactions import Define, Issue, Open
from p2pledger.primitives.market.calendars import Lateness
from p2pledger.primitives.market.contracts import PublishValue
from p2pledger.primitives.market.fails import AuthorisePenalties, SetFailRules
from p2pledger.primitives.market.instruments import SetVenue
from p2pledger.primitives.market.netting import JoinMarket, NettingMode, PostCover, SetNetting
from p2pledger.primitives.market.parties import AccountKind, RegisterAccount, Tier
from p2pledger.primitives.market.trading import SetBook
from p2pledger.primitives.names import AssetKind, asset_id, asset_text, opened_account_id
from p2pledger.primitives.policies import Policy
from tests.market.market_world import DAY_MS, ROLES, START_MS, World, account, genesis
from tests.market.small_market import key
from tests.market.trading import TODAY, at, calendar

FIRST_DAY, WIND_DOWN_DAY, LAST_DAY = -14, 14, 60
"""Business is dated around days 1 to 5. The days before give options their notice, and those after let all end."""


def date(day):
    """Return the ledger's number of a scenario's day."""
    return TODAY - FIRST_DAY + day


def when(day, hour=0, minute=0):
    """Return the milliseconds of a time on a scenario's day."""
    return at(date(day), hour, minute)


def day_of(time_ms):
    return time_ms // DAY_MS - date(0)


def time_text(time_ms):
    hour, minute = divmod(time_ms % DAY_MS // 60_000, 60)
    return f"when({day_of(time_ms)}, {hour}, {minute})"


ASSETS = {
    name: asset_id(text)
    for name, text in {
        "share": "US0378331005@CSDC",
        "successor": "US5949181045@CSDC",
        "bond": "DE0005140008@CSDC",
        "rights": "US0231351067@CSDC",
        "unrelated": "US88160R1014@CSDC",
        "share abroad": "US0378331005@CCDC",
        "bond abroad": "DE0005140008@CCDC",
        "cash": "CNY@ICBC",
        "other cash": "CNY@CMBC",
    }.items()
}
"""Only a parked task or a flood uses ``unrelated``. Nobody has ``other cash``, so an action that pays in it lapses."""
SECURITIES = ("share", "successor", "bond", "rights")
CASH = ASSETS["cash"]

LOT = 1_000_000
"""The units of the smallest deal, whose value is far above all rounding and interest."""
PRICE_FEN = 12
"""The published price of every security."""
TICK, BOOK_LOT = 10_000, 100

INVESTORS = ("alice", "bob", "carol", "erin", "frank", "grace")
NEWCOMERS = ("heidi", "ivan")
"""They start without units or memberships, and only the twins of ``routes/`` use them."""
SHORT, CENTRAL = "dave", "dealer"
TRADERS = (*INVESTORS, SHORT, CENTRAL)
PARTIES = (*TRADERS, "issuer", "broker", "court")
MARKETS = ("GROSS", "NET", "CCP", "CASH")
"""Calendars: gross with penalties; netted; netted with a central counterparty; gross deliveries against net cash."""

SIGNER = "csdc"
_POLICY = Policy.of(key(SIGNER).public_key)
OMNIBUS = opened_account_id(account("broker"), bytes(16), _POLICY.values())
ISSUER, CSDC, VENUE, PUBLISHER = map(account, ("issuer", "csdc", "sse", "auditor"))
REGULATORS = account("regulator"), account("court")
_TREASURY = {"share": 10**11, "successor": 10**14, "rights": 10**14, "cash": 2 * 10**18}


def book_of(asset, symbol=""):
    return SetBook(VENUE, symbol or asset.upper(), ASSETS[asset], CASH, TICK, BOOK_LOT)


def _assets():
    for name, asset in ASSETS.items():
        if name.endswith("cash"):
            yield Define(asset, int(AssetKind.MONEY), 2, account("icbc" if asset == CASH else "cmbc"), name)
        else:
            yield Define(asset, int(AssetKind.SECURITY), 0, ISSUER, name)
    yield from (Issue(ASSETS[name], ISSUER, units) for name, units in _TREASURY.items())
    for party in (*INVESTORS, CENTRAL):
        yield from (Issue(ASSETS[name], account(party), 100 * LOT) for name in (*SECURITIES, "unrelated"))
        yield Issue(CASH, account(party), 10**15)
    yield Open(account("broker"), bytes(16), _POLICY)
    yield RegisterAccount(OMNIBUS, account("broker"), CSDC, Tier.BROKER, AccountKind.OMNIBUS)


def _markets():
    for name in SECURITIES:
        yield PublishValue(PUBLISHER, asset_text(ASSETS[name]), TODAY, str(PRICE_FEN / 100))
        yield SetVenue(CSDC, ASSETS[name], VENUE, True)
        yield book_of(name)
    yield from (calendar(name, by="sse", weekend=(), late=Lateness.MOVE) for name in MARKETS)
    yield SetFailRules(VENUE, "GROSS", CASH, (PUBLISHER,), greatest_age=100)
    yield from (AuthorisePenalties(account(party), "GROSS", CASH, 10**12) for party in TRADERS)
    prices = {"publishers": (PUBLISHER,), "greatest_age": 100}
    yield SetNetting(VENUE, "NET", NettingMode.BOTH, money=CASH)
    yield SetNetting(VENUE, "CCP", NettingMode.BOTH, money=CASH, central_counterparty=account(CENTRAL), **prices)
    yield SetNetting(VENUE, "CASH", NettingMode.CASH, money=CASH)
    yield Issue(CASH, account(SHORT), 2 * 10**12)
    for market in ("CCP", "CASH"):
        for party in (*INVESTORS, SHORT):
            yield PostCover(account(party), market, CASH, 10**12)
            yield JoinMarket(account(party), market, CASH, 10**12)


@cache
def _founded(rules_version):
    roles = dict.fromkeys((*INVESTORS, *NEWCOMERS), ("investor",)) | ROLES
    members = tuple(Member(name, _POLICY, each) for name, each in roles.items())
    world = World(replace(genesis(), members=members).check(), rules_version=rules_version)
    world.checked = world.witnessed = False
    operations = [*_assets(), *_markets()]
    for operation, receipt in zip(
        operations, world.block(*(world.signed(each, SIGNER) for each in operations)), strict=True
    ):
        assert receipt.succeeded, (operation, receipt)
    world.pass_days(0.1)
    assert when(FIRST_DAY) == START_MS
    return world


def founded(rules_version):
    """Return a new world on the first day. Its blocks run once, in the compiled core."""
    return copy(_founded(rules_version))
