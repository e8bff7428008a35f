"""Governance proposals, with their changes, votes and time locks."""

from __future__ import annotations

from typing import Annotated, Final

from p2pledger.client.api.preparing.proposals import change_to_table, option_names
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.market.changes import SetVotingRule
from p2pledger.primitives.responses.governance import ProposalLine, Proposals, ProposalStatement, VoterLine
from p2pledger.primitives.schema.schemas import within
from p2pledger.services.web.chain import OperationLine
from p2pledger.services.web.read_context import ReadContext
from p2pledger.services.web.resources import Offset, Resource, read


@dataclass(frozen=True, slots=True)
class ProposalOption:
    """Changes that are enacted together. Each is written as in a proposal file."""

    name: str
    changes: tuple[OperationLine, ...]


@dataclass(frozen=True, slots=True)
class ProposalDetail:
    """A proposal with its options and votes.

    ``options[0]`` is no change. A voter's ``ranking`` lists positions in ``options``, the preferred one first; it is
    empty for an abstention. ``winner`` is 0 unless an option was accepted. ``preferences[a][b]`` is the number of seats
    that prefer option a to option b.
    """

    proposal: ProposalLine
    options: tuple[ProposalOption, ...]
    rules: tuple[SetVotingRule, ...]
    voters: tuple[VoterLine, ...]
    preferences: tuple[tuple[int, ...], ...]
    winner: int


def proposals(context: ReadContext, after: Offset = 0) -> Proposals:
    """Proposals and decrees, the oldest first."""
    found: Proposals = context.view("proposals", after)
    return found


def proposal(context: ReadContext, number: Annotated[int, within(1, 2**32)]) -> ProposalDetail:
    """One proposal or decree, with its changes, voting rules, votes and time lock."""
    found: ProposalStatement = context.view("proposal", number, b"")

    def change(data: bytes) -> OperationLine:
        fields = change_to_table(data, context.names)
        return OperationLine(str(fields.pop("do")), fields)

    changes = [(), *(tuple(map(change, option.changes)) for option in found.options)]
    options = tuple(map(ProposalOption, option_names(found.options), changes, strict=False))
    return ProposalDetail(found.proposal, options, found.rules, found.voters, found.preferences, found.winner)


_TAG: Final = "Governance"
RESOURCES: Final[tuple[Resource, ...]] = (
    read("/proposals", proposals, _TAG),
    read("/proposals/{number}", proposal, _TAG),
)
