"""Processor time of making a node's records durable: direct commits, beside appends and their transfers.

    python benchmarks/bench_record_log.py [--blocks 400] [--batch-bytes 500] [--rounds 3]

Each block is one group: a batch, the block, two certificates, its finality, its receipts and two votes. The store is in
the temporary directory (``TMPDIR``), which should be on a disk.
"""

from __future__ import annotations

import argparse
import random
import time
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import Any

from p2pledger import core
from p2pledger.engine.server.archive import StoreArchive
from p2pledger.engine.storage.store import Store
from p2pledger.primitives.chain.blocks import Block, genesis_block
from p2pledger.primitives.chain.records import (
    BatchRecord,
    BlockRecord,
    CertificateRecord,
    FinalRecord,
    ReceiptsRecord,
    Record,
    VoteRecord,
)
from p2pledger.primitives.chain.votes import VoteKind

NETWORK, KEY = bytes(8), bytes(32)
BLOCKS_PER_TRANSFER, BYTES_PER_TRANSFER = 20, 1_048_576


def groups_of(blocks: int, batch_bytes: int) -> Iterator[list[Record]]:
    noise = random.Random(1).randbytes
    block = genesis_block(network_id=NETWORK, genesis_hash=KEY, time_ms=0, validators_hash=KEY)
    for height in range(1, blocks + 1):
        batch = BatchRecord(noise(32), KEY, height, noise(batch_bytes))
        root = core.merkle_root([batch.digest])
        header = replace(block.header, epoch=1, view=height, height=height, parent=block.id, batches_root=root)
        block, kinds = Block(header, (batch.digest,)), (int(VoteKind.NOTARISE), int(VoteKind.FINALISE))
        yield [
            batch,
            BlockRecord(block.id, height, height, header.parent, block.encode()),
            *(CertificateRecord(kind, 1, height, block.id, noise(260)) for kind in kinds),
            FinalRecord(height, block.id),
            ReceiptsRecord(height, block.id, bytes(4)),
            *(VoteRecord(1, height, kind, block.id, noise(120)) for kind in kinds),
        ]


def measure(groups: list[list[Record]], *, is_logged: bool) -> Counter[str]:
    """Nanoseconds of this thread's processor time, by step."""
    spent: Counter[str] = Counter()

    def timed(step: str, call: Callable[..., object], *arguments: Any) -> None:
        began_ns = time.thread_time_ns()
        call(*arguments)
        spent[step] += time.thread_time_ns() - began_ns

    with (
        TemporaryDirectory() as directory,
        Store.open(Path(directory), network_id=NETWORK, node_key=KEY, name="bench", fresh=True) as store,
    ):
        if not is_logged:
            for group in groups:
                timed("commit", store.commit, group)
            return spent
        archive = StoreArchive(store)
        store.start_log()
        for number, group in enumerate(groups, 1):
            assert isinstance(group[0], BatchRecord)
            timed("look up a new batch", archive.batch, group[0].digest)
            timed("hold and release", archive.add_pending, group)
            timed("append", store.append, group)
            timed("hold and release", archive.mark_durable, group)
            if number % max(
                1, min(BLOCKS_PER_TRANSFER, BYTES_PER_TRANSFER // len(group[0].data))
            ) == 0 or number == len(groups):
                timed("transfer", store.transfer_log)
    return spent


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--blocks", type=int, default=400)
    parser.add_argument("--batch-bytes", type=int, default=500)
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    groups = list(groups_of(options.blocks, options.batch_bytes))
    rounds = [measure(groups, is_logged=False) + measure(groups, is_logged=True) for _ in range(options.rounds)]
    for step in rounds[0]:
        print(f"{step:20} {median(spent[step] for spent in rounds) / len(groups) / 1_000:8.0f} us a block")


if __name__ == "__main__":
    main()
