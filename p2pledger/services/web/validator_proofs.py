"""Supplies the validator-set proofs that every finality proof from epoch 2 on includes (``ledger/finality.py``).

Nodes record these proofs. If some are missing, as in a store of an older release, the chain is executed again here: on
demand, a part for each request, and each block only once.
"""

from __future__ import annotations

import threading

from p2pledger import core
from p2pledger.engine.ledger.finality import ValidatorSetProof, build_validator_proof
from p2pledger.engine.server.state_store import StateStore
from p2pledger.market.execution.genesis_state import genesis_state
from p2pledger.market.execution.transition import execute_block
from p2pledger.oversight.reports.blocks import block_at
from p2pledger.primitives.chain.votes import Certificate, VoteKind
from p2pledger.services.web.problems import Problematic
from p2pledger.services.web.read_context import ReadContext


class ValidatorSetProofs:
    """A thread-safe cache of validator-set proofs."""

    def __init__(self) -> None:
        self._working = threading.Lock()
        self._turns: list[ValidatorSetProof] = []
        self._state: core.Version | None = None
        self._height, self._block = 0, b""

    def up_to(self, context: ReadContext, epoch: int) -> tuple[ValidatorSetProof, ...]:
        """Return the validator-set proofs up to an epoch. Problematic ``busy`` if they take several requests."""
        if epoch < 2:
            return ()
        if len(recorded := context.past.turns()) >= epoch - 1:
            return tuple(recorded[: epoch - 1])
        if not self._working.acquire(blocking=False):
            raise self._busy()
        try:
            self._execute(context, epoch - 1)
            return tuple(self._turns[: epoch - 1])
        finally:
            self._working.release()

    def _execute(self, context: ReadContext, count: int) -> None:
        past = context.past
        if self._state is None or past.finals.block_id(self._height) != self._block:
            self._state = StateStore.temporary(past.directory).adopt(genesis_state(past.genesis))
            self._height, self._turns = 0, []
        while len(self._turns) < count:
            if context.is_late or self._height >= past.finals.newest_height():
                raise self._busy()
            block, batches = block_at(past, self._height + 1)
            header, wanted = block.header, len(self._turns) + 1
            if header.epoch > wanted:
                what = f"no finality certificate of epoch {wanted} is stored here"
                raise Problematic(what, hint="Ask another node", code="no_certificate")
            if header.epoch == wanted and (signed := past.finals.certificate(VoteKind.FINALISE, block.id)):
                self._turns.append(build_validator_proof(self._state, [header], Certificate.decode(signed)))
            self._state = execute_block(self._state, batches, header=header, spec=context.read.block.spec).version
            self._height, self._block = block.height, block.id

    def _busy(self) -> Problematic:
        what = f"the proofs of past validator sets are still being built, and have reached height {self._height:,}"
        return Problematic(what, hint="Ask again: the work resumes from there", code="busy")
