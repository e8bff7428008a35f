"""The face value of a security's unit.

It is apart from the description, so that a bond gets one without being described or suspended. No rule reads it.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.reorganisations import Change
from p2pledger.market.feature import Follower, Stage
from p2pledger.market.reading.access import Reading, optional
from p2pledger.market.reading.budget import cursor_of, page_of
from p2pledger.market.rule import BlockContext, Refused, require_asset
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX, Fields
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.market.face_values import SetFaceValue
from p2pledger.primitives.market.reorganisations import ReorganisationKind
from p2pledger.primitives.names import AssetKind
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.face_values import FaceValueLine, FaceValueList
from p2pledger.primitives.text.prices import price_text


@dataclass(frozen=True, slots=True)
class FaceValueRow(PartRow):
    """The face amount of one whole unit in 10^-8, keyed by asset. It is 0 if a split has made it inexpressible."""

    table: ClassVar[Table] = Table.SHARED
    kind: ClassVar[int] = 180

    face_value: int


class SetFaceValueRule:
    """Sets or removes the face value of a security.

    who may     the depository of the asset's register
    signed by   by
    needs       a security
    changes     the face value
    refuses     unknown_asset, not_permitted, bad_description
    """

    def must_sign(self, books: Books, operation: SetFaceValue) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: SetFaceValue, block: BlockContext) -> None:
        asset = require_asset(books, operation.asset)
        permissions.require(books, block, operation.by, operation.code, asset=operation.asset)
        if asset.kind is not AssetKind.SECURITY:
            raise Refused(Reason.BAD_DESCRIPTION, rule="money has no face value")
        row = FaceValueRow(operation.face_value) if operation.face_value else None
        books.put(FaceValueRow, FaceValueRow.key(operation.asset), row)


def face_values(read: Reading, fields: Fields) -> FaceValueList:
    """The face value of one security, or a page of all face values."""
    asset, after = optional(fields, "asset", 16), cursor_of(fields)
    rows = read.books.rows(FaceValueRow, FaceValueRow.prefix(asset), FaceValueRow.key(after[:16]) if after else None)
    lines = (FaceValueLine(key[1:17], price_text(row.face_value)) for key, row in rows)
    return FaceValueList(*page_of(lines, lambda line: line.asset, after))


def _restate(books: Books, block: BlockContext, change: Change, key: bytes, row: FaceValueRow) -> None:
    """Divide the face value in a split. A stock dividend adds units of the same face value."""
    if change.terms.kind is ReorganisationKind.SPLIT:
        divided = row.face_value / change.kept
        books.put(
            FaceValueRow, key, FaceValueRow(int(divided) if divided.denominator == 1 and divided <= U64_MAX else 0)
        )


FOLLOWER: Final = Follower(FaceValueRow, Stage.RESTATE, _restate, FaceValueRow.prefix, Gate.FACE_VALUES)
