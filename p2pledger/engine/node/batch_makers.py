"""Decides who may create batches. All nodes must agree, so only the batch and long-final state count.

    public                  anybody; the batches of those who are not in the genesis share a bound (``batches.py``)
    otherwise, simplex      a validator of the epoch that the batch names
    otherwise               whoever is in the genesis: validators, stakes, members

A former validator's batch of an old epoch stays valid, since a final block may name it. A node keeps a batch of an
old epoch only if it requested it.
"""

from __future__ import annotations

from collections.abc import Callable
from math import inf

from p2pledger import core
from p2pledger.engine.node.epochs import Epochs
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.validators import Validators


class BatchMakers:
    """Decides who may create batches in one network."""

    def __init__(self, genesis: Genesis, epochs: Epochs) -> None:
        self._is_public = genesis.profile == "public"
        self._epochs = epochs
        members = {key for member in genesis.members for key, _ in member.policy.keys}
        stakes = {stake.key for stake in genesis.stakes}
        self._genesis_keys = frozenset(members | stakes | {seat.key for seat in genesis.validators})

    def make_authoriser(self, version: core.Version, present: Validators) -> Callable[[bytes, int], bool]:
        """Return a thread-safe function that says whether a key may make batches in an epoch, according to this state.

        ``present`` is a known validator set, used for its own epoch.
        """

        def may_make_batches(key: bytes, epoch: int) -> bool:
            if self._epochs.has_single_epoch:
                return epoch == 0 and (self._is_public or key in self._genesis_keys)
            validators = present if epoch == present.epoch else self._epochs.validators(version, epoch)
            return self._is_public or validators.signer_index(key) is not None

        return may_make_batches

    def last_certain_epoch(self, final_height: int, present: Validators) -> float:
        """Return the last epoch whose validators no vote or expulsion after this height can change."""
        if self._is_public or self._epochs.has_single_epoch:
            return inf
        return max(self._epochs.epoch_after(final_height) + 1, present.epoch)

    def is_recent_epoch(self, epoch: int, now: int) -> bool:
        """Return whether a batch of this epoch is recent enough to be kept without having been requested."""
        return now - 1 <= epoch <= now + 1

    def is_outside_genesis(self, key: bytes) -> bool:
        """Return whether the network is public and its genesis does not name this key.

        Such keys are unlimited in number.
        """
        return self._is_public and key not in self._genesis_keys
