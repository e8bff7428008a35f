"""A mistyped name gets a suggestion from a bounded number of rows."""

from functools import cache
from hashlib import sha256

import pytest

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Party
from p2pledger.market.conditions.lookalikes import NameKind, take_name
from p2pledger.market.reading import similar_names
from p2pledger.market.reading.budget import Budgeted
from p2pledger.oversight.reports.known_names import names_of
from p2pledger.oversight.reports.names import find_party
from p2pledger.primitives.chain.versions import FIRST_RULES
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.responses.directory import Directory
from tests.market.market_world import founded
from tests.market.reading.full_market import write
from tests.market.reading.queries import seen

NAME, LAST = "Smith, Jones", b"\xff" * 32


@cache
def with_investors(count):
    def add(books):
        names = {sha256(number.to_bytes(4)).digest(): f"Fund {number}" for number in range(count)}
        for account, name in (names | {LAST: NAME}).items():
            books.put(Party, account, Party(name, ("investor",)))
            take_name(books, NameKind.PARTY, name, account, rules_version=FIRST_RULES)

    write(world := founded(), add)
    return world


@pytest.mark.parametrize("typed", ["smith jones", "Smth, Jones", "Smiths, Jones", "Smyth, Jones", "Smith, Jnoes"])
def test_a_typing_error_is_found_by_equally_many_reads_on_any_ledger(typed, monkeypatch):
    monkeypatch.setattr(similar_names, "_MAX_SCANNED", 10)
    rows = []
    for world in map(with_investors, (50, 500)):
        state = Budgeted(world.version, "", 1_000)
        with pytest.raises(InvalidInput, match=f"Did you mean {NAME}"):
            find_party(Books(state), typed)
        rows.append(state.rows)
        assert [line.account for line in seen(world, Directory, "nearest_party", typed).lines] == [LAST]
    assert rows[0] == rows[1]


def test_reports_and_the_explorer_resolve_names_within_a_few_rows():
    names = names_of(Books(Budgeted(with_investors(500).version, "", 30)))
    assert names.find_account(" Ｓmith, Jones") == names.find_account(f'"{NAME}"') == LAST
    assert NAME in names.names_within(f"alice, {NAME}")
    assert names.parties_at(LAST[:20]) == [LAST]
