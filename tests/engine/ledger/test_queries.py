"""What clients read, and the check that the books add up, which must find every way in which they might not."""

import pytest

from p2pledger.engine.ledger import queries
from p2pledger.engine.ledger.tables import Holding, Lock, Table, holding_key, lock_key
from p2pledger.market.features.accounts.conservation import Finding, check_conservation
from p2pledger.market.holdings import queries as holding_queries
from p2pledger.market.holdings.queries import HoldingLine
from p2pledger.market.reading.budget import Budgeted
from p2pledger.primitives.chain.transactions import Issue, Open, SignedTransaction, Transfer
from p2pledger.primitives.chain.transactions import Lock as LockOperation
from p2pledger.primitives.names import opened_account_id
from p2pledger.primitives.policies import Policy
from tests.market.small_market import (
    BOND,
    BOND_ACROSS,
    CASH,
    STRANGER,
    UNKNOWN_ASSET,
    Market,
    account,
    founded,
    key,
    signed,
)

ALICE, BOB, CAROL = account("alice"), account("bob"), account("carol")


@pytest.fixture
def market() -> Market:
    market = founded()
    locks = (LockOperation(ALICE, BOND, 30, BOB), LockOperation(ALICE, BOND, 12, CAROL))
    assert market.reasons(signed(locks, "alice")) == [("ok", 0)]
    return market


@pytest.mark.parametrize("empty", [0, 20, 2_000])
def test_empty_accounts_among_many_cost_no_rows(market: Market, empty: int) -> None:
    accounts = [BOB, *sorted([ALICE, CAROL, *(account(f"empty {number}") for number in range(empty))])]
    expected = [line for each in accounts for line in holding_queries.holdings_of(market.version, each)]
    assert {ALICE, BOB} <= {line.account for line in expected}
    assert list(holding_queries.holdings_of_all(Budgeted(market.version, "positions", 40), accounts)) == expected
    assert list(holding_queries.holdings_of_all(market.version, [])) == []


def test_the_statement_of_an_account_lists_all_it_holds(market: Market) -> None:
    assert list(holding_queries.holdings_of(market.version, ALICE)) == [
        HoldingLine(CASH, ALICE, Holding(50_000)),
        HoldingLine(BOND, ALICE, Holding(958, 42)),
    ]
    assert list(holding_queries.holdings_of(market.version, STRANGER)) == []
    assert holding_queries.holding_of(market.version, BOND, ALICE) == Holding(958, 42)
    assert holding_queries.holding_of(market.version, UNKNOWN_ASSET, ALICE) == Holding()


def test_the_holders_of_an_asset_come_page_by_page(market: Market) -> None:
    everybody = holding_queries.holders_of(market.version, BOND)
    assert {line.account: line.holding.total for line in everybody} == dict.fromkeys(
        (ALICE, BOB, account("fund")), 1_000
    )
    assert [line.account for line in everybody] == sorted(line.account for line in everybody)
    first = holding_queries.holders_of(market.version, BOND, limit=1)
    rest = holding_queries.holders_of(market.version, BOND, after=first[0].account)
    assert first + rest == everybody
    assert holding_queries.holders_of(market.version, BOND, after=everybody[-1].account) == []
    assert holding_queries.holders_of(market.version, UNKNOWN_ASSET) == []


def test_assets_and_accounts(market: Market) -> None:
    assert [asset for asset, _ in holding_queries.assets(market.version)] == sorted((BOND, BOND_ACROSS, CASH))
    assert holding_queries.asset_row(market.version, UNKNOWN_ASSET) is None
    assert holding_queries.account_of(market.version, STRANGER) is None
    assert holding_queries.party_of(market.version, STRANGER) is None
    names = [party.name for _, party in holding_queries.parties(market.version)]
    assert sorted(names) == sorted(("csdc", "ccdc", "bank", "issuer", "alice", "bob", "carol", "dave", "fund"))


def test_an_opened_account_has_no_party(market: Market) -> None:
    policy = Policy.of(key("dave").public_key)
    market.block(signed(Open(ALICE, bytes(16), policy), "alice"))
    opened = opened_account_id(ALICE, bytes(16), policy.values())
    assert holding_queries.account_of(market.version, opened) is not None
    assert holding_queries.party_of(market.version, opened) is None


def test_transaction_outcome_lookup(market: Market) -> None:
    payment = signed(Transfer(ALICE, BOB, BOND, 959), "alice")
    identifier = SignedTransaction.decode(payment).id
    assert queries.read_replay_row(market.version, 50, identifier) is None
    market.block(payment)
    row = queries.read_replay_row(market.version, 50, identifier)
    assert row is not None
    assert (row.height, row.code) == (market.height, 8)
    assert queries.read_replay_row(market.version, 51, identifier) is None


def test_long_tables_are_read_to_their_end(market: Market) -> None:
    branch = market.version.branch()
    for number in range(2_000):
        branch.put(Table.HOLDINGS, holding_key(BOND_ACROSS, number.to_bytes(32, "big")), Holding(1).encode())
    version = branch.commit()
    assert len(list(queries.rows(version, Table.HOLDINGS, BOND_ACROSS))) == 2_000
    assert len(holding_queries.holders_of(version, BOND_ACROSS)) == 1_000


def test_consistent_books_pass_the_conservation_check(market: Market) -> None:
    assert check_conservation(market.version) == []
    market.block(signed(Issue(BOND, BOB, 5), "issuer"))
    assert check_conservation(market.version) == []


def test_unbacked_money_is_detected(market: Market) -> None:
    market.alter(Table.HOLDINGS, holding_key(BOND, BOB), Holding(1_001).encode())
    [finding] = check_conservation(market.version)
    assert finding == Finding(
        BOND,
        None,
        "the holdings do not equal units issued minus redeemed, plus units transferred in minus out",
        3_000,
        3_001,
    )


def test_a_lock_without_cover_is_found(market: Market) -> None:
    market.alter(Table.LOCKS, lock_key(BOND, ALICE, BOB), Lock(31).encode())
    [finding] = check_conservation(market.version)
    assert finding == Finding(BOND, ALICE, "locked is not the sum of locks and encumbrances", 43, 42)


def test_a_lock_without_any_holding_is_found(market: Market) -> None:
    market.alter(Table.LOCKS, lock_key(BOND, CAROL, BOB), Lock(2).encode())
    [finding] = check_conservation(market.version)
    assert finding == Finding(BOND, CAROL, "locks without a holding", 0, 2)


def test_a_locked_balance_without_a_lock_is_detected(market: Market) -> None:
    market.alter(Table.HOLDINGS, holding_key(BOND, BOB), Holding(999, 1).encode())
    [finding] = check_conservation(market.version)
    assert (finding.account, finding.expected, finding.found) == (BOB, 0, 1)


def test_holdings_of_unknown_assets_or_accounts_are_detected(market: Market) -> None:
    market.alter(Table.HOLDINGS, holding_key(UNKNOWN_ASSET, BOB), Holding(9).encode())
    [finding] = check_conservation(market.version)
    assert finding == Finding(UNKNOWN_ASSET, None, "holdings of an unknown asset", 0, 9)


def test_an_asset_that_nobody_holds_any_more_is_found(market: Market) -> None:
    for name in ("alice", "bob", "carol"):
        market.alter(Table.HOLDINGS, holding_key(CASH, account(name)), None)
    [finding] = check_conservation(market.version)
    assert (finding.asset, finding.expected, finding.found) == (CASH, 150_000, 0)
