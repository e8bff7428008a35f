"""Share classes and option pools."""

from __future__ import annotations

import re
from collections.abc import Iterator
from fractions import Fraction
from itertools import islice
from typing import ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Holding, PartRow, Table
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.certificates import (
    ClassRow,
    Journal,
    class_of,
    label_id,
    put_class,
    reconcile,
    require_authorised,
    require_class,
)
from p2pledger.market.conditions.instruments import circulating
from p2pledger.market.conditions.pools import require_unpooled
from p2pledger.market.holdings.due import DueKind, schedule
from p2pledger.market.holdings.flags import AssetFlag, set_asset_flag
from p2pledger.market.rule import BlockContext, Refused, require_asset, require_no_overflow
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.cap_table import MAX_CLASSES, MAX_POOLS, SetOptionPool, SetShareClass
from p2pledger.primitives.market.cap_table_events import Split
from p2pledger.primitives.names import AssetKind, asset_text
from p2pledger.primitives.reasons import Reason

PAGE: Final = 32
"""The number of holdings that get certificates in one run of ``certify_holders``."""
_DECIMAL: Final = re.compile(r"[+-]?[0-9]+(\.[0-9]{1,10})?")


@dataclass(frozen=True, slots=True)
class PoolRow(PartRow):
    """An option pool, keyed by company and ``label_id``. Cancelled and expired options return to the pool."""

    table: ClassVar[Table] = Table.ISSUER_SERVICES
    kind: ClassVar[int] = 75

    terms: SetOptionPool
    options: int = 0
    exercised: int = 0

    @property
    def available(self) -> int:
        return max(0, self.terms.reserved - self.options - self.exercised)


def pool_key(company: bytes, name: str) -> bytes:
    return PoolRow.key(company, label_id(PoolRow, company, name))


def pools_of(books: Books, company: bytes) -> list[PoolRow]:
    return [row for _, row in books.rows(PoolRow, PoolRow.prefix(company))]


def dilution_of(books: Books, asset: bytes) -> tuple[bytes, Fraction]:
    """Follow a class's conversions to the end. Return the final class, and its shares per share of this class."""
    ratio = Fraction(1)
    while (terms := require_class(books, asset).terms).converts_to:
        asset, ratio = terms.converts_to, ratio * Fraction(terms.numerator, terms.denominator)
    return asset, ratio


def apply_class(journal: Journal, terms: SetShareClass) -> None:
    books, company = journal.books, journal.row
    asset = require_asset(books, terms.asset)
    if asset.issuer != journal.company or asset.kind is not AssetKind.SECURITY:
        raise Refused(Reason.BAD_CAP_TABLE_TERMS, f"{asset_text(terms.asset)} is no security of the company")
    for name, text in (("votes_per_share", terms.votes_per_share), ("seniority", terms.seniority)):
        if not _DECIMAL.fullmatch(text):
            raise Refused(Reason.BAD_CAP_TABLE_TERMS, f"{name} is no decimal number")
    if not terms.converts_to and (terms.numerator, terms.denominator) != (1, 1):
        raise Refused(Reason.BAD_CAP_TABLE_TERMS, "a conversion ratio needs converts_to")
    target = terms.converts_to
    while target:
        if target == terms.asset:
            raise Refused(Reason.BAD_CAP_TABLE_TERMS, "the class would convert into itself")
        target = journal.share_class(target).terms.converts_to
    if (row := class_of(books, terms.asset)) is None:
        require_unpooled(books, terms.asset, "cap table")
        if len(company.classes) == MAX_CLASSES:
            raise Refused(Reason.BAD_CAP_TABLE_TERMS, f"a company has at most {MAX_CLASSES} classes")
        journal.put(replace(company, classes=(*company.classes, terms.asset)))
        set_asset_flag(books, terms.asset, AssetFlag.CERTIFICATED, True)
    put_class(books, replace(row, terms=terms) if row else ClassRow(journal.company, terms))


def apply_pool(journal: Journal, terms: SetOptionPool) -> PoolRow:
    journal.share_class(terms.asset)
    books, key = journal.books, pool_key(journal.company, terms.name)
    row = books.row(PoolRow, key)
    if row is None and len(pools_of(books, journal.company)) == MAX_POOLS:
        raise Refused(Reason.BAD_CAP_TABLE_TERMS, f"a company has at most {MAX_POOLS} pools")
    if row is not None and row.terms.asset != terms.asset:
        raise Refused(Reason.BAD_CAP_TABLE_TERMS, f"the pool is of {asset_text(row.terms.asset)}")
    row = replace(row, terms=terms) if row else PoolRow(terms)
    books.put(PoolRow, key, row)
    return row


def apply_split(journal: Journal, event: Split) -> None:
    def scaled(quantity: int) -> int:
        require_no_overflow(quantity := quantity * event.numerator // event.denominator, 0)
        return quantity

    journal.share_class(event.asset)
    for pool in pools_of(journal.books, journal.company):
        if pool.terms.asset == event.asset:
            terms = replace(pool.terms, reserved=scaled(pool.terms.reserved))
            row = PoolRow(terms, pool.options, scaled(pool.exercised))
            journal.books.put(PoolRow, pool_key(journal.company, terms.name), row)


def journal_for(books: Books, block: BlockContext, asset: bytes, code: int) -> Journal:
    """Return the journal of an asset's issuer, if permissions let it send this operation."""
    issuer = require_asset(books, asset).issuer
    permissions.require(books, block, issuer, code, asset=asset)
    return Journal.today(books, block, issuer)


class SetShareClassRule:
    """Creates or changes a share class.

    who may     the asset's issuer
    signed by   the asset's issuer
    needs       a security; at most 32 classes; conversions that end in a class of the same issuer; authorised shares
                for all its shares and options, in all registers
    changes     the class and the journal; the asset's flag CERTIFICATED; a task certifies existing holdings
    refuses     (unknown_asset), not_permitted, bad_cap_table_terms, no_share_class, above_authorised
    """

    def must_sign(self, books: Books, operation: SetShareClass) -> Iterator[bytes]:
        yield require_asset(books, operation.asset).issuer

    def execute(self, books: Books, operation: SetShareClass, block: BlockContext) -> None:
        asset = operation.asset
        journal, is_new = journal_for(books, block, asset, operation.code), class_of(books, asset) is None
        if operation.converts_to:
            require_asset(books, operation.converts_to)  # A split of it may be changing this ratio.
        apply_class(journal, operation)
        journal.append(operation)
        require_authorised(books, block, asset, own_limit_only=True)
        if is_new and circulating(books, asset):
            put_class(books, replace(require_class(books, asset), is_certifying=True))
            schedule(books, block.time_ms, DueKind.CERTIFY_HOLDERS, asset.ljust(32, b"\0"))


def certify_holders(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: issues certificates for the next holdings that existed before their share class was created."""
    asset = reference[:16]
    require_asset(books, asset)
    row = require_class(books, asset)
    page = list(islice(books.rows(Holding, asset, row.cursor or None), PAGE))
    for key, holding in page:
        reconcile(Journal.today(books, block, row.company), asset, key[16:], holding.total)
    cursor = page[-1][0] if len(page) == PAGE else b""
    put_class(books, replace(require_class(books, asset), is_certifying=bool(cursor), cursor=cursor))
    if cursor:
        schedule(books, block.time_ms, DueKind.CERTIFY_HOLDERS, reference)
    return 1 + len(page)


class SetOptionPoolRule:
    """Creates an option pool or changes its size.

    who may     the asset's issuer
    signed by   the asset's issuer
    needs       a share class; at most 32 pools; a size that covers the pool's outstanding and exercised options
    changes     the pool and the journal
    refuses     (unknown_asset), not_permitted, no_share_class, bad_cap_table_terms, above_authorised
    """

    def must_sign(self, books: Books, operation: SetOptionPool) -> Iterator[bytes]:
        yield require_asset(books, operation.asset).issuer

    def execute(self, books: Books, operation: SetOptionPool, block: BlockContext) -> None:
        journal = journal_for(books, block, operation.asset, operation.code)
        require_pool_covers(apply_pool(journal, operation))
        journal.append(operation)


def require_pool_covers(row: PoolRow) -> None:
    if row.options + row.exercised > row.terms.reserved:
        raise Refused(Reason.ABOVE_AUTHORISED, f"pool {row.terms.name}")
