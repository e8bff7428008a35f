"""The epochs of Simplex, and the validators of each. In the chain family there is one epoch, and it never ends.

Epoch e holds the heights e L + 1 .. (e + 1) L, with L = ``epoch_blocks``; the genesis belongs to epoch 0. Table
VALIDATORS has a row for each epoch in which the set changes, and the set of an epoch is that of the newest row up to
it. A row is written at least one epoch ahead, so the sets of the present epoch and of the next one are known in every
state. Only a restart replaces the set within an epoch (``primitives/chain/restarts.py``).
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field

from p2pledger import core
from p2pledger.engine.ledger import queries
from p2pledger.engine.ledger.tables import Table, ValidatorsRow, validators_key
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.validators import Validators


@dataclass(frozen=True, slots=True)
class Epochs:
    """The epoch boundaries and validator sets of one network."""

    genesis: Genesis
    has_single_epoch: bool = field(init=False)

    def __post_init__(self) -> None:
        object.__setattr__(self, "has_single_epoch", self.genesis.engine != "simplex")

    def epoch_after(self, height: int) -> int:
        """Return the epoch of the next block after this height."""
        return 0 if self.has_single_epoch else height // self.genesis.parameters.epoch_blocks

    def last_height(self, epoch: int) -> int | None:
        """Return the last height of an epoch; None in the chain family, whose single epoch never ends."""
        return None if self.has_single_epoch else (epoch + 1) * self.genesis.parameters.epoch_blocks

    def validators(self, version: core.Version, epoch: int) -> Validators:
        """Return an epoch's validators according to this state. They are certain for its own epoch and the next."""
        if self.has_single_epoch:
            return self.genesis.validator_set
        row = version.get(Table.VALIDATORS, validators_key(epoch))
        if row is None:
            before = [data for key, data in self._validator_rows(version) if int.from_bytes(key, "big") <= epoch]
            row = before[-1]
        return ValidatorsRow.decode(row).validators(epoch)

    def has_pending_change(self, version: core.Version, epoch: int) -> bool:
        """Return whether a later epoch has different validators. Blocks are then produced until it begins."""
        newest = self._validator_rows(version)[-1][0]
        return not self.has_single_epoch and int.from_bytes(newest, "big") > epoch

    def first_set_without(self, version: core.Version, epoch: int, key: bytes) -> Validators | None:
        """Return the first validator set after this epoch that is fixed already, and lacks a key."""
        for at, data in () if self.has_single_epoch else self._validator_rows(version):
            if (first := int.from_bytes(at, "big")) > epoch:
                validators = ValidatorsRow.decode(data).validators(first)
                if validators.signer_index(key) is None:
                    return validators
        return None

    def has_seat(self, version: core.Version, epoch: int, key: bytes) -> bool:
        """Return whether a key is a validator's in this epoch, the previous one, or a later one whose set is fixed."""
        if self.has_single_epoch:
            return self.genesis.validator_set.signer_index(key) is not None
        ahead = (restart.validators for restart in self.genesis.restarts if restart.header.epoch >= epoch)
        if any(validators.signer_index(key) is not None for validators in ahead):
            return True
        rows = self._validator_rows(version)
        earlier = [int.from_bytes(at, "big") for at, _ in rows if int.from_bytes(at, "big") < max(1, epoch)]
        recent = [data for at, data in rows if int.from_bytes(at, "big") >= earlier[-1]]
        return any(seat.key == key for data in recent for seat in ValidatorsRow.decode(data).members)

    @staticmethod
    def _validator_rows(version: core.Version) -> list[tuple[bytes, bytes]]:
        return list(queries.rows(version, Table.VALIDATORS))


class StateValidators:
    """The validator sets up to ``last_epoch`` according to a state, as ``finality.ValidatorSets``."""

    def __init__(self, epochs: Epochs, version: core.Version, last_epoch: int) -> None:
        self._epochs, self._version, self._last_epoch = epochs, version, last_epoch
        self._sets: dict[int, Validators] = {}

    def __len__(self) -> int:
        return self._last_epoch + 1

    def __getitem__(self, epoch: int) -> Validators:
        if epoch not in self._sets:
            self._sets[epoch] = self._epochs.validators(self._version, epoch)
        return self._sets[epoch]

    def __iter__(self) -> Iterator[Validators]:
        return iter(())  # Naming a former validator would let a peer cause further signature checks.
