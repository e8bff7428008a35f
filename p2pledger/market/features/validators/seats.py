"""The rules that change the validator set: a quorum of validators seats its successors, and offenders are excluded.

Both operations carry validators' signatures as proof, so anyone who pays the fee may submit them. The sets of the
current and next epochs are already fixed; the first that can change is the one after.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from p2pledger.engine.ledger.approvals import EPOCHS_AHEAD, approving_weight
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.elections.ranking import rerank
from p2pledger.engine.ledger.tables import Account, EvidenceRow, Staked, ValidatorsRow
from p2pledger.market.features.validators.replaced_keys import replacement_of, require_no_replaced_key
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain import transactions as tx
from p2pledger.primitives.chain.evidence import Equivocator, EvidenceKind, check_evidence
from p2pledger.primitives.chain.validators import Validator, Validators
from p2pledger.primitives.names import account_of_key
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.reasons import Reason

_EVIDENCE_OF: Final = {
    "simplex": EvidenceKind.VOTES,
    "dpos": EvidenceKind.SEALS,
    "poa": EvidenceKind.SEALS,
}
"""The kind of equivocation evidence that each engine accepts."""


class SetValidatorsRule:
    """Sets the validators from an epoch on.

    who may     anybody who has the approvals of a quorum
    signed by   only the fee payer; the operation carries the approvals of a quorum of the current validators
    needs       simplex; the epoch after the next, with no validators set yet; no key that was reported for equivocation
    changes     the validators of the epoch; the accounts of the seats' keys are opened
    refuses     wrong_engine, bad_epoch, bad_seats, too_few_approvals
    """

    def must_sign(self, books: Books, operation: tx.SetValidators) -> Iterator[bytes]:
        return iter(())

    def execute(self, books: Books, operation: tx.SetValidators, block: BlockContext) -> None:
        epoch = block.spec.epoch_of(block.height)
        if block.spec.engine != "simplex":
            raise Refused(Reason.WRONG_ENGINE)
        if operation.epoch != epoch + EPOCHS_AHEAD or books.seats(operation.epoch) is not None:
            raise Refused(Reason.BAD_EPOCH)
        if any(books.has_evidence_against(seat.key) for seat in operation.seats):
            raise Refused(Reason.BAD_SEATS)
        message = tx.approval_message(block.spec.network_id, operation.epoch, operation.seats)
        present = books.validators_in_force(epoch)
        if approving_weight(operation.approvals, message, present) < present.quorum:
            raise Refused(Reason.TOO_FEW_APPROVALS)
        self.apply(books, operation, block)

    def apply(self, books: Books, operation: tx.SetValidators, block: BlockContext) -> None:
        """Write the validator set that a quorum has approved, and open accounts for its keys."""
        require_no_replaced_key(books, operation.seats, books.validators_in_force(operation.epoch).members)
        write_seats(books, operation.epoch, operation.seats)


def write_seats(books: Books, epoch: int, seats: tuple[Validator, ...]) -> None:
    """Write an epoch's validators, and open accounts for their keys."""
    books.put_seats(epoch, ValidatorsRow(seats))
    for seat in seats:
        account = account_of_key(seat.key)
        if books.account(account) is None:
            books.put_account(account, Account(Policy.of(seat.key)))


class ReportRule:
    """Records that a key equivocated, and excludes it as soon as possible.

    who may     anybody who has the evidence
    signed by   only the fee payer; the offender has signed the two statements
    needs       an engine that forbids equivocation; an offender that is a member
    changes     the offence is recorded. Under simplex the offender loses its seat from the first epoch that is not
                fixed yet; under dpos and poa at once. So does a key that replaced it, until its own first epoch ends
    refuses     wrong_engine, bad_evidence, already_reported
    """

    def must_sign(self, books: Books, operation: tx.Report) -> Iterator[bytes]:
        return iter(())

    def execute(self, books: Books, operation: tx.Report, block: BlockContext) -> None:
        engine, now = block.spec.engine, block.spec.epoch_of(block.height)
        if engine not in _EVIDENCE_OF:
            raise Refused(Reason.WRONG_ENGINE)

        def validators_of(epoch: int) -> Validators | None:
            return books.validators_in_force(epoch) if epoch < now + EPOCHS_AHEAD else None

        culprit = check_evidence(operation.first, operation.second, block.spec.network_id, validators_of)
        if not isinstance(culprit, Equivocator) or culprit.kind is not _EVIDENCE_OF[engine]:
            raise Refused(Reason.BAD_EVIDENCE)
        if culprit.kind is EvidenceKind.SEALS and not (culprit.epoch == 0 and _is_member(books, engine, culprit.key)):
            raise Refused(Reason.BAD_EVIDENCE)
        if books.evidence(culprit.key, culprit.epoch) is not None:
            raise Refused(Reason.ALREADY_REPORTED)
        row = EvidenceRow(block.height, int(culprit.kind), culprit.view)
        books.put_evidence(culprit.key, culprit.epoch, row)
        rerank(books, culprit.key, books.staked(culprit.key).amount)
        if engine == "simplex":
            open_epoch = now + EPOCHS_AHEAD
            seats = books.validators_in_force(open_epoch).members
            liable = _liable_keys(books, culprit.key, now)
            others = tuple(seat for seat in seats if seat.key not in liable)
            if others and others != seats:
                books.put_seats(open_epoch, ValidatorsRow(others))


def _liable_keys(books: Books, offender: bytes, epoch: int) -> tuple[bytes, ...]:
    """Return the keys that a report unseats. Replacing a key does not escape it.

    The successor is liable only through its first epoch, because whoever finds a retired key can make evidence.
    """
    keys = [offender]
    while (replaced := replacement_of(books, keys[-1])) is not None and epoch <= replaced.epoch:
        keys.append(replaced.successor)
    return tuple(keys)


def _is_member(books: Books, engine: str, key: bytes) -> bool:
    """Return whether a key is a delegate with stake, or an authority. Equivocation by other keys is irrelevant."""
    if engine == "dpos":
        return books.staked(key) != Staked()
    return books.validators_in_force(0).signer_index(key) is not None
