"""The validator sets of all epochs, each proved by the one before, from the genesis on (simplex).

Only changes are kept, so the chain stays small however many epochs pass. ``finality.py`` explains the proofs.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable, Iterator, Sequence
from operator import attrgetter

from p2pledger._compat.aliases import add_released_names
from p2pledger.engine.ledger.finality import Finality, ValidatorSetProof, check_headers, check_validator_proof
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.validators import Validators
from p2pledger.primitives.errors import InvalidInput

__all__ = ["ValidatorChain"]


class ValidatorChain:
    """The validators of epochs 0 to ``epoch``. ``changes`` has each distinct set, with its first epoch.

    Pass ``changes`` and ``epoch`` to continue a chain that was verified before. Raises InvalidInput ``wrong_engine``
    unless the engine is Simplex.
    """

    def __init__(self, genesis: Genesis, changes: Iterable[Validators] = (), epoch: int = 1) -> None:
        if genesis.engine != "simplex":
            raise InvalidInput(f"the {genesis.engine} engine has no finality certificates", code="wrong_engine")
        self.genesis = genesis
        self.changes = [genesis.validator_set, *changes]
        self.epoch = epoch
        self._cached_set = genesis.validator_set
        """The set that was last asked for. Each certificate needs it several times."""

    def __len__(self) -> int:
        return self.epoch + 1

    def __getitem__(self, epoch: int) -> Validators:
        since = self.changes[bisect_right(self.changes, epoch, key=attrgetter("epoch")) - 1]
        if self._cached_set.epoch != epoch or self._cached_set.members is not since.members:
            self._cached_set = Validators(epoch, since.members)
        return self._cached_set

    def __iter__(self) -> Iterator[Validators]:
        return iter(self.changes)

    def add_proof(self, turn: ValidatorSetProof) -> None:
        """Add the next epoch's validators. An invalid validator-set proof raises PeerFault and changes nothing."""
        validators = check_validator_proof(turn, self.genesis, self)
        if validators.members != self.changes[-1].members:
            self.changes.append(validators)
        self.epoch += 1

    def check_finality(self, headers: Sequence[bytes], certificate: bytes) -> Finality:
        """Verify that the last header's certificate makes the first of these linked headers final. Raises PeerFault."""
        return check_headers(tuple(headers), certificate, self.genesis, self)


add_released_names(__name__)
