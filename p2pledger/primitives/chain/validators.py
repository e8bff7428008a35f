"""The validator set of one epoch, and the quorum arithmetic on which safety depends.

With total weight W, up to f = floor((W - 1) / 3) may be faulty. A quorum is floor(2 W / 3) + 1: any two quorums share
more than f, so at least one honest validator is in both; and W - f is always at least a quorum, so the honest ones
alone can form one. Both hold for every W >= 1 in exact integers (tests/primitives/test_validators.py).
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import field
from typing import Annotated

from p2pledger.primitives.codec import encode
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import BadConfiguration
from p2pledger.primitives.hashing import VALIDATORS_TAG, tagged_hash
from p2pledger.primitives.schema.field_types import PublicKey
from p2pledger.primitives.schema.schemas import SchemaRecord, within


def max_faulty_weight(total_weight: int) -> int:
    """Return the largest weight of faulty validators that is tolerated: floor((W - 1) / 3)."""
    return (total_weight - 1) // 3


def quorum_of(total_weight: int) -> int:
    """Return the weight that a certificate needs: floor(2 W / 3) + 1."""
    return 2 * total_weight // 3 + 1


@dataclass(frozen=True, slots=True, order=True)
class Validator(SchemaRecord):
    """A validator: its node's public key (32 bytes), its voting weight, and the name of its operator."""

    key: PublicKey
    """The node's public key."""
    weight: Annotated[int, within(1, 2**32 - 1)] = 1
    """The validator's voting weight."""
    name: Annotated[str, within(0, 64)] = ""
    """The name of the validator's operator."""


@dataclass(frozen=True, slots=True)
class Validators:
    """The validator set of one epoch, ordered by key. A *signer* is an index in this order."""

    epoch: int
    members: tuple[Validator, ...]
    total_weight: int = field(init=False)
    quorum: int = field(init=False)
    hash: bytes = field(init=False)
    _index: dict[bytes, int] = field(init=False, repr=False, compare=False)

    @classmethod
    def of(cls, epoch: int, members: Iterable[Validator]) -> Validators:
        return cls(epoch, tuple(sorted(members, key=lambda member: member.key)))

    def __post_init__(self) -> None:
        keys = [member.key for member in self.members]
        if not keys:
            raise BadConfiguration("a validator set is empty")
        if keys != sorted(set(keys)) or any(len(key) != 32 for key in keys):
            raise BadConfiguration("validator keys must be 32 bytes, unique and in order")
        if any(not 0 < member.weight < 2**32 for member in self.members):
            raise BadConfiguration("a validator's weight must be between 1 and 2^32 - 1")
        total = sum(member.weight for member in self.members)
        seats = encode([[member.key, member.weight] for member in self.members])
        for name, value in (
            ("total_weight", total),
            ("quorum", quorum_of(total)),
            ("hash", tagged_hash(VALIDATORS_TAG, seats)),
            ("_index", {key: index for index, key in enumerate(keys)}),
        ):
            object.__setattr__(self, name, value)

    def __len__(self) -> int:
        return len(self.members)

    def signer_index(self, key: bytes) -> int | None:
        """Return the index of a key, or None if it is not a validator's."""
        return self._index.get(key)

    def leader(self, view: int) -> int:
        """Return the index of the validator who may propose in ``view``. The validators take turns."""
        return view % len(self.members)

    def weight_of(self, signers: Iterable[int]) -> int:
        """Return the total voting weight of these signers.

        Raises ValueError for an index that is repeated or out of range.
        """
        seen: set[int] = set()
        for signer in signers:
            if signer in seen or not 0 <= signer < len(self.members):
                raise ValueError(f"signer {signer} is repeated or out of range")
            seen.add(signer)
        return sum(self.members[signer].weight for signer in seen)
