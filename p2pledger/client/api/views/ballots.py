"""The views of holders' votes."""

from __future__ import annotations

from p2pledger.client.api.views.base import Viewed, Views
from p2pledger.engine.rpc.arguments import checks_arguments
from p2pledger.primitives.schema.field_types import Account, AssetName, Reference
lazy from p2pledger.primitives.responses.ballots import Ballots, HoldersVote, Votes


class BallotViews(Views):
    @checks_arguments
    async def vote(self, vote: Reference) -> Viewed[HoldersVote]:
        """Return a holders' vote with its terms, its count and its result."""
        return await self.view(HoldersVote, "vote", vote)

    @checks_arguments
    async def votes(self, asset: AssetName, *, after: bytes = b"") -> Viewed[Votes]:
        """Return the holders' votes in which an asset is a class, in pages of up to 20."""
        return await self.view(Votes, "votes", asset, after)

    @checks_arguments
    async def ballots(self, vote: Reference, *, after: bytes = b"") -> Viewed[Ballots]:
        """Return the ballots cast in a vote, in pages of about 200."""
        return await self.view(Ballots, "ballots", vote, after)

    @checks_arguments
    async def voting_rights(self, vote: Reference, party: Account, *, after: bytes = b"") -> Viewed[Ballots]:
        """Return a party's voting rights as holder, customer or proxy, with their ballots. A page has about 200."""
        return await self.view(Ballots, "voting_rights", vote, party, after)
