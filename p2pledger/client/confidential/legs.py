"""Builds a leg: two new notes, their proofs, and the offset that balances them against the spent notes.

Validators check ``outputs - inputs = net G + offset H``, so the offset publishes the *sum* of the new blinders minus
the old ones. That is why a leg always makes two notes, each with a fresh secret:

- Outsiders learn nothing from the offset: either new blinder masks the other.
- The receiver knows its own blinder, and so learns the change's blinder minus the inputs'. That opens the difference
  of their commitments to the amount received, which it knew already.
- Whoever paid the inputs knows their amounts, and so the sum of the outputs. If it also receives one output, it knows
  the other's amount and blinder. No choice of blinders can hide that subtraction.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from p2pledger.client.confidential import group
from p2pledger.client.confidential.notes import NoteContents, seal
from p2pledger.client.confidential.proofs import prove_range, prove_validity
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.confidential import MAX_INPUTS, NoteLeg, SpentNote
from p2pledger.primitives.responses.confidential import PoolKeys


def prove_leg(
    inputs: Mapping[bytes, NoteContents],
    outputs: Sequence[NoteContents],
    keys: PoolKeys,
    *,
    entering: int = 0,
    leaving: int = 0,
) -> NoteLeg:
    """Return the leg that spends ``inputs``, given by note identifier, and makes ``outputs`` in their order.

    Shuffle the outputs, or their order tells the change from the payment. ``entering`` and ``leaving`` are the public
    units. Raises InvalidInput ``bad_leg``, ``unbalanced_leg`` or ``bad_key``.
    """
    if len(inputs) > MAX_INPUTS or len(outputs) != 2:
        raise InvalidInput(
            f"a confidential leg must spend at most {MAX_INPUTS} notes and create exactly two", code="bad_leg"
        )
    first, second = (note.secret for note in outputs)
    if first == second or {first, second} & {note.secret for note in inputs.values()}:
        raise InvalidInput("each new note needs a secret of its own", code="bad_leg")
    spent, made = (
        sum(note.amount for note in inputs.values()) + entering,
        sum(note.amount for note in outputs) + leaving,
    )
    if spent != made:
        raise InvalidInput(
            f"the leg does not balance: it spends {spent} units and creates {made}", code="unbalanced_leg"
        )
    notes = tuple(seal(contents, keys) for contents in outputs)
    readers = (keys.regulator_key, keys.keeper_key)
    validity_proofs = tuple(
        prove_validity(contents.halves, (note.low, note.high), readers)
        for contents, note in zip(outputs, notes, strict=True)
    )
    range_proof = prove_range(
        [half for contents in outputs for half in contents.halves],
        b"".join(note.low[:32] + note.high[:32] for note in notes),
    )
    return NoteLeg(*readers, spent_notes(inputs), notes, range_proof, validity_proofs, blinding_offset(inputs, outputs))


def spent_notes(inputs: Mapping[bytes, NoteContents]) -> tuple[SpentNote, ...]:
    """Return the public descriptions of a leg's input notes, sorted by identifier."""
    return tuple(SpentNote(note, inputs[note].ticket.key, inputs[note].commitment) for note in sorted(inputs))


def blinding_offset(inputs: Mapping[bytes, NoteContents], outputs: Sequence[NoteContents]) -> bytes:
    """Return the blinders of the outputs minus those of the inputs."""
    made, spent = (group.scalar_sum(note.blinder for note in notes) for notes in (outputs, inputs.values()))
    return group.scalar_subtract(made, spent)
