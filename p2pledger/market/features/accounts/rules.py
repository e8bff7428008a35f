"""The rules that open accounts, define assets, and issue, transfer, lock and redeem units.

The core executes transfer, lock and release in bulk (``Branch.execute_plain``), and tests compare it with these rules.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from types import MappingProxyType
from typing import Any, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Account, Asset, FinalityRow, register_of
from p2pledger.market.conditions import money, permissions
from p2pledger.market.conditions.instruments import inherit_units
from p2pledger.market.conditions.membership import acting_for
from p2pledger.market.conditions.programs import require_no_program
from p2pledger.market.features.accounts.former_keys import note_removed_keys
from p2pledger.market.features.accounts.key_names import update_key_names
from p2pledger.market.features.accounts.markers import MarkerRow, make_marker
from p2pledger.market.holdings.buckets import FREE_SPOT, Spot, require_in
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.move import move
from p2pledger.market.rule import (
    BlockContext,
    Refused,
    Rule,
    require_account,
    require_amount,
    require_asset,
)
from p2pledger.primitives.chain import transactions as tx
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.names import AssetKind, is_valid_isin, opened_account_id
from p2pledger.primitives.policies import SUSPENDED_POLICY
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import Operation

_CURRENCY: Final = re.compile(rb"[A-Z]{3}\0{9}")


class TransferRule:
    """Moves free holdings from one account to another.

    who may     the owner of the units
    signed by   source
    needs       an existing target and asset; enough free units in the source
    changes     the amount moves from the source's free units to the target's
    refuses     zero_amount, same_account, unknown_account, unknown_asset, insufficient_free, overflow, the guards
    """

    def must_sign(self, books: Books, operation: tx.Transfer) -> Iterator[bytes]:
        yield operation.source

    def execute(self, books: Books, operation: tx.Transfer, block: BlockContext) -> None:
        require_amount(operation.amount)
        if operation.source == operation.target:
            raise Refused(Reason.SAME_ACCOUNT)
        units = operation.asset, operation.source, FREE_SPOT, operation.target, FREE_SPOT, operation.amount
        move(books, block, Movement(*units, Cause.OWNER, operation.code, payment_reference=operation.reference))


class LockRule:
    """Puts free holdings under a controller, who alone can release them.

    who may     the owner of the units
    signed by   account
    needs       an existing controller and asset; enough free units in the account
    changes     the amount moves from free to locked, under the controller's lock
    refuses     zero_amount, same_account, unknown_account, program_account, unknown_asset, insufficient_free, the
                guards
    """

    def must_sign(self, books: Books, operation: tx.Lock) -> Iterator[bytes]:
        yield operation.account

    def execute(self, books: Books, operation: tx.Lock, block: BlockContext) -> None:
        require_amount(operation.amount)
        if operation.controller == operation.account:
            raise Refused(Reason.SAME_ACCOUNT)
        require_account(books, operation.controller)
        require_no_program(books, operation.controller)  # It could never release them.
        asset, account, amount = operation.asset, operation.account, operation.amount
        spot = Spot(Bucket.LOCKED, operation.controller)
        move(books, block, Movement(asset, account, FREE_SPOT, account, spot, amount, Cause.OWNER, operation.code))


class ReleaseRule:
    """Releases locked units to the account that owns them.

    who may     the controller of the lock, or its successor if a vote has named one
    signed by   controller
    needs       an existing asset; enough units locked under this controller
    changes     the amount moves from the controller's lock to the account's free units
    refuses     zero_amount, unknown_asset, insufficient_locked, the guard of regulatory orders
    """

    def must_sign(self, books: Books, operation: tx.Release) -> Iterator[bytes]:
        yield acting_for(books, operation.controller)

    def execute(self, books: Books, operation: tx.Release, block: BlockContext) -> None:
        asset, account, amount = operation.asset, operation.account, operation.amount
        spot = Spot(Bucket.LOCKED, operation.controller)
        require_amount(amount)
        require_asset(books, asset)
        require_in(
            books, asset, account, spot, amount
        )  # before the account, which need not exist where nothing is locked
        move(books, block, Movement(asset, account, spot, account, FREE_SPOT, amount, Cause.RETURN, operation.code))


class IssueRule:
    """Creates units of an asset.

    who may     the asset's issuer
    signed by   the asset's issuer
    needs       an asset that existed before the transaction; an existing target; supply and holding that stay below
                2^64
    changes     the asset's issued total and the target's free units increase
    refuses     (unknown_asset), zero_amount, unknown_account, overflow, the guards
    """

    def must_sign(self, books: Books, operation: tx.Issue) -> Iterator[bytes]:
        yield require_asset(books, operation.asset).issuer

    def execute(self, books: Books, operation: tx.Issue, block: BlockContext) -> None:
        asset, target, amount = operation.asset, operation.target, operation.amount
        move(books, block, Movement(asset, None, FREE_SPOT, target, FREE_SPOT, amount, Cause.CREATION, operation.code))


class RedeemRule:
    """Destroys units of an asset.

    who may     the asset's issuer, with the owner
    signed by   source, then the asset's issuer
    needs       an asset that existed before the transaction; enough free units in the source
    changes     the asset's redeemed total increases, and the source's free units decrease
    refuses     (unknown_asset), zero_amount, insufficient_free, the guards
    """

    def must_sign(self, books: Books, operation: tx.Redeem) -> Iterator[bytes]:
        yield operation.source
        yield require_asset(books, operation.asset).issuer

    def execute(self, books: Books, operation: tx.Redeem, block: BlockContext) -> None:
        asset, source, amount = operation.asset, operation.source, operation.amount
        move(
            books, block, Movement(asset, source, FREE_SPOT, None, FREE_SPOT, amount, Cause.DESTRUCTION, operation.code)
        )


class DefineRule:
    """Defines an asset in a register.

    who may     the register's depository, with the issuer
    signed by   the register's depository, then issuer
    needs       an existing register; an ISIN for a security, or a currency code for money; an unused asset name
    changes     a new asset without supply; from rules version 6 on, it counts the units that its ISIN has today
    refuses     (unknown_register), bad_isin or bad_currency, asset_exists
    """

    def must_sign(self, books: Books, operation: tx.Define) -> Iterator[bytes]:
        register = books.register(register_of(operation.asset))
        if register is None:
            raise Refused(Reason.UNKNOWN_REGISTER)
        yield register.depository
        yield operation.issuer

    def execute(self, books: Books, operation: tx.Define, block: BlockContext) -> None:
        asset, kind, instrument = operation.asset, AssetKind(operation.kind), operation.asset[:12]
        if kind is AssetKind.SECURITY and not is_valid_isin(instrument.decode("ascii", "replace")):
            raise Refused(Reason.BAD_ISIN)
        if kind is AssetKind.MONEY and not _CURRENCY.fullmatch(instrument):
            raise Refused(Reason.BAD_CURRENCY)
        if books.asset(asset) is not None:
            raise Refused(Reason.ASSET_EXISTS)
        flags = money.flags_at_birth(books, asset, kind) | permissions.flags_at_birth(books, asset)
        books.put_asset(asset, Asset(kind, operation.decimals, operation.issuer, operation.name, flags=flags))
        if kind is AssetKind.SECURITY and block.has(Gate.LIMITS_SPAN_REGISTERS):
            inherit_units(books, asset)


class OpenRule:
    """Opens an account. Its identifier commits to opener, salt and first policy, so nobody else can take it.

    who may     anybody
    signed by   opener
    needs       a policy of version 1; an unused identifier
    changes     a new account; from rules version 8 on, only a marker if it belongs to an imported opening holding
    refuses     bad_policy_version, account_exists
    """

    def must_sign(self, books: Books, operation: tx.Open) -> Iterator[bytes]:
        yield operation.opener

    def execute(self, books: Books, operation: tx.Open, block: BlockContext) -> None:
        account = opened_account_id(operation.opener, operation.salt, operation.policy.values())
        if operation.policy.version != 1:
            raise Refused(Reason.BAD_POLICY_VERSION)
        if books.account(account) is not None:
            raise Refused(Reason.ACCOUNT_EXISTS)
        if operation.policy == SUSPENDED_POLICY and block.has(Gate.PRIVATE_OPENING_HOLDINGS):
            if books.row(MarkerRow, MarkerRow.key(account)) is not None:
                raise Refused(Reason.ACCOUNT_EXISTS)
            if marker := make_marker(books, operation):
                books.put(MarkerRow, MarkerRow.key(account), marker)
                return
        books.put_account(account, Account(operation.policy))


class SetPolicyRule:
    """Replaces the signing policy of an account, with the signatures of the current one.

    who may     the account's signers
    signed by   account
    needs       a policy of the next version; distinct, visible names, only for its keys
    changes     the account's policy, from the next transaction on; the names of its keys; its party's former keys
    refuses     bad_policy_version, bad_key_name
    """

    def must_sign(self, books: Books, operation: tx.SetPolicy) -> Iterator[bytes]:
        yield operation.account

    def execute(self, books: Books, operation: tx.SetPolicy, block: BlockContext) -> None:
        row = require_account(books, operation.account)
        if operation.policy.version != row.policy.version + 1:
            raise Refused(Reason.BAD_POLICY_VERSION)
        update_key_names(books, operation.account, operation.policy, operation.key_names)
        note_removed_keys(books, block, operation.account, row.policy, operation.policy)
        books.put_account(operation.account, replace(row, policy=operation.policy))


class SetFinalityRule:
    """Sets the depth in blocks at which the holders of an asset treat a block as final.

    who may     the asset's issuer
    signed by   the asset's issuer
    needs       an asset that existed before the transaction
    changes     the asset's finality policy; 0 removes it, so that the engine's finality applies
    refuses     (unknown_asset)
    """

    def must_sign(self, books: Books, operation: tx.SetFinality) -> Iterator[bytes]:
        yield require_asset(books, operation.asset).issuer

    def execute(self, books: Books, operation: tx.SetFinality, block: BlockContext) -> None:
        require_asset(books, operation.asset)
        books.put_finality(operation.asset, FinalityRow(operation.confirmations) if operation.confirmations else None)


RULES: Final[Mapping[type[Operation], Rule[Any]]] = MappingProxyType(
    {
        tx.Transfer: TransferRule(),
        tx.Lock: LockRule(),
        tx.Release: ReleaseRule(),
        tx.Issue: IssueRule(),
        tx.Redeem: RedeemRule(),
        tx.Define: DefineRule(),
        tx.Open: OpenRule(),
        tx.SetPolicy: SetPolicyRule(),
        tx.SetFinality: SetFinalityRule(),
    }
)
