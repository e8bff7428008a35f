"""Opens sub-accounts, and moves customers' shares into them (``conditions/sub_accounts.py``).

A broker opens one to trade for a customer. A regulatory order opens one for each share in its scope, and then treats it
like the customer's other accounts. Only a lasting freeze without a quantity needs none: it stops every reallocation.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import chain, islice, takewhile
from typing import Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import NOBODY, Account, Party, Table
from p2pledger.market.conditions import orders, permissions
from p2pledger.market.conditions.custody import allocated, is_omnibus
from p2pledger.market.conditions.omnibus import reallocate, require_unordered, schedule_segregation
from p2pledger.market.conditions.order_effects import rows_over
from p2pledger.market.conditions.parties import (
    Owner,
    SubAccount,
    SubAccountByCustomer,
    SubAccountByOmnibus,
    holder_of,
    sub_account_of,
    sub_accounts_of,
)
from p2pledger.market.features.parties.indexes import SHARES
from p2pledger.market.holdings.buckets import FREE_SPOT
from p2pledger.market.holdings.flags import AssetFlag, asset_flags
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.move import force
from p2pledger.market.reading.indexes import is_complete, key_parts
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.work import SEARCH_STEP_WORK
from p2pledger.primitives.market.parties import AccountKind, Allocate, OpenSubAccount, Tier
from p2pledger.primitives.names import object_id
from p2pledger.primitives.policies import SUSPENDED_POLICY
from p2pledger.primitives.reasons import Reason

MAX_SUB_ACCOUNTS: Final = 256
"""The limit on a customer's sub-accounts. A regulatory order reads them all."""
MAX_PER_BROKER: Final = 4
"""The limit on those that one broker opens, so that it cannot use up the customer's."""
MAX_ORDERED_SHARES: Final = 512
_MAX_SCANNED: Final = 65_536
_PAGE: Final = 32
_FREEZE_INSTEAD: Final = "freeze with catches_later"


class OpenSubAccountRule:
    """Opens a customer's sub-account of an omnibus account.

    who may     a depository, broker or bank that owns the account
    signed by   the account's owner
    needs       an omnibus account; a customer that is another party and has no sub-account of it; fewer than 4
                sub-accounts of the customer at this owner, and fewer than 256 in all
    changes     a new account, which the owner signs for; the customer's shares move into it, up to 32 at once and the
                others in the next blocks
    refuses     (bad_custody), not_permitted, unknown_party, already_registered, identifier_used
    """

    def must_sign(self, books: Books, operation: OpenSubAccount) -> Iterator[bytes]:
        if not is_omnibus(books, operation.account):
            raise Refused(Reason.BAD_CUSTODY, rule="no omnibus account")
        yield holder_of(books, operation.account)

    def execute(self, books: Books, operation: OpenSubAccount, block: BlockContext) -> None:
        omnibus, customer, broker = operation.account, operation.customer, holder_of(books, operation.account)
        permissions.require(books, block, broker, operation.code)
        if customer == NOBODY or books.row(Party, customer) is None:
            raise Refused(Reason.UNKNOWN_PARTY)
        if customer == broker:
            raise Refused(Reason.BAD_CUSTODY, "the house is no customer")
        if sub_account_of(books, omnibus, customer):
            raise Refused(Reason.ALREADY_REGISTERED, "the customer has a sub-account")
        if sum(holder_of(books, each) == broker for each in sub_accounts_of(books, customer)) >= MAX_PER_BROKER:
            raise Refused(Reason.BAD_CUSTODY, f"a customer has at most {MAX_PER_BROKER} sub-accounts at one broker")
        _open(books, operation.id, omnibus, customer)
        shares, steps = _shares_of(books, customer, omnibus)
        block.effort.add(steps * SEARCH_STEP_WORK)
        for _, asset in shares[:_PAGE]:
            if not asset_flags(books, asset) & AssetFlag.CLOSED:
                segregate_if_free(books, block, omnibus, asset, customer)
        schedule_segregation(books, block, omnibus, customer)


def _open(books: Books, account: bytes, omnibus: bytes, customer: bytes) -> None:
    if books.account(account) is not None:
        raise Refused(Reason.IDENTIFIER_USED)
    if sum(1 for _ in sub_accounts_of(books, customer)) >= MAX_SUB_ACCOUNTS:
        raise Refused(Reason.BAD_CUSTODY, f"a customer has at most {MAX_SUB_ACCOUNTS} sub-accounts")
    broker = holder_of(books, omnibus)
    books.put_account(account, Account(SUSPENDED_POLICY))
    books.put(Owner, account, Owner(broker, broker, Tier.INVESTOR, AccountKind.SEGREGATED, omnibus))
    books.put(SubAccount, SubAccount.key(account), SubAccount(customer, omnibus))
    books.put(SubAccountByCustomer, SubAccountByCustomer.key(customer, omnibus), SubAccountByCustomer(account))
    books.put(SubAccountByOmnibus, SubAccountByOmnibus.key(omnibus, customer), SubAccountByOmnibus(account))
    orders.refresh_account(books, account)


def ensure_sub_account(books: Books, block: BlockContext, omnibus: bytes, customer: bytes) -> None:
    """Open a sub-account for a regulatory order, unless there is one. Its identifier depends on no party's name."""
    if not sub_account_of(books, omnibus, customer):
        assert books.signed is not None, "only a transaction opens a sub-account"
        account = books.signed.id
        while books.account(account := object_id(Allocate.code, omnibus, account)) is not None:
            pass
        _open(books, account, omnibus, customer)
        schedule_segregation(books, block, omnibus, customer)


def _shares_of(
    books: Books, customer: bytes, omnibus: bytes = b"", changed: Iterable[bytes] = ()
) -> tuple[list[tuple[bytes, bytes]], int]:
    """Return (omnibus account, asset) for a customer's shares, in one account or all, and the number looked up.

    The index lacks the shares that earlier transactions of this block have created. ``changed`` may add their keys.
    """
    listed: Iterable[bytes]
    if is_complete(books, SHARES.gate):
        listed = takewhile(lambda key: key.startswith(omnibus), key_parts(books.state, SHARES, customer, omnibus))
    else:
        listed = list(islice(_scan_pools(books, omnibus), None if omnibus else _MAX_SCANNED + 1))
        if len(listed) > _MAX_SCANNED and not omnibus:
            raise Refused(Reason.ORDER_TOO_WIDE, f"shares are not indexed: {_FREEZE_INSTEAD}")
    written = (key for table, key in books.written_keys() if table is Table.BENEFICIARIES and key.startswith(omnibus))
    found = {(key[:32], key[32:48]) for key in chain(listed, written, changed) if customer.startswith(key[48:])}
    return sorted(each for each in found if allocated(books, *each, customer)), len(found)


def _scan_pools(books: Books, omnibus: bytes) -> Iterator[bytes]:
    """Yield the key prefix of each omnibus account and asset that has shares, without reading its customers."""
    after = None
    while rows := books.scan_stored(Table.BENEFICIARIES, omnibus, after, 1):
        yield (prefix := rows[0][0][:48])
        after = prefix + b"\xff" * 32


def has_share(books: Books, block: BlockContext, customer: bytes, asset: bytes) -> bool:
    """Return whether a customer has an indexed share of an asset in any omnibus account, and charge the search."""
    shares, steps = _shares_of(books, customer) if is_complete(books, SHARES.gate) else ([], 0)
    block.effort.add(steps * SEARCH_STEP_WORK)
    return any(held == asset for _, held in shares)


def _segregate(books: Books, block: BlockContext, omnibus: bytes, asset: bytes, customer: bytes) -> None:
    """Move a customer's share into its sub-account. The owner stays the same, so no guard may refuse."""
    share = allocated(books, omnibus, asset, customer)
    require_unordered(books, block, omnibus, asset, b"", share)
    reallocate(books, omnibus, asset, customer, b"", share)
    route = omnibus, FREE_SPOT, sub_account_of(books, omnibus, customer), FREE_SPOT
    force(books, block, Movement(asset, *route, share, Cause.OWNER, Allocate.code))


def segregate_if_free(books: Books, block: BlockContext, omnibus: bytes, asset: bytes, customer: bytes) -> bool:
    """Move a share into its sub-account, unless it would escape a regulatory order. Return whether it moved."""
    is_held = any(row.holds for *_, row in rows_over(books, asset, customer))
    if is_held or not allocated(books, omnibus, asset, customer):
        return False
    mark = books.savepoint()
    try:
        _segregate(books, block, omnibus, asset, customer)
    except Refused:
        books.roll_back_to(mark)
        return False
    return True


def segregate_shares(books: Books, block: BlockContext, reference: bytes) -> int:
    """Scheduled task: moves a customer's next shares into its sub-account."""
    if (row := books.row(SubAccount, SubAccount.key(reference))) is None:
        return 1
    (shares, steps), moved = _shares_of(books, row.customer, row.omnibus), 0
    for omnibus, asset in shares:
        moved += segregate_if_free(books, block, omnibus, asset, row.customer)
        if moved == _PAGE:
            schedule_segregation(books, block, omnibus, row.customer)
            break
    return 1 + moved + steps // _PAGE


def segregate_for_order(books: Books, block: BlockContext, customer: bytes, asset: bytes) -> None:
    """Move a customer's shares of an asset, or of all, into sub-accounts, or refuse the order that needs them there."""
    changed = books.keys_changed(block.parent, Table.BENEFICIARIES) if block.parent else ()
    shares, steps = _shares_of(books, customer, changed=changed)
    block.effort.add(len(changed) + steps * SEARCH_STEP_WORK)
    shares = [each for each in shares if asset in (b"", each[1])]
    if len(shares) > MAX_ORDERED_SHARES:
        raise Refused(Reason.ORDER_TOO_WIDE, f"over {MAX_ORDERED_SHARES} shares: name an asset")
    for omnibus, held in shares:
        if asset_flags(books, held) & AssetFlag.CLOSED:
            raise Refused(Reason.OUT_OF_REACH, f"a share in a closed register: {_FREEZE_INSTEAD}")
        ensure_sub_account(books, block, omnibus, customer)
        _segregate(books, block, omnibus, held, customer)
