"""The effect of a regulatory order on a unit, as one table of buckets by powers.

A unit is in exactly one bucket (``holdings/buckets.py``); an order has exactly one power
(``primitives/market/orders.py``). ``TABLE`` maps each pair to one of five outcomes. ``held.py`` consults it to hold
units, and ``features/orders/seizure.py`` to seize them. A missing cell is an error at import.

Rationale:

* *Free* units carry no other right: every power takes effect at once.
* A *lock* is a right that the owner gave a controller before the order. Locked units can only return to the owner, so
  a freeze loses nothing by waiting, and a clawback seizes the returned units. A forced transfer passes title, subject
  to the controller's right.
* *Settling* units are promised by an irrevocable instruction, which only a freeze can stop. A clawback lets it settle,
  because the counterparty delivered in good faith, and attaches to the proceeds. A forced transfer would leave the
  counterparty with an instruction that cannot settle, and is refused: the authority must freeze, or name other buckets.
* An *escrow* gives its beneficiary a conditional right. A freeze stops everything, including fulfilment, and suspends
  the deadline. A clawback waits: if the condition is met, the beneficiary's right has priority; otherwise the units
  return and are seized. A forced transfer passes title, subject to the condition. A *standing offer* uses the same
  bucket but gives no one a right: a seizing power withdraws it, which ends the encumbrance at once.
* A *pending* payment has not been made: a freeze stops it, and a seizing power cancels it and takes the money.
* Money that an issuer has *paid in* belongs to the bondholders, whose claims predate the order. Only the remainder
  returns to the issuer and becomes subject to the order. The same holds for units *pledged* under a contract: the
  counterparty has relied on them.
* *Committed* units await trades that are not yet irrevocable. If orders had to wait for them, a holder could evade an
  order by selling through the venue. A freeze stops the trades, and a seizing power ends the position.
* A *release* lifts one order wherever its units are. Other rights on them remain.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from enum import IntEnum
from types import MappingProxyType
from typing import Final

from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.orders import Power


class Outcome(IntEnum):
    """The effect of a regulatory order on a unit. The numbers are stored in rows, and no other outcome exists."""

    EFFECTIVE_NOW = 0
    EFFECTIVE_WHEN_ENCUMBRANCE_ENDS = 1
    ATTACHES_TO_PROCEEDS = 2
    TRANSFERS_SUBJECT_TO_PRIOR_RIGHT = 3
    REFUSED = 4

    @property
    def words(self) -> str:
        """The outcome as display text, such as `effective now`."""
        return self.name.lower().replace("_", " ") + (" (out_of_reach)" if self is Outcome.REFUSED else "")


_NOW: Final = Outcome.EFFECTIVE_NOW
_LATER: Final = Outcome.EFFECTIVE_WHEN_ENCUMBRANCE_ENDS
_PROCEEDS: Final = Outcome.ATTACHES_TO_PROCEEDS
_SUBJECT: Final = Outcome.TRANSFERS_SUBJECT_TO_PRIOR_RIGHT
_REFUSED: Final = Outcome.REFUSED

TABLE: Final[Mapping[tuple[Bucket, Power], Outcome]] = MappingProxyType(
    {
        (Bucket.FREE, Power.FREEZE): _NOW,
        (Bucket.FREE, Power.PARTIAL_FREEZE): _NOW,
        (Bucket.FREE, Power.CLAWBACK): _NOW,
        (Bucket.FREE, Power.FORCED_TRANSFER): _NOW,
        (Bucket.FREE, Power.RELEASE): _NOW,
        (Bucket.LOCKED, Power.FREEZE): _LATER,
        (Bucket.LOCKED, Power.PARTIAL_FREEZE): _LATER,
        (Bucket.LOCKED, Power.CLAWBACK): _LATER,
        (Bucket.LOCKED, Power.FORCED_TRANSFER): _SUBJECT,
        (Bucket.LOCKED, Power.RELEASE): _NOW,
        (Bucket.SETTLING, Power.FREEZE): _NOW,
        (Bucket.SETTLING, Power.PARTIAL_FREEZE): _NOW,
        (Bucket.SETTLING, Power.CLAWBACK): _PROCEEDS,
        (Bucket.SETTLING, Power.FORCED_TRANSFER): _REFUSED,
        (Bucket.SETTLING, Power.RELEASE): _NOW,
        (Bucket.ESCROWED, Power.FREEZE): _NOW,
        (Bucket.ESCROWED, Power.PARTIAL_FREEZE): _NOW,
        (Bucket.ESCROWED, Power.CLAWBACK): _LATER,
        (Bucket.ESCROWED, Power.FORCED_TRANSFER): _SUBJECT,
        (Bucket.ESCROWED, Power.RELEASE): _NOW,
        (Bucket.PENDING, Power.FREEZE): _NOW,
        (Bucket.PENDING, Power.PARTIAL_FREEZE): _NOW,
        (Bucket.PENDING, Power.CLAWBACK): _NOW,
        (Bucket.PENDING, Power.FORCED_TRANSFER): _NOW,
        (Bucket.PENDING, Power.RELEASE): _NOW,
        (Bucket.PAID_IN, Power.FREEZE): _LATER,
        (Bucket.PAID_IN, Power.PARTIAL_FREEZE): _LATER,
        (Bucket.PAID_IN, Power.CLAWBACK): _LATER,
        (Bucket.PAID_IN, Power.FORCED_TRANSFER): _REFUSED,
        (Bucket.PAID_IN, Power.RELEASE): _NOW,
        (Bucket.PLEDGED, Power.FREEZE): _LATER,
        (Bucket.PLEDGED, Power.PARTIAL_FREEZE): _LATER,
        (Bucket.PLEDGED, Power.CLAWBACK): _LATER,
        (Bucket.PLEDGED, Power.FORCED_TRANSFER): _REFUSED,
        (Bucket.PLEDGED, Power.RELEASE): _NOW,
        (Bucket.COMMITTED, Power.FREEZE): _NOW,
        (Bucket.COMMITTED, Power.PARTIAL_FREEZE): _NOW,
        (Bucket.COMMITTED, Power.CLAWBACK): _NOW,
        (Bucket.COMMITTED, Power.FORCED_TRANSFER): _NOW,
        (Bucket.COMMITTED, Power.RELEASE): _NOW,
    }
)
"""The table of powers: the effect of a regulatory order, for each pair of bucket and power."""


def missing_cells(
    table: Mapping[tuple[Bucket, Power], Outcome],
    buckets: Iterable[IntEnum] = Bucket,
    powers: Iterable[IntEnum] = Power,
) -> list[str]:
    """Return a description of each missing or surplus cell of a table of buckets by powers; empty if it is complete."""
    product = {(bucket, power): f"{bucket.name} x {power.name}" for bucket in buckets for power in powers}
    lacking = [f"no cell {name}" for cell, name in product.items() if cell not in table]
    return lacking + [f"a cell {cell} of no bucket or power" for cell in table if cell not in product]


_MISSING: Final = missing_cells(TABLE)
assert not _MISSING, f"the table of powers is not complete: {', '.join(_MISSING)}"


def render() -> str:
    """Return the table as Markdown text, with a row for each bucket and a column for each power."""
    head = ["bucket", *(power.name.lower().replace("_", " ") for power in Power)]
    rows = [[bucket.name.lower(), *(TABLE[bucket, power].words for power in Power)] for bucket in Bucket]
    widths = [max(len(row[column]) for row in [head, *rows]) for column in range(len(head))]

    def line(cells: list[str]) -> str:
        return "| " + " | ".join(cell.ljust(width) for cell, width in zip(cells, widths, strict=True)) + " |"

    rule = "|" + "|".join("-" * (width + 2) for width in widths) + "|"
    return "\n".join([line(head), rule, *(line(row) for row in rows)])
