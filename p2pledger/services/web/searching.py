"""One search for ISINs, parties, accounts, markets, references, transactions and blocks."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from difflib import get_close_matches
from itertools import chain, islice, starmap
from typing import Annotated, Final
from unicodedata import normalize

from p2pledger.engine.ledger import queries
from p2pledger.engine.ledger.tables import Asset, Party
from p2pledger.market.conditions.markets import MarketRow
from p2pledger.market.conditions.orders import OrderRow
from p2pledger.market.conditions.parties import sub_accounts_of
from p2pledger.market.conditions.programs import ProgramRow
from p2pledger.market.conditions.retired import day_key
from p2pledger.market.features.exchange.rows import BookRow, FinishedOrder, OpenOrder
from p2pledger.market.features.exchange.views import may_read_trading_order
from p2pledger.market.features.settlement.rows import InstructionRow
from p2pledger.market.index.identifiers import past_identifiers
from p2pledger.market.index.record_proofs import may_read_record
from p2pledger.market.overview.directory import similar_parties, unfiltered
from p2pledger.market.overview.identifiers import whole_bytes
from p2pledger.primitives.codec import encode
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.trading import MAX_REFERENCE_BYTES
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.notation.quoting import party_label
from p2pledger.primitives.responses.views import InstructionLine
from p2pledger.primitives.schema.schemas import within
from p2pledger.services.web.read_context import ReadContext
from p2pledger.services.web.resources import Resource, read

_LIMIT: Final = 20
"""The maximum number of results."""
_MAX_COMPARED: Final = 20_000
"""The maximum number of instruments, markets and books, and of references, that are compared for a suggestion.

It also limits the open trading orders, and each day's finished ones, that are searched for a reference.
"""
_LISTED_KINDS: Final = ("action", "book", "campaign", "crossing", "offering", "posting", "proposal", "sale", "vote")
"""The kinds of record that only the view ``identifiers`` finds."""


@dataclass(frozen=True, slots=True)
class Found:
    """One search result.

    ``kind``: block, transaction, party, account, instrument, instruction, order, contract, repo, market, book,
    trading_order, program, (retired) record, action, campaign, crossing, offering, posting, proposal, sale or vote.
    ``id`` identifies it in its own resource; for an action, it is the asset. Unless ``at`` is 0, request that height,
    because a later record has the same identifier.
    """

    kind: str
    id: str
    title: str
    detail: str
    at: int = 0


@dataclass(frozen=True, slots=True)
class SearchAnswer:
    """The results of a search. ``suggestions`` lists near matches if nothing was found.

    ``has_more``: there are further results. ``has_unsearched_orders``: the text may be the reference of a trading
    order, but there are too many orders to search them all.
    """

    lines: tuple[Found, ...]
    suggestions: tuple[Found, ...]
    has_more: bool
    has_unsearched_orders: bool


def search(context: ReadContext, text: Annotated[str, within(1, 200)]) -> SearchAnswer:
    """Find instruments, markets, books and parties by part of their name, and other records by reference, by
    identifier, or by its first 8 digits or more. An instruction needs only 4."""
    wanted = text.strip() or text
    lines = list(islice(_distinct(_found(context, wanted)), _LIMIT + 1))
    has_unsearched_orders = False
    is_identified = bool(lines) and bool(re.fullmatch("[0-9a-fA-F]{64}", wanted))
    if len(lines) <= _LIMIT and len(wanted.encode()) <= MAX_REFERENCE_BYTES and not is_identified:
        orders, has_unsearched_orders = _trading_orders(context, wanted)
        lines = list(_distinct(chain(lines, orders)))
    suggestions = () if lines else tuple(_near(context, wanted))
    return SearchAnswer(tuple(lines[:_LIMIT]), suggestions, len(lines) > _LIMIT, has_unsearched_orders)


def _distinct(results: Iterable[Found]) -> Iterator[Found]:
    seen = set()
    for each in results:
        if (key := (each.kind, each.id, each.at)) not in seen:
            seen.add(key)
            yield each


def _found(context: ReadContext, text: str) -> Iterator[Found]:
    if re.fullmatch("[0-9]{1,18}", text) and int(text) <= context.height:
        yield _block(context, int(text))
    if re.fullmatch("[0-9a-fA-F]{64}", text):
        yield from _identified(context, bytes.fromhex(text))
        yield from _listed(context, text)
        return
    folded = _folded(text)
    for one in _named(context):
        if any(folded in _folded(word) for word in (one.title, one.detail.partition(";")[0])):
            yield one
    yield from (parties := list(islice(_parties(context, folded), _LIMIT + 1)))
    for party in parties:
        yield from _sub_accounts(context, sub_accounts_of(context.read.books, bytes.fromhex(party.id)))
    yield from _sub_accounts(context, context.sub_accounts_named(text))
    if len(text.encode()) <= 35:
        for line in context.view("instruction_list", b"", b"", text, b"", _LIMIT + 1).lines:
            yield _instruction(context, line.line)
    if re.fullmatch("[0-9a-fA-F]{4,63}", text):
        for line in context.view("instructions", b"", _before(text), _LIMIT + 1).lines:
            if line.id.hex().startswith(text.lower()):
                yield _instruction(context, line)
    yield from (_instruction(context, line, at) for line, at in _retired(context, text))
    yield from _records(context, text)
    if cited := re.fullmatch("[a-z ]+ ([0-9a-f]{8,64})", text):  # As sentences cite a record: "order 1f0c22d7".
        yield from _found(context, cited[1])


def _records(context: ReadContext, text: str) -> Iterator[Found]:
    """Yield the contracts with this ``contractID``, and the records with these first digits."""
    lines = []
    with suppress(InvalidInput):  # Too long for a reference, or more contracts than one query may read.
        lines += context.view("contracts_named", text).lines
    if re.fullmatch("[0-9a-fA-F]{8,63}", text):
        kinds = "account", "contract", "order", "repo", "trading_order"
        lines += [line for kind in kinds for line in context.view("identifiers", kind, text).lines]
        index, finals = context.past.index, context.past.finals
        for kind in "block", "transaction", "trading_order":
            lines += islice(
                past_identifiers(index, finals, context.reading, kind, text.lower(), context.height), _LIMIT
            )
        yield from _listed(context, text)
        yield from _programs(context, text.lower())
    for line in lines:
        yield from _identified(context, line.id)


def _listed(context: ReadContext, digits: str) -> Iterator[Found]:
    """Yield the records of ``_LISTED_KINDS`` whose identifiers begin with these digits."""
    for kind in _LISTED_KINDS:
        for line in context.view("identifiers", kind, digits).lines:
            name = {"action": line.detail, "proposal": str(line.number)}.get(kind, line.id.hex())
            yield Found(kind, name, f"{kind} {line.id.hex()[:16]}", line.detail)


def _programs(context: ReadContext, digits: str) -> Iterator[Found]:
    """Yield the readable programs whose identifiers begin with these digits."""
    for key, _ in islice(context.read.books.rows(ProgramRow, ProgramRow.prefix(whole_bytes(digits))), _LIMIT):
        if (program := key[1:33]).hex().startswith(digits) and context.has("program", program):
            yield from _identified(context, program)


def _trading_orders(context: ReadContext, reference: str) -> tuple[list[Found], bool]:
    """Return the readable trading orders in the state that have this reference, and whether any was left unsearched.

    No index lists them by reference.
    """
    wanted, found, is_cut = encode(reference), list[Found](), False
    ranges: dict[bytes, type[OpenOrder | FinishedOrder]] = {OpenOrder.prefix(): OpenOrder}
    ranges |= {FinishedOrder.prefix(day_key(context.time_ms, days)): FinishedOrder for days in (0, 1)}
    for prefix, kind in ranges.items():
        rows = iter(queries.rows(context.read.version, kind.table, prefix))
        for key, data in islice(rows, _MAX_COMPARED):
            if wanted in data and (order := kind.decode(data).order).reference == reference:
                if len(found) <= _LIMIT and may_read_trading_order(context.read, order):
                    identifier = key[len(prefix) :][:32]
                    found.append(
                        Found("trading_order", identifier.hex(), reference, context.read.called(order.account))
                    )
        is_cut |= any(rows)
    return found, is_cut


def _retired(context: ReadContext, text: str) -> list[tuple[InstructionLine, int]]:
    return context.past.retired_with_heights(text, context.height, context.scope)


def _identified(context: ReadContext, identifier: bytes) -> Iterator[Found]:
    """Yield the objects with exactly this identifier."""
    digits = identifier.hex()
    height = context.past.finals.height_of(identifier)
    if height is not None and height <= context.height:
        yield _block(context, height)
    [outcome] = context.past.index.outcomes([identifier])
    if outcome is not None and outcome.height <= context.height:
        yield Found("transaction", digits, f"transaction {digits[:16]}", f"in block {outcome.height}")
    if context.has("program", identifier):
        yield Found("program", digits, context.view("program", identifier).name, f"program {digits[:16]}")
    elif context.read.books.account(identifier) is not None:
        name = (
            context.read.called(identifier)
            if context.scope.may_read(identifier)
            else party_label(context.called(identifier))
        )
        kind = "party" if context.read.books.row(Party, identifier) else "account"
        yield Found(kind, digits, name or digits[:16], f"{kind} {digits[:16]}")
    kinds = [kind for kind in ("instruction", "contract", "repo", "trading_order") if context.has(kind, identifier)]
    yield from (Found(kind, digits, f"{kind.replace('_', ' ')} {digits[:16]}", "") for kind in kinds)
    if (book := context.read.books.row(BookRow, BookRow.key(identifier))) is not None:
        yield Found("book", digits, book.symbol, context.called(book.venue))
    if not kinds and may_read_record(context.past, context.scope, identifier, context.height):
        yield Found("record", digits, f"record {digits[:16]}", "retired")
    if context.read.books.row(OrderRow, identifier) is not None:
        if any(one.line.id == identifier for one in context.view("order_records", _before(digits)).lines):
            yield Found("order", digits, f"order {digits[:16]}", "")


def _before(digits: str) -> bytes:
    """Return the cursor just before the identifiers with this prefix."""
    least = int(digits.ljust(64, "0"), 16)
    return (least - 1).to_bytes(32, "big") if least else b""


def _block(context: ReadContext, height: int) -> Found:
    block = context.past.index.block_at(height) or b""
    return Found("block", str(height), f"block {height}", block.hex())


def _instruction(context: ReadContext, line: InstructionLine, at: int = 0) -> Found:
    sides = " and ".join(context.read.called(each) for each in (line.by, line.counterparty) if each)
    detail = f"{sides}; {line.settlement}"
    return Found("instruction", line.id.hex(), line.reference or line.id.hex()[:16], detail, at)


def _named(context: ReadContext) -> Iterator[Found]:
    """Yield the instruments, markets and books."""
    for asset, row in context.read.books.rows(Asset):
        yield Found("instrument", asset_text(asset), asset_text(asset), row.name)
    for _, market in context.read.books.rows(MarketRow):
        yield Found("market", market.name, market.name, "")
    for key, book in context.read.books.rows(BookRow):
        yield Found(
            "book", key[1:33].hex(), book.symbol, f"; {context.called(book.venue)}, {asset_text(book.security)}"
        )


def _parties(context: ReadContext, folded: str) -> Iterator[Found]:
    """Yield the parties whose name or LEI contains a text. The reader's right is checked only for those."""
    for account, stored in queries.rows(unfiltered(context.read).state, Party.table):
        party = Party.decode(stored)
        if (folded in _folded(party.name) or folded in party.lei.lower()) and context.scope.lists(account):
            yield _party(account, party)


def _sub_accounts(context: ReadContext, accounts: Iterable[bytes]) -> Iterator[Found]:
    """Yield those sub-accounts whose customer the reader may know."""
    for account in accounts:
        if label := context.sub_account_label(account):
            yield Found("account", account.hex(), label, f"account {account.hex()[:16]}")


def _party(account: bytes, party: Party) -> Found:
    return Found("party", account.hex(), party.name, f"{party.lei}; {', '.join(party.roles)}")


def _folded(text: str) -> str:
    """Normalise case, and wide or composed letters."""
    return normalize("NFKC", text).casefold()


def _near(context: ReadContext, text: str) -> Iterator[Found]:
    """Yield the nearest matches."""
    known: dict[str, Found] = {}
    for one in chain(islice(_named(context), _MAX_COMPARED), starmap(_party, similar_parties(context.read, text))):
        for word in (one.title, one.title.partition("@")[0], one.detail if one.kind == "instrument" else ""):
            known.setdefault(_folded(word), one)
    near = get_close_matches(_folded(text), known, n=5, cutoff=0.6)
    yield from {known[word].id: known[word] for word in near}.values()
    yield from (_instruction(context, line) for line in _near_instructions(context, text))


def _near_instructions(context: ReadContext, text: str) -> list[InstructionLine]:
    """Return the readable instructions with the nearest references."""
    known = {
        _folded(row.reference): key
        for key, row in islice(context.read.books.rows(InstructionRow), _MAX_COMPARED)
        if context.scope.may_read_any(filter(None, (row.by, row.counterparty)))
    }
    return [context.view("instruction", known[word]).line for word in get_close_matches(_folded(text), known, n=3)]


def instruction_named(context: ReadContext, text: str) -> bytes:
    """Return the identifier of the instruction with this identifier or reference; for a matched pair, that of one side.

    Raises InvalidInput ``unknown_instruction`` with the nearest references, ``ambiguous`` or ``identifier_used``.
    """
    if re.fullmatch("[0-9a-fA-F]{64}", text):
        return bytes.fromhex(text)
    lines = context.view("instruction_list", b"", b"", text, b"", 5).lines if len(text.encode()) <= 35 else ()
    retired = [] if lines else [(line, at) for line, at in _retired(context, text) if line.reference == text]
    found: list[bytes] = [one.line.id for one in lines] or [line.id for line, at in retired if not at]
    if retired and not found:
        what = f"instruction {text} was retired from the state, and a later instruction has the same identifier"
        raise InvalidInput(what, hint=f"Ask for the height {retired[0][1]}", code="identifier_used")
    if not found:
        near = " or ".join(line.reference for line in _near_instructions(context, text))
        hint = f"Did you mean {near}?" if near else "Give its reference, or the 64 digits of its identifier"
        raise InvalidInput(f"there is no instruction {text!r}", hint=hint, code="unknown_instruction")
    if len(found) == 1:
        return found[0]
    # A trade's pair and its linked sides all name the trade.
    shared = set.intersection(*({each, context.view("instruction", each).pair} - {b""} for each in found))
    if not shared:
        hint = "Search for the reference, and choose one by its identifier"
        raise InvalidInput(f"several trades have the reference {text!r}", hint=hint, code="ambiguous")
    return next((each for each in found if each in shared), found[0])


RESOURCES: Final[tuple[Resource, ...]] = (read("/search", search, "Search"),)
