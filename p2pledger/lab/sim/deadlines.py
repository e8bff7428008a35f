"""Signs simulated orders again with a deadline, at the moment at which a client submits them.

Most get the deadline of a call or a draft. The others lie so close to either end of their validity that the faults and
the wrong clocks of a run decide whether they execute.
"""

from __future__ import annotations

import random
from collections.abc import Iterable
from dataclasses import replace

from p2pledger.lab.sim.market import Order
from p2pledger.primitives.chain.transactions import SignedTransaction
from p2pledger.primitives.chain.validity import CALL_VALIDITY_S, DRAFT_VALIDITY_S, SHORT_LEAD_MS, deadline_after
from p2pledger.primitives.keys import Keypair


class Deadlines:
    """Gives some orders a deadline, if ``keypairs`` include all their signers."""

    def __init__(self, keypairs: Iterable[Keypair], chance: random.Random) -> None:
        self._keypairs = {each.public_key: each for each in keypairs}
        self._chance = chance
        self._sent: dict[bytes, Order] = {}

    def apply(self, order: Order, now_ms: int, share: float = 0.5) -> Order:
        """Return the order with a deadline in this share of the cases. A repeated order gets the same bytes again."""
        if order.data not in self._sent:
            is_chosen = order.has_end and self._chance.random() < share
            self._sent[order.data] = self._sign(order, self._draw(now_ms)) if is_chosen else order
        return self._sent[order.data]

    def _draw(self, now_ms: int) -> int:
        call, draft = deadline_after(now_ms, CALL_VALIDITY_S), deadline_after(now_ms, DRAFT_VALIDITY_S)
        error_ms = self._chance.choice((-200, 1, 20, 100, 1_000))
        return self._chance.choice((*[call] * 4, draft, draft, now_ms + error_ms, now_ms + SHORT_LEAD_MS + error_ms))

    def _sign(self, order: Order, deadline_ms: int) -> Order:
        signed = SignedTransaction.decode(order.data)
        if not self._keypairs.keys() >= set(signed.signers):
            return order
        body = replace(signed.transaction, valid_until=deadline_ms)
        data = body.sign(self._keypairs[key] for key in signed.signers)
        return replace(order, data=data, id=body.id, valid_until=deadline_ms)
