"""An index that a release wrote keeps its events, and gets their business causes."""

from contextlib import closing
from math import inf

import pytest

from p2pledger.engine.directory.config import INDEX_FOLDER, load_genesis, load_keypair
from p2pledger.engine.storage.final_blocks import Finals
from p2pledger.market.index.migration import Migration
from p2pledger.market.index.store import INDEX_FILE, Index, IndexReader
from tests.released.stored import unpacked


@pytest.mark.parametrize(("market", "expected"), [("netting", "net_settlement"), ("repo", "repo_opening")])
def test_a_stored_index_is_migrated(market, expected, shared_data, tmp_path):
    directory = unpacked(shared_data / "released" / "e67925b", market, tmp_path, "markets.tar.gz")
    node = next(directory.rglob(INDEX_FILE)).parent.parent
    genesis = load_genesis(node)
    with closing(IndexReader(node / INDEX_FOLDER, genesis.network_id)) as reader:
        stored = list(reader.entries_between(1, reader.height))
    with (
        closing(Finals(node, genesis.network_id, load_keypair(node).public_key)) as finals,
        closing(Index(node / INDEX_FOLDER, genesis.network_id)) as index,
    ):
        assert not Migration(node, genesis, finals, index).step(inf)
        assert (index.notes, list(index.entries_between(1, index.height))) == ([], stored)
        explained = index.entries_between(1, index.height, explained=True)
        causes = {entry[-5] for _, _, entries in explained for entry in entries if entry[1] == 0}
    assert expected in causes
    assert "" not in causes
