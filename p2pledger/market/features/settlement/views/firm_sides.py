"""Finds a firm's own side of a trade, and so its own reference.

A trade's *instructions* are its principal, the other half of its pair, and the sides and reports that are linked to it.
A firm's *side* is one of these that it has sent. In a trade within one firm, a side that names the account as its
counterparty is the other account's.

A part, an allocation or a novated side belongs to the trade from which it was made. There are two exceptions, in which
the piece is the firm's whole trade: the firm has linked a side to that piece, or it takes no part in the original.

The core finds the references of trades that are no pieces (``native/history/movement_events.c``): keep both in sync.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterator, Sequence
from functools import partial
from typing import Final, NamedTuple

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.features.settlement.rows import (
    InstructionRow,
    accounts_in,
    legs_of,
    principal_of,
    reference_of_side,
    require_instruction,
)
from p2pledger.market.features.settlement.trade.trade_keys import reference_of
from p2pledger.market.features.settlement.views.successors import Found, cuts_of, original_of
from p2pledger.primitives.market.fails import part_id

_MADE_REFERENCE: Final = re.compile(r"([0-9a-f]{8})(/[0-9]+)+")

type FirmOf = Callable[[bytes], bytes]
type OriginalOf = Callable[[Found], Found | None]


class Stake(NamedTuple):
    """An instruction in which a firm takes part, and the account by which it does."""

    found: Found
    account: bytes


class OwnTrade(NamedTuple):
    """A firm's trade, and its side of it. ``side`` is empty if it has none.

    ``lineage`` leads from the instruction that was named up to the whole trade. ``common_reference`` is that trade's.
    """

    lineage: list[Stake]
    side: bytes
    own_reference: str
    common_reference: str


def firm_reference(books: Books, instruction: bytes, account: bytes) -> str:
    """Return the reference by which an account's firm knows the trade of any instruction or piece."""
    return own_trade_in(books, instruction, account).own_reference


def own_trade_in(books: Books, instruction: bytes, account: bytes) -> OwnTrade:
    """Return the trade of any instruction or piece, for an account's firm. It reads a few rows."""
    return own_trade(Found(*principal_of(books, instruction), 0, books), account, partial(holder_of, books))


def firm_references(trade: Found, accounts: Sequence[bytes], firm_of: FirmOf, original: OriginalOf | None) -> list[str]:
    """Like ``firm_reference``, for a reader of many trades. ``original`` is None if the trade is known to be whole."""
    row = trade.row
    if original is not None:
        return [own_trade(trade, account, firm_of, original).own_reference for account in accounts]
    if not (row.pair or row.links or row.own_reference):
        return [given_reference(trade.books, row.reference)] * len(accounts)
    return [_reference_by(trade, _side_in(trade, account, firm_of)[1]) for account in accounts]


def side_reference(books: Books, instruction: bytes, accounts: Collection[bytes]) -> str:
    """Like ``firm_reference`` for a party's accounts, but empty if its firm has no side."""
    found, firm_of = Found(*principal_of(books, instruction), 0, books), partial(holder_of, books)
    trades = (own_trade(found, account, firm_of) for account in _accounts_of(found) if account in accounts)
    return next((each.own_reference for each in trades if each.side), "")


def further_reference(books: Books, instruction: bytes, accounts: Collection[bytes], name: str) -> str:
    """Return a party's ``side_reference``, unless an instruction's name shows it already, as ``S-1/2`` shows S-1."""
    reference = side_reference(books, instruction, accounts)
    return "" if f"{name}/".startswith(f"{reference}/") else reference


def own_instruction(books: Books, principal: bytes, accounts: Collection[bytes]) -> bytes:
    """Return the half or the linked side that a party's firm has sent for a principal; else the principal itself."""
    found, firm_of = Found(principal, require_instruction(books, principal), 0, books), partial(holder_of, books)
    if not found.row.followers:
        return principal
    sides = (_side_in(found, account, firm_of)[0] for account in _accounts_of(found) if account in accounts)
    return next(filter(None, sides), principal)


def own_trade(found: Found, account: bytes, firm_of: FirmOf, original_of: OriginalOf = original_of) -> OwnTrade:
    """Follow a principal instruction up to the trade that an account's firm has booked, or else takes part in."""
    lineage = [Stake(found, account)]
    while True:
        found, account = lineage[-1]
        key, side = _side_in(found, account, firm_of)
        original = None if side and side.own_reference else original_of(found)
        if original is None or (stake := _stake_in_original(original, lineage[-1], firm_of)) is None:
            break
        lineage.append(stake)
    if original and found.row.by != account and not reference_of(original.books, original.row):
        return OwnTrade(lineage, b"", "", "")  # The piece is named after another firm's own reference.
    return OwnTrade(lineage, key, _reference_by(found, side), _reference_by(found, None))


def _reference_by(trade: Found, side: InstructionRow | None) -> str:
    """Return the reference that a side gave; without a side, the trade's common one."""
    if side is None:
        return given_reference(trade.books, reference_of(trade.books, trade.row))
    return side.own_reference or given_reference(trade.books, side.reference)


def _side_in(trade: Found, account: bytes, firm_of: FirmOf) -> tuple[bytes, InstructionRow | None]:
    """Return a firm's side among a trade's instructions. One with an own reference is best, then the account's own."""
    best_key, best, best_rank = b"", None, -1
    for key in (trade.key, *trade.row.followers):
        side = trade.row if key == trade.key else require_instruction(trade.books, key)
        if side.by == account and side.own_reference:
            return key, side
        if side.by == account or (side.counterparty != account and firm_of(side.by) == firm_of(account)):
            rank = 2 * bool(side.own_reference) + (side.by == account)
            if rank > best_rank:
                best_key, best, best_rank = key, side, rank
    return best_key, best


def _stake_in_original(original: Found, piece: Stake, firm_of: FirmOf) -> Stake | None:
    """Return the firm's stake in the instruction from which a piece was made; None if it has none."""
    account, cuts = piece.account, cuts_of(original)
    for number, allocation in enumerate(cuts.shares, cuts.parts + 1):
        if allocation.account == account and part_id(original.key, number) == piece.found.key:
            is_own_block = firm_of(cuts.allocated_by) == firm_of(account)
            return Stake(original, cuts.allocated_by) if is_own_block else None
    return Stake(original, account) if takes_part(original, account, firm_of) else None


def takes_part(trade: Found, account: bytes, firm_of: FirmOf) -> bool:
    """Return whether an account's firm has sent one of a trade's instructions, is named by it, or is in a leg."""
    firm = firm_of(account)
    return any(firm_of(each) == firm for each in _accounts_of(trade))


def _accounts_of(trade: Found) -> Iterator[bytes]:
    row = trade.row
    yield from filter(None, (row.by, row.counterparty))
    yield from (require_instruction(trade.books, key).by for key in row.followers)
    yield from accounts_in((*legs_of(trade.books, trade.key), *row.added_charges))


def former_reference(books: Books, row: InstructionRow, account: bytes, party: FirmOf) -> str:
    """Return the reference that statements and tables have in blocks before rules version 10.

    It prefers the common reference, and knows no linked sides. Indexes and exports have stored it, and must still agree
    with those that are made today.
    """
    pair = books.row(InstructionRow, row.pair) if row.pair else None
    return given_reference(books, reference_of_side(row, pair, account, party))


def given_reference(books: Books, reference: str) -> str:
    """Return an instruction's reference, or "" if the ledger generated it because the original instruction had none."""
    if made := _MADE_REFERENCE.fullmatch(reference):
        originals = books.rows(InstructionRow, bytes.fromhex(made[1]))
        return "" if any(not row.reference for _, row in originals) else reference
    return reference
