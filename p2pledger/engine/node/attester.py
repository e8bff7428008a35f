"""A validator measures how long blocks take, and attests it to the ledger (``features/validators/elastic.py``).

A block's latency runs on this node's own clock, from when it first saw the block until it has executed it, and under
simplex until it is final, too. The time that transactions wait for a block is left out: it grows when capacity is too
small, and a higher latency would lower the capacity further. The node attests the median, so a minority of slow leaders
cannot raise the figure.

Only a block with transactions other than attestations is measured, or triggers an attestation. So attestations never
keep an idle network producing blocks.
"""

from __future__ import annotations

from collections import deque
from statistics import median_high
from typing import Final

from p2pledger.engine.ledger.attestations import PERIOD_MS, Attested, current_period
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.outcome import Outcome
from p2pledger.engine.node.chain import Entry
from p2pledger.engine.node.mempool import Candidate
from p2pledger.primitives.chain.capacity import MAX_LATENCY_MS, AttestLatency
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.transactions import Transaction
from p2pledger.primitives.errors import SignerFailed
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.names import account_of_key

_ATTEST_INTERVAL_MS: Final = 60_000
_RENEWAL_GROWTH_FACTOR: Final = 8
"""An attestation is renewed early when the number of measured blocks has grown by this factor, to catch bursts."""
_MAX_SAMPLES: Final = 32_768


class Attester:
    """The measurements of one validator in the present period."""

    def __init__(self, genesis: Genesis, keypair: Keypair) -> None:
        self._genesis = genesis
        self._keypair = keypair
        self._period = 0
        self._samples_ms: deque[int] = deque(maxlen=_MAX_SAMPLES)
        self._attested_count = self._attested_ms = 0

    def on_finalised(self, entry: Entry, now_ms: int, offset_ms: int = 0) -> Candidate | None:
        """Measure the latency of a final, executed block. Return an attestation transaction if one is due.

        ``offset_ms`` is Unix time minus ``now_ms``.
        """
        assert entry.outcome is not None
        period, height = current_period(Books(entry.outcome.version)), entry.block.height
        if period.height != self._period:
            self._period, self._attested_count = period.height, 0
            self._samples_ms.clear()
        is_over = now_ms + offset_ms >= period.time_ms + PERIOD_MS  # as most are while a node catches up
        if is_over or height == period.height or not _has_other_transactions(entry.outcome):
            return None
        done_ms = now_ms if self._genesis.engine == "simplex" else entry.executed_ms
        self._samples_ms.append(min(max(1, done_ms - entry.seen_ms), MAX_LATENCY_MS))
        if (
            len(self._samples_ms) < _RENEWAL_GROWTH_FACTOR * self._attested_count
            and now_ms < self._attested_ms + _ATTEST_INTERVAL_MS
        ):
            return None
        self._attested_count, self._attested_ms = len(self._samples_ms), now_ms
        key = self._keypair.public_key
        body = Transaction(
            self._genesis.network_id,
            height + self._genesis.parameters.replay_window,
            bytes(16),
            account_of_key(key),
            (AttestLatency(key, period.height, median_high(self._samples_ms)),),
        )
        try:
            return Candidate(body.sign([self._keypair]), body.id, body.valid_until, 1)
        except SignerFailed:
            return None


def _has_other_transactions(outcome: Outcome) -> bool:
    """Return whether a block has any transaction other than accepted attestations."""
    if len(outcome) > len(outcome.told):
        return True
    return not all(reported and isinstance(reported[0], Attested) for reported in outcome.told.values())
