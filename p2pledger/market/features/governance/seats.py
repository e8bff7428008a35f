"""Voters, and voted changes to the validator set of the first epoch that is not yet fixed."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from p2pledger.engine.ledger.approvals import EPOCHS_AHEAD
from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.membership import is_expelled, require_unexpelled
from p2pledger.market.conditions.parties import party_named
from p2pledger.market.features.validators.replaced_keys import replacement_of, require_no_replaced_key
from p2pledger.market.features.validators.seats import write_seats
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.validators import Validator, quorum_of
from p2pledger.primitives.market.changes import Change, SeatValidator
from p2pledger.primitives.market.lookalikes import is_valid_name
from p2pledger.primitives.names import account_of_key, genesis_account_id
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.governance import VoterLine
from p2pledger.primitives.schema.amendments import encode_terms, is_guarded, with_guard

_MAX_SEATS: Final = 1_024
_MAX_REPLACEMENTS: Final = 256
"""The most replacements of a key that a guard outlasts: one a day, for more than the longest vote and time lock."""
_FEWEST_TOLERANT: Final = 4
"""The fewest validators that tolerate one faulty validator.

A smaller set may add one validator, even if its quorum then depends on the new one.
"""


def voter_of(books: Books, seat: Validator) -> bytes:
    """Return the account that casts a seat's vote: the member of its name, else the account of its key."""
    member = genesis_account_id(seat.name)
    return member if party_named(books, member) is not None else account_of_key(seat.key)


def voters_of(books: Books, block: BlockContext) -> tuple[VoterLine, ...]:
    """Return the voters at this block, sorted by name."""
    voters: dict[bytes, VoterLine] = {}
    for seat in books.validators_in_force(block.spec.epoch_of(block.height)).members:
        account = voter_of(books, seat)
        if not is_expelled(books, account):
            stake = books.staked(seat.key).amount if block.spec.engine in ("pos", "dpos") else seat.weight
            had = voters.get(account, VoterLine("", account, 0, 0, None))
            voters[account] = VoterLine(seat.name, account, had.seats + 1, had.stake + stake, None)
    return tuple(sorted(voters.values(), key=lambda voter: (voter.name, voter.account)))


def with_present_key(books: Books, block: BlockContext, change: Change, made_height: int) -> Change:
    """Update a proposed seat whose member has replaced its key since the proposal. Return other changes as they are.

    A member's own replacements are no change of terms, or it could defeat any vote on its seat. So a guard that fits
    the seat as it would be without them has passed, and is removed. Any other stays, for the enactment to check.
    """
    if not isinstance(change, SeatValidator):
        return change
    if (seat := _seat_named(books, block.spec.epoch_of(block.height) + EPOCHS_AHEAD, change.name)) is None:
        return change
    if is_guarded(change) and not _fits_former_key(books, change, seat, block.spec.epoch_of(made_height)):
        return change
    return SeatValidator(change.name, seat.key if replacement_of(books, change.key) else change.key, change.weight)


def _seat_named(books: Books, epoch: int, name: str) -> Validator | None:
    return next((seat for seat in books.validators_in_force(epoch).members if seat.name == name), None)


def _fits_former_key(books: Books, change: SeatValidator, seat: Validator, made_epoch: int) -> bool:
    """Return whether a guard fits a seat with its key at the proposal, from which only replacements lead to today's.

    That key is in the newest set of the proposal's epoch. If it was replaced in that epoch, it is in the serving set.
    """
    for epoch in made_epoch + EPOCHS_AHEAD, made_epoch:
        former = _seat_named(books, epoch, seat.name)
        if former is not None and _is_succeeded_by(books, former.key, seat.key):
            terms = encode_terms(SeatValidator, [Validator(former.key, seat.weight, seat.name)])
            if with_guard(change, terms) == change:
                return True
    return False


def _is_succeeded_by(books: Books, key: bytes, successor: bytes) -> bool:
    for _ in range(_MAX_REPLACEMENTS):
        if (row := replacement_of(books, key)) is None:
            return False
        if (key := row.successor) == successor:
            return True
    return False


class Seats:
    """The validator seats while an option's changes are applied.

    Only the result is validated, so the order of changes does not matter.
    """

    def __init__(self, books: Books, block: BlockContext) -> None:
        self._books, self._block = books, block
        self._epoch = block.spec.epoch_of(block.height) + EPOCHS_AHEAD
        self._before = books.validators_in_force(self._epoch).members
        self._seats = list(self._before)

    def seat(self, change: SeatValidator) -> None:
        self._require_simplex()
        require_unexpelled(self._books, [genesis_account_id(change.name)])
        if not is_valid_name(change.name):
            raise Refused(Reason.BAD_SEATS, "name (printable characters)")
        if self._books.has_evidence_against(change.key):
            raise Refused(Reason.BAD_SEATS, "there is evidence against this key")
        others = [seat for seat in self._seats if seat.name != change.name]
        self._seats = [*others, Validator(change.key, change.weight, change.name)]

    def unseat(self, name: str) -> None:
        self._require_simplex()
        if all(seat.name != name for seat in self._seats):
            raise Refused(Reason.BAD_SEATS, f"no validator is called {name}")
        self._seats = [seat for seat in self._seats if seat.name != name]

    def vacate(self) -> None:
        """Remove the seats of expelled members, if the engine allows seats to change."""
        if self._block.spec.engine == "simplex":
            self._seats = self._voting(self._seats)

    def finish(self) -> int:
        """Write the seats. Return the height from which they serve, or 0 if they are unchanged."""
        books, seats = self._books, tuple(sorted(self._seats))
        present = books.validators_in_force(self._epoch - EPOCHS_AHEAD)
        if not self._voting(seats) or not self._voting(present.members):
            raise Refused(Reason.LOCKS_OUT, "no validator would be left to vote")
        if seats == self._before:
            return 0
        if len({seat.key for seat in seats}) < len(seats) or len(seats) > _MAX_SEATS:
            raise Refused(Reason.BAD_SEATS, f"at most {_MAX_SEATS} seats, each with a key of its own")
        require_no_replaced_key(books, seats, self._before)
        known = {seat.key for seat in present.members}
        # A member's own replacement counts like its old key. Otherwise it could make a vote fail.
        known.update(row.successor for seat in present.members if (row := replacement_of(books, seat.key)))
        # Nobody knows yet whether a node runs behind a new key, or whether the key was mistyped.
        new = [seat.weight for seat in seats if seat.key not in known]
        total = sum(seat.weight for seat in seats)
        if total - sum(new) < quorum_of(total) and not (len(new) == 1 and len(present) < _FEWEST_TOLERANT):
            raise Refused(Reason.LOCKS_OUT, "the chain would stop without the new keys; seat fewer at once")
        write_seats(books, self._epoch, seats)
        return self._epoch * self._block.spec.parameters.epoch_blocks + 1

    def _voting(self, seats: Iterable[Validator]) -> list[Validator]:
        return [seat for seat in seats if not is_expelled(self._books, voter_of(self._books, seat))]

    def _require_simplex(self) -> None:
        if self._block.spec.engine != "simplex":
            raise Refused(Reason.WRONG_ENGINE, "only simplex changes its validators by vote")
