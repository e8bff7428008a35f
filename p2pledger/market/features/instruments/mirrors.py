"""Mirrors: assets that replicate an external register. They carry no title and never count toward supply.

Each day the mirror's depository reports the external total, with the hash of that register's statement. The ledger
records its own total beside it; any *difference* is public, and only the depository explains it. A statement is never
replaced: corrections go into the next day's.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from types import MappingProxyType
from typing import Any, ClassVar, Final

from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.engine.ledger.queries import rows
from p2pledger.engine.ledger.tables import Table, TableRow, register_of
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.instruments import circulating, is_mirror
from p2pledger.market.conditions.needed import first_kept_day
from p2pledger.market.conditions.reorganisations import changes_since
from p2pledger.market.rule import BlockContext, Refused, Rule, require_asset
from p2pledger.primitives.market.links import Reconcile
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.dates import day_text

_DAY_MS: Final = 86_400_000


@dataclass(frozen=True, slots=True)
class Statement(TableRow):
    """A mirror's daily statement: the external register's total at the end of a day, and the ledger's total when that
    was reported.
    """

    table: ClassVar[Table] = Table.STATEMENTS

    total: int
    held: int
    statement: bytes
    height: int
    time_ms: int

    @property
    def difference(self) -> int:
        """The ledger's total less the external register's."""
        return self.held - self.total


def statement_key(asset: bytes, day: int) -> bytes:
    """Return a statement's key. The statements of one mirror sort together, by day."""
    return asset + day.to_bytes(4, "big")


def statements_of(version: Readable, asset: bytes = b"") -> Iterator[tuple[bytes, int, Statement]]:
    """Yield (asset, day, statement) for one mirror or for all, in key order."""
    for key, row in rows(version, Table.STATEMENTS, asset):
        yield key[:16], int.from_bytes(key[16:], "big"), Statement.decode(row)


class ReconcileRule:
    """Reports the end-of-day holdings of the external register behind a mirror.

    who may     the depository whose register holds the mirror
    signed by   the depository
    needs       a mirror; a day (UTC) that has begun and has no report yet
    changes     the report is recorded together with the ledger's current total, or its last one before a
                reorganisation whose record date is not before that day
    refuses     (unknown_asset, unknown_register), not_permitted, not_a_mirror, wrong_time, retired
    """

    def must_sign(self, books: Books, operation: Reconcile) -> Iterator[bytes]:
        require_asset(books, operation.asset)
        register = books.register(register_of(operation.asset))
        if register is None:
            raise Refused(Reason.UNKNOWN_REGISTER)
        yield register.depository

    def execute(self, books: Books, operation: Reconcile, block: BlockContext) -> None:
        asset, register = operation.asset, books.register(register_of(operation.asset))
        if register is None:
            raise Refused(Reason.UNKNOWN_REGISTER)
        permissions.require(books, block, register.depository, operation.code, asset=asset, amount=operation.total)
        if not is_mirror(books, asset):
            raise Refused(Reason.NOT_A_MIRROR, f"nature of {asset_text(asset)}")
        if operation.day * _DAY_MS > block.time_ms:
            raise Refused(Reason.WRONG_TIME, "a statement is about a day that has begun")
        if operation.day < (first_day := first_kept_day(books, asset)):
            raise Refused(Reason.RETIRED, f"the statements before {day_text(first_day)}")
        key = statement_key(asset, operation.day)
        if books.row(Statement, key) is not None:
            raise Refused(Reason.WRONG_TIME, "a statement about this day is there")
        later = [each for each in changes_since(books, asset) if operation.day <= each.terms.record_day]
        total = later[0].circulating if later else circulating(books, asset)
        row = Statement(operation.total, total, operation.statement, block.height, block.time_ms)
        books.put(Statement, key, row)


RULES: Final[Mapping[type[Operation], Rule[Any]]] = MappingProxyType({Reconcile: ReconcileRule()})
"""The rules of mirrors."""
