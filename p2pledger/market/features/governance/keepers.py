"""Voted changes of the register keepers: a new register, and the successor of an expelled member.

A succession rewrites the registers, of which there are few. Calendars, locks and sponsored parties have no such bound,
so their rows keep the former member's account, and their rules ask ``membership.acting_for``.

The keepers decide by majority whether the network is closed (``reading/readers.py``). A change of keepers never opens a
closed network, because the new keeper is recorded as being in favour of keeping it closed.
"""

from __future__ import annotations

from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Register
from p2pledger.market.conditions.claims import Claim, topic_key
from p2pledger.market.conditions.membership import SuccessorRow, is_expelled, require_unexpelled
from p2pledger.market.features.governance.members import require_member
from p2pledger.market.reading.readers import ENTITLED, READERS, is_closed
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.changes import NameSuccessor, OpenRegister
from p2pledger.primitives.market.lookalikes import is_valid_name
from p2pledger.primitives.names import register_code
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.properties import Role

MAX_REGISTERS: Final = 1_024
"""The limit on registers, the same as in a genesis."""
MAX_SUCCESSIONS: Final = 1_024


def open_register(books: Books, block: BlockContext, change: OpenRegister) -> None:
    code = _code_text(change.register)
    require_member(books, change.keeper)
    require_unexpelled(books, [change.keeper])
    if books.register(change.register) is not None:
        raise Refused(Reason.ALREADY_REGISTERED, f"register {code}")
    if change.title and not is_valid_name(change.title):
        raise Refused(Reason.BAD_PROPOSAL, "title (printable characters)")
    if sum(1 for _ in books.rows(Register)) >= MAX_REGISTERS:
        raise Refused(Reason.BAD_PROPOSAL, f"at most {MAX_REGISTERS} registers")
    was_closed = is_closed(books)
    books.put(Register, change.register, Register(change.keeper, change.title or f"Register {code}"))
    if was_closed:
        _keep_closed(books, block, change.keeper)


def name_successor(books: Books, block: BlockContext, change: NameSuccessor) -> None:
    member, successor = change.member, change.successor
    former, heir = require_member(books, member), require_member(books, successor)
    if not is_expelled(books, member):
        raise Refused(Reason.BAD_PROPOSAL, f"not expelled: {former.name}")
    require_unexpelled(books, [successor])
    # Without one of these roles it could not keep the calendars, nor sponsor the parties.
    needed = next((role for role in (Role.DEPOSITORY, Role.VENUE) if role in former.roles), None)
    if needed and needed not in heir.roles and Role.DEPOSITORY not in heir.roles:
        raise Refused(Reason.BAD_PROPOSAL, f"the successor needs the role {needed.value}")
    if books.row(SuccessorRow, SuccessorRow.key(member)) is not None:
        raise Refused(Reason.BAD_PROPOSAL, f"it has a successor already: {former.name}")
    earlier = list(books.rows(SuccessorRow))
    if len(earlier) >= MAX_SUCCESSIONS:
        raise Refused(Reason.BAD_PROPOSAL, f"at most {MAX_SUCCESSIONS} successions")
    inherited: set[bytes] = set()
    for key, row in earlier:
        if row.successor == member:
            inherited.update(row.registers)
            books.put(SuccessorRow, key, replace(row, successor=successor))
    was_closed = is_closed(books)
    kept = {code: row for code, row in books.rows(Register) if row.depository == member}
    for code, register in kept.items():
        books.put(Register, code, replace(register, depository=successor))
    books.put(SuccessorRow, SuccessorRow.key(member), SuccessorRow(successor, tuple(sorted(kept.keys() - inherited))))
    if kept and was_closed:
        _keep_closed(books, block, successor)


def _keep_closed(books: Books, block: BlockContext, keeper: bytes) -> None:
    books.put(Claim, keeper + topic_key(READERS) + keeper, Claim(ENTITLED, block.time_ms, 0))
    if not is_closed(books):
        raise Refused(Reason.BAD_PROPOSAL, "it would open the network; more keepers must close it first")


def _code_text(code: bytes) -> str:
    text = code.rstrip(b"\0").decode("ascii", "replace")
    try:
        if register_code(text) == code:
            return text
    except InvalidInput:
        pass
    raise Refused(Reason.BAD_PROPOSAL, "register (1 to 4 capital letters or digits)")
