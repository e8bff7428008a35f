"""A market in which each kind of encumbrance holds 305 units of ``SHARE``, between two accounts of its own.

Day 0 sets it up, day 1 is the record date, day 2 the payment date, and on day 3 every object ends.
"""

from collections import Counter
from copy import copy
from dataclasses import dataclass, field, replace
from functools import cache
from hashlib import sha256

from p2pledger.engine.ledger.tables import Table
from p2pledger.market.conditions.custody import allocated
from p2pledger.market.contracts.terms import Terms
from p2pledger.market.history.report import changed_rows
from p2pledger.primitives.chain.transactions import Issue, Lock, Open, Release, Transfer
from p2pledger.primitives.market.contracts import AgreeContract, Eligible, EndContract, PublishValue, SecureContract
from p2pledger.primitives.market.escrow import FulfilEscrow, OpenEscrow, ReturnEscrow
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.parties import AccountKind, Allocate, RegisterAccount, Tier
from p2pledger.primitives.market.repos import (
    AgreeRepoTerms,
    DeliverRepoPart,
    EndRepo,
    IncomeTo,
    MoveRepoMargin,
    OpenRepo,
    RepoKind,
)
from p2pledger.primitives.names import asset_text, opened_account_id
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.text.dates import day_text
from p2pledger.primitives.text.rates import read_rate
from tests.market.authority import by_authority, release
from tests.market.features.corporate_actions.reorganising import NEW_SHARE, with_outturns
from tests.market.features.obligations.obligations import owed
from tests.market.market_world import BOND, CASH, DAY_MS, SHARE, World, account, founded
from tests.market.small_market import header, key
from tests.market.trading import TODAY, salt
from tests.market.walk.causes import check_causes

UNITS, MONEY, LOAN = 305, 200_000, 150_000
ASSETS = (SHARE, NEW_SHARE, CASH)
SIDES, REGULATORS = ("broker",), ("regulator", "court")
AUDITOR = account("auditor")


class ExplainedWorld(World):
    """Checks that statements find a business cause for every movement."""

    checks_causes = False

    def outcome(self, transactions, *, at_ms=None):
        before, outcome = self.version, super().outcome(transactions, at_ms=at_ms)
        if self.checks_causes:
            changed = list(changed_rows(before, self.version, without=(Table.REPLAY, Table.ENGINE)))
            check_causes(before, outcome, self.batches, header(self.height, self.now_ms), changed)
        return outcome


@dataclass
class Case:
    """One object. ``ending`` ends it on day 3; without operations it ends by itself. ``id`` names it."""

    name: str
    owner: bytes
    other: bytes
    id: bytes = b""
    ending: list = field(default_factory=list)
    signers: tuple = SIDES


def balances(world, *accounts):
    return Counter({asset: sum(world.books.holding(asset, each).total for each in accounts) for asset in ASSETS})


def shares(world, pool, customer):
    return Counter({asset: allocated(world.books, pool, asset, customer) for asset in ASSETS})


def price(day, value, asset=SHARE):
    return PublishValue(AUDITOR, asset_text(asset), TODAY + day, value)


def _lock(world, case):
    case.ending = [Release(case.owner, SHARE, UNITS, case.other)]  # ``endings`` puts the outturns in its place.
    world.do(Lock(case.owner, SHARE, UNITS, case.other), *SIDES)


def _escrow(world, case, days=30):
    opening = OpenEscrow(case.owner, salt(), SHARE, UNITS, case.other, after_ms=1, expires_ms=(TODAY + days) * DAY_MS)
    world.do(opening, *SIDES)
    case.id = opening.id


def escrow_fulfilled(world, case):
    _escrow(world, case)
    case.ending = [FulfilEscrow(case.id)]


def escrow_expired(world, case):
    _escrow(world, case, 3)


def escrow_of_two_owners(world, case):
    world.do(Issue(SHARE, case.owner, UNITS), "issuer")
    opening = OpenEscrow(case.owner, salt(), SHARE, 2 * UNITS, account("broker"), after_ms=1, expires_ms=2**50)
    world.do(opening, *SIDES)
    _order(world, case, power=Power.FORCED_TRANSFER, quantity=UNITS, target=case.other)
    case.id, case.ending = opening.id, [ReturnEscrow(opening.id, account("broker"))]


def _repo(world, case, kind, asset=SHARE, **terms):
    eligible = (Eligible(SHARE, read_rate("20%")), Eligible(BOND, read_rate("0%")))
    agreement = AgreeRepoTerms(case.owner, case.other, CASH, eligible, (AUDITOR,), 30, threshold=10**9)
    repo = replace(OpenRepo(case.owner, case.other, salt(), kind, asset, UNITS, CASH, LOAN, end_day=TODAY + 3), **terms)
    world.do([agreement, repo], *SIDES)
    case.id = repo.id


def pledge_released(world, case):
    _repo(world, case, RepoKind.PLEDGE, end_day=0)
    case.ending = [EndRepo(case.id, by=case.other, release=True)]


def pledged_repo_repaid(world, case):
    _repo(world, case, RepoKind.PLEDGED_REPO)


def pledge_with_income_to_buyer(world, case):
    _repo(world, case, RepoKind.PLEDGED_REPO, income=IncomeTo.BUYER)


def pledge_enforced(world, case):
    _repo(world, case, RepoKind.PLEDGED_REPO)
    world.do(Transfer(case.owner, account("dave"), CASH, MONEY + LOAN), *SIDES)


def title_transfer(world, case):
    _repo(world, case, RepoKind.TITLE_TRANSFER)


def forward_starting_repo(world, case):
    _repo(world, case, RepoKind.TITLE_TRANSFER, start_day=TODAY + 3, end_day=TODAY + 60)


def partly_delivered_pledge(world, case):
    """Two repos share one spot."""
    world.do(Transfer(case.other, account("dave"), CASH, MONEY - LOAN // 2), *SIDES)
    _repo(world, case, RepoKind.PLEDGED_REPO)
    world.do(DeliverRepoPart(case.id, salt(), SHARE, 100), *SIDES)
    world.do(Transfer(account("dave"), case.other, CASH, MONEY - LOAN // 2), "dave")


def repo_margin(world, case):
    world.do(Issue(BOND, case.owner, UNITS), "issuer")
    _repo(world, case, RepoKind.PLEDGED_REPO, BOND)
    world.do(MoveRepoMargin(case.owner, case.other, CASH, SHARE, UNITS), *SIDES)


def contract(by, other, publishers=(), **terms):
    terms = {"statusDate": day_text(TODAY), "currency": asset_text(CASH), "gracePeriod": "P1D", **terms}
    return AgreeContract(by, other, salt(), Terms.read(terms).encode(), publishers, 30 * bool(publishers))


def loan(lender, borrower, days, publishers=(), **terms):
    days = {"initialExchangeDate": day_text(TODAY + 1), "maturityDate": day_text(TODAY + days)}
    fixed = {"notionalPrincipal": str(LOAN // 100), "nominalInterestRate": "0", "dayCountConvention": "A365"}
    return contract(lender, borrower, publishers, contractType="PAM", contractRole="RPA", **days | fixed | terms)


def _secured(world, case, days):
    agreed = loan(case.other, case.owner, days)
    world.do(agreed, *SIDES)
    world.do(SecureContract(agreed.id, case.owner, SHARE, UNITS), *SIDES)
    case.id = agreed.id


def contract_collateral_released(world, case):
    _secured(world, case, 60)
    case.ending = [EndContract(case.id)]


def contract_collateral_forfeited(world, case):
    _secured(world, case, 3)
    world.do(Transfer(case.owner, account("dave"), CASH, MONEY), *SIDES)
    world.do(Lock(case.other, CASH, MONEY - LOAN, case.owner), *SIDES)
    # An order takes the loan as it arrives, so the borrower cannot repay it.
    _order(world, case, CASH, power=Power.CLAWBACK, quantity=LOAN, catches_later=True, target=account("dave"))
    case.ending = []


def forward_contract(world, case):
    legs = {"currency": asset_text(SHARE), "currency2": asset_text(CASH), "maturityDate": day_text(TODAY + 3)}
    amounts = {"notionalPrincipal": str(UNITS), "notionalPrincipal2": str(LOAN // 100)}
    world.do(contract(case.other, case.owner, contractType="FXOUT", contractRole="RPA", **legs | amounts), *SIDES)


def obligation(world, case):
    """The debtor's units are locked until day 3."""
    _lock(world, case)
    [case.id] = owed(world, (case.owner, case.other, UNITS), asset=SHARE)


def _order(world, case, asset=SHARE, **terms):
    order = by_authority(**{"account": case.owner, "asset": asset, **terms})
    world.do(order, *REGULATORS)
    return order


def _freeze(world, case, **terms):
    order = _order(world, case, **terms)
    case.id, case.ending, case.signers = order.id, [release(order)], REGULATORS


def freeze(world, case):
    _freeze(world, case, power=Power.FREEZE, catches_later=True)


def freeze_of_present_units(world, case):
    _freeze(world, case, power=Power.FREEZE)


def partial_freeze(world, case):
    _freeze(world, case, power=Power.PARTIAL_FREEZE, quantity=UNITS)


def lasting_partial_freeze(world, case):
    _freeze(world, case, power=Power.PARTIAL_FREEZE, quantity=UNITS, catches_later=True)


def freeze_of_a_party(world, case):
    world.do(
        RegisterAccount(case.owner, account("dealer"), account("csdc"), Tier.BROKER, AccountKind.OWN),
        *SIDES,
        "dealer",
        "csdc",
    )
    _freeze(world, case, power=Power.FREEZE, account=b"", party=account("dealer"), catches_later=True)


def clawback_of_locked_units(world, case):
    _lock(world, case)
    case.id = _order(world, case, power=Power.CLAWBACK, target=case.other).id


def clawback_of_later_credits(world, case):
    """The units come from ``other`` on day 3."""
    world.do(Transfer(case.owner, case.other, SHARE, UNITS), *SIDES)
    case.id = _order(world, case, power=Power.CLAWBACK, quantity=UNITS, catches_later=True, target=account("court")).id
    case.ending = [Transfer(case.other, case.owner, SHARE, UNITS)]


def omnibus_share(world, case, customer="bob"):
    entry = RegisterAccount(case.owner, account("broker"), account("csdc"), Tier.BROKER, AccountKind.OMNIBUS)
    world.do(entry, *SIDES, "csdc")
    world.do(Allocate(case.owner, b"", account(customer), SHARE, UNITS), *SIDES)


def freeze_of_a_customer(world, case):
    omnibus_share(world, case, "dave")
    _freeze(world, case, power=Power.FREEZE, account=b"", party=account("dave"), catches_later=True)


def election(world, case):
    """The test adds it, because its date depends on the action."""


BUILDERS = {"lock": _lock} | {
    each.__name__: each
    for each in (
        *(omnibus_share, election, escrow_fulfilled, escrow_expired, escrow_of_two_owners),
        *(pledge_released, pledged_repo_repaid, pledge_with_income_to_buyer, pledge_enforced, title_transfer),
        *(forward_starting_repo, partly_delivered_pledge, repo_margin),
        *(contract_collateral_released, contract_collateral_forfeited, forward_contract, obligation),
        *(freeze, freeze_of_present_units, partial_freeze, lasting_partial_freeze, freeze_of_a_party),
        *(freeze_of_a_customer, clawback_of_locked_units, clawback_of_later_credits),
    )
}


def endings(case, outturn):
    """Return the operations that end an object. A release or transfer of the old units names their outturns."""
    return [
        each
        for ending in case.ending
        for each in (
            [replace(ending, asset=asset, amount=amount) for asset, amount in outturn.items() if amount]
            if isinstance(ending, Release | Transfer)
            else [ending]
        )
    ]


@cache
def _encumbered():
    world, policy, cases = ExplainedWorld(), Policy.of(key("broker").public_key), {}
    vars(world).update(vars(with_outturns(founded())))
    world.checked = world.witnessed = False
    world.do([price(0, "10"), price(0, "10", BOND)], "auditor")
    for name, build in BUILDERS.items():
        openings = [Open(account("broker"), sha256(f"{name}{side}".encode()).digest()[:16], policy) for side in "ab"]
        owner, other = (opened_account_id(each.opener, each.salt, policy.values()) for each in openings)
        world.do(openings, *SIDES)
        world.do([Issue(SHARE, owner, UNITS), Issue(CASH, owner, MONEY), Issue(CASH, other, MONEY)], "issuer", "icbc")
        cases[name] = Case(name, owner, other)
        build(world, cases[name])
    world.pass_days(0.1)
    return world, cases


def encumbered():
    """Return the world on day 0, and its cases by name."""
    world, cases = _encumbered()
    return copy(world), cases
