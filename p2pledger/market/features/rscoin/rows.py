"""The rows of RSCoin. ``scheme`` in a key is the ``scheme_id`` of a base money."""

from __future__ import annotations

from typing import ClassVar, Final

from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.holdings.buckets import Spot
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.rscoin import MintetteAddress, NoteRoot

FLOW_MODULUS: Final = 2**64


@dataclass(frozen=True, slots=True)
class Scheme(PartRow):
    """The current period of an RSCoin scheme, keyed by scheme.

    ``total`` is the sum of the notes under ``roots``, which reflect the first ``included`` of all ``entries``. ``flow``
    is the sum of all issues less all redemptions, modulo 2^64, and ``included_flow`` that of the included ones. Their
    differences give the net of any run of entries without reading it. ``expelled`` has the latest expelled keys.

    ``ends_ms`` is the end of the bank's notice, or 0. A scheme that has ended has no mintettes. It keeps its counters,
    so that a later one repeats no identifier of a period or a note.
    """

    table: ClassVar[Table] = Table.LEDGER_LINKS
    kind: ClassVar[int] = 100

    asset: bytes
    central_bank: bytes
    period: int = 0
    opened_ms: int = 0
    mintettes: tuple[MintetteAddress, ...] = ()
    roots: tuple[NoteRoot, ...] = ()
    total: int = 0
    entries: int = 0
    included: int = 0
    flow: int = 0
    included_flow: int = 0
    expelled: tuple[bytes, ...] = ()
    ends_ms: int = 0

    def notes_at(self, flow: int) -> int:
        """Return the sum of all notes at the point where the scheme's issues less redemptions equalled ``flow``."""
        return (self.total + flow - self.included_flow) % FLOW_MODULUS


@dataclass(frozen=True, slots=True)
class NoteEntry(PartRow):
    """An issue or a redemption, keyed by scheme and number. It records the scheme's issues less redemptions after
    it.
    """

    table: ClassVar[Table] = Table.LEDGER_LINKS
    kind: ClassVar[int] = 101

    is_issue: bool
    note: bytes
    owner: bytes
    amount: int
    flow: int


@dataclass(frozen=True, slots=True)
class RedeemedNote(PartRow):
    """The entry that redeemed a note, keyed by scheme and note. It retires with that entry, once no root contains the
    note.
    """

    table: ClassVar[Table] = Table.LEDGER_LINKS
    kind: ClassVar[int] = 102

    entry: int


@dataclass(frozen=True, slots=True)
class MintetteRow(PartRow):
    """A mintette that the central bank has named, and the offence for which it was expelled, if any.

    The row's key is the scheme and the mintette's public key.
    """

    table: ClassVar[Table] = Table.LEDGER_LINKS
    kind: ClassVar[int] = 103

    offence: str = ""


def entry_key(scheme: bytes, number: int) -> bytes:
    return NoteEntry.key(scheme, number.to_bytes(8, "big"))


def reserve_spot(scheme: bytes) -> Spot:
    """Return the spot of the reserve. It is paid in, so holders' claims precede any regulatory order on the bank."""
    return Spot(Bucket.PAID_IN, scheme)
