"""The views of posted drafts and key recovery."""

from __future__ import annotations

from collections.abc import Sequence

from p2pledger.client.api.views.base import Viewed, Views
from p2pledger.engine.rpc.arguments import checks_arguments
from p2pledger.primitives.schema.field_types import Account, Digest
lazy from p2pledger.primitives.responses.keys import AccountKeys, DraftLine, DraftList, Recovery


class KeyViews(Views):
    @checks_arguments
    async def posted_draft(self, draft: Digest) -> Viewed[DraftLine]:
        """Return a posted draft, with its present and missing signatures."""
        return await self.view(DraftLine, "posted_draft", draft)

    @checks_arguments
    async def posted_drafts(self, party: Account, *, after: bytes = b"") -> Viewed[DraftList]:
        """Return a page of the drafts that a party has posted or is asked to sign."""
        return await self.view(DraftList, "posted_drafts", party, after)

    @checks_arguments
    async def account_keys(
        self, party: Account, keys: Sequence[bytes] = (), signatures: Sequence[bytes] = (), *, after: bytes = b""
    ) -> Viewed[AccountKeys]:
        """Return a page of the policies of a party's accounts, and of the other accounts that have one of ``keys``.

        A closed network lists a stranger's account only for the first two keys, and only with their ``signatures`` of
        ``p2pl.kc1`` and the party's account.
        """
        return await self.view(AccountKeys, "account_keys", party, tuple(keys), tuple(signatures), after)

    @checks_arguments
    async def recovery(self, account: Account) -> Viewed[Recovery]:
        """Return the keys of an account, its guardians, and its latest recovery."""
        return await self.view(Recovery, "recovery", account)
