"""Repos and pledges, with the margin of their master agreements."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Annotated, Final

from p2pledger.market.features.repo.cover import Prices, net_debt, pledges_of, shortfall
from p2pledger.market.features.repo.reports import agreements_of
from p2pledger.market.features.repo.rows import AgreementRow, DebtRow, RepoRow, repos_under, require_agreement
from p2pledger.market.features.repo.views import agreement_line, repo_line
from p2pledger.market.rule import Refused
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.responses.repos import AgreementLine, RepoLine
from p2pledger.primitives.schema.field_types import Account, Reference
from p2pledger.primitives.schema.schemas import OPTIONAL
from p2pledger.primitives.text.rates import rate_text
from p2pledger.services.web.read_context import ReadContext
from p2pledger.services.web.resources import Limit, Resource, read


@dataclass(frozen=True, slots=True)
class RepoList:
    """Master agreements, and their open repos and pledges."""

    agreements: tuple[AgreementLine, ...]
    lines: tuple[RepoLine, ...]
    next: bytes


@dataclass(frozen=True, slots=True)
class Haircut:
    asset: bytes
    haircut: str


@dataclass(frozen=True, slots=True)
class MarginTerms:
    """A shortfall above ``threshold`` is called. A price counts for ``max_price_age`` days."""

    eligible: tuple[Haircut, ...]
    publishers: tuple[bytes, ...]
    max_price_age: int
    grace_days: int
    year_days: int
    calendar: str
    decimals: int
    threshold: int


@dataclass(frozen=True, slots=True)
class MarginValuation:
    """All repos of an agreement at the published prices less haircuts, in its money. ``debtor`` owes ``exposure`` net,
    and has pledged ``collateral`` against it."""

    debtor: bytes
    decimals: int
    exposure: int
    collateral: int
    shortfall: int


@dataclass(frozen=True, slots=True)
class RepoDetail:
    """A repo with its master agreement.

    ``repo`` is null if the agreement was asked for. ``lines`` are the agreement's open repos. ``valuation`` is null
    if there are none, or if a price is missing, which ``missing_price`` then names.
    """

    repo: RepoLine | None
    agreement: AgreementLine
    terms: MarginTerms
    valuation: MarginValuation | None
    missing_price: str
    lines: tuple[RepoLine, ...]


def repos(
    context: ReadContext,
    party: Annotated[Account, OPTIONAL] = b"",
    after: Annotated[Reference, OPTIONAL] = b"",
    limit: Limit = 100,
) -> RepoList:
    """The master agreements that the reader may see, or those of a party, with their open repos and pledges. A page
    ends with the agreement that fills ``limit`` lines."""
    books = context.read.books
    accounts, has_all = (context.read.accounts_for("the repos of", party), True) if party else context.own_accounts()
    if not has_all:
        raise InvalidInput("there are too many accounts to find your clients", hint="Name a party", code="bad_field")
    rows: Iterable[AgreementRow]
    if accounts is None:
        rows = (row for _, row in books.rows(AgreementRow, after=AgreementRow.key(after) if after else None))
    else:
        rows = (require_agreement(books, each) for each in agreements_of(context.read, accounts) if each > after)
    agreements: list[AgreementLine] = []
    lines: list[RepoLine] = []
    for row in rows:
        if len(agreements) + len(lines) >= limit:
            return RepoList(tuple(agreements), tuple(lines), agreements[-1].agreement)
        agreements.append(agreement_line(context.read, row))
        lines += [repo_line(context.read, each) for each in repos_under(books, row.terms.id)]
    return RepoList(tuple(agreements), tuple(lines), b"")


def repo(context: ReadContext, repo: Reference) -> RepoDetail:
    """One repo or pledge with its master agreement and margin. The identifier may also be that of the agreement, or
    of a debt under it."""
    books, line = context.read.books, None
    debt = books.row(DebtRow, DebtRow.key(repo))
    row = books.row(AgreementRow, AgreementRow.key(repo if debt is None else debt.agreement))
    if row is None or not context.scope.may_read_any((row.terms.by, row.terms.other)):
        height, found = context.view_at("repo", repo)  # It refuses, or finds a retired repo at its last height.
        context, [line] = context.at(height), found.lines
        row = require_agreement(context.read.books, found.agreements[0].agreement)
    terms, decimals = row.terms, context.decimals(row.terms.money)
    opened = repos_under(context.read.books, terms.id)
    eligible = tuple([Haircut(each.asset, rate_text(each.haircut)) for each in terms.eligible])
    days = terms.greatest_age, terms.grace_days, terms.year_days
    margin_terms = MarginTerms(eligible, terms.publishers, *days, terms.calendar, decimals, terms.threshold)
    valuation, missing_price = None, ""
    try:
        valuation = _valuation(context, row, opened) if any(each.is_running for each in opened) else None
    except Refused as refusal:
        missing_price = refusal.rule
    lines = tuple([repo_line(context.read, each) for each in opened])
    return RepoDetail(line, agreement_line(context.read, row), margin_terms, valuation, missing_price, lines)


def _valuation(context: ReadContext, row: AgreementRow, opened: list[RepoRow]) -> MarginValuation:
    prices = Prices(context.read.books, context.read.block, row.terms)
    debtor, exposure = net_debt(prices, opened)
    pledges = pledges_of(context.read.books, row.terms, opened)
    collateral = sum(prices.worth(each.asset, each.units) for each in pledges if each.account == debtor)
    return MarginValuation(
        debtor, context.decimals(row.terms.money), exposure, collateral, shortfall(prices, opened)[1]
    )


RESOURCES: Final[tuple[Resource, ...]] = (read("/repos", repos, "Repos"), read("/repos/{repo}", repo, "Repos"))
