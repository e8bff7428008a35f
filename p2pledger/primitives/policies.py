"""Account policies: which keys, with which weights, may act for an account (docs/reference/protocol/encoding.md)."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from p2pledger.primitives.codec import Fields, Value
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput, PeerFault

MAX_POLICY_KEYS: Final = 16
_MAX_WEIGHT: Final = 2**32 - 1


@dataclass(frozen=True, slots=True)
class Policy:
    """A signing policy, satisfied by keys whose weights reach ``threshold``.

    ``keys`` has (32-byte key, weight) pairs, sorted by key. ``version`` counts from 1.
    """

    threshold: int
    keys: tuple[tuple[bytes, int], ...]
    version: int = 1

    @classmethod
    def of(cls, *keys: bytes, threshold: int = 1, version: int = 1) -> Policy:
        """Return a policy in which each key has weight 1. Raises InvalidInput if it could never be satisfied."""
        policy = cls(threshold, tuple((key, 1) for key in sorted(set(keys))), version)
        try:
            return cls.decode(policy.values())
        except PeerFault as fault:
            raise InvalidInput("this policy is not valid", why=str(fault), code="bad_policy") from None

    @classmethod
    def decode(cls, values: Value) -> Policy:
        """Read a policy from a decoded array. Raises PeerFault ``malformed``."""
        fields = Fields(values, what="policy", count=3)
        threshold = fields.integer("threshold")
        rows = fields.array("keys", most=MAX_POLICY_KEYS)
        version = fields.integer("version")
        keys = []
        for row in rows:
            entry = Fields(row, what="policy key", count=2)
            keys.append((entry.binary("key", 32), entry.integer("weight", most=_MAX_WEIGHT)))
        names = [key for key, _ in keys]
        if not keys or names != sorted(set(names)) or not all(weight for _, weight in keys):
            raise PeerFault(
                "the keys of a policy must be sorted and unique, and each must have a weight above 0", code="malformed"
            )
        if not 1 <= threshold <= sum(weight for _, weight in keys) or version < 1:
            raise PeerFault("the threshold or version of a policy is out of range", code="malformed")
        return cls(threshold, tuple(keys), version)

    def values(self) -> tuple[Value, ...]:
        """Return the policy as the array that is encoded."""
        return (self.threshold, self.keys, self.version)

    def satisfied_by(self, signers: Iterable[bytes]) -> bool:
        present = set(signers)
        return sum([weight for key, weight in self.keys if key in present]) >= self.threshold


SUSPENDED_POLICY: Final = Policy(1, ((b"\x02" + bytes(31), 1),))
"""The policy of an account whose keys are suspended. Its key is not on the curve, so no signature satisfies it."""
# The core recognises a sub-account by the zeros of this key (may_be_sub_account in native/market/concerns.c).
