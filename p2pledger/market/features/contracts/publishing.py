"""Publishes, corrects and lists prices and rates."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from types import MappingProxyType
from typing import Any, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.membership import acting_for
from p2pledger.market.conditions.needed import first_kept_day
from p2pledger.market.conditions.published import (
    PublishedValue,
    Superseded,
    assets_named,
    newest_value,
    published_key,
    series_of,
)
from p2pledger.market.conditions.quotes import currency_of, implied_currency, list_pair
from p2pledger.market.contracts.decimals import number_of, number_text
from p2pledger.market.features.settlement.fails.corrections import note_correction
from p2pledger.market.reading.access import Reading
from p2pledger.market.reading.budget import cursor_of, page_of
from p2pledger.market.rule import BlockContext, Refused, Rule
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.contracts import CorrectValue, PublishValue
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.values import PublishedValues, SupersededLine, ValueLine
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.dates import day_text

_MAX_CORRECTIONS: Final = 8


def _validate(books: Books, block: BlockContext, operation: PublishValue | CorrectValue) -> None:
    permissions.require(books, block, acting_for(books, operation.by), PublishValue.code)
    value = operation.value
    try:
        is_shortest = value.isascii() and number_text(number_of(value)) == value
    except ValueError:
        is_shortest = False
    if not is_shortest:
        raise Refused(Reason.BAD_CONTRACT, "the value is no number in its shortest form, such as 0.018")
    if operation.day < (first_day := first_kept_day(books, series_of(operation.by, operation.name))):
        raise Refused(Reason.RETIRED, f"the values before {day_text(first_day)}")


class PublishValueRule:
    """Publishes a price or rate for a day.

    who may     any account, or its successor on its behalf; the value applies to contracts that name the publisher
    signed by   by
    needs       a number in its shortest form; no other value published for that day (see ``correct_value``)
    changes     the published value
    refuses     not_permitted, bad_contract, identifier_used (naming the earlier value), retired
    """

    def must_sign(self, books: Books, operation: PublishValue) -> Iterator[bytes]:
        yield acting_for(books, operation.by)

    def execute(self, books: Books, operation: PublishValue, block: BlockContext) -> None:
        _validate(books, block, operation)
        publisher, name, day = operation.by, operation.name, operation.day
        key = published_key(publisher, name, day)
        if (earlier := books.row(PublishedValue, key)) is not None:
            raise Refused(Reason.IDENTIFIER_USED, rule=f"for that day {earlier.value} was published")
        currency, assets = "", assets_named(name) if block.has(Gate.PRICES_HAVE_CURRENCIES) else []
        if len(assets) == 2:
            list_pair(books, publisher, *assets)
        elif assets:  # A series keeps its currency when the ledger gets a second one.
            previous = newest_value(books, series_of(publisher, name), day - 1)
            currency = implied_currency(books, assets[0], previous.currency if previous else "")
        time_ms = block.time_ms if block.has(Gate.FIXINGS_KEEP_THEIR_TIME) else 0
        books.put(PublishedValue, key, PublishedValue(name, day, operation.value, time_ms, currency))


class CorrectValueRule:
    """Corrects a published price or rate. Payments that were made and fixings that were due stay as they are.

    who may     the publisher, or its successor on its behalf, if it may publish
    signed by   by
    needs       a value published for that day, with fewer than 8 corrections; a different number in its shortest form
    changes     the published value; the previous one stays visible, with the reason. From rules version 8 on, the
                unpaid settlement penalties that rest on it
    refuses     not_permitted, bad_contract, retired
    """

    def must_sign(self, books: Books, operation: CorrectValue) -> Iterator[bytes]:
        yield acting_for(books, operation.by)

    def execute(self, books: Books, operation: CorrectValue, block: BlockContext) -> None:
        permissions.require(books, block, acting_for(books, operation.by), operation.code)
        _validate(books, block, operation)
        key = published_key(operation.by, operation.name, operation.day)
        if (row := books.row(PublishedValue, key)) is None:
            raise Refused(Reason.BAD_CONTRACT, "no value of that name was published for that day")
        if row.value == operation.value:
            raise Refused(Reason.BAD_CONTRACT, "that is the published value")
        if len(row.superseded) == _MAX_CORRECTIONS:
            raise Refused(Reason.BAD_CONTRACT, f"a value takes at most {_MAX_CORRECTIONS} corrections")
        superseded = (*row.superseded, Superseded(row.value, row.published_ms, operation.reason))
        row = replace(row, value=operation.value, published_ms=block.time_ms, superseded=superseded)
        books.put(PublishedValue, key, row)
        note_correction(books, block)


RULES: Final[Mapping[type[Operation], Rule[Any]]] = MappingProxyType(
    {PublishValue: PublishValueRule(), CorrectValue: CorrectValueRule()}
)


def published_values(read: Reading, fields: Fields) -> PublishedValues:
    """A page of a publisher's values with their corrections, optionally of one name. Each series begins with its
    newest day.
    """
    publisher, name, after = fields.binary("publisher", 32), fields.text("name", most=64), cursor_of(fields)
    read.scope.require("the published values of", [publisher])
    prefix = PublishedValue.prefix(series_of(publisher, name) if name else publisher)
    rows = read.books.rows(PublishedValue, prefix, PublishedValue.key(publisher, after[:36]) if after else None)
    lines = (_line(read.books, row) for _, row in rows)
    return PublishedValues(*page_of(lines, lambda line: published_key(publisher, line.name, line.day)[33:69], after))


def _line(books: Books, row: PublishedValue) -> ValueLine:
    currency = row.currency
    if not currency and (assets := assets_named(row.name)):
        currency = currency_of(assets[1]) if assets[1:] else implied_currency(books, assets[0])
    superseded = tuple([SupersededLine(each.value, each.published_ms, each.reason) for each in row.superseded])
    return ValueLine(row.name, row.day, row.value, currency, row.published_ms, superseded)
