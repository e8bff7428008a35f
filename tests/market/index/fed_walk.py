"""Compares an index that a node has fed with one that is rebuilt, on seeded walks over the market.

    python -m tests.market.index.fed_walk --seeds 300

The node here has a real store, real feed files, and a state on disk with a tiny cache. It crashes, and so does the
index. In every other walk the feed's files are also damaged, or too small for a lagging index.
"""

from __future__ import annotations

import argparse
import random
import sys
from collections import Counter
from contextlib import ExitStack, closing
from dataclasses import dataclass, field, replace
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from p2pledger import core
from p2pledger.engine.directory.config import INDEX_FOLDER, ServerConfig, write_node_directory
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.ledger.tables import Table
from p2pledger.engine.server.feed import feed_files, index_feed
from p2pledger.engine.server.feed.feed_files import FEED_FOLDER, FeedReader
from p2pledger.engine.server.feed.index_feed import IndexFeed
from p2pledger.engine.server.state_store import STATE_FOLDER, StateStore
from p2pledger.engine.storage.final_blocks import FinalBlockReader
from p2pledger.engine.storage.store import Store
from p2pledger.market.application import MARKET
from p2pledger.market.execution.transition import execute_block, execute_block_in_python
from p2pledger.market.history.packed import ROOTS, SUBTREES
from p2pledger.market.history.report import changed_rows
from p2pledger.market.index import execution
from p2pledger.market.index.follower import Follower
from p2pledger.market.index.store import Index
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.records import BatchRecord, BlockRecord, FinalRecord
from tests.market.index.contents import content
from tests.market.small_market import key
from tests.market.walk import stage as stages
from tests.market.walk.books.auditor import Auditor
from tests.market.walk.room import Room, SeededDice
from tests.market.walk.tally import Tally
from tests.market.walk.walker import Walker, cached_rows
from tests.market.walk.ways import spots_after

NODE_KEY = key("csdc")
NETWORKS = (("pos", 0, 1), ("simplex", 0, 1), ("pos", 0, 0), ("pos", 4, 0), ("simplex", 0, 0))
"""The engine, the rules version before an upgrade (0: none), and the days of retention (0: for ever)."""


@dataclass
class ChainStage(stages.Stage):
    """Links and keeps the walk's blocks, and checks nothing."""

    chain: list[tuple[Block, list[bytes]]] = field(default_factory=list)

    def block(self, transactions, time_ms):
        before = self.version
        batches = [self._batch(1_000 * self.height + at, signed) for at, (signed, _) in enumerate(transactions)]
        digests = tuple(map(core.batch_digest, batches))
        parent = self.chain[-1][0] if self.chain else self.genesis.block
        links = {"parent": parent.id, "parent_state_root": before.root(), "batches_root": core.merkle_root(digests)}
        header = replace(self.header(time_ms), **links)
        outcome = execute_block(before, scanned(self.genesis, batches), header=header, spec=self.spec)
        self.chain.append((Block(header, digests), batches))
        self.version, self.height, self.now_ms = outcome.version, header.height, time_ms
        if self.checked:
            changed = list(changed_rows(before, self.version, without=(Table.REPLAY, Table.ENGINE)))
            self.spots = spots_after(self.spots, changed)
        return outcome


def scanned(genesis, batches):
    return [core.scan_batch(batch, genesis.network_id, stages.LIMITS) for batch in batches]


@cache
def founded(*network):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(stages, "Stage", type("Stage", (), {"of": ChainStage.of}))
        return stages.founded.__wrapped__(*network)


def walked(seed: int, steps: int) -> ChainStage:
    stage = founded(*NETWORKS[seed % len(NETWORKS)]).again()
    stage.chain = list(stage.chain)
    stage.auditor = Auditor(stage.version) if stage.rules_version >= 4 else None  # Episodes need one to be there.
    walker = Walker(stage, Room(stage, SeededDice.of(seed)), Tally())
    with cached_rows():
        for _ in walker.steps(10**6):
            if walker.tally.steps >= steps:
                break
            if walker.tally.steps >= steps // 2:
                walker.upgrade()
        if stage.genesis.parameters.retention_days:
            walker.pause(3)
    return stage


class FedNode:
    """A node and its index in one thread, each of which can crash. ``notes`` has their warnings."""

    def __init__(self, directory: Path, stage: ChainStage) -> None:
        self.directory, self.genesis, self.chain = directory, stage.genesis, stage.chain
        self.config = ServerConfig(directory, "csdc", index=True)
        write_node_directory(self.config, self.genesis, NODE_KEY, never_voted=True)
        network_id, self._stack = self.genesis.network_id, ExitStack()
        opened = Store.open(directory, network_id=network_id, node_key=NODE_KEY.public_key, name="test", fresh=True)
        self.store = self._stack.enter_context(opened)
        self.finals = self._stack.enter_context(closing(FinalBlockReader(directory, network_id, NODE_KEY.public_key)))
        self.states = self._stack.enter_context(closing(StateStore(directory / STATE_FOLDER, network_id, 50_000)))
        self.height, self.replayed, self.notes = 0, 0, []
        self.application, self.execute = MARKET, execute_block
        self.start_node()
        self.start_index()

    def start_node(self) -> None:
        self.feed = IndexFeed(
            self.directory, self.genesis.network_id, self.application, lambda: self.store.final_height, self._log
        )
        self.states.before_checkpoint = self.feed.request_sync
        found = self.states.read_checkpoint()
        self.version = self.states.resume(found) if found else self.states.adopt(MARKET.genesis_state(self.genesis))
        for block, batches in self.chain[found.height if found else 0 : self.height]:
            self._execute(block, batches)
        self.feed.end_replay()

    def _log(self, level, event, fields) -> None:
        self.notes.append(dict(fields)["sentence"])

    def _execute(self, block, batches) -> None:
        columns = scanned(self.genesis, batches)
        outcome = self.execute(self.version, columns, header=block.header, spec=Chainspec.of(self.genesis))
        self.feed.add(block, self.version, outcome, columns)
        self.version = outcome.version

    def finalise(self, count: int = 1) -> None:
        records = []
        for block, batches in self.chain[self.height : self.height + count]:
            self._execute(block, batches)
            records += [BatchRecord(core.batch_digest(data), NODE_KEY.public_key, 0, data) for data in batches]
            records.append(BlockRecord(block.id, block.height, block.header.view, block.header.parent, block.encode()))
            records.append(FinalRecord(block.height, block.id))
            self.height = block.height
        self.store.commit(records)

    def write_checkpoint(self) -> None:
        if core.compiled and self.height:
            self.states.save(self.height, self.chain[self.height - 1][0].id, self.version)

    def restart_node(self) -> None:
        """Lose the queue and the state in memory. The index ends with its node."""
        self.feed.close()
        self.start_node()
        self.restart_index()

    def start_index(self) -> None:
        self.index = Index(self.directory / INDEX_FOLDER, self.genesis.network_id)
        self.reader = FeedReader(self.directory, 0)
        self.follower = Follower(self.config, self.genesis, self.finals, self.index, self.reader)

    def stop_index(self) -> None:
        self.replayed += self.follower.replayed
        self.reader.close()
        self.index.close()

    def restart_index(self) -> None:
        self.stop_index()
        self.start_index()

    def catch_up(self) -> None:
        while not self.feed.flush():
            pass
        self.reader.height = self.feed.height
        while self.follower.behind:
            self.follower.advance()
        assert self.index.height == self.height

    def segments(self) -> list[Path]:
        return sorted((self.directory / INDEX_FOLDER / FEED_FOLDER).glob("*.feed"))

    def require_equal_to_rebuilt(self) -> None:
        self.catch_up()
        with closing(Index(self.directory / "rebuilt", self.genesis.network_id)) as rebuilt:
            follower = Follower(self.config, self.genesis, self.finals, rebuilt)
            while follower.behind:
                follower.advance()
            expected, found = everything(rebuilt), everything(self.index)
        assert [name for name in expected if found[name] != expected[name]] == []
        assert found["root"] == (self.height, self.version.root())

    def close(self) -> None:
        self.feed.close()
        self.stop_index()
        self._stack.close()


def everything(index: Index) -> dict:
    """Return ``content``, and what proofs and searches read."""
    places = [data for table in ("places", "gathered") for (data,) in index._rows(f"SELECT data FROM {table}")]
    return content(index) | {
        "hashes": [list(index.rows_between(space, 1, index.height)) for space in (ROOTS, SUBTREES, 94, 95, 96)],
        "headers": [index.header(height)[0] for height in range(index.height + 1)],
        "marks": sorted(data[at : at + 16] for data in places for at in range(0, len(data), 16)),
        "root": index.state_root[:2],
    }


def damage(path: Path, draw: random.Random) -> None:
    data = bytearray(path.read_bytes())
    if data and draw.randrange(3):
        data[draw.randrange(len(data))] ^= 1 << draw.randrange(8)
        with path.open("r+b") as file:
            file.write(data)
    else:
        path.unlink()


def compare(seed: int, steps: int, directory: Path) -> Counter[str]:
    """Run one walk, and return what occurred in it."""
    stage, draw, has_gaps, counts = walked(seed, steps), random.Random(seed), bool(seed % 2), Counter[str]()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(feed_files, "_SEGMENT_BYTES", 20_000)
        patch.setattr(feed_files, "_MAX_BYTES", 100_000 if has_gaps else 1 << 30)
        patch.setattr(index_feed, "_TIMEOUT_S", 60)  # A busy machine must not cause a gap.
        with closing(FedNode(directory, stage)) as node:
            if seed % 3 == 1:  # On both sides, since a transaction that runs in Python gets further search keys.
                node.execute = execute_block_in_python
                patch.setattr(execution, "execute_block", execute_block_in_python)
            while node.height < len(stage.chain):
                node.finalise(draw.choice((1, 1, 2, 5, 12)))
                match draw.randrange(12):
                    case 0:
                        node.restart_node()
                        counts["crashes of the node"] += 1
                    case 1:
                        node.restart_index()
                        counts["crashes of the index"] += 1
                    case 2 | 3:
                        node.write_checkpoint()
                        assert has_gaps or node.feed.flush()  # Otherwise a crash may leave a gap.
                    case 4 if has_gaps and node.feed.flush() and node.segments():
                        damage(draw.choice(node.segments()), draw)
                    case 5 if node.index.state_root.is_fed:
                        node.follower.drop_state()
                    case 6 | 7 | 8:
                        node.catch_up()
            node.require_equal_to_rebuilt()
            counts["retiring blocks"] = sum(bool(node.index.retirement(at)) for at in range(1, node.height + 1))
    assert not node.notes
    assert has_gaps or not node.replayed, "a crash has made the index execute blocks"
    return counts + Counter({"walks": 1, "blocks": node.height, "replayed blocks": node.replayed})


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seeds", type=int, default=300)
    parser.add_argument("--first-seed", type=int, default=0)
    parser.add_argument("--steps", type=int, default=100, help="transactions in each walk")
    options, counts = parser.parse_args(), Counter[str]()
    for seed in range(options.first_seed, options.first_seed + options.seeds):
        with TemporaryDirectory() as folder:
            try:
                counts += compare(seed, options.steps, Path(folder) / "node")
            except Exception as error:
                error.add_note(f"To repeat it: --first-seed {seed} --seeds 1 --steps {options.steps}")
                raise
    print(", ".join(f"{count:,} {name}" for name, count in sorted(counts.items())), "and no difference")
    return 0


if __name__ == "__main__":
    sys.exit(main())
