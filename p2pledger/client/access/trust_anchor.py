"""Collects the blocks that a directory has pinned or stored, for verifying proof files and validator sets."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import closing
from functools import partial
from pathlib import Path

from p2pledger.engine.directory.trusted_header import load_trusted_header
from p2pledger.engine.ledger.finality import TrustAnchor, initial_header
from p2pledger.engine.storage.final_blocks import FinalBlockReader
from p2pledger.engine.storage.tables import CHAIN_FILE
from p2pledger.primitives.chain.blocks import Block, Header
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.errors import P2PLedgerError


def load_trust_anchor(
    directory: Path, genesis: Genesis, warn: Callable[[str], None], accepted: frozenset[tuple[int, bytes]]
) -> TrustAnchor:
    """Return the anchor of an institution's or cluster's directory (simplex). Its nodes may be running."""
    pinned = load_trusted_header(directory, genesis)
    headers = [initial_header(genesis), *([pinned] if pinned else [])]
    folders = []
    for path in sorted(directory.glob(f"nodes/*/{CHAIN_FILE}")):
        newest = _stored_header(path.parent, genesis, warn)
        if pinned is not None:
            # Below the pin, retired validators may have forged the node's chain.
            if newest is None or newest.height < pinned.height:
                continue
            if _stored_header(path.parent, genesis, warn, pinned.height) not in (None, pinned):
                continue
        folders.append(path.parent)
        if newest is not None:
            headers.append(newest)
    find_header = partial(_find_header, folders, genesis, warn)
    return TrustAnchor(genesis, tuple(headers), find_header, accepted)


def load_known_headers(directory: Path, genesis: Genesis) -> Sequence[Header]:
    """Return the directory's pinned header, and the newest in its node's store if that can be read."""
    return load_trust_anchor(directory, genesis, lambda _: None, frozenset()).headers


def _find_header(folders: list[Path], genesis: Genesis, warn: Callable[[str], None], height: int) -> Header | None:
    return next(filter(None, (_stored_header(folder, genesis, warn, height) for folder in folders)), None)


def _stored_header(
    folder: Path, genesis: Genesis, warn: Callable[[str], None], height: int | None = None
) -> Header | None:
    """Return a node's header at a height, or its newest. None if it is missing, or a restart has abandoned it."""
    try:
        with closing(FinalBlockReader(folder, genesis.network_id, None)) as reader:
            newest = reader.newest_height()
            height = newest if height is None else height
            if not reader.first_height() <= height <= newest:
                return None
            header = Block.decode(reader.block(height)).header
    except P2PLedgerError as error:
        warn(f"the blocks in {folder} cannot be read, so the file is not compared with them: {error.what}")
        return None
    return None if genesis.excludes(header) else header
