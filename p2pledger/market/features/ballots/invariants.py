"""Invariants of holders' votes."""

from __future__ import annotations

from collections.abc import Iterator

from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.market.conditions.corporate_actions import ActionRow, Entitled
from p2pledger.market.features.ballots.rows import (
    STEM,
    Proxy,
    VoteRow,
    VotesFor,
    VoteStatus,
    ballots_of,
    own_units,
    shares_of,
    tallies_of,
)


def check_votes(state: Readable) -> Iterator[str]:
    """Check that the tallies of open votes add up, that no share votes twice, and that ended votes keep no voters."""
    books = Books(state)
    for key, row in books.rows(VoteRow):
        identifier, stem, terms = key[1:33], key[1 : 1 + STEM], row.terms
        name = f"vote {identifier.hex()}"
        working = (ActionRow, Entitled, VotesFor, Proxy)
        if row.ended_ms and any(any(books.rows(kind, kind.prefix(stem))) for kind in working):
            yield f"{name} has ended, and still has voters"
        for at, tally in enumerate(tallies_of(books, identifier)):
            if tally.present > tally.eligible or sum(tally.votes) != tally.present * terms.multiplier:
                yield f"{name} counts other votes than are present, or more than are eligible"
            if row.status is not VoteStatus.OPEN:
                continue
            recorded = (
                each for asset in tally.assets for _, each in books.rows(Entitled, Entitled.prefix(stem, asset))
            )
            if sum(map(own_units, recorded)) * terms.weight(at) != tally.eligible:
                yield f"{name} has other eligible votes than its voters"
            cast = [(voter, ballot) for voter, index, ballot in ballots_of(books, identifier) if index == at]
            sums = tuple(sum(ballot.votes[choice] for _, ballot in cast) for choice in range(len(tally.votes)))
            if (sums, len(cast)) != (tally.votes, tally.ballots):
                yield f"the tally of {name} is not the sum of its ballots"
            if any(
                each.present > shares_of(books, identifier, tally, voter) * terms.weight(at) for voter, each in cast
            ):
                yield f"a ballot of {name} has more votes than its holder"
