"""A member replaces the node key of its own seat, without a vote.

The change is an ordinary validator set for the first epoch that is not fixed yet. So the two keys never count in one
epoch, and the new key needs no record of the old one's votes.

``node recover`` runs the public checks of this module before it gives up a usable key.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from p2pledger import core
from p2pledger.engine.ledger.approvals import EPOCHS_AHEAD
from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.membership import is_reader
from p2pledger.market.features.governance.members import require_member
from p2pledger.market.features.governance.rows import LastReplacementRow
from p2pledger.market.features.validators.replaced_keys import ReplacedKeyRow, replacement_of
from p2pledger.market.features.validators.seats import write_seats
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.validators import Validator, Validators
from p2pledger.primitives.market.governance import ReplaceNodeKey
from p2pledger.primitives.names import genesis_account_id
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.text.dates import DAY_MS

_MIN_INTERVAL_MS: Final = DAY_MS
"""Each replacement makes the network produce up to two epochs of blocks, and adds rows that stay."""


class ReplaceNodeKeyRule:
    """Gives a member's seat a new node key from the epoch after the next. Its name and weight stay.

    who may     the member that has the seat's name
    signed by   by; the operation carries a signature of the new key
    needs       simplex; the old key seated now and in that epoch, with no evidence against it; an unused new key; no
                replacement by this member in the last 24 hours; a quorum in that epoch of keys that serve now
    changes     the validators of that epoch; the new key's account is opened; the old key cannot be seated again
    refuses     wrong_engine, unknown_party, not_a_voter, bad_seats, locks_out, expelled
    """

    def must_sign(self, books: Books, operation: ReplaceNodeKey) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: ReplaceNodeKey, block: BlockContext) -> None:
        if block.spec.engine != "simplex":
            raise Refused(Reason.WRONG_ENGINE, "only simplex replaces node keys")
        require_member(books, operation.by)
        require_interval(books.row(LastReplacementRow, LastReplacementRow.key(operation.by)), block.time_ms)

        present = books.validators_in_force(block.spec.epoch_of(block.height))
        planned = books.validators_in_force(present.epoch + EPOCHS_AHEAD)
        has_evidence = books.has_evidence_against(operation.old_key)
        old = require_lasting_seat(present, planned, operation.by, operation.old_key, has_evidence=has_evidence)
        _require_new_key(books, operation, block)
        require_serving_quorum(present, planned, old)

        others = [seat for seat in planned.members if seat != old]
        new = Validator(operation.new_key, old.weight, old.name)
        write_seats(books, planned.epoch, tuple(sorted([*others, new])))
        books.put(ReplacedKeyRow, ReplacedKeyRow.key(old.key), ReplacedKeyRow(new.key, planned.epoch))
        books.put(LastReplacementRow, LastReplacementRow.key(operation.by), LastReplacementRow(block.time_ms))


def require_interval(last: LastReplacementRow | None, time_ms: int) -> None:
    if last is not None and time_ms < last.time_ms + _MIN_INTERVAL_MS:
        raise Refused(Reason.BAD_SEATS, "one replacement in 24 hours")


def require_lasting_seat(
    present: Validators, planned: Validators, member: bytes, key: bytes, *, has_evidence: bool
) -> Validator:
    """Return the planned seat of a member's key, which must serve now and have no evidence against it."""
    if has_evidence:
        raise Refused(Reason.BAD_SEATS, "there is evidence against the old key")
    _require_own_seat(present, member, key)
    return _require_own_seat(planned, member, key)


def require_serving_quorum(present: Validators, planned: Validators, old: Validator) -> None:
    """Refuse unless the other planned keys that already serve form a quorum."""
    serving = [seat for seat in planned.members if seat != old and present.signer_index(seat.key) is not None]
    if sum(seat.weight for seat in serving) < planned.quorum:
        raise Refused(Reason.LOCKS_OUT, "the chain would stop without the new keys")


def _require_own_seat(validators: Validators, member: bytes, key: bytes) -> Validator:
    for seat in validators.members:
        if seat.key == key and genesis_account_id(seat.name) == member:
            return seat
    raise Refused(Reason.NOT_A_VOTER, "the old key has no lasting seat of this member")


def _require_new_key(books: Books, operation: ReplaceNodeKey, block: BlockContext) -> None:
    key = operation.new_key
    epoch = block.spec.epoch_of(block.height)
    admitted_epochs = range(max(0, epoch - 1), epoch + EPOCHS_AHEAD + 1)
    is_seated = any(books.validators_in_force(each).signer_index(key) is not None for each in admitted_epochs)
    if is_seated or is_reader(books, key) or replacement_of(books, key) or books.has_evidence_against(key):
        raise Refused(Reason.BAD_SEATS, "the new key is in use, or was before")
    if not all(core.verify_batch(key, operation.proof, [operation.message(block.spec.network_id)])):
        raise Refused(Reason.BAD_SEATS, "the new key has not signed")
