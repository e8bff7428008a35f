"""Shortages: who lacks how much of what. A refusal or a status code only says that something is missing."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from types import MappingProxyType

from p2pledger.ledger.books import Books
from p2pledger.ledger.market.features.settlement.credit.usage import committed_to
from p2pledger.ledger.market.features.settlement.rows import InstructionRow, LegRow, legs_of
from p2pledger.ledger.market.reading.access import NoView, Reading, operations_of
from p2pledger.ledger.operations import RULES
from p2pledger.ledger.rule import BlockContext, Refused
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.views import Shortages, ShortLine
from p2pledger.primitives.text.amounts import amount_text

__all__ = ["given_by", "lacks_text", "needed_free", "short_line", "short_of_legs", "shortages"]


def short_line(read: Reading, account: bytes, asset: bytes, needed: int, free: int) -> ShortLine:
    """Somebody who has fewer units than he needs."""
    return ShortLine(account, read.called(account), asset, read.decimals(asset), needed, free)


def lacks_text(line: ShortLine) -> str:
    """Such as ``broker-3 lacks 2,000,000.00 CNY@ICBC``."""
    return f"{line.name} lacks {amount_text(line.needed - line.free, line.decimals)} {asset_text(line.asset)}"


def given_by(legs: Iterable[LegRow]) -> dict[tuple[bytes, bytes], int]:
    """(giver, asset) -> how much of it he gives, in the order of the legs."""
    given: dict[tuple[bytes, bytes], int] = {}
    for leg in legs:
        given[leg.giver, leg.asset] = given.get((leg.giver, leg.asset), 0) + leg.amount
    return given


def needed_free(read: Reading, identifier: bytes, row: InstructionRow) -> dict[tuple[bytes, bytes], int]:
    """(giver, asset) -> what an instruction takes of his free units: what he gives, less what is committed to it."""
    given, committed = given_by(legs_of(read.books, identifier)), committed_to(read.books, identifier, row)
    return {side: amount - committed.get(side, 0) for side, amount in given.items()}


def short_of_legs(
    read: Reading, legs: Iterable[LegRow], committed: Mapping[tuple[bytes, bytes], int] = MappingProxyType({})
) -> tuple[ShortLine, ...]:
    """Who does not have free what he gives by these legs, as things are now; of those whose holdings one may read."""
    found = []
    for (giver, asset), needed in given_by(legs).items():
        free = read.books.holding(asset, giver).free + committed.get((giver, asset), 0)
        if free < needed and read.scope.may_read(giver, asset):
            found.append(short_line(read, giver, asset, needed, free))
    return tuple(found)


def shortages(read: Reading, fields: Fields) -> Shortages:
    """Who lacks what for these operations in one transaction: for the first that is refused for that reason.

    Nobody is told who may not read all whose operations they are: by what comes next he would learn what others have.
    """
    operations = list(operations_of(fields))
    books, now = Books(read.version), read.place
    most = now.spec.parameters.max_operations
    if len(operations) > most:
        raise NoView("bad_arguments", f"a transaction has at most {most} operations")
    place = BlockContext(now.height + 1, now.time_ms + 1, now.spec, now.rules_version)
    try:
        # As in a block: who has to sign is asked of all of them before anything is done.
        signers = [account for each in operations for account in RULES[type(each)].must_sign(books, each)]
        if not all(map(read.scope.may_read, signers)):
            return Shortages(())
        for operation in operations:
            RULES[type(operation)].execute(books, operation, place)
    except Refused as refusal:
        if refusal.missing is not None and read.scope.may_read(*refusal.missing[:2]):
            return Shortages((short_line(read, *refusal.missing),))
    return Shortages(())
