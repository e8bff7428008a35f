"""A version of the state as a stream of chunks, and back.

    chunk = [table, [[key, row], ...]]      canonical MessagePack

Tables come in order, keys in order within and across the chunks of a table, and every chunk holds at least one row and
as many as its size allows: one state and one chunk size make exactly one stream. A stream need not be trusted: the
imported state must have the certified root, and one missing, added or altered row changes the root.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final, cast

from p2pledger import core
from p2pledger.engine.ledger.tables import KEY_WIDTHS, Table
from p2pledger.primitives.codec import decode, encode
from p2pledger.primitives.errors import PeerFault

CHUNK_BYTES: Final = 262_144
"""The default size of a chunk."""
MAX_CHUNK_BYTES: Final = 917_504
"""The largest chunk that an importer accepts. It must fit one frame together with its message."""


def export_chunks(version: core.Version, *, chunk_bytes: int = CHUNK_BYTES) -> Iterator[bytes]:
    """Yield a version's chunks. A chunk stays within ``chunk_bytes`` unless a single row exceeds it.

    The stream releases the rows that it has passed. If the caller keeps no reference to ``version``, the rows that
    later blocks have replaced are freed piece by piece, and a slow reader keeps only the rest of them in memory.
    """
    limit_bytes = min(max(chunk_bytes, 0), 2**32 - 1)
    for table in Table:
        after = None
        while (found := version.export_chunk(table, after, limit_bytes)) is not None:
            chunk, after = found
            with version.branch() as rest:
                rest.delete_below(table, after)
                version = rest.commit()
            yield chunk


def _import_chunk(branch: core.Branch, data: bytes, *, keeps_rows: bool) -> None:
    if len(data) > MAX_CHUNK_BYTES:
        raise PeerFault(
            f"a snapshot chunk of {len(data)} bytes exceeds the limit of {MAX_CHUNK_BYTES}", code="too_large"
        )
    try:
        branch.import_chunk(data, keeps_rows)
    except ValueError as error:
        raise PeerFault(str(error), code="malformed") from None


def _require_root(branch: core.Branch, root: bytes) -> None:
    if (found := branch.root()) != root:
        branch.drop()
        raise PeerFault(
            "the snapshot does not match the state root",
            why=f"its root is {found.hex()} instead of {root.hex()}",
            code="wrong_root",
        )


def verified_chunks(chunks: Iterable[bytes], *, root: bytes) -> Iterator[bytes]:
    """Yield the chunks unchanged, keeping only their hashes to check them against the state root.

    Raises PeerFault at an invalid chunk, or after the last chunk if the root differs.
    """
    with core.empty_state(KEY_WIDTHS).branch() as branch:
        for chunk in chunks:
            _import_chunk(branch, chunk, keeps_rows=False)
            yield chunk
        _require_root(branch, root)


def rows_in_chunk(chunk: bytes, table: Table) -> tuple[tuple[bytes, bytes], ...]:
    """Return the keys and rows that a well-formed chunk holds of one table. Other tables' chunks are not decoded."""
    prefix = encode((int(table), ())).removesuffix(encode(()))
    if not chunk.startswith(prefix):
        return ()
    rows = decode(chunk.removeprefix(prefix), limit_bytes=MAX_CHUNK_BYTES, what="snapshot chunk")
    return cast("tuple[tuple[bytes, bytes], ...]", rows)


class Importer:
    """Builds a state from a snapshot: ``add`` each chunk in order, then call ``finish``. Discard it after an error."""

    __slots__ = ("_branch",)

    def __init__(self, start: core.Version | None = None) -> None:
        """Begin with the rows of ``start``, which must precede those of the first chunk."""
        self._branch = (start or core.empty_state(KEY_WIDTHS)).branch()

    def imported(self) -> core.Version:
        """Return the rows so far, unverified."""
        return self._branch.savepoint()

    def add(self, data: bytes) -> None:
        """Import one chunk. Raises PeerFault ``malformed`` or ``too_large`` if it is invalid."""
        _import_chunk(self._branch, data, keeps_rows=True)

    def finish(self, root: bytes) -> core.Version:
        """Return the imported version. Raises PeerFault ``wrong_root`` unless ``root`` is its state root."""
        _require_root(self._branch, root)
        return self._branch.commit()


def import_chunks(chunks: Iterable[bytes], *, root: bytes) -> core.Version:
    """Import a stream, and return its version. Raises PeerFault if it is invalid or has another state root."""
    importer = Importer()
    for chunk in chunks:
        importer.add(chunk)
    return importer.finish(root)
