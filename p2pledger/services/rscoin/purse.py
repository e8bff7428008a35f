"""A wallet's notes and payments, as a value. No I/O.

A payment is stored before any mintette sees it, and its inputs leave the purse then. It stays *pending* until it has a
receipt or its period ends. The next period's opening notes then show its outcome: it has *lapsed* if its change is
missing, or if its inputs remain. Those notes replace the purse's contents, so losing a purse loses no note.
"""

from __future__ import annotations

from collections.abc import Container, Iterable
from dataclasses import dataclass, replace
from enum import StrEnum
from typing import Final

from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.keys import Keypair
from p2pledger.services.rscoin.protocol import (
    MAX_INPUTS,
    Output,
    Payment,
    Period,
    ProvenNote,
    Receipt,
    encoded,
    note_of,
    owner_of,
    payment_id,
    total_of,
)

_KEPT_RECEIPTS: Final = 256
"""The number of most recent payments that keep their receipts when a new period begins.

Older payments are dropped, except those with an idempotency key (``once``), which must never be paid twice.
"""
_WHERE_NOTES_ARE: Final = (
    "An incoming payment can be spent once its receipt is received, and issued notes from the next period on"
)


class Status(StrEnum):
    PENDING = "pending"
    SETTLED = "settled"
    LAPSED = "lapsed"


@dataclass(frozen=True, slots=True)
class Sent:
    """A payment of this wallet. ``receipt`` is empty if the period ended before the wallet had one."""

    period: bytes
    data: bytes
    once: str = ""
    status: Status = Status.PENDING
    receipt: bytes = b""

    @property
    def payment(self) -> Payment:
        return Payment.split(self.period, self.data)

    def ended(self, notes: Container[bytes]) -> Sent:
        """Return this pending payment as settled or lapsed, judging by the payer's notes after its period."""
        payment = self.payment
        change = [note for note in payment.outputs if owner_of(note) == owner_of(payment.inputs[0])]
        has_settled = change[0] in notes if change else not any(note in notes for note in payment.inputs)
        return replace(self, status=Status.SETTLED if has_settled else Status.LAPSED)


@dataclass(frozen=True, slots=True)
class Purse:
    """A wallet's notes and payments.

    ``notes`` can be spent. ``claims`` can be redeemed now, and ``maturing`` in the next period.
    """

    period: int = 0
    notes: tuple[bytes, ...] = ()
    claims: tuple[ProvenNote, ...] = ()
    maturing: tuple[bytes, ...] = ()
    sent: tuple[Sent, ...] = ()
    received: tuple[bytes, ...] = ()
    """The ids of this period's payments whose outputs the purse has taken."""
    receipts: tuple[Receipt, ...] = ()
    """The receipts of this period's notes, until those are spent."""

    @property
    def pending(self) -> list[Sent]:
        return [each for each in self.sent if each.status is Status.PENDING]

    def in_period(self, number: int, opening: Iterable[ProvenNote], spent: Container[bytes] = ()) -> Purse:
        """Return the purse for the later period ``number``, given the owner's notes at the start of that period.

        ``spent`` lists those of the notes that have been spent since, which can happen if this purse replaces a lost
        one.
        """
        proven = {each.note: each for each in opening}
        notes = tuple([note for note in sorted(proven) if note_of(note).is_spendable and note not in spent])
        claims = tuple([each for note, each in proven.items() if not note_of(note).is_spendable])
        sent = [each.ended(proven) if each.status is Status.PENDING else each for each in self.sent]
        older = [replace(each, receipt=b"") for each in sent[:-_KEPT_RECEIPTS] if each.once]
        return Purse(number, notes, claims, (), (*older, *sent[-_KEPT_RECEIPTS:]))

    def receipts_of(self, notes: Iterable[bytes]) -> tuple[Receipt, ...]:
        """Return the receipts of the payments that made these notes."""
        makers = {note[:32] for note in notes}
        return tuple([each for each in self.receipts if payment_id(each.period, each.payment) in makers])

    def paying(self, period: Period, keypair: Keypair, output: Output, once: str) -> tuple[Purse, Sent, bool]:
        """Sign a payment from the largest notes. Return the new purse, the payment, and whether it creates the output.

        If the output needs too many inputs, the payment only merges notes. Raises InvalidInput ``insufficient_notes``.
        """
        if total_of(self.notes) < output.amount:
            raise InvalidInput(
                "the wallet's notes add up to less than the amount", hint=_WHERE_NOTES_ARE, code="insufficient_notes"
            )
        inputs: list[bytes] = []
        for note in sorted(self.notes, key=lambda note: -note_of(note).amount)[:MAX_INPUTS]:
            if total_of(inputs) < output.amount:
                inputs.append(note)
        is_final = total_of(inputs) >= output.amount
        outputs = [output] * is_final
        if change := total_of(inputs) - output.amount * is_final:
            outputs.append(Output(keypair.public_key, change))
        sent = Sent(period.id, Payment.signed(period.id, keypair, inputs, outputs).data, once * is_final)
        notes = tuple([note for note in self.notes if note not in inputs])
        return replace(self, notes=notes, sent=(*self.sent, sent)), sent, is_final

    def settled(self, sent: Sent, receipt: Receipt, owner: bytes) -> Purse:
        done = replace(sent, status=Status.SETTLED, receipt=encoded(receipt))
        purse = replace(self, sent=tuple([done if each == sent else each for each in self.sent])).taking(receipt, owner)
        unspent = [*purse.notes, *(note for each in purse.pending for note in each.payment.inputs)]
        return replace(purse, receipts=purse.receipts_of(unspent))

    def taking(self, receipt: Receipt, owner: bytes) -> Purse:
        """Add the owner's outputs of a valid receipt, unless they were added before."""
        payment = Payment.split(receipt.period, receipt.payment)
        if payment.id in self.received:
            return self
        own = [note for note in payment.outputs if owner_of(note) == owner]
        notes = (*self.notes, *(note for note in own if note_of(note).is_spendable))
        maturing = (*self.maturing, *(note for note in own if not note_of(note).is_spendable))
        received, receipts = (*self.received, payment.id), (*self.receipts, receipt)
        return replace(self, notes=notes, maturing=maturing, received=received, receipts=receipts)
