"""Reads holders' votes and ballots from a node, and returns them with party names and decimal amounts."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import replace
from decimal import Decimal
from functools import partial

from p2pledger.client.api.ledger_base import LedgerBase
from p2pledger.client.api.preparing.references import resolve_identifier
from p2pledger.client.api.reading.paging import fetch_all_pages
from p2pledger.client.api.reading.queries import Queries
from p2pledger.client.api.views.base import Viewed
from p2pledger.engine.rpc.arguments import checks_arguments
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.names import asset_id, asset_text
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.responses.ballots import BallotLine, Ballots, ChoiceLine, HoldersVote, Votes
from p2pledger.primitives.text.amounts import amount_of


@dataclass(frozen=True, slots=True)
class ClassCount:
    """The count of one share class. ``result`` is empty unless the classes vote separately."""

    asset: str
    votes_per_share: int
    eligible: Decimal
    present: Decimal
    votes: Mapping[str, Decimal]
    result: str


@dataclass(frozen=True, slots=True)
class Vote:
    """A holders' vote. ``status`` is called, recording, open, closed, withdrawn or void.

    ``result`` is empty until it has closed, and then passed, rejected, no_quorum, elected or seats_vacant. ``votes``
    adds up the classes; it is empty while a closed network hides the running count.
    """

    id: str
    question: str
    status: str
    closes_ms: int
    choices: tuple[str, ...]
    seats: int
    classes: tuple[ClassCount, ...]
    votes: Mapping[str, Decimal]
    result: str
    elected: tuple[str, ...]
    tied: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Ballot:
    """The votes of one holder in one class. ``holder``, ``omnibus`` and ``asset`` are as ``cast_ballot`` takes them.

    ``available`` is what a ballot may spend. ``cast_as`` is holder, proxy or custodian, and empty without a ballot.
    """

    holder: str
    omnibus: str
    asset: str
    available: Decimal
    proxy: str
    cast_by: str
    cast_as: str
    votes: Mapping[str, Decimal]


async def resolve_vote(client: Queries, vote: str | bytes) -> Viewed[HoldersVote]:
    """Return the vote with this identifier or unique prefix."""
    return await client.vote(await resolve_identifier(client, "vote", vote))


async def fetch_votes(client: Queries, asset: str) -> Viewed[Votes]:
    """Return all votes in which an asset is a class, the latest record date first."""
    answer = await fetch_all_pages(partial(client.votes, asset_id(asset)))
    lines = sorted(answer.statement.lines, key=lambda line: -line.record_ms)
    return replace(answer, statement=replace(answer.statement, lines=tuple(lines)))


async def fetch_ballots(client: Queries, vote: str | bytes, party: bytes = b"") -> Viewed[Ballots]:
    """Return all ballots of a vote, or all voting rights of a party."""
    identifier = await resolve_identifier(client, "vote", vote)
    if party:
        return await fetch_all_pages(partial(client.voting_rights, identifier, party))
    return await fetch_all_pages(partial(client.ballots, identifier))


def _amounts_by_choice(choices: Iterable[ChoiceLine], decimals: int) -> dict[str, Decimal]:
    return {each.choice: amount_of(each.amount, decimals) for each in choices}


def to_vote(line: HoldersVote) -> Vote:
    """Return a vote with decimal amounts."""
    classes = tuple(
        ClassCount(
            asset_text(each.asset),
            each.votes_per_share,
            amount_of(each.eligible, each.decimals),
            amount_of(each.present, each.decimals),
            _amounts_by_choice(each.choices, each.decimals),
            each.result,
        )
        for each in line.classes
    )
    finest = max(each.decimals for each in line.classes)
    votes = {  # Added as integers, because a sum of decimals is rounded.
        choice: amount_of(sum(one.choices[at].amount * 10 ** (finest - one.decimals) for one in line.classes), finest)
        for at, choice in enumerate(line.choices if line.shows_count else ())
    }
    terms = line.question, line.status, line.closes_ms, line.choices, line.seats
    return Vote(line.vote.hex(), *terms, classes, votes, line.result, line.elected, line.tied)


def to_ballot(line: BallotLine, names: Names) -> Ballot:
    """Convert a line of a node's response to a ``Ballot``, with party names and decimal amounts."""

    def account_name(account: bytes) -> str:
        return names.name_of(account) or account.hex() if account else ""

    held = (
        account_name(line.holder),
        account_name(line.omnibus),
        asset_text(line.asset),
        amount_of(line.available, line.decimals),
    )
    return Ballot(
        *held,
        account_name(line.proxy),
        account_name(line.cast_by),
        line.cast_as,
        _amounts_by_choice(line.choices, line.decimals),
    )


class BallotCalls(LedgerBase):
    """The methods of ``Ledger`` for holders' votes."""

    @checks_arguments
    async def vote(self, vote: str | bytes) -> Vote:
        """Return a holders' vote with its count and result. ``market.call_vote`` calls one."""
        return to_vote((await self._read_with_retry(lambda: resolve_vote(self.client, vote))).statement)

    @checks_arguments
    async def votes(self, asset: str) -> list[Vote]:
        """Return the holders' votes in which an asset is a class, the latest record date first."""
        answer = await self._read_with_retry(lambda: fetch_votes(self.client, asset))
        return [to_vote(line) for line in answer.statement.lines]

    @checks_arguments
    async def ballots(self, vote: str | bytes, who: str = "") -> list[Ballot]:
        """Return the ballots of a vote, or a party's voting rights, used or not, as a holder, a customer or a proxy."""
        party = await self._resolve_party(who) if who else b""
        answer = await self._read_with_retry(lambda: fetch_ballots(self.client, vote, party))
        return await self._display(lambda names: [to_ballot(line, names) for line in answer.statement.lines])
