"""The journal of one transaction: it reads its own writes, and nothing leaves it before it is posted."""

from dataclasses import dataclass
from typing import ClassVar

import pytest
from hypothesis import given
from hypothesis import strategies as st

from p2pledger import core
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import KEY_WIDTHS, Flow, Holding, Lock, Table, TableRow, holding_key
from tests.market.small_market import BOND, account, founded

ALICE, DAVE = account("alice"), account("dave")


@dataclass(frozen=True, slots=True)
class OfHoldings(TableRow):
    """Two amounts, as a row of HOLDINGS."""

    table: ClassVar[Table] = Table.HOLDINGS

    one: int
    other: int


def test_writes_are_read_back_and_stay_in_the_journal() -> None:
    version = founded().version
    books = Books(version)
    assert books.holding(BOND, DAVE) == Holding()
    books.put_holding(BOND, DAVE, Holding(3, 4))
    assert books.holding(BOND, DAVE) == Holding(3, 4)
    assert Books(version).holding(BOND, DAVE) == Holding()


def test_rows_of_zeros_are_deletions() -> None:
    branch = founded().version.branch()
    books = Books(branch)
    books.put_holding(BOND, ALICE, Holding())
    books.put_lock(BOND, ALICE, DAVE, Lock(5))
    books.put_lock(BOND, ALICE, DAVE, Lock(0))
    assert books.holding(BOND, ALICE) == Holding()
    assert branch.get(Table.HOLDINGS, holding_key(BOND, ALICE)) is not None
    books.post(branch)
    assert branch.get(Table.HOLDINGS, holding_key(BOND, ALICE)) is None
    assert branch.count(Table.LOCKS) == 0
    branch.drop()


def test_a_row_may_be_read_by_another_kind_than_it_was_written_by() -> None:
    books = Books(founded().version)
    key = holding_key(BOND, DAVE)
    books.put(Holding, key, Holding(3, 4))
    assert books.read(Table.HOLDINGS, key) == Holding(3, 4).encode()
    flow = books.row(OfHoldings, key)
    assert flow == OfHoldings(3, 4)
    books.write(Table.HOLDINGS, key, Holding(5, 6).encode())
    assert books.holding(BOND, DAVE) == Holding(5, 6)
    assert [row for _, row in books.rows(OfHoldings, key)] == [OfHoldings(5, 6)]


def test_posted_books_see_later_writes_by_others() -> None:
    branch = founded().version.branch()
    books = Books(branch)
    assert books.holding(BOND, DAVE) == Holding()
    books.post(branch)
    branch.put(Table.HOLDINGS, holding_key(BOND, DAVE), Holding(7).encode())
    assert books.holding(BOND, DAVE) == Holding(7)
    branch.drop()


def test_posting_twice_posts_once() -> None:
    branch = founded().version.branch()
    books = Books(branch)
    books.put_holding(BOND, DAVE, Holding(1))
    books.post(branch)
    branch.delete(Table.HOLDINGS, holding_key(BOND, DAVE))
    books.post(branch)
    assert branch.get(Table.HOLDINGS, holding_key(BOND, DAVE)) is None
    branch.drop()


KEYS = st.integers(0, 60).map(lambda number: bytes((number // 8, number % 8)) + bytes(14))
FLOWS = st.dictionaries(KEYS, st.integers(0, 3), max_size=40)


@pytest.mark.slow
@given(below=FLOWS, above=FLOWS, prefix=st.binary(max_size=1).map(lambda data: bytes(byte % 8 for byte in data)),
       after=st.none() | KEYS)  # fmt: skip
def test_iteration_merges_state_and_pending_writes_in_key_order(
    below: dict[bytes, int], above: dict[bytes, int], prefix: bytes, after: bytes | None
) -> None:
    """0 stands for a row that is taken away."""
    branch = core.empty_state(KEY_WIDTHS).branch()
    for key, amount in below.items():
        branch.put(Table.FLOWS, key, Flow(amount).encode())
    books = Books(branch)
    for key, amount in above.items():
        books.put(Flow, key, Flow(amount) if amount else None)
    expected = {key: amount for key, amount in (below | above).items() if above.get(key) != 0}
    wanted = sorted(key for key in expected if key.startswith(prefix) and (after is None or key > after))
    assert list(books.rows(Flow, prefix, after)) == [(key, Flow(expected[key])) for key in wanted]
    assert all(books.row(Flow, key) == Flow(amount) for key, amount in expected.items())
    books.post(branch)
    assert list(Books(branch).rows(Flow)) == [(key, Flow(expected[key])) for key in sorted(expected)]


def test_iteration_sees_rows_changed_while_it_runs() -> None:
    branch = core.empty_state(KEY_WIDTHS).branch()
    keys = [bytes(14) + number.to_bytes(2, "big") for number in range(600)]
    for key in keys:
        branch.put(Table.FLOWS, key, Flow(1).encode())
    books = Books(branch)
    seen = []
    for key, row in books.rows(Flow):
        seen.append((key, row.arrived))
        if key == keys[2]:
            books.put(Flow, keys[3], None)
            books.put(Flow, keys[500], Flow(9))
            books.put(Flow, b"\xff" * 16, Flow(1))
    assert [key for key, _ in seen] == [key for key in keys if key != keys[3]]
    assert dict(seen)[keys[500]] == 9


def test_writes_since_a_mark_can_be_rolled_back() -> None:
    books = Books(founded().version)
    books.put_holding(BOND, DAVE, Holding(1))
    mark = books.savepoint()
    books.put_holding(BOND, DAVE, Holding(2))
    books.put_lock(BOND, DAVE, ALICE, Lock(1))
    books.roll_back_to(mark)
    assert books.holding(BOND, DAVE) == Holding(1)
    assert books.lock(BOND, DAVE, ALICE) == Lock()
