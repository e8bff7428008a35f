"""Fetches a branch: a block with unknown ancestors, and those ancestors back to a known block.

A branch arrives in pieces, newest block first. Each block names its parent, so no block can be substituted. Validation
starts at the oldest block, so the whole branch is collected first. Each peer serves one branch at a time, of at most
2,048 blocks or 8 MiB. A node that is further behind syncs upwards from its own chain (``sync.py``).
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from itertools import pairwise
from typing import Final

from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.errors import PeerFault

MAX_BRANCH_PIECE_BLOCKS: Final = 128
"""The maximum number of blocks in one piece of a branch."""
_MAX_BLOCKS: Final = 2_048
_MAX_BYTES: Final = 8 * 1_048_576
_TIMEOUT_MS: Final = 2_000
_MAX_REQUESTS_PER_PEER: Final = 256
"""The requests remembered for each peer. A late or repeated answer to one of them is not an offence."""


@dataclass(slots=True)
class _Download:
    wanted: bytes
    due_ms: int
    blocks: list[Block] = field(default_factory=list)
    size_bytes: int = 0
    next_block_id: bytes | None = None
    """The id of the block whose branch is to be downloaded from this peer next. Only the latest request is kept."""


class BranchDownloads:
    """The branch downloads, by peer. It does no I/O: it returns the requests for the peer to send."""

    def __init__(self) -> None:
        self._downloads: dict[bytes, _Download] = {}
        self._overdue: dict[bytes, _Download] = {}
        """By peer, the last download that timed out. A slow peer may still complete it."""
        self._requested: dict[bytes, list[bytes]] = {}
        """By peer, the blocks that were requested from it, oldest first."""
        self.abandoned_fetches = 0
        """The number of branches abandoned because they were too long or did not arrive."""

    @property
    def next_due_ms(self) -> int | None:
        return min((download.due_ms for download in self._downloads.values()), default=None)

    def request_branch(self, key: bytes, block_id: bytes, now_ms: int) -> bytes | None:
        """Start or queue a branch download from a peer. Return the block id to request now, or None if it is queued."""
        download = self._downloads.get(key)
        if download is not None:
            if block_id != download.wanted:
                download.next_block_id = block_id
            return None
        self._downloads[key] = _Download(block_id, now_ms + _TIMEOUT_MS)
        return self._record_request(key, block_id)

    def _record_request(self, key: bytes, block_id: bytes) -> bytes:
        questions = self._requested.setdefault(key, [])
        questions.append(block_id)
        del questions[:-_MAX_REQUESTS_PER_PEER]
        return block_id

    def on_disconnect(self, key: bytes) -> None:
        """Forget a peer's downloads, because its session has ended."""
        self._requested.pop(key, None)
        self._downloads.pop(key, None)
        self._overdue.pop(key, None)

    def expire_overdue(self, now_ms: int) -> None:
        """Abandon the downloads that have timed out."""
        for key, download in list(self._downloads.items()):
            if now_ms >= download.due_ms:
                self._overdue[key] = self._downloads.pop(key)
                self.abandoned_fetches += 1

    def on_piece(
        self, key: bytes, datas: tuple[bytes, ...], now_ms: int, is_known: Callable[[bytes], bool]
    ) -> tuple[list[Block], bytes | None]:
        """Handle a piece. Return the whole branch, oldest first, if it is complete, and the next block to request.

        Late pieces are accepted. Raises PeerFault ``bad_branch`` if the blocks are not linked, or if the first one was
        never requested from this peer.
        """
        blocks = [Block.decode(data) for data in datas]
        if any(upper.header.parent != lower.id for upper, lower in pairwise(blocks)):
            raise PeerFault(
                "the peer sent a branch in which a block is not the parent of the previous one", code="bad_branch"
            )
        if blocks and blocks[0].id not in self._requested.get(key, ()):
            raise PeerFault("the peer sent a branch that does not begin with a requested block", code="bad_branch")
        download, overdue = self._downloads.get(key), self._overdue.get(key)
        if blocks and (download is None or blocks[0].id != download.wanted):
            if overdue is None or blocks[0].id != overdue.wanted:
                return [], None  # The answer to a question that nobody asks any more.
            if download is not None:
                overdue.next_block_id = download.wanted
            download = self._downloads[key] = overdue
            del self._overdue[key]
        if download is None:
            return [], None
        wanted = download.wanted
        for block, data in zip(blocks, datas, strict=True):
            if is_known(wanted):
                break
            download.blocks.append(block)
            download.size_bytes += len(data)
            wanted = block.header.parent
        is_complete = is_known(wanted)
        is_too_long = len(download.blocks) > _MAX_BLOCKS or download.size_bytes > _MAX_BYTES
        if datas and not is_complete and not is_too_long:
            download.wanted, download.due_ms = wanted, now_ms + _TIMEOUT_MS
            return [], self._record_request(key, wanted)
        del self._downloads[key]
        if not is_complete:
            self.abandoned_fetches += 1
        then = download.next_block_id
        follows = then is not None and not is_known(then) and all(block.id != then for block in download.blocks)
        return download.blocks[::-1] if is_complete else [], self.request_branch(
            key, then, now_ms
        ) if follows and then else None
