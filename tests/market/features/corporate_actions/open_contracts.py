"""Repos, forwards and payments in a share that is then reorganised."""

from p2pledger.primitives.market.actions import AnnounceAction, FundAction
from p2pledger.primitives.market.contracts import Eligible
from p2pledger.primitives.market.repos import AgreeRepoTerms, OpenRepo, RepoKind
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.text.dates import day_text
from p2pledger.primitives.text.rates import read_rate
from tests.market.features.corporate_actions.encumbered import AUDITOR, contract
from tests.market.market_world import CASH, SHARE, account
from tests.market.trading import TODAY, salt

ALICE, BOB, CAROL, DAVE, ISSUER, CSDC = map(account, ("alice", "bob", "carol", "dave", "issuer", "csdc"))
BOTH = ("alice", "bob")
AGREEMENT = AgreeRepoTerms(ALICE, BOB, CASH, (Eligible(SHARE, read_rate("20%")),), (AUDITOR,), 30)


def repo(world, kind=RepoKind.PLEDGED_REPO, days=9):
    """100 shares for 160.00, which is all that they cover."""
    world.do([AGREEMENT, made := OpenRepo(ALICE, BOB, salt(), kind, SHARE, 100, CASH, end_day=TODAY + days)], *BOTH)
    world.pass_days(0.1)
    return made.id


def payment(world, kind, money, days=0):
    """Announce and fund 3 for each share, with the record date so many days after the first."""
    terms = AnnounceAction(ISSUER, bytes([days + 1]) * 16, kind, SHARE, 1, money, 3, TODAY + days, TODAY + days + 1)
    world.do(terms, "issuer", "csdc")
    world.do(FundAction(terms.id, money, 12_000), "issuer")


def forward(world, seller, days):
    legs = {"currency": asset_text(SHARE), "currency2": asset_text(CASH), "maturityDate": day_text(TODAY + days)}
    amounts = {"notionalPrincipal": "70", "notionalPrincipal2": "140", "gracePeriod": "P9D"}
    made = contract(BOB, account(seller), contractType="FXOUT", contractRole="RPA", **legs | amounts)
    world.do(made, "bob", seller)
    return made.id
