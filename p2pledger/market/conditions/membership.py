"""Members admitted by vote, reader nodes, and the restrictions on expelled members.

Every account of an expelled member is flagged. The core leaves transactions signed by such an account to the Python
rules.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from functools import lru_cache
from typing import ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions.order_effects import is_omnibus_frozen
from p2pledger.market.conditions.parties import SubAccount, customer_of, holder_of, party_named, same_party
from p2pledger.market.holdings.flags import AccountFlag
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.transactions import OPERATIONS
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.market.approvals import ExecuteApproved
from p2pledger.primitives.market.drafts import ExecuteDraft, StampDraft
from p2pledger.primitives.names import genesis_account_id
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import Operation, operation_name

_EXPELLED: Final = int(AccountFlag.EXPELLED)

WIND_DOWN: Final = frozenset(operation_name(kind) for kind in OPERATIONS.values() if kind.winds_down)
"""The names of the operations that only service or end existing business, and so stay open to expelled members."""


@dataclass(frozen=True, slots=True)
class MemberRow(PartRow):
    """A member that a vote admitted after the genesis, keyed by account, with the height of its admission."""

    table: ClassVar[Table] = Table.GOVERNANCE
    kind: ClassVar[int] = 0

    height: int


@dataclass(frozen=True, slots=True)
class ReaderRow(PartRow):
    """A reader node, which a vote has allowed to receive all blocks, keyed by the node's key."""

    table: ClassVar[Table] = Table.GOVERNANCE
    kind: ClassVar[int] = 1

    name: str


@dataclass(frozen=True, slots=True)
class RecoveredRow(PartRow):
    """Marks a party whose keys have been recovered. Writing it makes nodes review their sessions at once."""

    table: ClassVar[Table] = Table.GOVERNANCE
    kind: ClassVar[int] = 2

    policy_version: int


@dataclass(frozen=True, slots=True)
class SuccessorRow(PartRow):
    """The party that has taken over an expelled member's functions, keyed by that member.

    ``registers`` lists the registers that the expelled member originally kept.
    """

    table: ClassVar[Table] = Table.GOVERNANCE
    kind: ClassVar[int] = 165

    successor: bytes
    registers: tuple[bytes, ...]


def acting_for(books: Books, account: bytes) -> bytes:
    """Return the account that exercises this account's functions: its party's successor, if any, or else itself."""
    row = books.row(SuccessorRow, SuccessorRow.key(holder_of(books, account))) if is_expelled(books, account) else None
    return account if row is None else row.successor


def is_member(books: Books, block: BlockContext, party: bytes) -> bool:
    """Return whether a party is a founder, or a vote has admitted it. An expelled member still is one."""
    return party in _accounts_named(block.spec.founders) or books.row(MemberRow, MemberRow.key(party)) is not None


@lru_cache(maxsize=4)
def _accounts_named(founders: tuple[str, ...]) -> frozenset[bytes]:
    return frozenset(map(genesis_account_id, founders))


def is_reader(books: Books, key: bytes) -> bool:
    """Return whether a vote has admitted the node with this key as a reader."""
    return len(key) == 32 and books.row(ReaderRow, ReaderRow.key(key)) is not None


def is_expelled(books: Books, account: bytes) -> bool:
    """Return whether the account belongs to an expelled member."""
    row = books.account(account)
    return row is not None and bool(row.flags & _EXPELLED)


def wind_down_reason(books: Books, sub_account: bytes) -> Reason | None:
    """Return why a sub-account may only wind down: a frozen omnibus account, or an expelled broker or customer."""
    row = books.row(SubAccount, SubAccount.key(sub_account))
    assert row is not None, "not a sub-account"
    if is_omnibus_frozen(books, row.omnibus):
        return Reason.ORDER_STOPS
    if is_expelled(books, holder_of(books, sub_account)) or is_expelled(books, row.customer):
        return Reason.EXPELLED
    return None


def require_unexpelled(books: Books, accounts: Iterable[bytes]) -> None:
    """Refuse with ``expelled``, naming the member, if one of these accounts belongs to an expelled member.

    A sub-account is refused with its ``wind_down_reason``, which names nobody.
    """
    checked: set[bytes] = set()
    for account in accounts:
        if account in checked:
            continue
        checked.add(account)
        if customer_of(books, account) and (reason := wind_down_reason(books, account)) is not None:
            raise Refused(reason)
        if is_expelled(books, account):
            party = party_named(books, holder_of(books, account))
            raise Refused(Reason.EXPELLED, "" if party is None else party.name)


def require_may_sign(books: Books, account: bytes, operation: Operation, transaction: Sequence[Operation]) -> None:
    """Refuse with ``expelled`` if an operation is new business and its signer is expelled."""
    if is_expelled(books, account) and not _winds_down(books, account, operation, transaction):
        require_unexpelled(books, [account])


def _winds_down(books: Books, account: bytes, operation: Operation, transaction: Sequence[Operation]) -> bool:
    if operation.one_way_deliverer():
        # With a leg from another deliverer it would be a trade.
        legs = (one for one in transaction if not isinstance(one, ExecuteDraft | ExecuteApproved | StampDraft))
        deliverers = {one.one_way_deliverer() for one in legs}
        return all(deliverer and same_party(books, account, deliverer) for deliverer in deliverers)
    return operation.is_allowed_for_expelled(account)
