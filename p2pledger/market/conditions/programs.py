"""The protection of a program's account.

The account belongs to the deployer's party, so that holder rules and regulatory orders know whose it is. That party
must not reach its units. No signature satisfies its policy, nothing gives it another policy, and it cannot be a side of
a trade, which could create debts. The guard stops any other rule that lets a party use one of its accounts.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions.pools import require_no_pool_account
from p2pledger.market.holdings.flags import AccountFlag
from p2pledger.market.holdings.movement import Movement
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.market.applications import APPLICATION_ACCOUNT, CallApplication
from p2pledger.primitives.market.programs import PROGRAM_OPERATIONS
from p2pledger.primitives.reasons import Reason

_PROGRAM: Final = int(AccountFlag.PROGRAM)
_OWN_OPERATIONS: Final = frozenset(kind.code for kind in PROGRAM_OPERATIONS) | {CallApplication.code}


@dataclass(frozen=True, slots=True)
class ProgramRow(PartRow):
    """The data needed to run a program. Like the program's account, the row is never deleted.

    ``heir`` is the account that may take the remaining units. It is set only when the program has finished.
    """

    table: ClassVar[Table] = Table.PROGRAMS
    kind: ClassVar[int] = 0

    party: bytes
    rules_version: int
    slots: int
    used_slots: int = 0
    heir: bytes = b""


def is_program(books: Books, account: bytes) -> bool:
    row = books.account(account)
    return row is not None and bool(row.flags & _PROGRAM)


def is_finished_program(books: Books, account: bytes) -> bool:
    row = books.row(ProgramRow, ProgramRow.key(account))
    return row is not None and bool(row.heir)


def require_no_program(books: Books, account: bytes) -> None:
    """Refuse a program's account (``program_account``) or a pool's (``pool_account``), since no key controls them."""
    require_no_pool_account(books, account)
    if is_program(books, account):
        raise Refused(Reason.PROGRAM_ACCOUNT)


def partition_program_accounts(books: Books, accounts: Iterable[bytes]) -> tuple[list[bytes], list[bytes]]:
    """Split a party's accounts into ordinary ones and programs.

    Programs hold units for others, so orders reach them last.
    """
    groups: tuple[list[bytes], list[bytes]] = [], []
    for account in accounts:
        groups[is_program(books, account)].append(account)
    return groups


class ProgramGuard:
    """Lets only a program's code, and after its end its heir, use the units in its account.

    An application's account is protected alike. It also refuses a plain transfer, of which its code would not learn.

    asks        when units leave a program's account, or enter the application's
    refuses     program_account
    """

    asset_flags = 0
    account_flags = _PROGRAM

    def leaving(self, books: Books, block: BlockContext, movement: Movement) -> None:
        if movement.operation not in _OWN_OPERATIONS and movement.source and is_program(books, movement.source):
            raise Refused(Reason.PROGRAM_ACCOUNT)

    def entering(self, books: Books, block: BlockContext, movement: Movement) -> None:
        if movement.target == APPLICATION_ACCOUNT and movement.operation == Transfer.code:
            raise Refused(Reason.PROGRAM_ACCOUNT, "pay the application with a call")

    def moved(self, books: Books, block: BlockContext, movement: Movement) -> None:
        pass
