"""Builds the transaction that reports evidence of double signing. The node that saw the evidence pays the fee."""

from __future__ import annotations

from hashlib import sha256
from typing import Final

from p2pledger.engine.node.mempool import Candidate
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.transactions import Report, Transaction
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.names import account_of_key

_MAX_REMEMBERED_REPORTS: Final = 1_024


class EvidenceReporter:
    """The evidence that one node has reported, so that it reports nothing twice."""

    def __init__(self, genesis: Genesis, keypair: Keypair) -> None:
        self._genesis = genesis
        self._keypair = keypair
        self._reported: set[bytes] = set()

    def build_report(self, first: bytes, second: bytes, height: int, fee: int | None = None) -> Candidate | None:
        """Return the transaction that reports two conflicting signed messages; None if they were already reported.

        It needs no randomness: duplicates from other nodes or after a restart are harmless. ``fee`` overrides the
        genesis fee.
        """
        name = sha256(first + second).digest()
        if name in self._reported or len(self._reported) >= _MAX_REMEMBERED_REPORTS:
            return None
        self._reported.add(name)
        parameters = self._genesis.parameters
        body = Transaction(
            self._genesis.network_id,
            height + max(1, parameters.replay_window // 2),
            name[:16],
            account_of_key(self._keypair.public_key),
            (Report(first, second),),
            max_fee=parameters.least_fee if fee is None else fee,
        )
        return Candidate(body.sign([self._keypair]), body.id, body.valid_until, 1)
