"""Determines the rules version of each block.

A version comes into force with the first block of an epoch, and stays until a greater one does:

    a block that begins no epoch       has the version of its parent
    the first block of an epoch        has the greatest version that was activated from this epoch on or from an earlier
                                       one, but never less than its parent

``ActivateRules`` writes activations to table RULES. Version 1 lacks that operation, so its successor is activated by a
signed file that each node reads. Its approvals are checked against the validators of the epoch that ends, so that all
nodes with the file reach the same verdict, whenever they read it.

Every header carries its version (``protocol_version``). Whoever replays or checks a chain reads it there.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import ClassVar

from p2pledger.engine.ledger.approvals import approving_weight
from p2pledger.engine.ledger.books import Books, Readable, validators_in_force
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.ledger.tables import Table, TableRow
from p2pledger.primitives.chain.activation import ActivateRules, rules_message
from p2pledger.primitives.chain.blocks import Header
from p2pledger.primitives.chain.versions import NEWEST_RULES, RULES_VERSIONS, Gate
from p2pledger.primitives.errors import NodeStopped


@dataclass(frozen=True, slots=True)
class RulesRow(TableRow):
    """A row of RULES: the first epoch of a rules version. The row's key is the version, in 4 bytes."""

    table: ClassVar[Table] = Table.RULES

    epoch: int


def activations(state: Readable) -> dict[int, int]:
    """Return the first epoch of each rules version that the ledger has activated."""
    return {int.from_bytes(key, "big"): row.epoch for key, row in Books(state).rows(RulesRow)}


def is_approved(signed: ActivateRules, state: Readable, epoch: int, spec: Chainspec) -> bool:
    """Return whether a quorum of this epoch's validators has signed the activation of a rules version."""
    validators = validators_in_force(state, epoch)
    message = rules_message(spec.network_id, signed.version, signed.epoch)
    return approving_weight(signed.approvals, message, validators) >= validators.quorum


def rules_version_after(
    parent: Header, state: Readable, spec: Chainspec, *, epoch: int | None = None, signed: ActivateRules | None = None
) -> int:
    """Return the rules version of a child of ``parent``. ``state`` is the state after ``parent``.

    Pass ``epoch`` if the child's height does not determine it, as for a closing block of Simplex. ``signed`` is the
    activation from this node's rules file.
    """
    ending = spec.epoch_of(parent.height)
    beginning = spec.epoch_of(parent.height + 1) if epoch is None else epoch
    if beginning <= ending:
        return parent.protocol_version
    due = [version for version, since in activations(state).items() if since <= beginning]
    version = max([parent.protocol_version, *due])
    if not Gate.ACTIVATION_BY_OPERATION.applies(version) and signed is not None and signed.epoch <= beginning:
        if signed.version > version and is_approved(signed, state, ending, spec):
            return signed.version
    return version


def has_valid_rules_version(header: Header, parent: Header, state: Readable, spec: Chainspec) -> bool:
    """Return whether a block's rules version is valid after its parent.

    Version 1 is ended by a signed file that this function cannot see. So after a parent of version 1, any version is
    accepted in the first block of an epoch.
    """
    if header.protocol_version == rules_version_after(parent, state, spec):
        return True
    begins_epoch = spec.epoch_of(header.height) > spec.epoch_of(parent.height)
    return begins_epoch and not Gate.ACTIVATION_BY_OPERATION.applies(parent.protocol_version)


def require_known_version(version: int, height: int) -> None:
    """Raise NodeStopped ``unknown_rules`` if this release cannot execute the block at this height."""
    if version not in RULES_VERSIONS:
        raise NodeStopped(
            f"height {height} needs rules version {version}, but this release supports only versions up to "
            f"{NEWEST_RULES}",
            hint="Install a newer release of p2pledger, and start the node again",
            code="unknown_rules",
        )


def next_activation(state: Readable, present: int, signed: ActivateRules | None = None) -> tuple[int, int] | None:
    """Return (version, first epoch) of the next activated rules version above ``present``, or None."""
    known = activations(state)
    if not Gate.ACTIVATION_BY_OPERATION.applies(present) and signed is not None:
        known.setdefault(signed.version, signed.epoch)
    return min(((version, epoch) for version, epoch in known.items() if version > present), default=None)
