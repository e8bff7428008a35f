"""Describes any row of the state in words. Fields come from the row's class, so a new table needs no code here."""

from __future__ import annotations

import re
from dataclasses import fields, is_dataclass
from enum import Enum
from typing import Any, Final

from p2pledger import core
from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.engine.ledger.tables import KEY_WIDTHS, Holding, PartRow, Table
from p2pledger.market.catalogue import FEATURES
from p2pledger.market.conditions.parties import holder_of, party_named
from p2pledger.market.contracts.terms import Terms
from p2pledger.market.features.settlement.rows import InstructionRow, Moment
from p2pledger.market.proofs.record_proof import ProvedRecord
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.text.amounts import amount_of
from p2pledger.primitives.text.dates import day_text, time_text
from p2pledger.primitives.text.display import to_json_value
from p2pledger.primitives.text.prices import price_text
from p2pledger.primitives.text.rates import rate_text

_KEY_PARTS: Final = {20: (4, 4, 12), 36: (32, 4), 48: (16, 32), 64: (32, 32), 80: (16, 32, 32)}
"""Maps the width of a key to the widths of its parts, in bytes. ``_OTHER_KEY_PARTS`` has the exceptions."""
_OTHER_KEY_PARTS: Final = {Table.BENEFICIARIES: (32, 16, 32), Table.CLAIMS: (32, 16, 32), Table.STATEMENTS: (16, 4)}
_AMOUNTS: Final = frozenset(
    {"amount", "free", "locked", "issued", "redeemed", "quantity", "arrived", "departed", "issue_size", "units", "per"}
    | {"needed", "loss", "total", "seen", "taken"}
)
_MONEY_AMOUNTS: Final = frozenset(
    {"amount", "cash", "owed", "threshold", "minimum_transfer", "called", "net_sum", "value", "due", "paid_in", "paid"}
    | {"daily_limit", "debited"}
)
"""The fields that are amounts of money, in a record that names a ``money`` itself or in its terms."""
_RATES: Final = frozenset({"rate", "next_rate", "cash_rate", "haircut", "price_tolerance", "price_limit"})
_BOOK_PRICES: Final = frozenset({"tick", "lowest", "highest", "reference_price"})
_INTERNAL: Final = frozenset(
    {
        "legs_digest",
        "stated_digest",
        "added_charges",
        "firms",
        "legs_there",
        "due_kind",
        "is_principal",
        "over",
        "must_close",
        "next_entry",
    }
)
_KINDS: Final[dict[tuple[Table, int | None], Any]] = {
    (row.table, row.kind if issubclass(row, PartRow) else None): row for feature in FEATURES for row in feature.rows
}
"""The class of each kind of row, by (table, kind). The kind is None for a table with only one kind of row."""


@dataclass(frozen=True, slots=True)
class FieldChange:
    """A field's values before and after a change. An absent value is empty."""

    field: str
    before: str
    after: str


@dataclass(frozen=True, slots=True)
class Change:
    """A block's change to a record. ``record`` is its kind, such as holding, and ``of`` identifies it."""

    record: str
    of: str
    fields: tuple[FieldChange, ...]


@dataclass(frozen=True, slots=True)
class RetiredField:
    name: str
    value: str


@dataclass(frozen=True, slots=True)
class RetiredLine:
    """A retired row in words, as it was when the block at ``height`` removed it from the state.

    ``record`` is its kind, and ``of`` identifies it.
    """

    record: str
    of: str
    height: int
    fields: tuple[RetiredField, ...]


def retired_lines(found: ProvedRecord, names: Readable | None = None) -> list[RetiredLine]:
    """Return the proved rows in words. Without the state ``names``, accounts are hexadecimal and amounts unscaled."""
    lines = []
    for row in found.rows:
        before, after = (Books(names or core.empty_state(KEY_WIDTHS)) for _ in range(2))
        before.write(row.table, row.key, None)
        after.write(row.table, row.key, row.value)
        try:
            change = change_of(row.table, row.key, before, after)
            times = _times(InstructionRow.decode(row.value)) if row.table is Table.INSTRUCTIONS else ()
        except AssertionError, ValueError, TypeError:  # A row of an unknown network, or of a later version.
            change = Change(row.table.name.lower(), row.key.hex(), (FieldChange("bytes", "", row.value.hex()),))
            times = ()
        values = tuple(RetiredField(each.field, each.after) for each in change.fields)
        lines.append(RetiredLine(change.record, change.of, row.height, values + times))
    return lines


def _times(row: InstructionRow) -> tuple[RetiredField, ...]:
    """Return the times in a retired row as fields, since its proof has no blocks to take them from."""
    moments = ((field.name, getattr(row, field.name)) for field in fields(row))
    return tuple(
        RetiredField(f"{name}_time", time_text(each.time_ms))
        for name, each in moments
        if isinstance(each, Moment) and each.height
    )


def sides_of(found: ProvedRecord, lines: list[RetiredLine]) -> list[tuple[str, list[RetiredLine]]]:
    """Group the ``retired_lines`` of a matched pair by side, under headings. Any other record is one unnamed group."""
    try:
        rows = {row.key: InstructionRow.decode(row.value) for row in found.rows if row.table is Table.INSTRUCTIONS}
        other = next(key for key, row in rows.items() if row.pair in rows and not row.is_principal)
    except StopIteration, AssertionError, ValueError, TypeError:
        return [("", lines)]
    first, second = (
        [line for row, line in zip(found.rows, lines, strict=True) if row.key.startswith(other) == is_other]
        for is_other in (False, True)
    )
    return [
        ("One trade of two matched instructions. The legs of the trade are those of this one:", first),
        ("Its counterpart. These legs show what that side instructed, and are no second delivery:", second),
    ]


def terms_text(data: bytes) -> str:
    """Return a contract's encoded terms as text, or in hexadecimal if they are invalid, as in a refused transaction."""
    try:
        return f"({written_text(Terms.decode(data).written)})"
    except PeerFault:
        return data.hex()


def written_text(value: Any) -> str:
    """Return a value of ``Terms.written`` as text: a list, a name with its value, or a plain value."""
    if not isinstance(value, tuple):
        return str(value)
    return ", ".join(f"{each[0]} {_nested(each[1])}" if isinstance(each, tuple) else str(each) for each in value)


def _nested(value: Any) -> str:
    return f"({written_text(value)})" if isinstance(value, tuple) else str(value)


def account_text(books: Books, account: bytes) -> str:
    """Return an account's display name.

    That is the party's name for its own account, ``name/1a2b3c4d`` for its other accounts, and otherwise the account in
    hexadecimal.
    """
    holder = holder_of(books, account)
    party = party_named(books, holder)
    if party is None:
        return account.hex()
    return party.name if holder == account else f"{party.name}/{account.hex()[:8]}"


def change_of(table: Table, key: bytes, before: Books, after: Books) -> Change:
    """Describe in words the fields in which a row differs between two states."""
    kind = _KINDS.get((table, key[0])) or _KINDS.get((table, None))
    if kind is None:
        raw = [(books.read(table, key) or b"").hex() for books in (before, after)]
        return Change(table.name.lower(), key.hex(), (FieldChange("bytes", *raw),))
    old, new = (books.row(kind, key) or (Holding() if kind is Holding else None) for books in (before, after))
    row: Any = new or old
    parts = _parts(table, key, kind)
    asset = getattr(row, "asset", b"") or getattr(row, "source_asset", b"")
    asset = asset or next((part for part in parts if len(part) == 16), b"")
    changes = []
    for name in (field.name for field in fields(row) if field.name not in _INTERNAL):
        values = getattr(old, name, None), getattr(new, name, None)
        if values[0] != values[1] and any(each or isinstance(each, Enum) for each in values):
            texts = [_text(after, name, each, _asset_of(row, name, asset)) for each in values]
            if any(texts):
                changes.append(FieldChange(name.removesuffix("_ms"), *texts))
    if table in (Table.INSTRUCTIONS, Table.LEGS) and new is None:
        changes = [FieldChange("retired", "no", "yes")]
    if not changes and (old is None or new is None):
        changes.append(FieldChange("exists", "yes" if old else "no", "yes" if new else "no"))
    named = " ".join(_part_text(after, part) for part in parts)
    record = re.sub("(?<=.)(?=[A-Z])", " ", kind.__name__.removesuffix("Row")).lower()
    reference = row.name if table is Table.INSTRUCTIONS else ""
    return Change(record, f"{named} ({reference})" if reference else named, tuple(changes))


def _asset_of(record: Any, name: str, asset: bytes) -> Any:
    """Return the asset in which a record's field is an amount; empty if it is no amount. ``asset`` is the default."""
    money = getattr(record, "money", b"") or getattr(getattr(record, "terms", None), "money", b"")
    if money and name in _MONEY_AMOUNTS:
        return money
    if name.endswith("_amount"):
        return getattr(record, name.removesuffix("_amount"), b"")
    return asset if name in _AMOUNTS or name == "owed" else b""


def units_text(books: Books, units: int, asset: bytes) -> str:
    try:
        row = books.asset(asset)
    except PeerFault:  # The proofs of earlier releases lack the rows of some assets.
        row = None
    return f"{amount_of(units, row.decimals):f}" if row else f"{units} smallest units"


def _parts(table: Table, key: bytes, kind: type[Any]) -> list[bytes]:
    if issubclass(kind, PartRow):
        is_of_asset = "@" in to_json_value(key[1:17])
        cut = (key[1:17], key[17:49], key[49:]) if is_of_asset else (key[1:33], key[33:65], key[65:])
        return [part for part in cut if any(part)]
    parts = []
    for width in _OTHER_KEY_PARTS.get(table) or _KEY_PARTS.get(len(key), (len(key),)):
        parts.append(key[:width])
        key = key[width:]
    return parts


def _part_text(books: Books, part: bytes) -> str:
    if len(part) == 4 and not part[0]:
        return str(int.from_bytes(part, "big"))
    text = _text(books, "", part)
    return text[:16] if text == part.hex() else text


def _text(books: Books, name: str, value: Any, asset: Any = b"") -> str:
    match value:
        case None:
            return ""
        case str():
            return str(value)
        case Enum():
            return (value.name or "").lower()
        case bool():
            return "yes" if value else "no"
        case int() if name.endswith(("_ms", "_day")):
            return (time_text if name.endswith("_ms") else day_text)(value) if value else ""
        case int() if name in _BOOK_PRICES:
            return price_text(value)
        case int() if name in _RATES:
            return rate_text(value)
        case int() if isinstance(asset, bytes) and len(asset) == 16:
            return units_text(books, value, asset)
        case bytes() if name == "owed" and asset:
            return units_text(books, int.from_bytes(value, "big"), asset)
        case bytes() if name == "terms":
            return terms_text(value)
        case bytes():
            return (
                "" if not any(value) else account_text(books, value) if len(value) == 32 else str(to_json_value(value))
            )
        case Moment():
            return f"height {value.height}" if value.height else ""
        case tuple():
            return ", ".join(_text(books, name, each) for each in value)
    if not is_dataclass(value):
        return str(value)
    asset = getattr(value, "asset", b"")
    inner = {
        each.name: _text(books, each.name, getattr(value, each.name), _asset_of(value, each.name, asset))
        for each in fields(value)
        if each.name != "salt"
    }
    return f"({', '.join(f'{field} {text}' for field, text in inner.items() if text)})"
