"""The securities root moves with what is held and with nothing else."""

import hashlib

import pytest

from p2pledger import core
from p2pledger.engine.ledger.queries import rows
from p2pledger.engine.ledger.tables import KEY_WIDTHS, PART_KEY_WIDTH, Table
from p2pledger.market.securities import SECURITIES_TABLES, securities_root
from p2pledger.primitives.chain.transactions import Transfer
from tests.core.builders import naive_table_root
from tests.market.small_market import BOND, account, founded, signed


def test_securities_root_matches_the_protocol() -> None:
    version = founded().version
    level = [
        hashlib.sha256(b"\0" + naive_table_root(table, dict(rows(version, table)))).digest()
        for table in SECURITIES_TABLES
    ]

    def root(nodes: list[bytes]) -> bytes:
        """RFC 9162, section 2.1.1: split at the largest power of two below the number of leaves."""
        if len(nodes) == 1:
            return nodes[0]
        split = 1 << (len(nodes) - 1).bit_length() - 1
        return hashlib.sha256(b"\1" + root(nodes[:split]) + root(nodes[split:])).digest()

    assert len(level) == 37
    assert securities_root(version) == root(level)


@pytest.mark.parametrize("table", list(Table), ids=lambda table: table.name)
def test_securities_root_commits_only_to_the_securities_tables(table: Table) -> None:
    market = founded()
    before, root = securities_root(market.version), market.version.root()
    market.alter(table, bytes(KEY_WIDTHS[table]), b"\x91\x01")
    is_other = table is Table.SHARED or (table <= Table.RULES and table not in SECURITIES_TABLES)
    assert (securities_root(market.version) == before) is is_other
    assert market.version.root() != root


def test_a_later_table_counts_while_it_has_rows() -> None:
    later = 63
    version = core.empty_state({**KEY_WIDTHS, later: PART_KEY_WIDTH})
    branch = version.branch()
    branch.put(later, bytes(PART_KEY_WIDTH), b"\x91\x01")
    filled = branch.commit()
    emptied = filled.branch()
    emptied.delete(later, bytes(PART_KEY_WIDTH))
    root = securities_root(version, later=[later])
    assert root == securities_root(core.empty_state(KEY_WIDTHS)) == securities_root(emptied.commit(), later=[later])
    assert securities_root(filled, later=[later]) != root


def test_securities_root_ignores_the_order_of_independent_trades() -> None:
    trades = [
        signed(Transfer(account("alice"), account("bob"), BOND, 5), "alice"),
        signed(Transfer(account("fund"), account("dave"), BOND, 7), "fund-1", "fund-2", payer="fund"),
    ]
    here, there = founded(), founded()
    here.block(*trades)
    there.block(trades[1])
    there.block(trades[0])
    assert here.version.root() != there.version.root()
    assert securities_root(here.version) == securities_root(there.version)
