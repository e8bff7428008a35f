"""The report of a block: who moved what, in order, and which rows it changed.

``Market.block`` executes every block twice, in bulk and in Python alone, and compares the two reports; so do all tests
that use it.
"""

from __future__ import annotations

from collections import defaultdict

from p2pledger.engine.ledger.queries import rows
from p2pledger.engine.ledger.tables import Holding, Table
from p2pledger.market.history.report import ReportedMovement, changed_rows, movements
from p2pledger.market.holdings.buckets import FREE_SPOT, Spot
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.primitives.chain.transactions import Issue, Lock, Redeem, Release, Transfer
from p2pledger.primitives.market.buckets import Bucket
from tests.market.small_market import BOND, CASH, account, batch, founded, signed

ALICE, BOB, CAROL = account("alice"), account("bob"), account("carol")


def test_the_report_names_each_movement_with_its_transaction_and_cause() -> None:
    market = founded()
    orders = [
        signed((Transfer(ALICE, BOB, BOND, 5), Transfer(BOB, ALICE, CASH, 700)), "alice", "bob"),
        signed(Transfer(ALICE, BOB, BOND, 2_000), "alice"),  # more than she has
        signed(Issue(BOND, CAROL, 9), "issuer"),  # by rules in Python
        signed(Lock(BOB, BOND, 3, CAROL), "bob"),
        signed(Release(BOB, BOND, 2, CAROL), "carol"),
        signed((Redeem(BOND, CAROL, 4), Transfer(CAROL, ALICE, BOND, 100)), "carol", "issuer"),  # fails as a whole
    ]
    outcome = market.outcome([orders[:3], orders[3:]])
    assert [receipt.reason.title for receipt in outcome.receipts()] == [
        "ok", "insufficient_free", "ok", "ok", "ok", "insufficient_free",
    ]  # fmt: skip
    locked = Spot(Bucket.LOCKED, CAROL)
    expected = [
        (0, Movement(BOND, ALICE, FREE_SPOT, BOB, FREE_SPOT, 5, Cause.OWNER, Transfer.code)),
        (0, Movement(CASH, BOB, FREE_SPOT, ALICE, FREE_SPOT, 700, Cause.OWNER, Transfer.code)),
        (2, Movement(BOND, None, FREE_SPOT, CAROL, FREE_SPOT, 9, Cause.CREATION, Issue.code)),
        (3, Movement(BOND, BOB, FREE_SPOT, BOB, locked, 3, Cause.OWNER, Lock.code)),
        (4, Movement(BOND, BOB, locked, BOB, FREE_SPOT, 2, Cause.RETURN, Release.code)),
    ]
    columns = [batch(orders[:3]), batch(orders[3:], sequence=1)]
    assert list(movements(outcome, columns)) == [ReportedMovement(*pair) for pair in expected]


def test_the_movements_explain_every_change_of_a_holding() -> None:
    market = founded()
    before = market.version
    orders = [
        signed(Transfer(ALICE, BOB, BOND, 5), "alice"),
        signed(Issue(BOND, CAROL, 9), "issuer"),
        signed(Redeem(BOND, BOB, 1), "bob", "issuer"),
        signed(Lock(BOB, CASH, 30, CAROL), "bob"),
    ]
    outcome = market.outcome([orders])
    moved: dict[bytes, int] = defaultdict(int)
    for item in movements(outcome, [batch(orders)]):
        movement = item.movement
        for owner, sign in ((movement.source, -1), (movement.target, 1)):
            if owner is not None:
                moved[movement.asset + owner] += sign * movement.amount
    changed = {}
    for row in changed_rows(before, market.version):
        if row.table is Table.HOLDINGS:
            there, here = (Holding() if data is None else Holding.decode(data) for data in (row.before, row.after))
            changed[row.key] = here.total - there.total
    assert {key: amount for key, amount in moved.items() if amount} == {
        key: amount for key, amount in changed.items() if amount
    }


def test_the_changed_rows_are_those_that_a_comparison_of_all_finds() -> None:
    market = founded()
    before = market.version
    market.block(*(signed(Transfer(ALICE, BOB, BOND, 1), "alice", salt=salt) for salt in range(3)))
    found = {(row.table, row.key): (row.before, row.after) for row in changed_rows(before, market.version)}
    expected = {}
    for table in Table:
        there, here = dict(rows(before, table)), dict(rows(market.version, table))
        for key in there.keys() | here.keys():
            if there.get(key) != here.get(key):
                expected[table, key] = (there.get(key), here.get(key))
    assert found == expected
    assert {table for table, _ in found} == {Table.HOLDINGS, Table.REPLAY}
