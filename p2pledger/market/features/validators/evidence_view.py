"""The view of double-signing reported to the ledger."""

from __future__ import annotations

from itertools import islice

from p2pledger.engine.ledger.tables import EvidenceRow
from p2pledger.market.reading.access import PAGE, Reading, optional
from p2pledger.primitives.chain.evidence import EvidenceKind
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.responses.evidence import EvidenceLine, EvidenceList


def evidence(read: Reading, fields: Fields) -> EvidenceList:
    """The validators that were reported for signing twice."""
    rows = list(islice(read.books.rows(EvidenceRow, after=optional(fields, "after", 40) or None), PAGE))
    lines = []
    for place, row in rows:
        key, epoch = place[:32], int.from_bytes(place[32:], "big")
        name = next((seat.name for seat in read.books.validators_in_force(epoch).members if seat.key == key), "")
        lines.append(EvidenceLine(key, name, EvidenceKind(row.kind).name.lower(), epoch, row.view, row.height))
    return EvidenceList(tuple(lines), rows[-1][0] if len(rows) == PAGE else b"")
