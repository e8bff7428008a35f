"""Keys, tickets and valid legs for tests, without the cost of proving each leg.

With unsigned tickets, proofs depend only on the outputs' amounts and secrets and on the pool's keys. ``cheap_leg``
fixes the secrets, so it proves each pair of amounts once. Such notes hide nothing.
"""

from dataclasses import replace
from functools import cache
from hashlib import sha256

from p2pledger.client.confidential.keys import ViewingKey
from p2pledger.client.confidential.legs import blinding_offset, prove_leg, spent_notes
from p2pledger.client.confidential.notes import NoteContents, new_ticket, seal
from p2pledger.primitives.responses.confidential import PoolKeys


def seed_of(name):
    return sha256(name.encode()).digest()


@cache
def viewing_key(name, version=1):
    return ViewingKey.derive(seed_of(name), version)


def pool_keys(regulator, keeper, version=1):
    return PoolKeys(version, regulator.public, keeper.public, regulator.box_key, keeper.box_key)


def cheap_leg(inputs, outputs, keys):
    """Return a leg and the contents of its notes.

    ``inputs`` maps note identifiers to contents, and ``outputs`` are two pairs of a ticket and an amount. The balance
    is not checked, so this also makes legs that the ledger must refuse.
    """
    made = tuple(NoteContents(ticket, amount, bytes([place]) * 32) for place, (ticket, amount) in enumerate(outputs))
    leg = _proved(made[0].amount, made[1].amount, replace(keys, version=1))
    notes = tuple(seal(contents, keys) for contents in made)
    return replace(leg, inputs=spent_notes(inputs), outputs=notes, offset=blinding_offset(inputs, made)), made


@cache
def _proved(first, second, keys):
    ticket = new_ticket(bytes(32), bytes(32), bytes(32))
    outputs = NoteContents(ticket, first, bytes(32)), NoteContents(ticket, second, b"\1" * 32)
    return prove_leg({}, outputs, keys, entering=first + second)
