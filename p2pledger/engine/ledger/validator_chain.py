"""The validator sets of all epochs, each proved by the one before, from the genesis on (simplex).

Only changes are kept, so the chain stays small however many epochs pass. ``finality.py`` explains the proofs.

**Trust never moves backwards.** Retired keys may be stolen, and can then certify any block of their epochs. So the
chain remembers ``newest``, the highest header that was verified or pinned. A certificate of an earlier epoch counts
only if its validator set is the one that ``newest`` names. Any other old block must be tied by parent hashes to such a
certificate, or to ``newest`` (``rpc/fetch.py``).
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable, Iterator, Sequence
from operator import attrgetter

from p2pledger.engine.ledger.finality import (
    Finality,
    ValidatorSetProof,
    check_handover,
    check_headers,
    has_current_validators,
    initial_header,
    is_closing,
    require_validators_of,
    restart_headers,
    restarted_epochs,
)
from p2pledger.engine.ledger.snapshot import rows_in_chunk
from p2pledger.engine.ledger.tables import Table, ValidatorsRow
from p2pledger.primitives.chain.blocks import Header
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.validators import Validators
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError, PeerFault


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
        self.newest = initial_header(genesis)
        """The highest trusted header. Only a pinned one, or a restart's, can be of a later epoch than ``epoch``."""
        self._cached_set = self.changes[-1]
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
        validators, header = check_handover(turn, self.genesis, self)
        if validators.members != self.changes[-1].members:
            self.changes.append(validators)
        self.epoch += 1
        if header is not None:
            self.advance(header)

    def copy(self) -> ValidatorChain:
        """Return an independent chain, on which to try proofs that nothing trusted confirms yet."""
        other = ValidatorChain(self.genesis, self.changes[1:], self.epoch)
        other.newest = self.newest
        return other

    def advance(self, header: Header) -> None:
        """Trust a verified header, if it is the highest so far."""
        if header.height > self.newest.height and not is_closing(header, self.genesis):
            self.newest = header

    def pin(self, header: Header) -> None:
        """Trust a header from a trusted source. Raises PeerFault if the verified chain contradicts it."""
        if header.epoch <= self.epoch:
            self.require_validators_of(header)
        self.require_no_conflict(header)
        self.advance(header)

    def require_validators_of(self, trusted: Header) -> None:
        """Raise PeerFault ``untrusted_chain`` unless the proofs have led to the validators that this header names."""
        require_validators_of(trusted, self.genesis, self)

    def confirm_by_row(self, epoch: int, row: bytes | None, height: int) -> None:
        """Raise PeerFault ``untrusted_chain`` unless an epoch's set agrees with its row in the state after ``height``.

        Retired keys can forge proofs that end at the true validators. An absent row means that the set has stayed, so
        the epoch before must be confirmed too.
        """
        genesis = self.genesis
        if any(epoch in restarted_epochs(restart, genesis) for restart in genesis.restarts):
            return
        if any(each.header.epoch == epoch and each.header.height <= height for each in genesis.restarts):
            for header in restart_headers(genesis):  # The restart has overwritten the row.
                if header.epoch == epoch:
                    self.require_validators_of(header)
            return
        in_force = ValidatorsRow(self[epoch - 1].members).encode() if row is None else row
        if in_force != ValidatorsRow(self[epoch].members).encode():
            what = f"the validator-set proof for epoch {epoch} contradicts the state at height {height}"
            raise PeerFault(what, code="untrusted_chain")

    def confirm_by_snapshot(self, epochs: range, chunks: Iterable[bytes], height: int) -> Iterator[bytes]:
        """Yield a snapshot's chunks, and apply ``confirm_by_row`` to these epochs.

        A fault is raised after the last chunk, so that a wrong state root is reported first.
        """
        unconfirmed = set(epochs)
        first_fault: PeerFault | None = None
        for chunk in chunks:
            for key, row in rows_in_chunk(chunk, Table.VALIDATORS):
                if (epoch := int.from_bytes(key, "big")) in unconfirmed:
                    unconfirmed.remove(epoch)
                    try:
                        self.confirm_by_row(epoch, row, height)
                    except PeerFault as fault:
                        first_fault = first_fault or fault
            yield chunk
        if first_fault is not None:
            raise first_fault
        for epoch in sorted(unconfirmed):
            self.confirm_by_row(epoch, None, height)

    def require_no_conflict(self, header: Header) -> None:
        """Raise PeerFault ``finality_violated`` for a rival of ``newest``."""
        if header.height == self.newest.height and header.id != self.newest.id:
            raise PeerFault(
                f"two different blocks are certified at height {header.height}",
                why=f"{self.newest.id.hex()} was seen earlier, and {header.id.hex()} was received now",
                code="finality_violated",
            )

    def require_current(self, height: int) -> None:
        """Raise P2PLedgerError ``node_behind`` if a node's height is below ``newest``."""
        if height < self.newest.height:
            what = f"the node answers for height {height}, but height {self.newest.height} is known to be final"
            raise P2PLedgerError(what, hint="Ask again, or ask another node", code="node_behind")

    def trusts_validators_of(self, header: Header) -> bool:
        """Return whether a verified header's validators are those of ``newest``, or their successors."""
        return has_current_validators(header, self.newest)

    def accept(self, headers: Sequence[bytes], certificate: bytes) -> Finality:
        """Verify a node's newest header, and trust it. Raises PeerFault, or ``node_behind`` for retired signers."""
        finality = self.check_finality(headers, certificate)
        if not self.trusts_validators_of(finality.certified):
            self.require_current(finality.header.height)
        self.advance(finality.header)
        return finality

    def check_finality(self, headers: Sequence[bytes], certificate: bytes) -> Finality:
        """Verify that the last header's certificate makes the first of these linked headers final. Raises PeerFault.

        The signers may have retired, so this alone suits only blocks that the caller has tied to its own chain.
        """
        return check_headers(tuple(headers), certificate, self.genesis, self)
