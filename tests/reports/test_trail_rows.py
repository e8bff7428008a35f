"""Rows of the state in the words of a trail."""

from p2pledger.ledger.market.features.repo.rows import AgreementRow, RepoRow
from p2pledger.ledger.tables import Table
from p2pledger.reports.trail.rows import change_of
from tests.ledger.market import test_repos as repos
from tests.ledger.market.market_world import founded
from tests.ledger.market.test_contract_defaults import repo_market


def test_rates_are_shown_in_per_cent():
    empty, world = founded().books, repo_market()
    repo = repos.started(world, rate=repos.DAILY)
    keys = RepoRow.key(repo), AgreementRow.key(repos.TERMS.id)
    shown = {each.field: each.after for key in keys for each in change_of(Table.REPOS, key, empty, world.books).fields}
    assert shown["rate"] == "36.5%"
    assert "haircut 0%" in shown["terms"]
    assert "price_tolerance 5%" in shown["terms"]


def test_the_cash_of_a_retired_repo_is_in_units_of_its_money():
    empty, world = founded().books, repo_market()
    key = RepoRow.key(repos.started(world))
    row = world.books.row(RepoRow, key)
    decimals = world.books.asset(row.money).decimals
    shown = {
        each.field: each.after for each in change_of(Table.REPOS, key, empty, world.books, scales_repos=True).fields
    }
    assert decimals
    assert shown["cash"] == f"{row.cash / 10**decimals:.{decimals}f}"
