"""The lifecycle of a vote: its holders are recorded, it opens, it closes, and it retires.

Corporate actions record the holders (``conditions/corporate_actions.py``), in one *record* for each class and register.
A record's identifier joins the asset to the vote's stem (the first half of its identifier). When a record is complete,
a task reads its ``Entitled`` rows. It excludes the issuer's shares, sums the others, and indexes the customers of
omnibus accounts. The vote opens after the last record. From then on it reads no holding, so sales, splits and mergers
change nobody's votes.

From rules version 6 on, that task also converts the rows of other registers to the units of the vote's asset, because a
split may have reached only some of the registers.
"""

from __future__ import annotations

from collections.abc import Iterable
from fractions import Fraction
from itertools import islice
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow
from p2pledger.market.conditions.corporate_actions import (
    ActionRow,
    ActionStatus,
    Entitled,
    PendingVote,
    RecordDay,
    VoteRecord,
    put_action,
)
from p2pledger.market.conditions.instruments import split_factor
from p2pledger.market.conditions.parties import beneficial_owner_of, holder_of
from p2pledger.market.conditions.retired import remember
from p2pledger.market.feature import Retention
from p2pledger.market.features.ballots.rows import (
    INSTRUMENT,
    STEM,
    Ballot,
    Proxy,
    Tally,
    VoteOf,
    Voter,
    VoteRow,
    VotesFor,
    VoteStatus,
    class_index,
    own_units,
    require_vote,
    tallies_of,
    tally_key,
)
from p2pledger.market.holdings.due import DueKind, schedule, unschedule
from p2pledger.market.holdings.stop import is_hit, resumed_ms
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.actions import ActionKind, AnnounceAction
from p2pledger.primitives.text.dates import DAY_MS

MIN_VOTING_MS: Final = 3_600_000
_PAGE: Final = 128


def fits(votes: int, multiplier: int) -> bool:
    """Return whether ``votes * multiplier`` is below ``U64_MAX``, the value that stands for any number too large."""
    return votes * multiplier < U64_MAX


def call(books: Books, row: VoteRow, decimals: Iterable[int]) -> None:
    """Write a validated vote, and announce a record for each class."""
    terms, identifier = row.terms, row.terms.id
    books.put(VoteRow, VoteRow.key(identifier), row)
    for at, (asset, places) in enumerate(zip(terms.assets, decimals, strict=True)):
        books.put(Tally, tally_key(identifier, at), Tally(places, (0,) * len(terms.choices)))
        books.put(VoteOf, VoteOf.key(asset[:INSTRUMENT], identifier), VoteOf())
        books.put(PendingVote, PendingVote.key(asset[:INSTRUMENT], identifier), PendingVote())
        record, day = identifier[:STEM] + asset, terms.record_day
        one_for_one = AnnounceAction(terms.by, terms.salt, ActionKind.DIVIDEND, asset, 1, asset, 1, day, 0)
        put_action(books, record, ActionRow(one_for_one, row.record_ms, pay_ms=0, ex_ms=0))
        books.put(RecordDay, RecordDay.key(row.record_ms.to_bytes(8, "big"), record), RecordDay())
        schedule(books, row.record_ms, DueKind.RECORD_HOLDERS, record)


def withdraw(books: Books, block: BlockContext, identifier: bytes, row: VoteRow) -> None:
    """Withdraw a holders' vote whose record date has not ended."""
    for asset in row.terms.assets:
        record = identifier[:STEM] + asset
        books.put(ActionRow, ActionRow.key(record), None)
        books.put(RecordDay, RecordDay.key(row.record_ms.to_bytes(8, "big"), record), None)
        unschedule(books, row.record_ms, DueKind.RECORD_HOLDERS, record)
    _end(books, identifier, replace(row, status=VoteStatus.WITHDRAWN, ended_ms=block.time_ms))


def _end(books: Books, identifier: bytes, row: VoteRow) -> None:
    books.put(VoteRow, VoteRow.key(identifier), row)
    for asset in row.terms.assets:
        books.put(PendingVote, PendingVote.key(asset[:INSTRUMENT], identifier), None)


def _page(block: BlockContext) -> int:
    return min(_PAGE, block.spec.parameters.due_per_block)


def count_voters(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: counts the next voters among the recorded holders of one class. The cost is their number."""
    record, stem, asset = books.row(ActionRow, ActionRow.key(reference)), reference[:STEM], reference[STEM:]
    if record is None:  # ``_resume_counts`` has scheduled a count that was not waiting.
        return 1
    vote_key, row = next(books.rows(VoteRow, VoteRow.prefix(stem)))
    identifier, at = vote_key[1:33], class_index(row.terms, asset)
    assert at is not None, "a record belongs to no class of its vote"
    named, ratio, is_weighted = row.terms.assets[at], Fraction(1), block.has(Gate.LIMITS_SPAN_REGISTERS)
    if is_weighted and asset != named:
        first = books.row(ActionRow, ActionRow.key(stem + named))
        if first is not None and first.status is ActionStatus.ANNOUNCED:
            return 1  # An earlier split of the named asset may be unfinished. The end of its count resumes this one.
        ratio = split_factor(books, named, row.record_ms) / split_factor(books, asset, row.record_ms)
    after = Entitled.key(reference, record.paid_to) if record.paid_to else None
    page = list(islice(books.rows(Entitled, Entitled.prefix(reference), after), _page(block)))
    issuer, shares = holder_of(books, row.terms.by), 0
    for key, entitled in page:
        voter = Voter(key[33:65], entitled.customer)
        units = min(own_units(entitled) * ratio.numerator // ratio.denominator, U64_MAX)
        if not units or beneficial_owner_of(books, voter.holder) == issuer:
            books.put(Entitled, key, None)
            continue
        if ratio != 1:
            books.put(Entitled, key, Entitled(units, customer=voter.customer))
        shares += units
        if voter.customer:
            books.put(VotesFor, VotesFor.key(stem, voter.customer[:16], voter.key), VotesFor(voter.customer))
    if shares:
        tally = tallies_of(books, identifier)[at]
        eligible = min(tally.eligible + shares * row.terms.weight(at), U64_MAX)
        assets = tuple(sorted({*tally.assets, asset}))
        books.put(Tally, tally_key(identifier, at), replace(tally, assets=assets, eligible=eligible))
    if len(page) == _page(block):
        put_action(books, reference, replace(record, paid_to=page[-1][0][33:]))
        schedule(books, block.time_ms, DueKind.COUNT_VOTERS, reference)
        return len(page)
    books.put(ActionRow, ActionRow.key(reference), None)
    books.put(VoteRecord, VoteRecord.key(asset, reference), None)
    if not any(books.rows(ActionRow, ActionRow.prefix(stem))):
        _open(books, block, identifier, row)
    elif is_weighted and asset == named:
        _resume_counts(books, block, stem + named[:INSTRUMENT])
    return len(page)


def _resume_counts(books: Books, block: BlockContext, start: bytes) -> None:
    """Schedule the count of voters for each complete list of holders whose identifier begins with ``start``."""
    for key, record in list(books.rows(ActionRow, ActionRow.prefix(start))):
        if record.status is ActionStatus.RECORDED:
            schedule(books, block.time_ms, DueKind.COUNT_VOTERS, key[1:33])


def _open(books: Books, block: BlockContext, identifier: bytes, row: VoteRow) -> None:
    """Open a vote, or void it if its votes overflow.

    A late opening postpones the close, so that a backlog, outage or stop does not cost the holders their vote.
    """
    if all(fits(tally.eligible, row.terms.multiplier) for tally in tallies_of(books, identifier)):
        was_stopped = is_hit(books, row.record_ms) and row.record_ms < resumed_ms(books)
        voting_ms = min(DAY_MS, row.closes_ms - row.record_ms) if was_stopped else MIN_VOTING_MS
        closes_ms = max(row.closes_ms, block.time_ms + voting_ms)
        books.put(VoteRow, VoteRow.key(identifier), replace(row, status=VoteStatus.OPEN, closes_ms=closes_ms))
        schedule(books, closes_ms + 1, DueKind.CLOSE_VOTE, identifier)
    else:
        _end(books, identifier, replace(row, status=VoteStatus.VOID))
        schedule(books, block.time_ms, DueKind.CLOSE_VOTE, identifier)


def _delete(books: Books, identifier: bytes, kinds: Iterable[type[PartRow]], limit: int) -> int:
    """Delete up to ``limit`` of a vote's rows of these kinds, and return their number."""
    count = 0
    for kind in kinds:
        for key, _ in list(islice(books.rows(kind, kind.prefix(identifier[:STEM])), limit - count)):
            books.put(kind, key, None)
            count += 1
    return count


def close_vote(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: closes a vote, and deletes a page of its voters and proxies. The cost is their number."""
    row = require_vote(books, reference)
    count = _delete(books, reference, (Entitled, VotesFor, Proxy), _page(block))
    if count == _page(block):
        schedule(books, block.time_ms, DueKind.CLOSE_VOTE, reference)
    status = VoteStatus.CLOSED if row.status is VoteStatus.OPEN else row.status
    _end(books, reference, replace(row, status=status, ended_ms=0 if count == _page(block) else block.time_ms))
    return count


def _retire(books: Books, block: BlockContext, key: bytes, row: VoteRow) -> int:
    identifier = key[1:33]
    if (count := _delete(books, identifier, (Ballot,), _PAGE)) == _PAGE:
        return count
    for at, asset in enumerate(row.terms.assets):
        books.put(Tally, tally_key(identifier, at), None)
        books.put(VoteOf, VoteOf.key(asset[:INSTRUMENT], identifier), None)
    books.put(VoteRow, key, None)
    remember(books, block, identifier)
    return count + 1 + 2 * len(row.terms.assets)


RETENTION: Final = Retention(VoteRow, lambda books, key, row: row.ended_ms or None, _retire)
