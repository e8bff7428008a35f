"""Block exchange under Simplex: proposals and certificates go to everybody, and every height can be proved.

* A block comes as its leader's proposal. A missing block that a certificate names is **fetched** from its signers
  (``fetch.py``).
* **The network's height** is the height that more than f validators claim. A message of an epoch implies that its
  sender has finished the previous one.
* A node that is behind requests consecutive **pieces of the chain** from its peers (``sync.py``). A piece ends with a
  block for which there is a finalisation, so it does not matter who sends it. It ends in the next epoch at the latest,
  since the node knows no later validators. The next pieces, and their batches (``prefetch.py``), are fetched while
  earlier blocks are executed.

Everything here is signed, so a peer that sends anything invalid is disconnected at once.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from p2pledger.engine.consensus import engine as consensus
from p2pledger.engine.ledger.finality import check_segment, is_closing, require_child
from p2pledger.engine.network.block_exchange import BlockExchange, Host
from p2pledger.engine.network.fetch import Fetcher
from p2pledger.engine.network.routes import Routes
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
from p2pledger.engine.node.effects import Effect, Stage, TraceMark
from p2pledger.engine.node.epochs import StateValidators
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.messages import (
    CertificateMessage,
    Chain,
    Message,
    Ping,
    Pong,
    ProposalMessage,
    QuorumDistance,
    VoteMessage,
    WantBlocks,
    WantCertificates,
    WantChain,
)
from p2pledger.primitives.chain.restarts import VIEWS_PER_RESTART
from p2pledger.primitives.chain.votes import Certificate, Vote, VoteKind
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.faults import Faults

_CERTIFICATES_COST: Final = 64
"""The number of rate-limit tokens that a peer's request for certificates costs."""
_MAX_BACKLOG_BLOCKS: Final = 2 * MAX_SYNC_BLOCKS
"""The number of unexecuted final blocks above which no further piece is requested."""
_MAX_SINGLE_FETCHES: Final = 8
"""The longest gap that is filled block by block, at one round trip each."""
_SIGNATURE_FAULTS: Final = ("unknown_signer", "too_few_signers", "bad_signature")
_NO_HEIGHT: Final = 2**62
"""A request for the chain from this height is answered only with the peer's status."""


class SimplexExchange(BlockExchange):
    """A validator's or observer's side of the block exchange under Simplex."""

    tolerates_offences = False

    def __init__(self, host: Host, faults: Faults, routes: Routes | None = None) -> None:
        self._host = host
        self._routes = routes or Routes(host)
        self._node = host.node
        self._faults = faults
        self._block_fetcher = Fetcher()
        self._sync = Sync(is_proved=True)
        self._requested_height = 0
        self._sync_due_ms: int | None = None

    # --- messages -------------------------------------------------------------------------------------------------

    def on_message(self, session: PeerSession, message: Message, sender: bytes) -> None:
        match message:
            case VoteMessage():
                ballot = Vote.decode(message.vote)
                if sender == session.key:
                    session.note_vote(ballot)
                self._infer_height_from_epoch(session, ballot.epoch)
                self._step_engine(consensus.VoteArrived(sender, ballot))
            case ProposalMessage(block, vote):
                proposal = consensus.Proposal(Block.decode(block), Vote.decode(vote))
                if sender == session.key == proposal.block.header.proposer:
                    session.note_vote(proposal.vote)
                self._node.out.trace_stage(Stage.ARRIVED, proposal.block.id, len(block), is_block=True)
                self.on_block(session, proposal.block)  # Its certificate may have overtaken it.
                self._step_engine(consensus.ProposalArrived(sender, proposal))
            case CertificateMessage():
                certificate = Certificate.decode(message.certificate, repeats=self._faults.double_counted_signer)
                self._infer_height_from_epoch(session, certificate.epoch)
                self._step_engine(consensus.CertificateArrived(sender, certificate))
            case WantCertificates(from_view, to_view):
                if self._host.allow_request(session, _CERTIFICATES_COST):
                    self._step_engine(consensus.CertificateWanted(sender, from_view, to_view))
            case WantChain(from_height, limit):
                self._serve_chain(session, from_height, limit)
            case Chain(blocks, data):
                self._receive_chain(session, blocks, data)
            case Ping():
                self._routes.on_ping(session, message)
            case Pong():
                self._routes.on_pong(session, message)
            case QuorumDistance(round_trip_ms):
                self._routes.on_quorum_distance(session, round_trip_ms)
            case _:
                raise PeerFault(f"a node may not send {type(message).__name__} here", code="wrong_role")

    def on_block(self, session: PeerSession, block: Block) -> None:
        """Accept a block only if it was requested. Simplex does not announce blocks."""
        if self._block_fetcher.mark_received(block.id):
            self._step_engine(consensus.BlockArrived(block))
            height = self._node.chain.highest_final().block.height
            is_unreported_gap = session.final_height <= height < block.height - _MAX_SINGLE_FETCHES
            if is_unreported_gap and not self._sync.is_waiting and self._may_request_above(height):
                self._request_piece(session, _NO_HEIGHT, 1)

    def _step_engine(self, event: consensus.Input) -> None:
        if effects := self._node.on_engine_input(event, self._host.now_ms):
            self._host.apply_effects(effects)

    def _infer_height_from_epoch(self, session: PeerSession, epoch: int) -> None:
        """Infer from a message's epoch that its sender has finalised the last block of the previous epoch."""
        begins_above = self._node.epochs.last_height(epoch - 1) if epoch else None
        if begins_above is not None and begins_above > session.final_height:
            session.final_height = begins_above
            self._host.is_dirty = True

    # --- how far the others are -----------------------------------------------------------------------------------

    @property
    def own_height(self) -> int:
        return self._node.final_height

    def credible_height(self) -> int:
        return credible_height(self._node.validators, self._host.nodes, is_relaying=self._host.is_relaying)

    # --- pieces of the chain --------------------------------------------------------------------------------------

    def _serve_chain(self, session: PeerSession, from_height: int, limit: int) -> None:
        """Send the final blocks from a height on, ending with one that has a finalisation."""
        node = self._node
        first = max(1, from_height)
        known = node.epochs.last_height(node.epochs.epoch_after(first - 1) + 1)
        last = node.final_height if known is None else min(known, node.final_height)
        if (restart := node.genesis.restart_above(first - 1)) is not None:
            last = min(last, restart.base_height)  # The asker has the blocks above it in its genesis.
        limit = min(limit, MAX_SYNC_BLOCKS)
        if not self._host.allow_request(session, limit):
            return
        blocks: list[bytes] = []
        proved, certificate, size_bytes = 0, b"", 0
        for height in range(first, last + 1):
            block = read_if_intact(node.archive.final_block, height)
            if block is None or size_bytes + len(block) > PIECE_BYTES or (proved and len(blocks) >= limit):
                break
            blocks.append(block)
            size_bytes += len(block)
            own = node.archive.finalisation(height)
            if own is not None:
                proved, certificate = len(blocks), own
            elif not proved and (closed := node.epoch_closing_proof(height)) is not None:
                blocks.extend(closed[0])
                proved, certificate = len(blocks), closed[1]
            if (
                proved
                and node.retention.keeps_validator_proofs
                and node.epochs.epoch_after(height) > node.epochs.epoch_after(height - 1)
            ):
                break  # With a finalisation of each epoch the other node can record its validator-set proofs, too.
        for count in range(len(blocks), 0, -1) if not proved else ():
            # No block of a whole epoch has a finalisation of its own: only the blocks that closed it prove them.
            height = first + count - 1
            is_boundary = height == node.epochs.last_height(node.epochs.epoch_after(height - 1))
            if is_boundary and (closed := node.retention.epoch_closing_proof(height)) is not None:
                blocks = blocks[:count] + closed[0]
                proved, certificate = len(blocks), closed[1]
                break
        if not proved and restart is not None and first + len(blocks) - 1 == restart.base_height:
            proved = len(blocks)  # The restart names its base, so that needs no certificate.
        if proved:
            self._host.send(session, Chain(tuple(blocks[:proved]), certificate))
        self._host.send(session, self._host.chain_status())

    def _receive_chain(self, session: PeerSession, datas: tuple[bytes, ...], data: bytes) -> None:
        """Handle a piece of the chain. Its last block must be proved final, or be the base of a restart."""
        blocks = [Block.decode(block) for block in datas]
        node, genesis, restart = self._node, self._host.genesis, self._node.pending_restart
        if not data:
            require_linked(blocks)
            if not any(blocks[-1].id == each.blocks[0].header.parent for each in genesis.restarts):
                raise PeerFault("a chain segment has no certificate", code="bad_chain")
            if restart is not None and blocks[-1].height == restart.base_height:
                self._accept_chain_piece(session, blocks, None)
            return
        certificate = Certificate.decode(data)
        sets = StateValidators(node.epochs, node.final_version, node.epochs.epoch_after(node.final_height) + 1)
        is_across_restart = certificate.view // VIEWS_PER_RESTART != node.final_block.header.view // VIEWS_PER_RESTART
        if genesis.restarts and any(genesis.excludes(block.header) for block in blocks):
            raise PeerFault(
                "the peer sent a chain segment that a network restart has abandoned", code="abandoned_block"
            )
        if is_across_restart or certificate.epoch >= len(sets):
            return  # Its validators are not known here: it may be right.
        try:
            check_segment([block.header for block in blocks], certificate, genesis, sets)
            if (parent := node.chain.get(blocks[0].header.parent)) is not None:
                require_child(parent.block.header, blocks[0].header)
        except PeerFault as fault:
            code = "bad_certificate" if fault.code in _SIGNATURE_FAULTS else "bad_chain"
            raise PeerFault("a chain segment is not proved by its certificate", why=fault.what, code=code) from None
        blocks = [block for block in blocks if not is_closing(block.header, genesis)]
        if blocks:
            self._accept_chain_piece(session, blocks, certificate)

    def _accept_chain_piece(self, session: PeerSession, blocks: list[Block], certificate: Certificate | None) -> None:
        newest, now_ms = blocks[-1], self._host.now_ms
        session.final_height = max(session.final_height, newest.height)
        is_long = self._sync.is_long_enough((block, block.encode()) for block in blocks)
        ends_epoch = newest.height == self._node.epochs.last_height(newest.header.epoch)
        if blocks[0].height == self._requested_height:  # A late answer must not start a second series of requests.
            self._sync.on_piece(session.key, newest.id, newest.height, now_ms, is_news=is_long or ends_epoch)
        self._host.apply_effects(self._node.receive_final_blocks(blocks, certificate, session.key, now_ms))

    # --- what to ask for next -------------------------------------------------------------------------------------

    def request_missing_blocks(self) -> None:
        host, node = self._host, self._node
        self._routes.poll()
        if self._block_fetcher:
            for request in self._block_fetcher.due_requests(sorted(host.nodes), host.now_ms):
                host.send(host.nodes[request.peer], WantBlocks(request.items))
        self._sync_due_ms = None
        height, sync = node.chain.highest_final().block.height, self._sync
        ahead = [each for each in host.nodes.values() if each.final_height > height]
        if (not ahead and sync.is_idle) or not self._may_request_above(height):
            return
        ready = {
            each.key: each for each in ahead if each.pacer.ready_ms <= host.now_ms or sync.is_waiting_for(each.key)
        }
        if requested := sync.next_request(ready, height, height, host.now_ms, node.is_executed):
            self._requested_height = requested[1]
            epochs = 1 if self._needs_child(height) else 2  # The validators of no later one may be known.
            self._request_piece(*requested, min(MAX_SYNC_BLOCKS, epochs * node.parameters.epoch_blocks))
        if sync.is_waiting:
            self._sync_due_ms = sync.due_ms
        elif ahead:
            self._sync_due_ms = min((each.pacer.ready_ms for each in ahead if each.key not in ready), default=None)

    def _may_request_above(self, height: int) -> bool:
        """Return whether the piece above this final height fits the window, and could be verified by now."""
        node, restart = self._node, self._node.pending_restart
        if height == node.final_height or self._needs_child(height):
            return True
        if height - node.final_height > _MAX_BACKLOG_BLOCKS or (restart is not None and height >= restart.base_height):
            return False
        epoch_after, epoch = node.epochs.epoch_after, node.epochs.epoch_after(node.final_height)
        return epoch_after(height) == epoch or epoch_after(height + MAX_SYNC_BLOCKS) <= epoch + 1

    def _needs_child(self, height: int) -> bool:
        """Return whether the block of this height may wait for a final child, to compare its result with."""
        return self._node.obstacles.current is not None and height == self._node.final_height + 1

    def _request_piece(self, session: PeerSession, from_height: int, limit: int) -> None:
        session.pacer.charge(limit, self._host.now_ms)
        self._host.send(session, WantChain(from_height, limit))

    def timers_ms(self) -> Iterable[int | None]:
        return self._routes.due_ms, self._block_fetcher.next_due_ms if self._block_fetcher else None, self._sync_due_ms

    def on_connect(self, session: PeerSession) -> None:
        self._routes.on_connect(session)

    def forget_peer(self, key: bytes) -> None:
        self._block_fetcher.on_disconnect(key)
        self._sync.on_disconnect(key)
        self._routes.on_disconnect()

    @property
    def abandoned_fetches(self) -> int:
        return self._block_fetcher.abandoned_fetches

    # --- what the engine wants ------------------------------------------------------------------------------------

    def apply_effect(self, effect: consensus.Effect | Effect) -> None:
        host = self._host
        match effect:
            case consensus.Broadcast(message):
                subject = message.block if isinstance(message, consensus.Proposal) else message
                if isinstance(subject, Block):
                    self._routes.forward_batches(subject)
                host.broadcast(_to_wire_message(message), first=self._routes.first_receiver(subject))
                if self._node.out.is_tracing:
                    self._trace_vote(message)
            case consensus.Send(to, message):
                if to in host.nodes:
                    host.send(host.nodes[to], _to_wire_message(message))
                elif host.is_relaying:
                    host.broadcast(_to_wire_message(message))
                if self._node.out.is_tracing:
                    self._trace_vote(message)
            case consensus.WantBlock(block_id, signers):
                # Far behind, the chain comes in pieces from below; fetching it one by one from above is no help.
                if self.credible_height() - self._node.final_height <= FAR_BEHIND_BLOCKS:
                    self._block_fetcher.add_wanted((block_id,), signers)
            case consensus.WantCertificates(from_view, to_view):
                host.send_all(WantCertificates(from_view, to_view))
            case _:
                raise AssertionError(f"no handler exists for effect {effect!r}")

    def _trace_vote(self, message: consensus.Proposal | Vote | Certificate) -> None:
        """Emit the trace mark of this node's vote. A proposal counts as its proposer's vote."""
        vote = message.vote if isinstance(message, consensus.Proposal) else message
        if isinstance(vote, Vote) and vote.kind is VoteKind.NOTARISE:
            self._host.emit(TraceMark(Stage.VOTED, vote.block, is_block=True))


def _to_wire_message(message: consensus.Proposal | Vote | Certificate) -> Message:
    if isinstance(message, Vote):
        return VoteMessage(message.encode())
    if isinstance(message, Certificate):
        return CertificateMessage(message.encode())
    return ProposalMessage(message.block.encode(), message.vote.encode())
