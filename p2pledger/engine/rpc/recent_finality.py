"""Verifies a node's newest header with work that depends on the changes of validators, not on the number of epochs.

A light client verifies one validator-set proof for each epoch, and stores the result. A command starts anew each time,
and a busy network has thousands of epochs a day. So this module skips the epochs in which the set stays:

1. It starts from a trusted header, whose hash of validators identifies their keys.
2. It reads the table of validators without proof, only to learn in which epochs the set has changed.
3. It verifies the proof of each such epoch, which the set before has signed.
4. It verifies the header's certificate against the last set.

A node that hides a change presents a certificate of the wrong set, which fails. To succeed it needs the keys of more
than two thirds of a set since the trusted header, which would mislead a light client too (docs/operating/trust.md).
"""

from __future__ import annotations

from collections.abc import Iterable
from operator import attrgetter
from typing import Final

from p2pledger.engine.ledger.finality import decode_validators, initial_header
from p2pledger.engine.ledger.tables import Table
from p2pledger.engine.ledger.validator_chain import ValidatorChain
from p2pledger.engine.rpc.fetch import fetch_validator_proofs
from p2pledger.engine.rpc.queries import NodeQueries
from p2pledger.primitives.chain.blocks import Header
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.validators import Validators
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import PeerFault

_MAX_EPOCH: Final = 2**62
_MAX_SETS: Final = 16_384
"""More changes of validators than one a day for forty years."""


@dataclass(frozen=True, slots=True)
class Checkpoint:
    """A trusted header, and its validators if they are known."""

    header: Header
    validators: Validators | None


def first_checkpoint(genesis: Genesis, trusted: Iterable[Header]) -> Checkpoint:
    """Return the highest of these headers and the genesis's own, which is that of its last restart if it has one."""
    header = max((initial_header(genesis), *trusted), key=attrgetter("height"))
    sets = (genesis.validator_set, *(restart.validators for restart in genesis.restarts))
    return Checkpoint(header, _validators_named_by(header, sets))


async def verify_recent_header(
    client: NodeQueries, start: Checkpoint, header: Header, certificate: bytes
) -> Checkpoint:
    """Verify that a header is final, and return it as the next checkpoint.

    Raises PeerFault, P2PLedgerError ``node_behind`` if it is below ``start``, and RequestFailed ``no_turns``.
    """
    if header == start.header and start.validators is not None:
        return start
    if header.epoch > _MAX_EPOCH:
        raise PeerFault(f"the header of height {header.height} has an impossible epoch", code="wrong_epoch")
    has_same_set = start.validators is not None and start.validators.hash == header.validators_hash
    changes = [] if has_same_set else await _fetch_unverified_sets(client)
    current = start.validators or _validators_named_by(start.header, changes)
    if current is None:
        what = f"the node does not list the validators of the trusted block {start.header.height}"
        raise PeerFault(what, code="untrusted_chain")
    first_epoch = start.header.epoch
    chain = ValidatorChain(client.genesis, [Validators(first_epoch, current.members)], max(1, first_epoch))
    chain.newest = start.header
    chain.require_current(header.height)
    chain.require_no_conflict(header)
    for change in changes:
        if chain.epoch < change.epoch <= header.epoch and change.hash != chain.changes[-1].hash:
            chain.epoch = change.epoch - 1
            await fetch_validator_proofs(client, chain, change.epoch)
    chain.epoch = max(chain.epoch, header.epoch)
    return Checkpoint(header, chain.check_finality([header.encode()], certificate).validators)


async def _fetch_unverified_sets(client: NodeQueries) -> list[Validators]:
    """Return each set of validators that the node lists, with its first epoch, in the order of the epochs."""
    sets: list[Validators] = []
    after = b""
    while lines := (await client.rows(Table.VALIDATORS, after=after, limit=64)).lines:
        sets += [decode_validators(row, int.from_bytes(key)) for key, row in lines]
        if lines[-1][0] <= after or len(sets) > _MAX_SETS:
            raise PeerFault("the node's list of validators does not end", code="malformed")
        after = lines[-1][0]
    return sets


def _validators_named_by(header: Header, sets: Iterable[Validators]) -> Validators | None:
    return next((each for each in sets if each.hash == header.validators_hash), None)
