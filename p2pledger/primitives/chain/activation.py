"""Activation: how a quorum of validators puts the next rules version (``versions.py``) into force.

A block's result depends on the rules version in its header (``Header.protocol_version``). The genesis sets the first
version; a genesis that names none has version 1. Any change to a result needs a new version. The old ones stay
executable: a new node executes its chain from the beginning.

An *activation* names a version, the epoch with whose first block it comes into force, and the approvals of validators.
The first activation travels as a file that each node reads, since version 1 has no operation for it; from version 3 on
it is the operation ``ActivateRules``.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Annotated, ClassVar, Final

from p2pledger.primitives.chain.versions import NEWEST_RULES, RULES_VERSIONS
from p2pledger.primitives.codec import encode
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.hashing import RULES_TAG
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.schema.field_types import Approval
from p2pledger.primitives.schema.properties import VALIDATION_ARTICLE, Command
from p2pledger.primitives.schema.schemas import ASCENDING, Operation, within

_MAX_APPROVALS: Final = 1_024


def is_possible_version(version: int) -> bool:
    """Return whether a block may have this rules version: a known one, or one of a newer release.

    Headers have the same schema in all versions. So a node that cannot execute a block still sees that a quorum has
    moved on, and stops for that reason, instead of treating all others as faulty.
    """
    return version in RULES_VERSIONS or version > NEWEST_RULES


def rules_message(network_id: bytes, version: int, epoch: int) -> bytes:
    """Return the message that a validator signs to activate this rules version from the first block of an epoch."""
    return RULES_TAG + encode((network_id, version, epoch))


@dataclass(frozen=True, slots=True)
class ActivateRules(Operation):
    """Activates a later rules version from the first block of ``epoch``. Anybody may submit it, because it carries its
    own approvals: pairs of a validator's key and its signature over ``rules_message``, in ascending key order.
    """

    code: ClassVar[int] = 15
    rules_version: ClassVar[int] = 3
    article = VALIDATION_ARTICLE
    command = Command("tx raw activate-rules", "See 'network rules submit'.")
    runs_in_stop = True
    is_urgent = True

    version: Annotated[int, within(1, 2**32 - 1)]
    """The rules version to activate."""
    epoch: int
    """The first epoch under that version: the epoch after the next, or a later one."""
    approvals: Annotated[tuple[Approval, ...], within(1, _MAX_APPROVALS), ASCENDING]
    """The keys and signatures of the current validators that approve."""

    @classmethod
    def with_approvals(cls, network_id: bytes, version: int, epoch: int, keypairs: Iterable[Keypair]) -> ActivateRules:
        """Build the operation with the approvals of these validator keys."""
        message = rules_message(network_id, version, epoch)
        signed = {keypair.public_key: keypair.sign(message) for keypair in keypairs}
        return cls(version, epoch, tuple(sorted(signed.items())))
