"""The views of posted drafts and key recovery."""

from __future__ import annotations

from p2pledger.client.api.views.base import Viewed, Views
from p2pledger.engine.rpc.arguments import checks_arguments
from p2pledger.primitives.responses.keys import DraftLine, DraftList, Recovery
from p2pledger.primitives.schema.field_types import Account, Digest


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
    async def recovery(self, account: Account) -> Viewed[Recovery]:
        """Return the keys of an account, its guardians, and its latest recovery."""
        return await self.view(Recovery, "recovery", account)
