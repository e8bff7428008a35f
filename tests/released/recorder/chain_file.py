"""The file format of recorded chains: MessagePack, compressed by xz. It imports nothing of any p2pledger version.

Chains are stored whole. Many begin with the same blocks, which cost almost nothing once compressed.
"""

import lzma
from itertools import starmap
from pathlib import Path
from typing import Any, NamedTuple

import msgpack


class Block(NamedTuple):
    """A block, and its result under the released program."""

    header: bytes
    batches: tuple[bytes, ...]
    """Signed batches. Execution reads only the signers' keys, so these signatures are stored as zeros."""
    state_root: bytes
    receipts_root: bytes
    receipts: tuple[tuple[int, int, str], ...]
    """For each transaction: reason code, index of the operation, and name of the refusing rule."""
    tasks: tuple[int, ...]
    """The kinds of scheduled tasks that were due before the block and gone after it."""
    backlog: bool
    """Whether due tasks were left for the next block."""
    gates: tuple[str, ...] = ()
    """The release's newest gates without which the result would differ."""
    parked_rows: tuple[tuple[int, bytes, bytes | None], ...] = ()
    """Table, key and value of the rows to write first. An injected fault left them, and no block can cause one."""


class Chain(NamedTuple):
    name: str
    """The test that first executed its last block."""
    genesis: bytes
    blocks: tuple[Block, ...]


class Recording(NamedTuple):
    """Chains, and the release's own lists of what exists (number -> name)."""

    rules_versions: tuple[int, ...]
    operations: dict[int, str]
    tasks: dict[int, str]
    reasons: dict[int, str]
    chains: tuple[Chain, ...]
    gates: tuple[str, ...] = ()
    """Those of the release's newest rules version."""
    applications: tuple[tuple[bytes, str], ...] = ()
    """The file and the class of each version that a chain with an application may run."""

    def save(self, path: Path) -> None:
        path.write_bytes(lzma.compress(msgpack.packb(self), preset=9 | lzma.PRESET_EXTREME))

    @classmethod
    def load(cls, path: Path) -> Recording:
        read = cls(*msgpack.unpackb(lzma.decompress(path.read_bytes()), use_list=False, strict_map_key=False))
        chains = (Chain(name, genesis, tuple(starmap(Block, blocks))) for name, genesis, blocks in read.chains)
        return read._replace(chains=tuple(chains))


def with_rows(state: Any, rows: tuple[tuple[int, bytes, bytes | None], ...]) -> Any:
    """Return the state with these rows. A value of None deletes its row."""
    if not rows:
        return state
    with state.branch() as branch:
        for table, key, value in rows:
            if value is None:
                branch.delete(table, key)
            else:
                branch.put(table, key, value)
        return branch.commit()


def operation_codes(block: Block) -> list[list[int]]:
    """The codes of the operations of each transaction."""
    transactions = (each for batch in block.batches for each in msgpack.unpackb(batch)[0][-1])
    return [[operation[0] for operation in body[6]] for body, *_ in transactions]


def rules_version(block: Block) -> int:
    return msgpack.unpackb(block.header)[12]


def height(block: Block) -> int:
    return msgpack.unpackb(block.header)[4]
