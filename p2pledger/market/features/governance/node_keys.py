"""Changes that validators sign with their node keys, under the parameter ``voted_powers``.

Each signature counts as its seat's vote. The change must pass the voting rule and the checks of a proposal, and is
entered as an accepted one: it is listed, waits for the time lock, and can be cancelled by a vote meanwhile.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from types import MappingProxyType
from typing import Any, Final

from p2pledger.engine.ledger.approvals import approving_keys
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import NOBODY
from p2pledger.market.conditions.parties import powers_need_votes
from p2pledger.market.features.governance.activation import ActivateRulesRule
from p2pledger.market.features.governance.changes import decoded, rules_for, try_changes
from p2pledger.market.features.governance.count import verdict_of
from p2pledger.market.features.governance.progress import enact
from p2pledger.market.features.governance.rows import ProposalRow, put_proposal
from p2pledger.market.features.governance.rules import entered, require_room
from p2pledger.market.features.governance.seats import voter_of, voters_of
from p2pledger.market.features.validators.seats import SetValidatorsRule
from p2pledger.market.rule import BlockContext, Refused, Rule
from p2pledger.primitives.chain.activation import ActivateRules, rules_message
from p2pledger.primitives.chain.transactions import SetValidators, approval_message
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.hashing import PROPOSAL_TAG, tagged_hash
from p2pledger.primitives.market import changes as to
from p2pledger.primitives.market.governance import MAX_CHANGES, Option
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.governance import ProposalStatus
from p2pledger.primitives.schema.schemas import Operation

_PROPOSER: Final = "node keys"


class GovernedSeatsRule(SetValidatorsRule):
    """Sets the validators from an epoch on.

    who may     anybody who has the approvals of a quorum
    signed by   only the fee payer; the operation carries the approvals of a quorum of the current validators
    needs       simplex; the epoch after the next, with no validators set yet; no key that was reported for
                equivocation. Under voted_powers: 1 to 64 changes that a proposal could make; approvals that pass its
                voting rule
    changes     the validators of the epoch; the accounts of the seats' keys are opened. Under voted_powers: a new
                accepted proposal, which makes these changes after its time lock
    refuses     wrong_engine, bad_epoch, bad_seats, too_few_approvals, identifier_used, bad_proposal, locks_out,
                expelled
    """

    def apply(self, books: Books, operation: SetValidators, block: BlockContext) -> None:
        if not powers_need_votes(books):
            super().apply(books, operation, block)
            return
        before, names = books.validators_in_force(operation.epoch).members, {seat.name for seat in operation.seats}
        if len(names) < len(operation.seats):
            raise Refused(Reason.BAD_SEATS, "two seats have the same name")
        touched = sorted({seat.name for seat in set(before) ^ set(operation.seats)})
        seated = {seat.name: to.SeatValidator(seat.name, seat.key, seat.weight) for seat in operation.seats}
        changes = [seated.get(name) or to.UnseatValidator(name) for name in touched]
        if not 0 < len(changes) <= MAX_CHANGES:
            raise Refused(Reason.BAD_SEATS, f"1 to {MAX_CHANGES} seats must change")
        message = approval_message(block.spec.network_id, operation.epoch, operation.seats)
        _accept(books, block, "Change the validators", changes, message, operation.approvals)


class GovernedActivationRule(ActivateRulesRule):
    """Activates a later rules version from an epoch on.

    who may     anybody who has the approvals of a quorum
    signed by   only the fee payer; the operation carries the approvals of a quorum of the current validators
    needs       a version above all that are in force or activated; the epoch after the next or a later one, after the
                epochs of earlier activations. Under voted_powers: the next version; approvals that pass the voting rule
    changes     the rules version, from the first block of the epoch. Under voted_powers: a new accepted proposal, which
                activates the version after its time lock
    refuses     bad_activation, too_few_approvals, identifier_used, bad_proposal
    """

    def apply(self, books: Books, operation: ActivateRules, block: BlockContext) -> None:
        if not powers_need_votes(books):
            super().apply(books, operation, block)
            return
        change = to.ActivateRules(operation.version, operation.epoch)
        message = rules_message(block.spec.network_id, operation.version, operation.epoch)
        _accept(books, block, f"Activate rules version {operation.version}", [change], message, operation.approvals)


def proposal_id(message: bytes) -> bytes:
    """Return the identifier of the proposal for a message that node keys have signed."""
    return tagged_hash(PROPOSAL_TAG, message)


def _accept(
    books: Books,
    block: BlockContext,
    title: str,
    changes: Sequence[to.Change],
    message: bytes,
    approvals: tuple[tuple[bytes, bytes], ...],
) -> None:
    identifier, option = proposal_id(message), Option("yes", tuple([change.encode() for change in changes]))
    require_room(books, identifier, NOBODY)
    changes = decoded(option.changes, block.rules_version)  # The fields of a change have narrower bounds.
    present = books.validators_in_force(block.spec.epoch_of(block.height))
    signed = set(approving_keys(approvals, message, present))
    silent = {voter_of(books, seat) for seat in present.members if seat.key not in signed}
    voters = tuple([one if one.account in silent else replace(one, ranking=(1,)) for one in voters_of(books, block)])
    rules = rules_for(books, block, changes)
    if verdict_of(rules, voters, 1, is_over=False).status is not ProposalStatus.ACCEPTED:
        raise Refused(Reason.TOO_FEW_APPROVALS, "as votes, they do not pass the voting rule")
    try_changes(books, block, changes)
    line = replace(
        entered(books, block, identifier, title, _PROPOSER, (option,)),
        status=ProposalStatus.ACCEPTED,
        decided_height=block.height,
        unlocked_ms=block.time_ms + 1_000 * max(rule.time_lock_s for rule in rules),
    )
    row = ProposalRow(line, NOBODY, 1, rules, voters, 1)
    if line.unlocked_ms > block.time_ms:
        put_proposal(books, row)
    else:
        enact(books, block, row)  # In this block, so that the change holds from the epoch that was signed.


RULES: Final[Mapping[type[Operation], Rule[Any]]] = MappingProxyType(
    {SetValidators: GovernedSeatsRule(), ActivateRules: GovernedActivationRule()}
)
