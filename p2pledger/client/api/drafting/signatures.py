"""The methods of ``Ledger`` for key recovery, and for drafts that collect signatures outside the ledger."""

from __future__ import annotations

import logging
from collections.abc import Mapping, Sequence

import trio

from p2pledger.client.api.checks.booking_warnings import report_bookings, require_new_in_file
from p2pledger.client.api.checks.confirmed_terms import confirm_drafted
from p2pledger.client.api.checks.hash_locks import confirm_claims
from p2pledger.client.api.checks.upgrade_risks import confirm_upgrades
from p2pledger.client.api.drafting.draft_stamps import require_single_route, require_usable
from p2pledger.client.api.drafting.drafts import Draft
from p2pledger.client.api.ledger_base import FieldInput, LedgerBase, build_ledger_draft
from p2pledger.client.api.outcomes import Outcome
from p2pledger.client.api.sending.clocks import read_node_clock
from p2pledger.engine.rpc.arguments import checks_arguments
from p2pledger.primitives.chain.idempotency import NO_KEY
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.responses.keys import Recovery


class SignatureCalls(LedgerBase):
    @checks_arguments
    async def draft(self, operation: str, /, *, once: str = NO_KEY, **fields: FieldInput) -> Draft:
        """Like ``do``, but return an unsigned draft with the longest validity that the network allows."""
        return await self.draft_of([(operation, fields)], once=once)

    @checks_arguments
    async def draft_of(
        self, operations: Sequence[tuple[str, Mapping[str, FieldInput]]], *, once: str = NO_KEY
    ) -> Draft:
        """Like ``all_of``, but return an unsigned draft.

        Of all drafts, approval requests and direct calls with one ``once``, only one settles. A draft's key needs rules
        version 10.
        """

        async def prepare_draft() -> Draft:
            made = await self._build_operations(self._normalise_operations(operations))
            return await build_ledger_draft(self, made, once)

        return await self._read_with_retry(prepare_draft)

    @checks_arguments
    async def sign(self, draft: Draft) -> Draft:
        """Sign a draft with the local keys that it requires. Read its text first.

        Raises InvalidInput ``wrong_network``, ``expired``, ``unstamped_draft``, or ``no_key`` if it requires none of
        them.
        """
        clock = await self._read_with_retry(lambda: read_node_clock(self.client))
        draft.check(self.client.genesis.network_id, clock.height, clock.time_ms)
        await self._read_with_retry(lambda: require_usable(self.client, draft, "file"))
        self._resolver.read_key_files()
        local, wanted = self._resolver.keypairs, {key for policy in draft.asked.values() for key, _ in policy.keys}
        signing = [local[key] for key in sorted(wanted) if key in local]
        if not signing:
            raise InvalidInput("the draft needs none of the local keys", code="no_key")
        if any(keypair.is_external for keypair in signing):
            return await trio.to_thread.run_sync(draft.sign, *signing)
        return draft.sign(*signing)

    @checks_arguments
    async def submit(self, draft: Draft, *, timeout_s: float = 60.0, separate: bool = False) -> Outcome:
        """Submit a fully signed draft, and return its outcome. Submitting any copy again returns the same outcome.

        Raises InvalidInput ``unsigned``, naming the missing signers, or the errors of ``Client.submit_and_wait``.
        It raises ``already_booked`` if a signer has booked an equal or similar deal,
        unless ``separate`` declares a further one.
        """
        draft.check(self.client.genesis.network_id)
        signed = draft.signed
        await self._read_with_retry(lambda: require_single_route(self.client, draft, "file"), timeout_s)
        await self._read_with_retry(lambda: confirm_upgrades(self.client, draft.transaction.operations), timeout_s)
        await self._read_with_retry(lambda: confirm_claims(self.client, draft.transaction.operations), timeout_s)
        await self._read_with_retry(lambda: confirm_drafted(self.client, draft.transaction.operations), timeout_s)
        if not separate:
            operations, warn = draft.transaction.operations, logging.getLogger("p2pledger").warning
            found = await self._read_with_retry(
                lambda: report_bookings(self.client, operations, draft.asked, warn), timeout_s
            )
            require_new_in_file(operations, found)
        [outcome] = await self.client.submit_and_wait([signed], timeout_s=timeout_s)
        return outcome

    @checks_arguments
    async def recovery(self, who: str) -> Recovery:
        """Return an account's keys, guardians and latest recovery."""
        account = await self._resolve_party(who)
        return (await self._read_with_retry(lambda: self.client.recovery(account))).statement
