"""Members admitted by vote, reader nodes, and the restrictions on expelled members.

Every account of an expelled member is flagged. The core leaves transactions signed by such an account to the Python
rules.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.rule import Refused
from p2pledger.engine.ledger.tables import AccountFlag, PartRow, Table
from p2pledger.market.conditions.parties import holder_of, party_named, same_party
from p2pledger.primitives.chain.transactions import Pay, Transfer
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.market.drafts import ExecuteDraft
from p2pledger.primitives.market.governance import PortAccount, PortHolding
from p2pledger.primitives.market.instructions import AuthoriseVenue
from p2pledger.primitives.market.money import PayAcross
from p2pledger.primitives.market.parties import Allocate
from p2pledger.primitives.market.programs import CallProgram
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.forms import Operation, operation_name

__all__ = [
    "WIND_DOWN",
    "MemberRow",
    "ReaderRow",
    "RecoveredRow",
    "SuccessorRow",
    "acting_for",
    "is_expelled",
    "is_reader",
    "require_may_sign",
    "require_unexpelled",
]

_EXPELLED: Final = int(AccountFlag.EXPELLED)

WIND_DOWN: Final = frozenset({
    "release", "redeem", "set_policy", "unstake", "cross", "appeal", "revoke_claim",
    "fulfil_escrow", "return_escrow", "withdraw_offer", "release_payment", "cancel_payment",
    "announce_reorganisation", "elect",
    "announce_action", "withdraw_action", "fund_action", "service_bond", "attest", "reconcile", "end_link",
    "secure_contract", "release_collateral", "exercise_contract", "end_contract", "publish_value",
    "move_repo_margin", "reprice_repo", "substitute_repo", "end_repo", "deliver_repo_part", "pair_off_repos",
    "close_out_repos", "set_hold", "cancel", "lock_instruction", "settle", "allow_partial", "settle_part",
    "authorise_penalties", "end_limit", "release_units", "leave_market", "post_cover", "withdraw_cover", "close_cycle",
    "post_draft", "sign_draft", "execute_draft", "decline_draft", "set_recovery", "cancel_recovery",
    "record_vesting", "cancel_options",
    "retry_task", "cancel_task", "decline_posting", "withdraw_posting",
    "withdraw_vote", "cast_ballot", "appoint_proxy",
    "withdraw_subscription", "cancel_offering", "reveal_secret", "report_milestone", "vote_in_campaign",
    "leave_campaign",
    "pay_obligation", "set_off_obligations", "write_off_obligation",
    "approve_sale", "cancel_sale", "tag_along",
    "open_rscoin_period", "redeem_rscoin", "expel_mintette", "end_rscoin",
    "publish_program_file", "wake_program", "grow_program", "sweep_program",
    "withdraw_note", "close_pool",
    "cancel_trading_order", "halt_book", "set_book_phase", "refuse_trade",
})  # fmt: skip
"""The operations that serve or end what was agreed before. ``_winds_down`` knows those that only sometimes do."""


@dataclass(frozen=True, slots=True)
class MemberRow(PartRow):
    """By account: a member that the genesis does not name, and when it was admitted."""

    table: ClassVar[Table] = Table.GOVERNANCE
    kind: ClassVar[int] = 0

    height: int


@dataclass(frozen=True, slots=True)
class ReaderRow(PartRow):
    """By node key: a node that gets all blocks."""

    table: ClassVar[Table] = Table.GOVERNANCE
    kind: ClassVar[int] = 1

    name: str


@dataclass(frozen=True, slots=True)
class RecoveredRow(PartRow):
    """By party: its keys were lost or stolen once, so those in the genesis open no session any more."""

    table: ClassVar[Table] = Table.GOVERNANCE
    kind: ClassVar[int] = 2

    policy_version: int


@dataclass(frozen=True, slots=True)
class SuccessorRow(PartRow):
    """By expelled member: the party that has its functions now, and the registers whose first keeper it was."""

    table: ClassVar[Table] = Table.GOVERNANCE
    kind: ClassVar[int] = 165

    successor: bytes
    registers: tuple[bytes, ...]


def acting_for(books: Books, account: bytes) -> bytes:
    """Return the account that exercises this account's functions: its party's successor, if any, or else itself."""
    row = books.row(SuccessorRow, SuccessorRow.key(holder_of(books, account))) if is_expelled(books, account) else None
    return account if row is None else row.successor


def is_reader(books: Books, key: bytes) -> bool:
    """Whether a vote has admitted the node of this key."""
    return len(key) == 32 and books.row(ReaderRow, ReaderRow.key(key)) is not None


def is_expelled(books: Books, account: bytes) -> bool:
    """Whether the account belongs to an expelled member."""
    row = books.account(account)
    return row is not None and bool(row.flags & _EXPELLED)


def require_unexpelled(books: Books, accounts: Iterable[bytes]) -> None:
    """``expelled``, with the member's name, if one of these accounts belongs to an expelled member."""
    for account in accounts:
        if is_expelled(books, account):
            party = party_named(books, holder_of(books, account))
            raise Refused(Reason.EXPELLED, "" if party is None else party.name)


def require_may_sign(books: Books, account: bytes, operation: Operation, transaction: Sequence[Operation]) -> None:
    """``expelled`` if the signer of an operation is expelled and the operation is new business."""
    if is_expelled(books, account) and not _winds_down(books, account, operation, transaction):
        require_unexpelled(books, [account])


def _winds_down(books: Books, account: bytes, operation: Operation, transaction: Sequence[Operation]) -> bool:
    if _giver(operation):
        # With a leg from somebody else it would be a trade.
        givers = {_giver(one) for one in transaction if not isinstance(one, ExecuteDraft)}
        return all(giver and same_party(books, account, giver) for giver in givers)
    match operation:
        case AuthoriseVenue():
            return not operation.on
        case CallProgram():  # It may collect what a program owes it, but pays nothing in.
            return not operation.allowances
        case PortHolding():  # It may leave as a customer, but takes no customers in.
            return account == operation.customer
        case PortAccount():
            return account != operation.custodian
    return operation_name(type(operation)) in WIND_DOWN


def _giver(operation: Operation) -> bytes | None:
    """The account that gives something of its own away by this operation."""
    match operation:
        case Transfer() | Pay():
            return operation.source
        case PayAcross():
            return operation.payer
        case Allocate() if not operation.source:
            return operation.account
    return None
