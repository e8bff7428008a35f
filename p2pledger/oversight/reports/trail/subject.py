"""The subject of a trail. Its rows are those that name it in their key or value."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from itertools import islice
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Asset, Table, holding_key
from p2pledger.market.conditions.parties import customer_of, holder_of
from p2pledger.market.features.contracts.rows import ContractRow
from p2pledger.market.features.settlement.indexes import REFERENCES, reference_subject
from p2pledger.market.features.settlement.rows import InstructionRow, legs_of, principal_of, require_instruction
from p2pledger.market.features.settlement.views.instruction_views import concerns
from p2pledger.market.features.settlement.views.successors import successors_of
from p2pledger.market.history.marks import IN_TABLE
from p2pledger.market.index.past import Past
from p2pledger.market.index.retired import contracts_named, instructions_named, is_contract_named
from p2pledger.market.reading.access import Reading
from p2pledger.market.reading.similar_names import candidate_parties
from p2pledger.market.rule import Refused
from p2pledger.oversight.reports.names import find_assets, find_party
from p2pledger.oversight.reports.period import reading_at
from p2pledger.oversight.reports.trail.rows import account_text
from p2pledger.oversight.reports.trail.trading import is_order, order_in
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.notation.descriptions import suggest_closest
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.storage import Pruned
from p2pledger.primitives.text.display import to_json_value

KINDS: Final = ("instrument", "party", "instruction", "contract")
RECORDS: Final = ("instruction", "contract")
"""The kinds of subject for which the index lists the relevant blocks, so that no others need to be read."""
_MAX_NAMED: Final = 5
_MAX_NAME: Final = 64
"""The maximum characters of a subject's name, so that it fits the first record of a proof."""
_MAX_CANDIDATES: Final = 2_000
_MAX_SUGGESTED: Final = 20_000
"""The maximum number of instruction references that are searched to suggest a correction for an unknown name."""


@dataclass(frozen=True, slots=True)
class Subject:
    """The instrument, party, contract or instruction that a trail is about.

    ``marks`` identify it: an ISIN or asset, a party's accounts, a contract, or an instruction and its relatives.

    ``holdings``: the keys of the holdings that an instruction or contract moves. ``entry_height``: the block that
    entered it. ``last_height``: the last state that has it if it has retired, else 0. ``trade_day`` distinguishes its
    instructions from others that used their identifiers outside the duplicate window.
    """

    kind: str
    name: str
    marks: tuple[bytes, ...]
    holdings: frozenset[bytes] = frozenset()
    entry_height: int = field(default=0, compare=False)
    last_height: int = field(default=0, compare=False)
    trade_day: int | None = field(default=None, compare=False)

    def within(self, before: Books, after: Books) -> Subject:
        """Return the subject without the identifiers that, in this block, belong to a different trade."""
        if self.trade_day is None:
            return self
        rows = ((mark, after.row(InstructionRow, mark) or before.row(InstructionRow, mark)) for mark in self.marks)
        return replace(self, marks=tuple(mark for mark, row in rows if row is None or row.trade_day == self.trade_day))

    def is_in(self, *parts: bytes | None) -> bool:
        """Return whether any of these byte strings contains one of the subject's identifiers."""
        return any(mark in part for part in parts if part for mark in self.marks)

    def covers(self, table: Table, key: bytes, before: Books, after: Books) -> bool:
        """Return whether a block's change to a row belongs to the trail."""
        if is_order(table, key):
            found = order_in(key, before, after)
            return found is not None and self.is_in(found[0].account, found[1].venue, found[1].security, found[1].money)
        if self.is_in(key, before.read(table, key), after.read(table, key)):
            return True
        if self.kind == "contract":
            if table is not Table.HOLDINGS or key not in self.holdings:
                return False
            was, now = (books.row(ContractRow, ContractRow.key(self.marks[0])) for books in (before, after))
            return bool(was and now and (was.state, was.owed, was.ended_ms) != (now.state, now.owed, now.ended_ms))
        if self.kind == "instruction":
            if table is not Table.HOLDINGS or key not in self.holdings:
                return False
            rows = ((before.row(InstructionRow, mark), after.row(InstructionRow, mark)) for mark in self.marks)
            return any(new is not None and new.is_locked and new != old for old, new in rows)
        if table in (Table.INSTRUCTIONS, Table.AFFIRMATIONS):
            return any(self.is_in(leg.giver, leg.taker, leg.asset) for leg in legs_of(after, key[:32]))
        return False


def subject_of(books: Books, kind: str, marks: Sequence[bytes]) -> Subject:
    """Build an audit trail's subject of a kind from its identifier, ``marks[0]``.

    For a party, the other ``marks`` are kept if they are its accounts, or its sub-accounts at brokers.
    """
    first = marks[0]
    if kind == "instrument":
        return Subject(kind, to_json_value(first), (first,))
    if kind == "party":
        owned = [each for each in marks[1:] if holder_of(books, each) == first or customer_of(books, each) == first]
        return Subject(kind, account_text(books, first), (first, *owned))
    if kind == "contract":
        contract = books.row(ContractRow, ContractRow.key(first))
        if contract is None:
            raise Refused(Reason.UNKNOWN_CONTRACT)
        sides = contract.terms.by, contract.terms.other
        paid = frozenset(holding_key(each.asset, side) for each in contract.rests for side in sides)
        return Subject(kind, contract.decoded_terms().contractID[:_MAX_NAME] or first.hex(), (first,), paid)
    key, row = principal_of(books, first)
    family = [key, *successors_of(books, key)]
    legs = [leg for each in family for leg in legs_of(books, each)]
    moved = frozenset(holding_key(leg.asset, side) for leg in legs for side in (leg.giver, leg.taker))
    followers = [side for each in family for side in principal_of(books, each)[1].followers]
    name = row.name or key.hex()
    return Subject(kind, name, (*family, *followers), moved, row.entry.height, trade_day=row.trade_day)


def find_subject(read: Reading, text: str, kind: str = "", past: Past | None = None) -> Subject:
    """Find the subject of an audit trail from a user's text, among one of the ``KINDS`` or all of them.

    With ``past``, retired records are found too. Contracts are tried last. Raises InvalidInput ``unknown_subject``,
    ``ambiguous_subject`` or ``not_entitled``.
    """
    if kind not in ("", *KINDS):
        raise InvalidInput(f"{kind!r} is not a kind of subject", hint=f"Write {' or '.join(KINDS)}", code="usage")
    books, found = read.books, list[Subject]()
    if kind in ("", "instrument"):
        with suppress(InvalidInput):
            found.append(subject_of(books, "instrument", [find_assets(books, text)]))
    if kind in ("", "party"):
        with suppress(InvalidInput):
            found.append(subject_of(books, "party", read.accounts(find_party(books, text))))
    if kind in ("", "instruction"):
        found += _instructions(read, text, past)
    if kind == "contract" or not (kind or found):
        found += _contracts(read, text, past)
    within = {mark for each in found for mark in each.marks[1:]}  # Successors may keep their trade's reference.
    found = [each for each in dict.fromkeys(found) if each.marks[0] not in within]
    if not found:
        assets = [asset_text(asset) for asset, _ in books.rows(Asset)]
        known = [*assets, *(each.partition("@")[0] for each in assets), *candidate_parties(books, text)]
        rows = islice(books.rows(InstructionRow), _MAX_SUGGESTED) if kind in ("", "instruction") else ()
        references = {row.name for key, row in rows if concerns(read, key, row)}
        hint = suggest_closest(text, [*known, *references - {""}]) or "Give an ISIN, a party's name or a reference"
        what = (
            f"there is no {kind or 'instrument, party, instruction or contract'} {text!r} at height {read.block.height}"
        )
        base = past.index.base if past and kind in ("", "instruction") else 0
        why = f"this index begins at height {base}, and knows no instruction that had retired by then" if base else ""
        raise InvalidInput(what, why=why, hint=hint, code="unknown_subject")
    if len(found) > 1:
        why = ", ".join(f"{each.kind} {to_json_value(each.marks[0])[:17]}" for each in found[:_MAX_NAMED])
        hint = "Say which with --kind, or give the first digits of the identifier"
        raise InvalidInput(
            f"{text!r} matches {len(found)} different subjects", why=why, hint=hint, code="ambiguous_subject"
        )
    if found[0].kind == "party" and not read.scope.may_read(found[0].marks[0]):
        raise InvalidInput(str(read.scope.refusal(f"the trail of {text}")), code="not_entitled")
    return found[0]


def _instructions(read: Reading, text: str, past: Past | None) -> list[Subject]:
    """Return the instructions that a text names. Retired ones are returned only if none in the state matches."""
    height = read.block.height
    named = dict(islice(instructions_named(past.index, text, height), _MAX_CANDIDATES)) if past else {}
    if past is None or past.index.marked_from > 0:  # Earlier entries have no marks.
        named |= dict.fromkeys(_in_state(read, text), height)
    elif text and read.has_indexes:  # A side with a common reference has no mark of its own one.
        sides = islice(read.indexed(REFERENCES, {reference_subject(text)}), _MAX_CANDIDATES)
        named |= {key: height for key, row in sides if row.own_reference == text}
    found = []
    # Both halves of a pair give the same subject, and the first counts. The second half loses its legs earlier.
    for key, last in sorted(named.items(), key=lambda each: -each[1]):
        then = read if past is None or last == height else reading_at(past, last, read.scope)
        if concerns(then, key, require_instruction(then.books, key)):
            found.append(
                subject_of(read.books, "instruction", [key]) if past is None else _whole(past, key, last, height)
            )
    return [each for each in found if each.marks[0] in named and named[each.marks[0]] == height] or found


def _contracts(read: Reading, text: str, past: Past | None) -> list[Subject]:
    """Return the readable contracts that a text names. Retired ones are returned only if none in the state matches."""
    height = read.block.height
    named = dict(islice(contracts_named(past.index, text, height), _MAX_CANDIDATES)) if past else {}
    if past is None or past.index.marked_from > 0:  # Earlier contracts have no marks.
        rows = read.books.rows(ContractRow, ContractRow.prefix())
        named |= {key[1:33]: height for key, row in rows if is_contract_named(row, text)}
    found = []
    for identifier, last in named.items():
        books, key = read.books if past is None else Books(past.index.at(last)), ContractRow.key(identifier)
        row = books.row(ContractRow, key)
        if row is not None and read.scope.may_read_any((row.terms.by, row.terms.other)):
            entry_height = _agreed_height(past, identifier, last) if past else 0
            subject = subject_of(books, "contract", [identifier])
            found.append(replace(subject, entry_height=entry_height, last_height=last if last < height else 0))
    return [each for each in found if not each.last_height] or found


def _agreed_height(past: Past, identifier: bytes, last: int) -> int:
    """Return the height at which a contract was last agreed, or 0 if the index has no mark of it."""
    marks = reversed(past.index.marks(identifier[:8]))
    heights = (at for _, at, number in marks if at <= last and number == IN_TABLE + Table.CONTRACTS)
    return next((at for at in heights if not past.index.row(Table.CONTRACTS, ContractRow.key(identifier), at - 1)), 0)


def _in_state(read: Reading, text: str) -> Iterator[bytes]:
    if text:
        yield from (key for key, row in read.rows_with(InstructionRow, text) if text in (row.name, row.own_reference))
    if re.fullmatch("[0-9a-fA-F]{4,64}", text):
        rows = read.books.rows(InstructionRow, bytes.fromhex(text[: len(text) // 2 * 2]))
        yield from (key for key, _ in rows if key.hex().startswith(text.lower()))


def _whole(past: Past, key: bytes, last: int, height: int) -> Subject:
    """Build an instruction's subject from the last state that has it, its matched side and all its successors."""
    index = past.index
    for at in (last, *sorted({at for _, at, _ in index.marks(key[:8]) if at < last}, reverse=True)):
        with suppress(Refused):
            return replace(subject_of(Books(index.at(at)), "instruction", [key]), last_height=at if at < height else 0)
    raise Pruned(f"a part of instruction {key.hex()[:16]}", index.base + 1)
