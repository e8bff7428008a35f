"""Block exchange in the chain family: blocks are announced, and only the blocks themselves prove a height.

* A block is **announced** by its producer, and by each node that adopts it as its head, to the peers that may lack it.
  The receiver's engine validates it, even if it was received and dropped before.
* A block whose ancestors are not known is fetched with them, as a **branch** from the tip down, from the peer that
  announced it (``branches.py``). A peer's head is fetched once, when the session opens.
* **The network's height** is the height that more than f authorities claim, if the engine has authorities. Otherwise
  any peer's claim counts, until that peer fails to deliver the blocks.
* A node that is far behind requests consecutive **pieces of the chain** from one peer, oldest first (``sync.py``); each
  block is validated as if it had been announced.
* A starting node **waits for its peers' heights** before it produces blocks, so that it does not fork on its own.

A skewed clock or stale state can cause one bad block, so that ends no session. A peer that keeps sending them is
disconnected (``peer_scores.py``).
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from p2pledger.engine.consensus import engine as consensus
from p2pledger.engine.network.block_exchange import BlockExchange, Host
from p2pledger.engine.network.branches import MAX_BRANCH_PIECE_BLOCKS, BranchDownloads
from p2pledger.engine.network.effects import Send
from p2pledger.engine.network.session import PeerSession
from p2pledger.engine.network.sync import (
    FAR_BEHIND_BLOCKS,
    MAX_SYNC_BLOCKS,
    PIECE_BYTES,
    Sync,
    credible_height,
    require_linked,
)
from p2pledger.engine.node.archive import read_if_intact
from p2pledger.engine.node.effects import Effect, Stage, block_trace_marks
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.messages import BlockMessage, Branch, Chain, Message, WantBranch, WantChain
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.hashing import ZERO_HASH

_MAX_STARTUP_WAIT_SLOTS: Final = 10
"""The most slots for which a starting node waits for its peers before it produces blocks."""


class HeaviestChainExchange(BlockExchange):
    """One node's side of the block exchange in the chain family."""

    tolerates_offences = True

    def __init__(self, host: Host) -> None:
        self._host = host
        self._node = host.node
        self._has_seats = host.genesis.engine == "poa"
        self._genesis_id = host.genesis.block.id
        self._branches = BranchDownloads()
        self._sync = Sync(is_proved=False)
        self._produce_at_ms: int | None = None
        """The deadline at which this node starts producing blocks even without word from its peers."""

    # --- messages -------------------------------------------------------------------------------------------------

    def on_message(self, session: PeerSession, message: Message, sender: bytes) -> None:
        match message:
            case WantBranch(block_id, limit):
                self._serve_branch(session, block_id, limit)
            case Branch(datas):
                self._receive_branch(session, datas)
            case WantChain(from_height, limit):
                self._serve_chain(session, from_height, limit)
            case Chain(datas, certificate):
                self._receive_chain(session, datas, certificate)
            case _:
                raise PeerFault(f"a node may not send {type(message).__name__} here", code="wrong_role")

    def on_block(self, session: PeerSession, block: Block) -> None:
        session.mark_known(block.id)
        if block.height > self.own_height + FAR_BEHIND_BLOCKS:
            self._sync.restore_claimed_height(session)
        if not self._node.has_seen_block(block.id):
            self._step_engine(consensus.BlockArrived(block, session.key))

    def _step_engine(self, event: consensus.Input) -> None:
        self._host.apply_effects(self._node.on_engine_input(event, self._host.now_ms))

    # --- how far the others are -----------------------------------------------------------------------------------

    @property
    def own_height(self) -> int:
        return self._node.head.entry.block.height

    def credible_height(self) -> int:
        nodes = self._host.nodes
        if self._has_seats:
            return credible_height(self._node.validators, nodes, is_relaying=self._host.is_relaying)
        return max((session.final_height for session in nodes.values()), default=0)

    # --- branches, from above -------------------------------------------------------------------------------------

    def _serve_branch(self, session: PeerSession, block_id: bytes, limit: int) -> None:
        """Send a block and its ancestors, newest first, as far as they are stored and fit in one message."""
        limit = min(limit, MAX_BRANCH_PIECE_BLOCKS)
        if not self._host.allow_request(session, limit):
            return
        blocks: list[bytes] = []
        size_bytes = 0
        while len(blocks) < limit:
            data = self._node.block(block_id)
            if data is None or size_bytes + len(data) > PIECE_BYTES:
                break
            blocks.append(data)
            size_bytes += len(data)
            session.mark_known(block_id)
            block_id = Block.decode(data).header.parent
        self._host.send(session, Branch(tuple(blocks)))

    def _receive_branch(self, session: PeerSession, datas: tuple[bytes, ...]) -> None:
        blocks, more = self._branches.on_piece(session.key, datas, self._host.now_ms, self._is_known)
        if more is not None:
            self._host.send(session, WantBranch(more, MAX_BRANCH_PIECE_BLOCKS))
        if blocks:
            for block in blocks:
                session.mark_known(block.id)
            self._step_engine(consensus.BranchArrived(tuple(blocks), session.key))

    def _is_known(self, block_id: bytes) -> bool:
        """Return whether a block is known. The genesis counts: no archive holds it, but a rival may fork from it."""
        return self._node.has_block(block_id) or block_id == self._genesis_id

    def _request_branch(self, session: PeerSession, block_id: bytes) -> None:
        requested = self._branches.request_branch(session.key, block_id, self._host.now_ms)
        if requested is not None:
            self._host.send(session, WantBranch(requested, MAX_BRANCH_PIECE_BLOCKS))

    def _is_far_ahead(self, session: PeerSession) -> bool:
        """Return whether this peer is too far ahead for a branch, so that the chain must first be synced from below."""
        return session.final_height > self.own_height + FAR_BEHIND_BLOCKS

    # --- pieces of the chain, from below --------------------------------------------------------------------------

    def _serve_chain(self, session: PeerSession, from_height: int, limit: int) -> None:
        """Send the final blocks from a height on: at least one, if any exists."""
        limit = min(limit, MAX_SYNC_BLOCKS)
        if not self._host.allow_request(session, limit):
            return
        blocks: list[bytes] = []
        size_bytes = 0
        for height in range(max(1, from_height), self._node.final_height + 1):
            block = read_if_intact(self._node.archive.final_block, height)
            if block is None or size_bytes + len(block) > PIECE_BYTES or (blocks and len(blocks) >= limit):
                break
            blocks.append(block)
            size_bytes += len(block)
        if blocks:
            self._host.send(session, Chain(tuple(blocks), b""))
        self._host.send(session, self._host.chain_status())

    def _receive_chain(self, session: PeerSession, datas: tuple[bytes, ...], certificate: bytes) -> None:
        blocks = [Block.decode(data) for data in datas]
        require_linked(blocks)
        if certificate:
            raise PeerFault(
                "the peer sent a certificate, but this network's consensus engine uses none", code="bad_chain"
            )
        newest, node = blocks[-1], self._node
        is_news = self._sync.is_long_enough(zip(blocks, datas, strict=True))
        connects = self._is_known(blocks[0].header.parent)
        if self._sync.on_piece(
            session.key, newest.id, newest.height, self._host.now_ms, is_news=is_news, connects=connects
        ):
            new = tuple(block for block in blocks if not node.has_seen_block(block.id))
            if new:
                self._step_engine(consensus.BranchArrived(new, session.key))

    # --- what to ask for next -------------------------------------------------------------------------------------

    def request_missing_blocks(self) -> None:
        host, node = self._host, self._node
        self._branches.expire_overdue(host.now_ms)
        requested = self._sync.next_request(
            host.nodes, self.own_height, node.final_height, host.now_ms, node.is_executed
        )
        if requested is not None:
            host.send(requested[0], WantChain(requested[1], MAX_SYNC_BLOCKS))
        self._fetch_heads()
        if not node.may_produce:
            self._start_producing_if_ready()

    def _fetch_heads(self) -> None:
        """Request, once, the unknown heads that peers reported when their sessions opened."""
        for session in self._host.nodes.values():
            if session.head != ZERO_HASH and not self._is_far_ahead(session):
                head, session.head = session.head, ZERO_HASH
                if not self._node.has_block(head):
                    self._request_branch(session, head)

    def _start_producing_if_ready(self) -> None:
        """Start producing once enough genesis validators have reported their heights, and this node has caught up.

        Start after some slots in any case, since those validators may be gone.
        """
        host, node, genesis = self._host, self._node, self._host.genesis
        if self._produce_at_ms is None:
            self._produce_at_ms = host.now_ms + _MAX_STARTUP_WAIT_SLOTS * genesis.parameters.slot_ms
        validators = genesis.validator_set
        heard = {key for key, session in host.nodes.items() if session.has_spoken} | {node.keypair.public_key}
        weight = sum(seat.weight for seat in validators.members if seat.key in heard)
        has_caught_up = weight >= validators.quorum and self.own_height >= self.credible_height()
        if host.now_ms >= self._produce_at_ms or has_caught_up:
            host.apply_effects(node.start_producing(host.now_ms))
            host.apply_effects(node.make_progress(host.now_ms))

    def timers_ms(self) -> Iterator[int | None]:
        yield self._branches.next_due_ms
        yield self._sync.retry_ms
        if not self._node.may_produce:
            yield self._produce_at_ms
        if self._sync.is_waiting:
            yield self._sync.due_ms

    def forget_peer(self, key: bytes) -> None:
        self._branches.on_disconnect(key)
        self._sync.on_disconnect(key)

    @property
    def abandoned_fetches(self) -> int:
        return self._branches.abandoned_fetches

    # --- what the engine wants ------------------------------------------------------------------------------------

    def apply_effect(self, effect: consensus.Effect | Effect) -> None:
        match effect:
            case consensus.Announce(block):
                if self._node.out.is_tracing and block.header.proposer == self._node.keypair.public_key:
                    self._host.emit(*block_trace_marks(Stage.MADE, block))
                self._announce(block)
            case consensus.WantBranch(block_id, sender):
                session = self._host.nodes.get(sender)
                if session is not None and not self._is_far_ahead(session):
                    self._request_branch(session, block_id)
            case _:
                raise AssertionError(f"no handler exists for effect {effect!r}")

    def _announce(self, block: Block) -> None:
        """Announce a block to the peers that are not known to have it."""
        payload = BlockMessage(block.encode()).encode()
        for session in self._host.nodes.values():
            if session.mark_known(block.id):
                self._host.emit(Send(session.number, payload))
