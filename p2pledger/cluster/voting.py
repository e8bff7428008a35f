"""Proposes a change to a cluster's network, and votes for it with the keys that the cluster holds."""

from __future__ import annotations

import os
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from typing import Final

import trio

from p2pledger.client.access.directory import describe_node_faults
from p2pledger.client.access.key_folders import load_keys
from p2pledger.client.api.client import Client
from p2pledger.client.api.ledger import Ledger
from p2pledger.client.api.sending.deliveries import TransactionIntent
from p2pledger.cluster.nodes import Nodes
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError
from p2pledger.primitives.key_rings import join_keypairs
from p2pledger.primitives.market.changes import Change
from p2pledger.primitives.market.governance import CastVote, Option, Propose, WithdrawProposal
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.governance import ProposalLine, ProposalStatus
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.dates import time_text

_POLL_S: Final = 0.05
_MAX_TIME_LOCK_MS: Final = 60_000
"""The longest time lock for which ``enact`` waits."""
_NO_LIMIT_S: Final = float("inf")
_HARMLESS_REASONS: Final = (Reason.OK, Reason.PROPOSAL_CLOSED, Reason.VOTED_TWICE)
"""A vote has counted, or was not needed."""


class Voters:
    """Makes governance proposals and votes on them with local keys.

    ``ledger`` has the voters' keys. The member ``proposer`` proposes, and pays all fees. The methods have no time
    limit, so the caller must set one.
    """

    def __init__(self, ledger: Ledger, proposer: str) -> None:
        self._ledger, self._client = ledger, ledger.client
        self.proposer = proposer

    async def pending(self, change: Change) -> bytes:
        """Return the identifier of a pending proposal whose only option has this change; empty if there is none."""
        return await self._first_pending(lambda line, option: change.encode() in option.changes)

    async def _first_pending(self, is_wanted: Callable[[ProposalLine, Option], bool]) -> bytes:
        after = 0
        while True:
            page = (await self._client.proposals(after=after)).statement
            for line in page.lines:
                if line.status.is_pending:
                    options = (await self._client.proposal(line.number)).statement.options
                    if len(options) == 1 and is_wanted(line, options[0]):
                        return line.id
            if not (after := page.next):
                return b""

    async def proposal(self, title: str, changes: Sequence[Change]) -> Propose:
        """Return the operation that proposes these changes."""
        proposer, _ = await self._ledger.signing([], payer=self.proposer)
        return Propose(proposer, os.urandom(16), title, (Option("yes", tuple(change.encode() for change in changes)),))

    async def propose(self, title: str, changes: Sequence[Change]) -> bytes:
        """Submit a proposal with these changes, and return its identifier. Raises ``Refused`` on a refusal."""
        await self._transact(proposal := await self.proposal(title, changes))
        return proposal.id

    async def join_proposal(self, title: str, changes: Sequence[Change]) -> bytes:
        """Return the first pending proposal with exactly these changes and no delay. Make one if there is none.

        Of two members that propose at once, the later one withdraws, so that the votes are not split.
        """
        proposal = await self.proposal(title, changes)

        def is_same(line: ProposalLine, option: Option) -> bool:
            return option.changes == proposal.options[0].changes and not line.earliest_height

        if first := await self._first_pending(is_same):
            return first
        await self._transact(proposal)
        if (first := await self._first_pending(is_same) or proposal.id) != proposal.id:
            await self._transact(WithdrawProposal(proposal.by, proposal.id))
        return first

    async def _transact(self, operation: Operation) -> None:
        payer, keypairs = await self._ledger.signing([operation])
        (await self._client.transact([operation], payer, keypairs, timeout_s=_NO_LIMIT_S)).check()

    async def cast_votes(self, identifier: bytes) -> None:
        """Vote yes for each voter of an open proposal that has not voted, and whose key is here.

        Raises ``Refused`` if all these votes fail, such as for their fees.
        """
        response = (await self._client.proposal(identifier=identifier)).statement
        votes: list[TransactionIntent] = []
        for voter in response.voters if response.proposal.status is ProposalStatus.OPEN else ():
            if voter.ranking is None:
                vote = CastVote(voter.account, identifier, (1,))
                with suppress(InvalidInput):  # Its key is not here.
                    votes.append(TransactionIntent([vote], *await self._ledger.signing([vote], payer=self.proposer)))
        if votes:
            await self._client.execute_intents(votes, _NO_LIMIT_S)
        outcomes = [vote.outcome for vote in votes if vote.outcome]
        if outcomes and not any(each.code in _HARMLESS_REASONS for each in outcomes):
            outcomes[0].check()

    async def enact(self, identifier: bytes) -> ProposalLine:
        """Cast the missing votes, and wait until the proposal is enacted.

        Raises P2PLedgerError ``proposal_pending`` if it waits for other voters or a long time lock, and
        ``proposal_failed`` if it has ended otherwise.
        """
        await self.cast_votes(identifier)
        while True:
            response = (await self._client.proposal(identifier=identifier)).statement
            line = response.proposal
            if line.status is ProposalStatus.ENACTED:
                return line
            what = f"proposal {line.number} ({line.title})"
            if line.status is ProposalStatus.OPEN:
                missing = ", ".join(voter.name for voter in response.voters if voter.ranking is None)
                hint = f"Repeat this after their votes: p2pledger network proposal vote {line.number} yes --by NAME"
                why = f"the cluster cannot vote on behalf of {missing}"
                raise P2PLedgerError(f"{what} needs more votes", why=why, hint=hint, code="proposal_pending")
            if line.status is not ProposalStatus.ACCEPTED:
                raise P2PLedgerError(f"{what} is {line.status}", why=line.why, code="proposal_failed")
            if line.unlocked_ms > await self._ledger.clock_ms() + _MAX_TIME_LOCK_MS:
                hint = f"Repeat this after: p2pledger cluster advance {time_text(line.unlocked_ms)}"
                raise P2PLedgerError(
                    f"{what} is waiting for its time lock to expire", hint=hint, code="proposal_pending"
                )
            await trio.sleep(_POLL_S)


@asynccontextmanager
async def open_voters(
    nodes: Nodes, connect: Callable[[str], AbstractAsyncContextManager[Client]]
) -> AsyncIterator[tuple[Ledger, Voters]]:
    """Connect to a validator with all keys of a cluster. Raises InvalidInput ``no_quorum``."""
    seats = nodes.validators()
    able = [node.name for node in nodes.in_quorum() if seats.signer_index(node.key) is not None]
    if not able:
        why, hint = describe_node_faults(nodes.states()), "Restart nodes or heal the network first"
        raise InvalidInput("no vote can be held without a quorum", why=why, hint=hint, code="no_quorum")
    async with connect(able[0]) as client:
        keypairs = join_keypairs(load_keys(nodes.directory), nodes.consortium.node_keys.values())
        ledger = Ledger(client, keypairs, lambda: nodes.ahead_ms)
        yield ledger, Voters(ledger, able[0])
