"""State sync: a node without blocks starts from a peer's snapshot. It trusts only its genesis and pinned block.

1. It asks all peers what they offer, and tries the newest snapshot first.
2. Validator-set proofs establish the validators of each epoch; their certificate proves the header above the snapshot.
3. That header names the snapshot's block, its receipts and its state root. All three are fetched and compared.
4. The snapshot streams to the disk. Its root is computed on the way without keeping rows, so a lie costs no memory.
5. Its validator sets must be the proved ones, since retired keys can forge proofs that end at the true validators.
6. If all is right, one transaction makes the snapshot's block the first of the store.

A crash before that transaction leaves an empty store, and the next start begins again. A peer that lies is named and
not asked again. If no snapshot can be had, the log says why for each peer, and the node fetches blocks instead.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, suppress
from statistics import median_low
from typing import Final

import trio

from p2pledger import core
from p2pledger.engine.directory.config import ServerConfig
from p2pledger.engine.directory.trusted_header import load_trusted_header
from p2pledger.engine.ledger.finality import ValidatorSetProof
from p2pledger.engine.ledger.snapshot import verified_chunks
from p2pledger.engine.ledger.validator_chain import ValidatorChain
from p2pledger.engine.rpc.connection import Endpoint, RequestFailed, TimedOut
from p2pledger.engine.rpc.fetch import RESPONSE_TIMEOUT_S, await_with_timeout, fetch_finality
from p2pledger.engine.rpc.queries import NodeQueries, decode_reply
from p2pledger.engine.rpc.read_ahead import ReadAhead
from p2pledger.engine.server.loop.resources import read_memory
from p2pledger.engine.server.observability.journal import Journal
from p2pledger.engine.server.store.anchor import check_receipts, scan_stored_batch
from p2pledger.engine.storage.errors import SnapshotFailed
from p2pledger.engine.storage.scratch import missing_mib
from p2pledger.engine.storage.snapshots import Snapshots
from p2pledger.engine.storage.store import Store
from p2pledger.primitives.chain.blocks import Block, Header
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.records import (
    BatchRecord,
    BlockRecord,
    FinalRecord,
    ReceiptsRecord,
    Record,
    ValidatorProofRecord,
)
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import NodeStopped, P2PLedgerError, PeerFault, SignerFailed
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.responses.queries import BatchAnswer
from p2pledger.primitives.responses.storage import ChunkAnswer

_TIMEOUT_S: Final = 12.0
"""The time after which no new round begins. A failing round takes at most 16 s, so the cause is logged within 30 s."""
_PAUSE_S: Final = 1.0
_REPORT_INTERVAL_S: Final = 10.0
_MIN_BYTES_PER_S: Final = 65_536
_FRAME_BYTES: Final = 12
"""The overhead of a chunk in the file: its length and checksum."""
_MIB: Final = 1_048_576
_NOT_ADMITTED: Final = "stranger"
_TRANSIENT_CODES: Final = ("cannot_connect", "connection_lost", "unknown_snapshot", "pruned", "no_turns", _NOT_ADMITTED)
"""The codes of transient failures, after which the peers are asked for a snapshot again."""


@dataclass(slots=True)
class _Source:
    """A peer, its snapshot offers, and the cause of its last failure. ``first_height`` is 0 until it has answered."""

    endpoint: Endpoint
    name: str
    first_height: int = 0
    snapshots: tuple[tuple[int, int], ...] = ()
    code: str = ""
    cause: str = ""
    is_given_up: bool = False


def _rank_offers(sources: list[_Source]) -> list[tuple[int, int, _Source]]:
    """Return the peers' snapshot offers in the order in which to try them.

    A lying peer can waste time in proportion to the size that it claims. So an offer of more than twice the median size
    comes last, and no peer gets a second try before all have had their first.
    """
    usual_bytes = median_low([source.snapshots[0][1] for source in sources if source.snapshots] or [0])
    ranked = sorted(
        (size_bytes > 2 * usual_bytes, attempt, -height, at, size_bytes)
        for at, source in enumerate(sources)
        for attempt, (height, size_bytes) in enumerate(source.snapshots)
    )
    return [(-depth, size_bytes, sources[at]) for _, _, depth, at, size_bytes in ranked]


class StateSync:
    """Fills an empty store. ``run`` is called once, before the node listens."""

    def __init__(
        self,
        config: ServerConfig,
        genesis: Genesis,
        keypair: Keypair,
        store: Store,
        snapshots: Snapshots,
        journal: Journal,
    ) -> None:
        self._config, self._genesis, self._keypair = config, genesis, keypair
        self._store, self._snapshots, self._journal = store, snapshots, journal
        places = [
            Endpoint(*address, key) for key, address in config.peer_addresses.items() if key != keypair.public_key
        ]
        places += [Endpoint(*seed) for seed in config.seeds or ()]
        self._sources = [_Source(place, f"{place.host}:{place.port}") for place in places]
        self._headers_before_restarts: dict[int, Header] = {}
        """By height. They name the validators that a restart has overwritten in the state."""
        self._last_report_s = -float("inf")

    async def run(self) -> None:
        """Fetch a snapshot.

        Raises NodeStopped ``blocks_pruned`` if the peers have neither a usable one nor the first blocks.
        """
        if self._genesis.engine != "simplex":
            return self._fall_back(f"under {self._genesis.engine} nobody certifies a state root")
        chain, sources = ValidatorChain(self._genesis), self._sources
        if trusted := load_trusted_header(self._config.directory, self._genesis):
            chain.pin(trusted)
        until_s = trio.current_time() + _TIMEOUT_S
        while not await self._try_sources(chain):
            causes = "; ".join(f"{source.name}: {source.cause}" for source in sources) or "config.json names no peer"
            if sum(each.code == _NOT_ADMITTED for each in sources) > sum(each.first_height > 0 for each in sources):
                # Blocks would be refused as well. The vote that admits this node may take days.
                self._log_throttled("state_sync_waiting", ("sentence", f"this node is not admitted yet: {causes}"))
                until_s = trio.current_time() + _TIMEOUT_S
            elif any(source.code == SignerFailed.code for source in sources):
                until_s = trio.current_time() + _TIMEOUT_S
            elif trio.current_time() > until_s or not any(source.code in _TRANSIENT_CODES for source in sources):
                return self._fall_back(causes)
            await trio.sleep(_PAUSE_S)
        return None

    def _fall_back(self, causes: str) -> None:
        first = min((source.first_height for source in self._sources), default=0)
        if first > 1 and self._config.seeds is None:  # Seeds may lead to an archive.
            raise NodeStopped(
                f"no peer supplied a snapshot, and the peers keep blocks only from height {first} on",
                why=causes,
                hint="Add an archive node, or a node with a snapshot, as a peer",
                code="blocks_pruned",
            )
        sentence = f"no peer gave a snapshot, so this node fetches all blocks: {causes}"
        self._journal.write("warning", "state_sync_fallback", (("sentence", sentence),))

    def _log_throttled(self, event: str, *fields: tuple[str, str | int]) -> None:
        if trio.current_time() - self._last_report_s >= _REPORT_INTERVAL_S:
            self._last_report_s = trio.current_time()
            self._journal.write("info", event, fields)

    async def _try_sources(self, chain: ValidatorChain) -> bool:
        async with trio.open_nursery() as nursery:
            for source in self._sources:
                if not source.is_given_up:
                    nursery.start_soon(self._query_offers, source)
        for height, size_bytes, source in _rank_offers(self._sources):
            if source.is_given_up or source.code == "no_turns":
                continue
            try:
                self._check_size(size_bytes)
                async with self._connect(source) as client:
                    await self._install_snapshot(client, chain, height, size_bytes)
            except NodeStopped, SnapshotFailed:
                raise  # The own disk has failed: another peer would not help.
            except P2PLedgerError as error:
                self._record_failure(source, error)
            else:
                epoch = chain.newest.epoch
                fields = (("height", height), ("peer", source.name), ("bytes", size_bytes), ("epoch", epoch))
                self._journal.write("info", "state_synced", fields)
                return True
        return False

    @asynccontextmanager
    async def _connect(self, source: _Source) -> AsyncIterator[NodeQueries]:
        place, name = source.endpoint, self._config.name
        with trio.move_on_after(RESPONSE_TIMEOUT_S) as opening:
            async with NodeQueries.connect(
                place.host, place.port, self._genesis, self._keypair, name=name, node_key=place.node_key
            ) as client:
                opening.deadline = float("inf")
                source.name = f"{client.node.name} at {place.host}:{place.port}"
                yield client
                return
        raise TimedOut(f"no session was opened in {RESPONSE_TIMEOUT_S:g} s")

    async def _query_offers(self, source: _Source) -> None:
        source.snapshots = ()
        try:
            async with self._connect(source) as client:
                answer = await await_with_timeout(client.storage())
                await self._fetch_headers_before_restarts(client)
        except P2PLedgerError as error:
            self._record_failure(source, error)
        else:
            source.first_height, source.snapshots = answer.first_height, answer.snapshots
            source.code, source.cause = "", f"it has no snapshot below its height {answer.final_height}"

    async def _fetch_headers_before_restarts(self, client: NodeQueries) -> None:
        """Every peer is asked, because one that has forged a proof would withhold the header."""
        for restart in self._genesis.restarts:
            height = restart.header.height - 1
            if not height or height in self._headers_before_restarts:
                continue
            with suppress(RequestFailed):  # The peer may have pruned it.
                header = Block.decode((await await_with_timeout(client.block(height))).block).header
                if header.id != restart.header.parent:
                    raise PeerFault(f"the peer's block {height} is not the parent of the restart", code="other_block")
                self._headers_before_restarts[height] = header

    def _record_failure(self, source: _Source, error: P2PLedgerError) -> None:
        code = SignerFailed.code if isinstance(error, SignerFailed) else error.code  # The own signer is waited for.
        is_news, has_lied = source.code != code, isinstance(error, PeerFault)
        source.code, source.cause = code, str(error)[:300]
        source.is_given_up = has_lied or (isinstance(error, TimedOut) and bool(source.snapshots))
        if is_news:
            who = (("peer", source.name), ("key", (source.endpoint.node_key or b"").hex()))
            event = "state_sync_peer_lied" if has_lied else "state_sync_peer_failed"
            self._journal.write("warning", event, (*who, ("code", error.code), ("sentence", source.cause)))

    def _check_size(self, size_bytes: int) -> None:
        what = f"the peer's snapshot has {size_bytes / _MIB:,.1f} MiB"
        if self._config.max_snapshot_mib is not None and size_bytes > self._config.max_snapshot_mib * _MIB:
            raise P2PLedgerError(f"{what}, and max_snapshot_mib is {self._config.max_snapshot_mib}", code="too_large")
        if not core.compiled and size_bytes > read_memory().limit_bytes:
            raise P2PLedgerError(f"{what}, which is more than this machine's memory", code="too_large")
        if missing_mib(self._config.directory, 2 * size_bytes):  # The state's pages need as much.
            raise P2PLedgerError(f"{what}, which is more than half of this node's free disk space", code="too_large")

    async def _install_snapshot(self, client: NodeQueries, chain: ValidatorChain, height: int, size_bytes: int) -> None:
        if not 0 < height < 2**62:
            raise PeerFault(f"the peer offers a snapshot of the invalid height {height}", code="malformed")
        # Only the trusted header passes from peer to peer, so that none is blamed for another's proofs.
        proved, proofs = ValidatorChain(self._genesis), list[ValidatorSetProof]()
        proved.advance(chain.newest)
        try:
            above = (await fetch_finality(client, proved, height + 1, proofs.append)).header
        finally:
            chain.advance(proved.newest)
        epochs = range(2, min(proved.epoch, above.epoch + 1) + 1)  # The snapshot cannot confirm later sets.
        for header in self._headers_before_restarts.values():
            if header.epoch in epochs:
                proved.require_validators_of(header)
        records = await self._fetch_snapshot_block(client, above)
        records += [ValidatorProofRecord(epoch, proof.encode()) for epoch, proof in zip(epochs, proofs, strict=False)]

        def write() -> None:
            root, anchor = above.parent_state_root, self._snapshots.anchor_height
            chunks = verified_chunks(self._download(client, height, size_bytes), root=root)
            chunks = proved.confirm_by_snapshot(epochs, chunks, height)
            self._snapshots.anchor_height = height
            try:
                self._snapshots.write(height, above.parent, root, chunks)
            except BaseException:
                self._snapshots.anchor_height = anchor
                raise
            self._store.begin_at_snapshot(height, records)

        await trio.to_thread.run_sync(write)

    async def _fetch_snapshot_block(self, client: NodeQueries, above: Header) -> list[Record]:
        """Fetch the records of the snapshot's block. A start needs its batches and receipts for the receipts root."""
        reader = ReadAhead(client, RESPONSE_TIMEOUT_S)
        answer = await reader.block(above.height - 1)
        block = Block.decode(answer.block)
        if block.id != above.parent or block.seal:
            raise PeerFault("the snapshot's block is not the parent of the certified one", code="other_block")
        records: list[Record] = []
        batches = []
        for digest in block.digests:
            data = decode_reply(BatchAnswer, "batch", await reader.query("batch", digest)).batch
            batches.append(scan_stored_batch(self._genesis, digest, data))
            records.append(BatchRecord(digest, batches[-1].maker, batches[-1].sequence, data))
        if not all(verdict.valid for verdict in core.verify_all(batches)):  # A digest leaves out its maker's signature.
            raise PeerFault("a batch of the snapshot's block has a bad signature", code="bad_batch")
        check_receipts(batches, answer.codes, above)
        return [
            *records,
            BlockRecord(block.id, block.height, block.header.view, block.header.parent, answer.block),
            FinalRecord(block.height, block.id),
            ReceiptsRecord(block.height, block.id, answer.codes),
        ]

    def _download(self, client: NodeQueries, height: int, size_bytes: int) -> Iterator[bytes]:
        """Yield a snapshot's chunks from a peer, in a worker thread.

        Only waits for the peer count towards its timeout.
        """
        cursor, got_bytes, waited_s = 0, 0, 0.0
        reader = ReadAhead(client, RESPONSE_TIMEOUT_S)

        async def fetch() -> bytes:
            nonlocal cursor, got_bytes, waited_s
            asked_s = trio.current_time()
            answer = decode_reply(ChunkAnswer, "snapshot", await reader.query("snapshot", height, cursor))
            if not answer.chunk:
                return b""
            waited_s += trio.current_time() - asked_s
            cursor, got_bytes = answer.cursor, got_bytes + len(answer.chunk) + _FRAME_BYTES
            if got_bytes > size_bytes:
                raise PeerFault(
                    f"the peer's snapshot is longer than the {size_bytes} bytes it offered", code="too_large"
                )
            if waited_s > 2 * RESPONSE_TIMEOUT_S + reader.received_bytes / _MIN_BYTES_PER_S:
                raise TimedOut(f"the peer sends less than {_MIN_BYTES_PER_S // 1024} KiB a second")
            self._log_throttled("state_sync_progress", ("height", height), ("bytes", got_bytes), ("of", size_bytes))
            return answer.chunk

        while chunk := trio.from_thread.run(fetch):
            yield chunk
