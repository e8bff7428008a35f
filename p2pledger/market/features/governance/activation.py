"""The rule that activates a later rules version. ``engine/ledger/rules_in_force.py`` says when it comes into force."""

from __future__ import annotations

from collections.abc import Iterator

from p2pledger.engine.ledger.approvals import EPOCHS_AHEAD, approving_weight
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.rules_in_force import RulesRow
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.activation import (
    ActivateRules,
    rules_message,
)
from p2pledger.primitives.reasons import Reason


def activation_bounds(books: Books, block: BlockContext) -> tuple[int, int]:
    """Return the newest rules version in force or activated, and the earliest epoch for a later version."""
    known = {int.from_bytes(key, "big"): row.epoch for key, row in books.rows(RulesRow)}
    newest = max([block.rules_version, *known])
    return newest, max(block.spec.epoch_of(block.height) + EPOCHS_AHEAD, known.get(newest, 0) + 1)


class ActivateRulesRule:
    """Activates a later rules version from an epoch on.

    who may     anybody who has the approvals of a quorum
    signed by   only the fee payer; the operation carries the approvals of a quorum of the current validators
    needs       a version above all that are in force or activated; the epoch after the next or a later one, after the
                epochs of earlier activations
    changes     the rules version, from the first block of the epoch
    refuses     bad_activation, too_few_approvals
    """

    def must_sign(self, books: Books, operation: ActivateRules) -> Iterator[bytes]:
        return iter(())

    def execute(self, books: Books, operation: ActivateRules, block: BlockContext) -> None:
        present = block.spec.epoch_of(block.height)
        newest, earliest = activation_bounds(books, block)
        if operation.version <= newest or operation.epoch < earliest:
            raise Refused(Reason.BAD_ACTIVATION)
        message = rules_message(block.spec.network_id, operation.version, operation.epoch)
        validators = books.validators_in_force(present)
        if approving_weight(operation.approvals, message, validators) < validators.quorum:
            raise Refused(Reason.TOO_FEW_APPROVALS)
        self.apply(books, operation, block)

    def apply(self, books: Books, operation: ActivateRules, block: BlockContext) -> None:
        """Record the approved activation in the table RULES."""
        books.put(RulesRow, operation.version.to_bytes(4, "big"), RulesRow(operation.epoch))
