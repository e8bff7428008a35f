"""An index that a release wrote has no lists of subjects. Its quick answers equal those of a rebuilt index."""

import random
from collections import Counter
from contextlib import closing
from math import inf

import pytest

from p2pledger.engine.directory.config import load_config
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Asset, Table
from p2pledger.market.index.follower import Follower
from p2pledger.market.index.past import Past
from p2pledger.market.index.reader import INDEX_FILE
from p2pledger.market.index.store import Index
from p2pledger.oversight.data.source import Selection
from p2pledger.oversight.data.tables import TABLES
from p2pledger.oversight.reports.fails import fails
from p2pledger.oversight.reports.trades import trades
from p2pledger.services.web.instructions import exceptions
from p2pledger.services.web.read_context import ReadContext
from tests.oversight.data.cached_walks import count_shortcuts, expected_rows, rows_from_cache
from tests.oversight.reports.selections import all_pages, compare_desk
from tests.oversight.reports.small_batches import small_batches
from tests.released.stored import unpacked

TRADES = TABLES["trades"]


def compare_at(height, stored, rebuilt, counts):
    options = {"until_s": inf, "config": load_config(stored.directory), "key": stored.node_key}
    contexts = [ReadContext(each, height, **options) for each in (stored, rebuilt)]

    def compare(kind, answer, *about):
        found, expected = (list(answer(each)) for each in contexts)
        assert found == expected, (kind, height, about)
        counts[kind] += len(found)

    rows = expected_rows(rebuilt, TRADES, Selection(0, height))
    parties = [bytes.fromhex(each) for each in sorted({side for row in rows for side in (row[6], row[8])})][:3]
    assets = [asset for asset, _ in Books(stored.index.at(height)).rows(Asset)]
    for filters in {}, *({"party": each} for each in parties), *({"asset": each} for each in assets):
        selection = Selection(0, height, **filters)
        assert rows_from_cache(stored, TRADES, selection) == expected_rows(rebuilt, TRADES, selection), selection
        compare("feed", lambda each, filters=filters: trades(each.past, each.read, **filters), filters)
    compare("fails", lambda each: fails(each.past, each.read, 0))
    compare("exceptions", lambda each: all_pages(exceptions, each, b""))
    for party in parties:
        compare_desk(compare, party, random.Random(height))
        assert list(stored.index.entry_heights(party, 1)) == list(rebuilt.index.entry_heights(party, 1))


@pytest.mark.slow
@pytest.mark.parametrize(("release", "market"), [("fe8463c5", "matching"), ("ee852d0a", "settlement-day")])
def test_a_stored_index_gives_the_answers_of_a_rebuilt_one(release, market, tmp_path, monkeypatch):
    node, counts = next(unpacked(release, market, tmp_path).rglob(INDEX_FILE)).parent.parent, Counter()
    small_batches(monkeypatch)
    count_shortcuts(monkeypatch, counts)
    with closing(Past.beside(node)) as past, closing(Index(tmp_path / "rebuilt", past.genesis.network_id)) as index:
        follower = Follower(load_config(node), past.genesis, past.finals, index)
        while follower.behind:
            follower.advance()
        for height in sorted({each for each, _, _ in index.rows_between(Table.INSTRUCTIONS, 1, past.index.height)}):
            compare_at(height, past, Past(past.genesis, past.node_key, past.finals, index), counts)
    assert all(counts[kind] for kind in ("selections", "revisions of open trades", "exceptions", "due trades")), counts
