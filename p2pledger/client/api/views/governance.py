"""The views of proposals, the rulebook, capacity and evidence."""

from __future__ import annotations

from p2pledger.client.api.views.base import Viewed, Views
from p2pledger.engine.rpc.arguments import checks_arguments
from p2pledger.primitives.chain.capacity import Capacity
lazy from p2pledger.primitives.responses.evidence import EvidenceList
lazy from p2pledger.primitives.responses.governance import Proposals, ProposalStatement, Rulebook


class GovernanceViews(Views):
    async def capacity(self) -> Viewed[Capacity]:
        """Return the block limits, the parameters that a vote may change, and the state of elastic capacity."""
        return await self.view(Capacity, "capacity")

    @checks_arguments
    async def proposals(self, *, after: int = 0) -> Viewed[Proposals]:
        """Return a page of up to 1,000 proposals and decrees whose numbers are above ``after``."""
        return await self.view(Proposals, "proposals", after)

    @checks_arguments
    async def proposal(self, number: int = 0, *, identifier: bytes = b"") -> Viewed[ProposalStatement]:
        """Return one proposal with its options and votes, by its number or by its identifier."""
        return await self.view(ProposalStatement, "proposal", number, identifier)

    async def rulebook(self) -> Viewed[Rulebook]:
        """Return all rules in force."""
        return await self.view(Rulebook, "rulebook")

    @checks_arguments
    async def evidence(self, *, after: bytes = b"") -> Viewed[EvidenceList]:
        """Return the validators that were reported for signing twice: a page of up to 1,000."""
        return await self.view(EvidenceList, "evidence", after)
