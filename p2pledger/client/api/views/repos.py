"""The views of repos and pledges."""

from __future__ import annotations

from p2pledger.client.api.views.base import Viewed, Views
from p2pledger.engine.rpc.arguments import checks_arguments
from p2pledger.primitives.schema.field_types import Account, Reference
lazy from p2pledger.primitives.responses.repos import Repos


class RepoViews(Views):
    @checks_arguments
    async def repos(self, party: Account, *, after: bytes = b"") -> Viewed[Repos]:
        """Return a page of a party's master agreements with their open repos.

        To continue, pass the previous page's ``more`` as ``after``.
        """
        return await self.view(Repos, "repos", party, after)

    @checks_arguments
    async def repo(self, repo: Reference) -> Viewed[Repos]:
        """Return one repo or pledge, ended or not, with its master agreement."""
        return await self.view(Repos, "repo", repo)
