"""Sets up the ledger before the first trade: the share, four markets, custody, credit lines and cover."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from p2pledger.client.access.consortium import MemberPlan
from p2pledger.lab.demo.venues import plan
from p2pledger.lab.demo.venues.plan import MONEY, SHARE, Way
from p2pledger.oversight.reports.liquidity import Position, funding_for
from p2pledger.primitives.chain.transactions import Define, Issue
from p2pledger.primitives.market.calendars import Lateness, SetCalendar
from p2pledger.primitives.market.credit import LimitKind, SetLimit
from p2pledger.primitives.market.fails import AuthorisePenalties, Categorised, SetFailRules
from p2pledger.primitives.market.instructions import AuthoriseVenue
from p2pledger.primitives.market.instruments import SetVenue
from p2pledger.primitives.market.netting import JoinMarket, NettingMode, PostCover, SetNetting
from p2pledger.primitives.market.parties import AccountKind, RegisterAccount, Tier
from p2pledger.primitives.names import AssetKind, genesis_account_id
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.dates import NO_OFFSET

DEPOSITORY, BANK = genesis_account_id("CSDC"), genesis_account_id("ICBC")
MEMBERS: Final = (
    *(MemberPlan(venue, ("venue",)) for venue in plan.VENUES),
    *(
        MemberPlan(way.member(trader), ("broker" if trader in plan.BROKERS else "investor",))
        for way in plan.WAYS
        for trader in plan.TRADERS
    ),
)
_LINES: Final = {MONEY: 25_000_000_00, SHARE: 500_000}
_PRICE_DAYS: Final = 5


class Act(NamedTuple):
    """A planned transaction. The first signer pays."""

    signers: tuple[str, ...]
    operations: Sequence[Operation]


def holdings(way: Way, seed: int) -> Counter[Position]:
    """Return the traders' opening holdings.

    They are the minimum for the day's trades, plus the brokers' cover and the close-out gains that traders must pay.
    """
    given = Counter(funding_for(way.batches(seed)))
    given.update({(MONEY, way.account(broker)): plan.COVER for broker in plan.BROKERS})
    given.update({(MONEY, account): gain for account, gain in way.gains(seed).items()})
    given[MONEY, way.account(plan.LATE)] += plan.SPARE_CASH
    return given


def stages(seed: int) -> Iterator[list[Act]]:
    """Yield the set-up transactions in stages. Each stage needs those before it."""
    assets = [
        Define(MONEY, AssetKind.MONEY, plan.DECIMALS, BANK, "Renminbi"),
        Define(SHARE, AssetKind.SECURITY, 0, DEPOSITORY, "Sample share"),
        RegisterAccount(DEPOSITORY, DEPOSITORY, DEPOSITORY, Tier.DEPOSITORY, AccountKind.OWN),
        *(SetVenue(DEPOSITORY, SHARE, genesis_account_id(venue), True) for venue in plan.VENUES),
    ]
    yield [Act(("CSDC", "ICBC"), assets)]
    yield [Act(("CSDC", "ICBC"), list(_market(way, seed))) for way in plan.WAYS]
    for traders in (plan.BROKERS, plan.BROKER_OF):
        yield [_trader(way, trader) for way in plan.WAYS for trader in traders]


def _market(way: Way, seed: int) -> Iterator[Operation]:
    market, mode = way.market, NettingMode.BOTH if way.closes else NettingMode.GROSS
    yield SetCalendar(DEPOSITORY, market, NO_OFFSET, (), (), plan.OPENING, plan.CUT_OFF, plan.CLOSE, Lateness.REFUSE)
    yield SetNetting(DEPOSITORY, market, mode, way.closes, MONEY, publishers=(DEPOSITORY,))
    liquid = (Categorised(SHARE, "liquid_shares"),)
    yield SetFailRules(DEPOSITORY, market, MONEY, (DEPOSITORY,), securities=liquid, greatest_age=_PRICE_DAYS)
    for (asset, account), units in holdings(way, seed).items():
        # The late fund has lent its shares out. The depository stands in for the borrower.
        yield Issue(asset, DEPOSITORY if (asset, account) == (SHARE, way.account(plan.LATE)) else account, units)


def _trader(way: Way, trader: str) -> Act:
    """Return a trader's set-up.

    A broker has custody at the depository and credit from the bank. A fund has both from its broker.
    """
    account = way.account(trader)
    operations: list[Operation]
    if trader in plan.BROKERS:
        lender, cap = "ICBC", plan.COVER
        operations = [
            RegisterAccount(account, account, DEPOSITORY, Tier.BROKER, AccountKind.OWN, DEPOSITORY),
            PostCover(account, way.market, MONEY, cap),
        ]
    else:
        lender, cap = way.member(plan.BROKER_OF[trader]), 0
        broker = genesis_account_id(lender)
        operations = [RegisterAccount(account, account, broker, Tier.INVESTOR, AccountKind.SEGREGATED, broker)]
    operations += [
        JoinMarket(account, way.market, MONEY, cap),
        AuthorisePenalties(account, way.market, MONEY, plan.SPARE_CASH),
        *(SetLimit(genesis_account_id(lender), account, LimitKind.CREDIT, *line) for line in _LINES.items()),
        *(AuthoriseVenue(account, genesis_account_id(venue), True) for venue in plan.VENUES),
    ]
    return Act((way.member(trader), lender, "CSDC"), operations)
