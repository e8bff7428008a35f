"""The rules that authorise, attest and quarantine money, and set the payment policy of a currency."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from types import MappingProxyType
from typing import Any, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import NOBODY, Asset
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.exemptions import set_blocking_flag
from p2pledger.market.conditions.money import (
    Attestation,
    Money,
    base_monies,
    central_bank_of,
    require_money,
    slot_of,
)
from p2pledger.market.conditions.parties import has_role, holder_of
from p2pledger.market.holdings.flags import AssetFlag
from p2pledger.market.rule import BlockContext, Refused, Rule, require_account, require_asset
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.money import (
    Attest,
    AuthoriseMoney,
    LockedTrades,
    MoneyKind,
    Quarantine,
    SetPaymentPolicy,
)
from p2pledger.primitives.names import AssetKind
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.properties import Role
from p2pledger.primitives.schema.schemas import Operation


class AuthoriseMoneyRule:
    """Authorises an asset as base money or bank money, or changes its terms.

    who may     a central bank: for its own base money, and for bank money whose reserves are in its base money
    signed by   central_bank, then the asset's issuer, then for bank money reserve_account
    needs       an asset that is money; for bank money: base money of the same currency and precision, a reserve account
                of the bank, an independent attestor, and a maximum age for attestations
    changes     the asset is authorised, and no longer unapproved; a new maximum age invalidates the last attestation
    refuses     (unknown_asset), not_permitted, wrong_money, unknown_money, unknown_account
    """

    def must_sign(self, books: Books, operation: AuthoriseMoney) -> Iterator[bytes]:
        yield operation.central_bank
        yield require_asset(books, operation.asset).issuer
        if operation.reserve_account:
            yield operation.reserve_account

    def execute(self, books: Books, operation: AuthoriseMoney, block: BlockContext) -> None:
        asset = operation.asset
        permissions.require(books, block, operation.central_bank, operation.code, asset=asset)
        row, present = require_asset(books, asset), books.row(Money, asset)
        if row.kind is not AssetKind.MONEY:
            raise Refused(Reason.WRONG_MONEY, "a security is no money")
        if present is not None and present.kind is not operation.kind:
            raise Refused(Reason.WRONG_MONEY, "base money stays base money, and bank money stays bank money")
        if operation.kind is MoneyKind.BASE:
            self._validate_base(books, operation, row.issuer)
        else:
            self._validate_bank(books, operation, row.issuer, row.decimals)
        changed = replace(
            present or Money(operation.kind),
            reserve_asset=operation.reserve_asset,
            reserve_account=operation.reserve_account,
            attestor=operation.attestor,
            greatest_age_ms=operation.greatest_age_ms,
        )
        if present is None and operation.kind is MoneyKind.BASE:
            exclusive = any(other.only_authorised for _, other in base_monies(books, asset[:12]))
            changed = replace(changed, only_authorised=exclusive)
        books.put(Money, asset, changed)
        if operation.kind is MoneyKind.BANK and present is None:
            books.put(Attestation, asset, Attestation(0, 0, NOBODY, 0))
        elif present is not None and present.greatest_age_ms != operation.greatest_age_ms:
            # Payments were dropped under the old maximum age, so any attestation as of an earlier time is too old.
            books.put(Attestation, asset, Attestation(0, block.time_ms, NOBODY, 0))
        set_blocking_flag(books, block, asset, AssetFlag.UNAPPROVED, False)

    def _validate_base(self, books: Books, operation: AuthoriseMoney, issuer: bytes) -> None:
        if operation.reserve_asset or operation.reserve_account or operation.attestor or operation.greatest_age_ms:
            raise Refused(Reason.WRONG_MONEY, "base money has no reserves and no attestor")
        central_bank = holder_of(books, operation.central_bank)
        if holder_of(books, issuer) != central_bank:
            raise Refused(Reason.WRONG_MONEY, "the central bank alone issues base money")
        if central_bank_of(books, operation.asset[:12]) not in (None, central_bank):
            raise Refused(Reason.WRONG_MONEY, "a currency has one central bank")

    def _validate_bank(self, books: Books, operation: AuthoriseMoney, issuer: bytes, decimals: int) -> None:
        if not (operation.reserve_asset and operation.reserve_account and operation.attestor):
            raise Refused(Reason.WRONG_MONEY, "bank money has reserves and an attestor")
        require_money(books, operation.reserve_asset, MoneyKind.BASE)
        reserve = require_asset(books, operation.reserve_asset)
        if operation.reserve_asset[:12] != operation.asset[:12] or reserve.decimals != decimals:
            raise Refused(Reason.WRONG_MONEY, "reserves are of the same currency and precision")
        if holder_of(books, reserve.issuer) != holder_of(books, operation.central_bank):
            raise Refused(Reason.WRONG_MONEY, "a central bank admits banks to its own base money")
        bank = holder_of(books, issuer)
        if not has_role(books, issuer, Role.BANK):
            raise Refused(Reason.WRONG_MONEY, "bank money is issued by a bank")
        if holder_of(books, operation.reserve_account) != bank:
            raise Refused(Reason.WRONG_MONEY, "the reserve account is the bank's")
        require_account(books, operation.attestor)
        if holder_of(books, operation.attestor) == bank:
            raise Refused(Reason.WRONG_MONEY, "a bank does not attest its own deposits")
        if not operation.greatest_age_ms:
            raise Refused(Reason.WRONG_MONEY, "an attestation of bank money grows old")
        present = books.row(Money, operation.asset)
        if present is not None and present.reserve_asset != operation.reserve_asset:
            raise Refused(Reason.WRONG_MONEY, "bank money keeps the base money of its reserves")


class AttestRule:
    """Attests the deposits that back a bank's money at a given time.

    who may     the attestor whom the money's authorisation names
    signed by   the attestor
    needs       authorised bank money; a time after the last attestation and the last change of the maximum age, and not
                after the block's time
    changes     the limit up to which the bank may mint
    refuses     (unknown_money, wrong_money), not_permitted, wrong_time
    """

    def must_sign(self, books: Books, operation: Attest) -> Iterator[bytes]:
        yield require_money(books, operation.asset, MoneyKind.BANK).attestor

    def execute(self, books: Books, operation: Attest, block: BlockContext) -> None:
        asset = operation.asset
        money = require_money(books, asset, MoneyKind.BANK)
        permissions.require(books, block, money.attestor, operation.code, asset=asset, amount=operation.value)
        if operation.as_of_ms > block.time_ms:
            raise Refused(Reason.WRONG_TIME, "an attestation speaks of what was")
        present = books.row(Attestation, asset)
        assert present is not None, "authorised bank money without a row of attestation"
        if operation.as_of_ms <= present.as_of_ms:
            raise Refused(Reason.WRONG_TIME, "a later attestation is there, or later terms")
        first = slot_of(operation.as_of_ms, money.greatest_age_ms)
        paid_out = tuple(pair for pair in present.paid_out if pair[0] >= first)
        row = Attestation(operation.value, operation.as_of_ms, operation.document, block.height, paid_out)
        books.put(Attestation, asset, row)


class QuarantineRule:
    """Blocks new use of a failed bank's money, or lifts the block.

    who may     the central bank of the currency, or a regulator
    signed by   authority
    needs       authorised bank money
    changes     the quarantine begins or ends; locked trades in the money settle or are held, as the operation specifies
    refuses     not_permitted, unknown_money, wrong_money
    """

    def must_sign(self, books: Books, operation: Quarantine) -> Iterator[bytes]:
        yield operation.authority

    def execute(self, books: Books, operation: Quarantine, block: BlockContext) -> None:
        asset, authority = operation.asset, operation.authority
        permissions.require(books, block, authority, operation.code, asset=asset)
        money = require_money(books, asset, MoneyKind.BANK)
        is_own = central_bank_of(books, asset[:12]) == holder_of(books, authority)
        if not is_own and not has_role(books, authority, Role.REGULATOR):
            raise Refused(Reason.WRONG_MONEY, "a central bank quarantines money of its own currency")
        since_ms = (money.quarantined_ms or block.time_ms) if operation.on else 0
        holds = operation.on and operation.locked_trades is LockedTrades.HOLD
        changed = replace(money, quarantined_ms=since_ms, document=operation.document, holds_locked=holds)
        books.put(Money, asset, changed)
        set_blocking_flag(books, block, asset, AssetFlag.QUARANTINED, operation.on)


class SetPaymentPolicyRule:
    """Sets whether payments in a currency must use authorised money.

    who may     the central bank of the currency
    signed by   central_bank
    needs       base money of the central bank in the currency
    changes     when on, all unauthorised money of the currency is marked unapproved, including money defined later;
                when off, the marks are removed
    refuses     not_permitted, wrong_money
    """

    def must_sign(self, books: Books, operation: SetPaymentPolicy) -> Iterator[bytes]:
        yield operation.central_bank

    def execute(self, books: Books, operation: SetPaymentPolicy, block: BlockContext) -> None:
        permissions.require(books, block, operation.central_bank, operation.code)
        instrument = operation.currency.encode().ljust(12, b"\0")
        if central_bank_of(books, instrument) != holder_of(books, operation.central_bank):
            raise Refused(Reason.WRONG_MONEY, "a central bank sets the policy of its own currency")
        for asset, row in list(base_monies(books, instrument)):
            books.put(Money, asset, replace(row, only_authorised=operation.on))
        for asset, defined in list(books.rows(Asset, instrument)):
            if defined.kind is AssetKind.MONEY:
                unapproved = operation.on and books.row(Money, asset) is None
                set_blocking_flag(books, block, asset, AssetFlag.UNAPPROVED, unapproved)


RULES: Final[Mapping[type[Operation], Rule[Any]]] = MappingProxyType(
    {
        AuthoriseMoney: AuthoriseMoneyRule(),
        Attest: AttestRule(),
        Quarantine: QuarantineRule(),
        SetPaymentPolicy: SetPaymentPolicyRule(),
    }
)
"""The rules of money. Those of payments are in ``payments/rules.py``."""
