"""The rules of holders' votes. A ballot changes its class's tally at once, so closing a vote counts nothing."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from types import MappingProxyType
from typing import Any, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import register_of
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.conditions.corporate_actions import PendingVote
from p2pledger.market.conditions.custody import is_omnibus
from p2pledger.market.conditions.instruments import is_mirror, outstanding
from p2pledger.market.conditions.parties import customer_of, holder_of, same_party
from p2pledger.market.conditions.pools import require_unpooled
from p2pledger.market.conditions.retired import require_not_retired
from p2pledger.market.features.ballots import lifecycle
from p2pledger.market.features.ballots.results import threshold_of
from p2pledger.market.features.ballots.rows import (
    INSTRUMENT,
    STEM,
    Ballot,
    Capacity,
    Proxy,
    Tally,
    Voter,
    VoteRow,
    VotesFor,
    VoteStatus,
    ballot_key,
    ballots_of,
    class_index,
    proxy_of,
    require_vote,
    shares_of,
    tallies_of,
    tally_key,
)
from p2pledger.market.rule import BlockContext, Refused, Rule, require_account, require_asset
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.ballots import AppointProxy, CallVote, CastBallot, WithdrawVote
from p2pledger.primitives.market.lookalikes import is_valid_name
from p2pledger.primitives.names import AssetKind, asset_text
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.amounts import amount_text
from p2pledger.primitives.text.dates import DAY_MS

MAX_PENDING: Final = 32
"""The limit on called and open votes of one instrument. Each transfer may have to update the list of holders of each
such vote.
"""
MAX_NOTICE_MS: Final = 366 * DAY_MS


class CallVoteRule:
    """Calls a vote of the holders of one or more share classes.

    who may     an account of the issuer's party, with the depository of each asset
    signed by   by, then the depository of each asset
    needs       different securities of this issuer, and no mirror; a record date that has not ended; a close at least
                an hour after it, and within 366 days; thresholds that can be reached; for an election, distinct
                candidates and no more seats than these; votes that fit 64 bits; fewer than 32 called or open votes
                of each instrument
    changes     the vote; its record date is scheduled
    refuses     (unknown_register), not_permitted, unknown_asset, is_mirror, identifier_used, unknown_calendar,
                bad_vote_terms (naming the invalid term), asset_is_pooled
    """

    def must_sign(self, books: Books, operation: CallVote) -> Iterator[bytes]:
        yield operation.by
        for code in dict.fromkeys(map(register_of, operation.assets)):
            if (register := books.register(code)) is None:
                raise Refused(Reason.UNKNOWN_REGISTER)
            yield register.depository

    def execute(self, books: Books, operation: CallVote, block: BlockContext) -> None:
        for asset in operation.assets:
            permissions.require(books, block, operation.by, operation.code, asset=asset)
            if not same_party(books, operation.by, require_asset(books, asset).issuer):
                raise Refused(Reason.NOT_PERMITTED, "only the issuer calls a vote of its holders")
        if any(books.rows(VoteRow, VoteRow.prefix(operation.id[:STEM]))):
            raise Refused(Reason.IDENTIFIER_USED)
        require_not_retired(books, operation.id)
        record_ms = require_calendar(books, operation.calendar).time_ms(operation.record_day + 1, 0)
        _require(record_ms > block.time_ms, "the record date has ended")
        is_long_enough = operation.closes_ms >= record_ms + lifecycle.MIN_VOTING_MS
        _require(is_long_enough, "it closes less than an hour after the record date")
        _require(operation.closes_ms <= block.time_ms + MAX_NOTICE_MS, "it closes in more than 366 days")
        _require_question(operation)
        _require_classes(books, operation)
        decimals = [require_asset(books, asset).decimals for asset in operation.assets]
        lifecycle.call(books, VoteRow(operation, record_ms, operation.closes_ms), decimals)


def _require(is_valid: bool, fault: str) -> None:
    if not is_valid:
        raise Refused(Reason.BAD_VOTE_TERMS, fault)


def _require_question(terms: CallVote) -> None:
    _require(all(map(is_valid_name, (terms.question, *terms.candidates))), "a text is not printable")
    _require(not any("=" in each for each in terms.candidates), "a candidate's name contains '='")
    _require(threshold_of(terms.quorum) is not None, "quorum: write it like 'at least 1/3' or 'more than 50%'")
    _require(threshold_of(terms.majority) is not None, "majority: write it like 'at least 2/3' or 'more than 50%'")
    _require(bool(terms.seats) == bool(terms.candidates), "an election needs both candidates and seats")
    _require(terms.seats <= len(terms.candidates), "there are more seats than candidates")
    _require(len({each.casefold() for each in terms.choices}) == len(terms.choices), "two choices have the same name")
    _require(not (terms.by_class and terms.candidates), "an election is not by class: call one for each class")


def _require_classes(books: Books, terms: CallVote) -> None:
    _require(len({asset[:INSTRUMENT] for asset in terms.assets}) == len(terms.assets), "an instrument is named twice")
    _require(len(terms.votes_per_share) in (0, len(terms.assets)), "votes_per_share needs a number for each asset")
    for at, asset in enumerate(terms.assets):
        name = asset_text(asset)
        _require(require_asset(books, asset).kind is not AssetKind.MONEY, f"{name} is money")
        if is_mirror(books, asset):
            raise Refused(Reason.IS_MIRROR, name)
        require_unpooled(books, asset[:INSTRUMENT], "vote")
        votes = outstanding(books, asset) * terms.weight(at)
        _require(lifecycle.fits(votes, terms.multiplier), f"the votes of {name} exceed 64 bits")
        pending = sum(1 for _ in books.rows(PendingVote, PendingVote.prefix(asset[:INSTRUMENT])))
        _require(pending < MAX_PENDING, f"{name} has {MAX_PENDING} votes that are called or open")


class WithdrawVoteRule:
    """Withdraws a holders' vote. After the record date nobody can, so an issuer cannot escape a defeat.

    who may     the issuer
    signed by   the account that called it
    needs       a vote whose record date has not ended
    changes     the vote is withdrawn
    refuses     (unknown_vote), not_permitted, vote_not_open
    """

    def must_sign(self, books: Books, operation: WithdrawVote) -> Iterator[bytes]:
        yield require_vote(books, operation.vote).terms.by

    def execute(self, books: Books, operation: WithdrawVote, block: BlockContext) -> None:
        row = require_vote(books, operation.vote)
        permissions.require(books, block, row.terms.by, operation.code)
        if row.status is VoteStatus.WITHDRAWN:
            raise Refused(Reason.VOTE_NOT_OPEN, "it is withdrawn")
        if block.time_ms >= row.record_ms:
            raise Refused(Reason.NOT_PERMITTED, "a vote cannot be withdrawn after its record date")
        lifecycle.withdraw(books, block, operation.vote, row)


def _require_open(books: Books, block: BlockContext, operation: CastBallot | AppointProxy) -> tuple[CallVote, Voter]:
    permissions.require(books, block, operation.by, operation.code)
    row = require_vote(books, operation.vote)
    if row.status is VoteStatus.CALLED:
        raise Refused(Reason.VOTE_NOT_OPEN, "it opens when the holders of the record date are recorded")
    if row.status is not VoteStatus.OPEN or block.time_ms > row.closes_ms:
        status = VoteStatus.CLOSED if row.status is VoteStatus.OPEN else row.status
        raise Refused(Reason.VOTE_NOT_OPEN, f"it is {status.name.lower()}")
    holder = operation.holder or operation.by
    return row.terms, Voter(operation.omnibus, holder) if operation.omnibus else Voter(holder)


def _acts_for(books: Books, by: bytes, account: bytes) -> bool:
    """Return whether ``by`` is the account or its party.

    A party's accounts do not act for each other, because a custodian may have the key of one.
    """
    return bool(account) and by in (account, holder_of(books, account))


def _capacity(books: Books, identifier: bytes, by: bytes, voter: Voter) -> Capacity:
    customer = customer_of(books, voter.holder)
    if _acts_for(books, by, customer or voter.holder):
        return Capacity.HOLDER
    if _acts_for(books, by, proxy_of(books, identifier, voter)):
        return Capacity.PROXY
    if _acts_for(books, by, voter.holder if customer else voter.omnibus):
        return Capacity.CUSTODIAN
    raise Refused(Reason.NOT_PERMITTED, "only the holder, its proxy or its omnibus account votes")


def _put_ballot(books: Books, identifier: bytes, voter: Voter, share_class: int, ballot: Ballot | None) -> None:
    """Replace or delete a voter's ballot, and correct the tally."""
    key, tally = ballot_key(identifier, voter, share_class), tallies_of(books, identifier)[share_class]
    for sign, each in ((-1, books.row(Ballot, key)), (1, ballot)):
        if each is not None:
            votes = tuple([total + sign * part for total, part in zip(tally.votes, each.votes, strict=True)])
            present = tally.present + sign * each.present
            tally = replace(tally, votes=votes, present=present, ballots=tally.ballots + sign)
    books.put(Ballot, key, ballot)
    books.put(Tally, tally_key(identifier, share_class), tally)


class CastBallotRule:
    """Casts, replaces or withdraws the ballot of one holder in one class.

    who may     the holder or its party; its proxy, unless the holder has voted; for a customer also the omnibus
                account or its owner, unless the customer or its proxy has voted
    signed by   by
    needs       an open vote; shares of the class at the record date that were not the issuer's; distinct choices of
                the vote; no more votes than shares times votes per share, times the seats of an election
    changes     the ballot, and the tally of its class. Unspent votes abstain, but those of an omnibus account's
                unallocated shares are absent
    refuses     not_permitted, unknown_vote, vote_not_open, no_votes, ballot_stands, bad_ballot
    """

    def must_sign(self, books: Books, operation: CastBallot) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: CastBallot, block: BlockContext) -> None:
        identifier, (terms, voter) = operation.vote, _require_open(books, block, operation)
        capacity, at = _capacity(books, identifier, operation.by, voter), class_index(terms, operation.asset)
        if at is None:
            raise Refused(Reason.NO_VOTES, f"{asset_text(operation.asset)} is no class of this vote")
        tally = tallies_of(books, identifier)[at]
        if operation.asset not in (terms.assets[at], *tally.assets):  # It may count in other decimals.
            raise Refused(Reason.NO_VOTES, f"{asset_text(operation.asset)} had no voting shares")
        present = shares_of(books, identifier, tally, voter) * terms.weight(at)
        if not present:
            raise Refused(Reason.NO_VOTES)
        before = books.row(Ballot, ballot_key(identifier, voter, at))
        if before is not None and before.capacity > capacity:
            raise Refused(Reason.BALLOT_STANDS, f"the {before.capacity.name.lower()} has voted")
        if not operation.choices and not operation.votes:
            if before is None:
                raise Refused(Reason.BAD_BALLOT, "it has no choice, and there is no ballot to withdraw")
            _put_ballot(books, identifier, voter, at, None)
            return
        available = present * terms.multiplier
        votes = _votes(terms, operation, available, tally.decimals)
        if operation.votes and not voter.customer and is_omnibus(books, voter.account):
            present = -(-sum(votes) // terms.multiplier)  # Its other customers gave no instruction.
        votes[-1] += present * terms.multiplier - sum(votes)
        ballot = Ballot(voter.customer, operation.by, capacity, block.time_ms, available, present, tuple(votes))
        _put_ballot(books, identifier, voter, at, ballot)


def _votes(terms: CallVote, operation: CastBallot, available: int, decimals: int) -> list[int]:
    """Return the votes that a ballot gives to each choice of the vote."""
    choices = operation.choices
    amounts = operation.votes or (available // len(choices),) * len(choices)
    if len(amounts) != len(choices):
        raise Refused(Reason.BAD_BALLOT, f"it has {len(choices)} choices and {len(amounts)} numbers of votes")
    given = dict(zip(choices, amounts, strict=True))
    if len(given) != len(choices):
        raise Refused(Reason.BAD_BALLOT, "it names a choice twice")
    if unknown := given.keys() - set(terms.choices):
        raise Refused(Reason.BAD_BALLOT, f"there is no choice {min(unknown)!a}")
    if not any(amounts):
        raise Refused(Reason.BAD_BALLOT, "it gives no choice a vote")
    if sum(amounts) > available:
        raise Refused(Reason.BAD_BALLOT, f"it spends more than {amount_text(available, decimals)} votes")
    return [given.get(choice, 0) for choice in terms.choices]


class AppointProxyRule:
    """Appoints, replaces or revokes a holder's proxy for one vote. A proxy cannot appoint another.

    who may     the holder or its party
    signed by   by
    needs       an open vote; shares of a class at the record date that were not the issuer's; as the proxy an account
                other than the holder and the present proxy
    changes     the proxy; the ballots of the former proxy are withdrawn
    refuses     not_permitted, unknown_vote, vote_not_open, no_votes, unknown_account, same_account, unknown_record
    """

    def must_sign(self, books: Books, operation: AppointProxy) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: AppointProxy, block: BlockContext) -> None:
        identifier, (_, voter) = operation.vote, _require_open(books, block, operation)
        if not _acts_for(books, operation.by, customer_of(books, voter.holder) or voter.holder):
            raise Refused(Reason.NOT_PERMITTED, "only the holder appoints its proxy")
        if not any(shares_of(books, identifier, tally, voter) for tally in tallies_of(books, identifier)):
            raise Refused(Reason.NO_VOTES)
        stem, proxy, former = identifier[:STEM], operation.proxy, proxy_of(books, identifier, voter)
        if proxy:
            require_account(books, proxy)
            if proxy in (voter.holder, former):
                raise Refused(Reason.SAME_ACCOUNT, "it is the proxy already" if proxy == former else "it is the holder")
        elif not former:
            raise Refused(Reason.UNKNOWN_RECORD, "there is no proxy to revoke")
        if former:
            books.put(VotesFor, VotesFor.key(stem, former[:16], voter.key), None)
            for _, at, ballot in list(ballots_of(books, identifier, voter.key)):
                if ballot.capacity is Capacity.PROXY:
                    _put_ballot(books, identifier, voter, at, None)
        if proxy:
            books.put(VotesFor, VotesFor.key(stem, proxy[:16], voter.key), VotesFor(voter.customer))
        books.put(Proxy, Proxy.key(stem, voter.key), Proxy(proxy) if proxy else None)


RULES: Final[Mapping[type[Operation], Rule[Any]]] = MappingProxyType(
    {
        CallVote: CallVoteRule(),
        WithdrawVote: WithdrawVoteRule(),
        CastBallot: CastBallotRule(),
        AppointProxy: AppointProxyRule(),
    }
)
