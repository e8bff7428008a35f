"""The views of holders' votes, and their entries in tasks.

Terms and results are public. A ballot is read like its holder's shares, and by the proxy. A customer of an omnibus
account is shown only to readers who may look through that account, in an open network too.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator
from decimal import Decimal
from heapq import merge
from itertools import groupby, islice
from typing import Final

from p2pledger.market.conditions.corporate_actions import PendingVote
from p2pledger.market.feature import texts_of
from p2pledger.market.features.ballots.results import Result, joint_result, result_of
from p2pledger.market.features.ballots.rows import (
    INSTRUMENT,
    STEM,
    VOTER_KEY,
    Ballot,
    Capacity,
    Tally,
    VoteOf,
    Voter,
    VoteRow,
    VotesFor,
    VoteStatus,
    ballot_key,
    proxy_of,
    require_vote,
    shares_of,
    tallies_of,
)
from p2pledger.market.reading.access import NoView, Reading, optional
from p2pledger.market.reading.budget import cursor_of
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.decimals import exactly
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.ballots import BallotLine, Ballots, ChoiceLine, ClassLine, HoldersVote, Votes
from p2pledger.primitives.responses.views import TaskLine
from p2pledger.primitives.text.amounts import amount_of, amount_text

VOTES_PAGE: Final = 20
"""The number of holders' votes on one page. An election with the maximum of classes and candidates takes 24 kB."""
BALLOTS_PAGE: Final = 200
"""The number of ballots on one page. A ballot with all candidates takes 2.6 kB."""
MAX_SCANNED: Final = 2_000
"""The limit on voters scanned for one page. All of them may be hidden from the reader."""
MAX_VOTERS: Final = 200
"""The limit on voters that are examined to list a party's tasks for one vote.

Any holder can appoint a party as its proxy, so there may be many.
"""


def _vote_named(read: Reading, fields: Fields) -> VoteRow:
    row = read.books.row(VoteRow, VoteRow.key(fields.binary("vote", 32)))
    if row is None:
        raise NoView("unknown_vote", "there is no such vote")
    return row


def _status(read: Reading, row: VoteRow) -> str:
    """Return a vote's status. It is closed at the deadline, even if a backlog delays the task that closes it."""
    if row.status is VoteStatus.CALLED and read.block.time_ms >= row.record_ms:
        return "recording"
    if row.status is VoteStatus.OPEN and read.block.time_ms > row.closes_ms:
        return "closed"
    return row.status.name.lower()


def vote(read: Reading, fields: Fields) -> HoldersVote:
    """A holders' vote with its terms, its count and its result."""
    return _vote_line(read, _vote_named(read, fields))


def votes(read: Reading, fields: Fields) -> Votes:
    """A page of the holders' votes in which an asset is a class."""
    asset, after = fields.binary("asset", 16), optional(fields, "after")
    if read.books.asset(asset) is None:
        raise NoView("unknown_asset", f"there is no asset {asset_text(asset)}")
    instrument = asset[:INSTRUMENT]
    rows = read.books.rows(VoteOf, VoteOf.prefix(instrument), VoteOf.key(instrument, after) if after else None)
    page = [key[13:45] for key, _ in islice(rows, VOTES_PAGE + 1)]
    lines = tuple(_vote_line(read, require_vote(read.books, each)) for each in page[:VOTES_PAGE])
    return Votes(lines, page[-2] if len(page) > VOTES_PAGE else b"")


def _vote_line(read: Reading, row: VoteRow) -> HoldersVote:
    terms, status, tallies = row.terms, _status(read, row), tallies_of(read.books, row.terms.id)
    # Each change of a running count would give a ballot away.
    shows_count = status != "open" or all(read.scope.may_read_asset(one) for each in tallies for one in each.assets)
    classes = []
    for at, tally in enumerate(tallies):
        shown = tally if shows_count else replace(tally, present=0, ballots=0)
        is_decided = status == "closed" and terms.by_class and tally.eligible
        classes.append(
            ClassLine(
                terms.assets[at],
                terms.weight(at),
                joint_result(terms, [tally]).word if is_decided else "",
                shown.ballots,
                tally.decimals,
                tally.eligible if status in ("open", "closed") else 0,
                shown.present,
                tuple(map(ChoiceLine, terms.choices, tally.votes, strict=False)) if shows_count else (),
            )
        )
    return HoldersVote(
        terms.id,
        terms.by,
        terms.question,
        terms.document,
        status,
        terms.record_day,
        row.record_ms,
        row.closes_ms,
        terms.quorum,
        terms.majority,
        terms.majority_of.name.lower(),
        terms.by_class,
        terms.seats,
        terms.choices,
        shows_count,
        tuple(classes),
        *(result_of(terms, tallies) if status == "closed" else Result("")),
    )


def _signs_for(read: Reading, account: bytes) -> bool:
    row = read.scope.books.account(account) if account else None
    if signs := row is not None and any(key == read.scope.key for key, _ in row.policy.keys):
        read.scope.require_current()
    return signs


def _may_read(read: Reading, voter: Voter, asset: bytes, proxy: bytes) -> bool:
    if read.scope.hides_customer(voter.account, asset):
        return _signs_for(read, proxy)
    if not voter.customer:
        return bool(read.scope.may_read(voter.account, asset) or (proxy and read.scope.may_read(proxy)))
    return (
        read.scope.looks_through(voter.account, asset, voter.customer)
        or _signs_for(read, proxy)
        or _signs_for(read, voter.account)
    )


def _lines(read: Reading, row: VoteRow, tallies: list[Tally], voter: Voter) -> Iterator[BallotLine]:
    """Yield a line for each class in which the voter has a ballot, or votes that it may still cast."""
    terms, identifier = row.terms, row.terms.id
    proxy = proxy_of(read.books, identifier, voter)
    for at, (asset, tally) in enumerate(zip(terms.assets, tallies, strict=True)):
        ballot = read.books.row(Ballot, ballot_key(identifier, voter, at))
        line = BallotLine(voter.holder, voter.omnibus, asset, proxy, b"", "", 0, tally.decimals, 0, ())
        if ballot is not None:
            choices = tuple(ChoiceLine(*each) for each in zip(terms.choices, ballot.votes, strict=True) if each[1])
            line = replace(line, cast_by=ballot.by, cast_as=ballot.capacity.name.lower(), cast_ms=ballot.cast_ms)
            line = replace(line, available=ballot.available, choices=choices)
            if ballot.capacity is Capacity.PROXY and not proxy:  # The row of the proxy ends with the vote.
                line = replace(line, proxy=ballot.by)
        elif _status(read, row) == "open":
            shares = shares_of(read.books, identifier, tally, voter)
            line = replace(line, available=shares * terms.weight(at) * terms.multiplier)
        if line.available and _may_read(read, voter, asset, line.proxy):
            yield line


def _page(read: Reading, row: VoteRow, voters: Iterable[Voter], *, only_cast: bool = False) -> Ballots:
    tallies, lines, cursor = tallies_of(read.books, row.terms.id), list[BallotLine](), b""
    for count, voter in enumerate(voters):
        if count >= MAX_SCANNED and voter.key > cursor:
            return Ballots(tuple(lines), cursor)
        # This voter may be hidden, so the cursor has only two bytes of its holder.
        cursor = max(cursor, (voter.omnibus + voter.holder[:2]).ljust(VOTER_KEY, b"\xff"))
        lines += (line for line in _lines(read, row, tallies, voter) if line.cast_by or not only_cast)
        if len(lines) >= BALLOTS_PAGE:
            return Ballots(tuple(lines), voter.key)
    return Ballots(tuple(lines), b"")


def ballots(read: Reading, fields: Fields) -> Ballots:
    """A page of the ballots of a holders' vote, for the issuer and for readers who may see all holdings of a class."""
    row, after = _vote_named(read, fields), cursor_of(fields)
    if not any(map(read.scope.may_read_asset, row.terms.assets)):
        raise read.scope.refusal("the ballots of other holders")
    identifier = row.terms.id
    rows = read.books.rows(
        Ballot, Ballot.prefix(identifier), Ballot.key(identifier, after[:VOTER_KEY], b"\xff") if after else None
    )
    voters = (voter for voter, _ in groupby(Voter(key[33:65], ballot.customer) for key, ballot in rows))
    return _page(read, row, voters, only_cast=True)


def voting_rights(read: Reading, fields: Fields) -> Ballots:
    """A page of the votes that a party has as a holder, a customer or a proxy, with their ballots."""
    row, party, after = _vote_named(read, fields), fields.binary("party", 32), cursor_of(fields)
    return _page(read, row, _voters(read, row.terms.id, read.accounts_for("the ballots of", party), after[:VOTER_KEY]))


def _voters(read: Reading, identifier: bytes, accounts: Iterable[bytes], after: bytes = b"") -> Iterator[Voter]:
    """Yield these accounts, and the voters for which they are the customer or the proxy, in the order of keys."""

    def through(account: bytes) -> Iterator[Voter]:
        start = identifier[:STEM] + account[:16]
        rows = read.books.rows(VotesFor, VotesFor.prefix(start), VotesFor.key(start, after) if after else None)
        return (Voter(key[33:65], row.customer) for key, row in rows)

    own = [voter for voter in map(Voter, sorted(accounts)) if voter.key > after]
    return (voter for voter, _ in groupby(merge(own, *map(through, accounts), key=lambda voter: voter.key)))


def tasks(read: Reading, accounts: set[bytes]) -> Iterator[TaskLine]:
    """Yield one task for each open vote and account that has yet to vote, as a holder or as a proxy."""
    for identifier in sorted({key[13:45] for key, _ in read.books.rows(PendingVote)}):
        row = require_vote(read.books, identifier)
        if _status(read, row) != "open":
            continue
        tallies, principals = tallies_of(read.books, identifier), dict[bytes, set[bytes]]()
        voters = list(islice(_voters(read, identifier, accounts), len(accounts) + MAX_VOTERS + 1))
        has_more, what = len(voters) > len(accounts) + MAX_VOTERS, vote_text(read, row)
        for voter in dict.fromkeys([*map(Voter, sorted(accounts)), *voters]):
            lines = list(_lines(read, row, tallies, voter))
            uncast = [line for line in lines if line.cast_as in ("", "custodian")]
            if voter.holder in accounts:
                if uncast:
                    yield _holder_task(read, row, uncast)
            elif uncast or (lines and has_more):  # The voters beyond the limit may have no ballot.
                principals.setdefault(lines[0].proxy, set()).add(voter.holder)
        for proxy, holders in sorted(principals.items()):
            who = read.called(min(holders)) if len(holders) == 1 else f"{len(holders)} holders"
            who = "many holders; `p2pledger company ballot ballots` shows who has no ballot yet" if has_more else who
            yield TaskLine("cast_ballot", identifier, proxy, row.closes_ms, f"vote on {what} as the proxy of {who}")


def vote_text(read: Reading, row: VoteRow) -> str:
    """Name a vote by its question and its company."""
    return f'"{row.terms.question}" at {read.called(row.terms.by)}'


def _holder_task(read: Reading, row: VoteRow, lines: list[BallotLine]) -> TaskLine:
    first = lines[0]
    held = " and ".join(
        f"{amount_text(line.available, line.decimals)} of {read.labels.asset(line.asset)}" for line in lines
    )
    sentence = f"cast your votes on {vote_text(read, row)}: {held}"
    if first.omnibus:
        sentence += f", held through {read.called(first.omnibus)}"
    if any(line.cast_by for line in lines):
        sentence += "; your custodian's ballot stands unless you do"
    elif first.proxy:
        sentence += f"; your proxy {read.called(first.proxy)} has not yet"
    return TaskLine("cast_ballot", row.terms.id, first.holder, row.closes_ms, sentence)


@exactly
def vote_facts(line: HoldersVote) -> dict[str, str]:
    """Return the texts of a vote, and its counts summed over all classes."""
    counted = defaultdict[str, Decimal](Decimal)
    for each in line.classes:
        counts = [("eligible", each.eligible), ("present", each.present)]
        for name, amount in (*counts, *((one.choice, one.amount) for one in each.choices)):
            counted[name] += amount_of(amount, each.decimals)
    return {name: f"{amount:f}" for name, amount in counted.items()} | texts_of(line)
