"""The library's client and ledger, adapted to a process that acts for others and holds none of their keys."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

import trio

from p2pledger.client.api.client import Client
from p2pledger.client.api.drafting.draft_stamps import are_calls_of_one, with_stamp
from p2pledger.client.api.ledger import Ledger
from p2pledger.client.api.outcomes import Outcome
from p2pledger.client.api.sending.outbox import OutboxEntry
from p2pledger.primitives.chain.transactions import Transaction
from p2pledger.primitives.notation.values import Names
from p2pledger.services.web.read_context import ANSWER_S


class Relay(Client):
    """Submits for others. It keeps no transaction after the wait: a sender who got no outcome submits it again."""

    @property
    def is_connected(self) -> bool:
        return self._session.close_reason is None

    def _end_session(self) -> None:
        """Forget the session's outcomes, since the node may restart from a snapshot that lacks them.

        The node reports a repeated transaction itself.
        """
        super()._end_session()
        self._collect_outcomes(set(), {})
        self._outcomes.clear()

    async def relay(self, transactions: Sequence[OutboxEntry], timeout_s: float) -> dict[bytes, Outcome]:
        """Like ``submit_and_wait``, but return the outcomes that are known by then, by identifier."""
        found: dict[bytes, Outcome] = {}
        with trio.move_on_after(timeout_s):
            await self._deliver(transactions, found)
            return found
        pushed: dict[bytes, Outcome] = {}  # Some may have settled while the node was too busy for the others.
        self._collect_outcomes({each.id for each in transactions}, pushed)
        return found | {identifier: outcome for identifier, outcome in pushed.items() if outcome.ok}


class Drafter(Ledger):
    async def transaction_of(self, operations: Sequence[tuple[str, Mapping[str, Any]]]) -> Transaction:
        """Build an unsigned transaction from operations given by names, with a zero placeholder as its fee payer.

        Unlike ``draft_of``, it looks up neither the signers nor the directory of all parties.
        """
        plain, window = self._normalise_operations(operations), self.client.genesis.parameters.replay_window

        async def make(names: Names) -> Transaction:
            made = await self._build_in_order(plain, names)
            # Every call over HTTP is a draft. A stamp would double its fee, and keep a row for weeks.
            stamped = made if are_calls_of_one(made) else await with_stamp(self.client, made)
            return await self.client.draft(stamped, bytes(32), valid_heights=window)

        return await self._read_with_retry(lambda: self._resolver.run(make, to_sign=True), ANSWER_S)
