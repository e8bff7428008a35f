"""The library's client and ledger, adapted to a process that acts for others and holds none of their keys."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any, cast

import trio

from p2pledger.client.api.client import Client
from p2pledger.client.api.drafting.draft_stamps import are_calls_of_one, with_stamp
from p2pledger.client.api.ledger import Ledger
from p2pledger.client.api.outcomes import Outcome
from p2pledger.client.api.preparing.mentions import PlainCall
from p2pledger.client.api.preparing.own_sides import has_entries
from p2pledger.client.api.preparing.private_salts import with_private_salts
from p2pledger.client.api.sending.outbox import OutboxEntry
from p2pledger.primitives.chain.transactions import Transaction
from p2pledger.primitives.chain.validity import DRAFT_VALIDITY_S, is_deadline
from p2pledger.primitives.market.applications import CallApplication
from p2pledger.primitives.market.instructions import Instruct
from p2pledger.primitives.market.repeats import with_derived_salt
from p2pledger.primitives.notation.values import Names, operation_kind
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.services.web.read_context import ANSWER_S

type MayRead = Callable[[bytes], Awaitable[bool]]
"""Returns whether the reader for whom the node acts may read an account."""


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
    async def transaction_of(
        self,
        operations: Sequence[tuple[str, Mapping[str, Any]]],
        may_read: MayRead | None = None,
        *,
        is_call: bool = False,
    ) -> Transaction:
        """Build an unsigned transaction from operations given by names, with a zero placeholder as its fee payer.

        Unlike ``draft_of``, it looks up neither the signers nor the directory of all parties. ``may_read`` limits
        the accounts whose earlier instructions are looked up. With ``is_call``, calls of the application that one key
        can sign get the library's deadline, and no stamp: it would double the fee, and keep a row for weeks.
        """
        plain = self._normalise_operations(operations)

        async def make(names: Names) -> Transaction:
            made = await self._build_for_reader(plain, names, may_read)
            if is_call and await self._needs_one_key(made):
                if is_deadline((call := await self.client.draft(made, bytes(32))).valid_until):
                    return call
            return await self.client.draft(await with_stamp(self.client, made), bytes(32), valid_for_s=DRAFT_VALIDITY_S)

        return await self._read_with_retry(lambda: self._resolver.run(make, to_sign=True), ANSWER_S)

    async def _needs_one_key(self, calls: Sequence[Operation]) -> bool:
        if not are_calls_of_one(calls):
            return False
        policy = Policy.decode((await self.client.party(cast("CallApplication", calls[0]).by)).policy)
        return all(policy.satisfied_by([key]) for key, _ in policy.keys)

    async def _build_for_reader(self, plain: PlainCall, names: Names, may_read: MayRead | None) -> list[Operation]:
        """Make each instruction of an unreadable account its first entry, as the reader's own client would.

        The lookup has the operator's rights, so its refusal or its number would confirm a guess of the terms.
        """
        calls, hidden = list(plain), set[int]()
        for at, (name, fields) in enumerate(plain):
            if may_read and operation_kind(name) is Instruct and has_entries(fields):
                salted = {**fields, "salt": "00" * 16}  # With a salt, nothing is looked up.
                if not await may_read(cast("Instruct", await self._preparer.build_operation(name, salted, names)).by):
                    calls[at] = name, salted
                    hidden.add(at)
        made = await self._preparer.build(calls, names)
        derived = [with_derived_salt(each) if at in hidden else each for at, each in enumerate(made)]
        return await with_private_salts(self.client, derived)
