"""Handles history that a node cannot get by ordinary sync: pruned blocks and missing validator-set proofs.

* **Blocks.** A node whose sync is stuck asks its peers for the oldest height that they keep. Those that have pruned the
  next block are not asked for it again. If all have, the node reports it, and stops with ``blocks_pruned``. Unless the
  node is a new observer, it stops only if more than f of the validators are ahead, so one lying peer cannot stop it.
  If some have pruned the block and the others only offer it, the node logs ``block_withheld`` after two minutes. It
  keeps asking, since it cannot distinguish a faulty peer from a slow archive.
* **Validator-set proofs.** A node that has caught up may have passed an epoch without seeing one of its finalisations.
  It asks its peers for that epoch's proof, one after the other, and verifies the answer. Its signers may have
  retired, so it must also agree with the node's own state and blocks.
"""

from __future__ import annotations

from typing import Final

from p2pledger.engine.ledger.finality import ValidatorSetProof, decode_header, is_overwritten_by_restart
from p2pledger.engine.ledger.validator_chain import ValidatorChain
from p2pledger.engine.network.block_exchange import BlockExchange, Host
from p2pledger.engine.network.peer_protocol import PeerProtocol
from p2pledger.engine.network.request_numbers import REQUEST_NUMBERS
from p2pledger.engine.network.session import PeerSession
from p2pledger.engine.network.sync import credible_height
from p2pledger.engine.node.archive import read_if_intact
from p2pledger.engine.node.effects import Halt, Log, Persist
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.messages import Answer, Query
from p2pledger.primitives.chain.records import ValidatorProofRecord
from p2pledger.primitives.chain.validators import Validators
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.responses.storage import StorageAnswer, TurnsAnswer

_POLL_INTERVAL_MS: Final = 1_000
_POLLS_BEFORE_STOP: Final = 8
"""Consecutive checks that must find the next block pruned everywhere. An archive has that long to connect."""
_POLLS_BETWEEN_WARNINGS: Final = 60
"""The checks after which a node that keeps running repeats the warning."""
_POLLS_BEFORE_WITHHELD: Final = 120
"""Consecutive checks without a new block, after which the peers that offer it are reported."""
_STORAGE_REQUEST_ID: Final = REQUEST_NUMBERS["storage"].start


class HistoryGaps(PeerProtocol):
    """Looks for missing blocks and proofs once a second while any are missing, and is idle otherwise."""

    due_ms: int | None = None

    def __init__(self, host: Host, talk: BlockExchange) -> None:
        self._host, self._node, self._block_exchange = host, host.node, talk
        self._height = 0
        self._stalled_polls = 0
        self._failed_polls = 0
        self._claimed_heights: dict[int, int] = {}
        """The peers' final heights while this node is behind, by session number."""
        self._proof_requests: set[tuple[int, int]] = set()
        """The requests already sent for the missing validator-set proof, as (session number, epoch)."""

    def poll(self) -> None:
        host = self._host
        if not self._node.retention.keeps_validator_proofs or (self.due_ms is not None and host.now_ms < self.due_ms):
            return
        height = self._block_exchange.own_height
        ahead = [session for session in host.nodes.values() if session.final_height > height]
        if ahead:
            ahead += self._track_silent_peers(height)
        if ahead and self.due_ms is not None and height == self._height:
            self._check_block_availability(ahead, height + 1)
        else:
            self._stalled_polls = self._failed_polls = 0
        is_asking = self._request_validator_proofs()
        self.due_ms = host.now_ms + _POLL_INTERVAL_MS if ahead or is_asking or height != self._height else None
        self._height = height

    def on_answer(self, session: PeerSession, answer: Answer) -> None:
        """Handle a peer's answer. Raises PeerFault if it was not requested, or has an invalid validator-set proof."""
        if answer.request not in session.questions:
            raise PeerFault("the peer sent an unrequested answer", code="wrong_role")
        session.questions.remove(answer.request)
        if answer.code:
            return
        if answer.request == _STORAGE_REQUEST_ID:
            session.first_height = StorageAnswer.read(Fields(answer.result, what="storage", count=3)).first_height
            return
        turns = TurnsAnswer.read(Fields(answer.result, what="turns", count=1)).turns
        node, known = self._node, answer.request - 1
        chain = ValidatorChain(node.genesis, [node.epochs.validators(node.final_version, known)], known)
        for data in turns:
            chain.add_proof(proof := ValidatorSetProof.decode(data))
            if not self._is_confirmed(proof, chain[chain.epoch]):
                return
            self._host.emit(Persist((ValidatorProofRecord(chain.epoch, data),)))

    def _is_confirmed(self, proof: ValidatorSetProof, proved: Validators) -> bool:
        """Return whether the node's blocks or state confirm a proof. Raises PeerFault if they contradict it."""
        if not proof.headers:
            return True  # A restart in the genesis names these validators.
        node, header = self._node, decode_header(proof.headers[0])
        if header.height > node.final_height:
            return False
        if (block := read_if_intact(node.archive.final_block, header.height)) is not None:
            if Block.decode(block).id != header.id:
                raise PeerFault(f"a validator-set proof has a rival of block {header.height}", code="untrusted_chain")
            return True
        if is_overwritten_by_restart(proved.epoch, node.genesis):
            return False
        if node.epochs.validators(node.final_version, proved.epoch).members != proved.members:
            what = f"the validator-set proof for epoch {proved.epoch} contradicts this node's state"
            raise PeerFault(what, code="untrusted_chain")
        return True

    def _send_query(self, session: PeerSession, query: Query) -> None:
        if query.request not in session.questions:
            session.questions.add(query.request)
            self._host.send(session, query)

    def _request_validator_proofs(self) -> bool:
        """Request the next missing validator-set proof from a peer that was not asked yet.

        Return whether one was asked.
        """
        epoch = self._node.retention.proved_epoch + 1
        if epoch > self._node.final_block.header.epoch:
            return False
        questions = {(session.number, epoch): session for session in self._host.nodes.values()}
        self._proof_requests.intersection_update(questions)
        for query, session in questions.items():
            if query not in self._proof_requests:
                self._proof_requests.add(query)
                self._send_query(session, Query(epoch, "turns", (epoch, 0)))
                return True
        return False

    def _track_silent_peers(self, height: int) -> list[PeerSession]:
        """Record the peers' heights, and return the peers that were ahead until the sync reset their heights to 0.

        In the chain family, it does so for half a minute after one late answer. Such a peer may still have the block.
        """
        sessions, earlier = self._host.nodes.values(), self._claimed_heights
        self._claimed_heights = {each.number: each.final_height or earlier.get(each.number, 0) for each in sessions}
        return [each for each in sessions if each.final_height <= height < self._claimed_heights[each.number]]

    def _check_block_availability(self, ahead: list[PeerSession], wanted: int) -> None:
        host, node = self._host, self._node
        hopeful = [session for session in ahead if session.first_height <= wanted]
        for session in hopeful:
            self._send_query(session, Query(_STORAGE_REQUEST_ID, "storage", ()))
        self._failed_polls = 0 if hopeful else self._failed_polls + 1
        if hopeful:
            if len(hopeful) < len(ahead):
                self._report_withheld(hopeful, wanted)
            return
        kept = ", ".join(f"{each.identity.name} from height {each.first_height}" for each in ahead[:8])
        sentence = f"this node needs block {wanted}, and its peers keep only later ones: {kept}. {self._remedy()}"
        if self._failed_polls % _POLLS_BETWEEN_WARNINGS == 1:
            host.emit(Log("error", "blocks_pruned", (("height", wanted), ("sentence", sentence))))
        is_new = wanted == 1 and len(ahead) == len(host.nodes) and not node.is_validator(node.keypair.public_key)
        is_credible = credible_height(node.validators, host.nodes, is_relaying=False) >= wanted
        if self._failed_polls >= _POLLS_BEFORE_STOP and (is_new or is_credible):
            host.emit(Halt("blocks_pruned", sentence))

    def _report_withheld(self, offering: list[PeerSession], wanted: int) -> None:
        self._stalled_polls += 1
        overdue_polls = self._stalled_polls - _POLLS_BEFORE_WITHHELD
        if overdue_polls >= 0 and overdue_polls % _POLLS_BETWEEN_WARNINGS == 0:
            names = ", ".join(each.identity.name for each in offering[:8])
            sentence = f"block {wanted} has not arrived from {names}, and the other peers have pruned it. "
            fields = ("height", wanted), ("sentence", sentence + self._remedy())
            self._host.emit(Log("error", "block_withheld", fields))

    def _remedy(self) -> str:
        advice = "Add an archive as a peer"
        if self._node.genesis.engine == "simplex":
            advice += ", or move chain.db* away (never votes.db) and set from_snapshot in config.json"
        return advice
