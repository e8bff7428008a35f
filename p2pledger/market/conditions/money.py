"""Assets authorised as money, and their backing.

*Base money* is a liability of the central bank, and only its issuer creates it. *Bank money* is a liability of a bank,
with one asset for each bank. The bank mints it against deposits attested by a third party, never above them or on an
attestation past its maximum age, and burns it on withdrawal. Interbank payments settle in the banks' reserves of base
money (``features/payments/rules.py``): the payer's bank burns and loses reserves, and the payee's bank gains reserves
and mints. These mints need no attestation.

Interbank payments made after an attestation's as-of time are no longer deposits of the payer's bank, so they reduce the
amount it may mint. They are tracked in slots of one sixteenth of the maximum age, and cleared by an attestation as of a
later time.

Two states forbid new uses of a money, through a flag that takes it off the bulk path:

    quarantined    its bank has failed: no payment, lock, mint or withdrawal until the quarantine is lifted
    unapproved     its currency requires authorised money, and it is not authorised: it can only be redeemed

In both states irrevocable instructions settle and locked units return to their owner. The exception is a quarantine
that explicitly holds irrevocable instructions, with all their legs.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Annotated, ClassVar, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import NOBODY, Table, TableRow
from p2pledger.market.conditions.parties import has_role, holder_of
from p2pledger.market.holdings.flags import AssetFlag
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.rule import BlockContext, Refused, require_asset
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.money import (
    MoneyKind,
    PayAcross,
)
from p2pledger.primitives.names import AssetKind, asset_text
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.properties import Role
from p2pledger.primitives.schema.schemas import since

_SLOTS: Final = 16
"""The number of time slots into which an attestation's maximum age is divided, to track later payments."""


@dataclass(frozen=True, slots=True)
class Money(TableRow):
    """The terms of an asset that is authorised as money (table MONIES).

    The reserves, the attestor and the maximum age are empty or 0 for base money.

    ``only_authorised``: for base money, whether payments in its currency must use authorised money. ``waited``: the
    number of payments that have ever been queued, which numbers the queue. ``quarantined_ms``: the start of its
    quarantine, or 0. ``document``: the hash of the latest document about it, or zeros. ``holds_locked``: its quarantine
    holds the trades that are locked in it.
    """

    table: ClassVar[Table] = Table.MONIES

    kind: MoneyKind
    reserve_asset: bytes = b""
    reserve_account: bytes = b""
    attestor: bytes = b""
    greatest_age_ms: int = 0
    only_authorised: bool = False
    quarantined_ms: int = 0
    document: bytes = NOBODY
    waited: int = 0
    holds_locked: Annotated[bool, since(4)] = False


@dataclass(frozen=True, slots=True)
class Attestation(TableRow):
    """The latest attestation of the deposits that back a bank's money (table ATTESTATIONS).

    ``value`` is the amount at ``as_of_ms``, and ``height`` is the block that recorded it.

    The row exists from the authorisation on, so that payments can be tracked; its height is 0 until the first
    attestation. ``paid_out`` has the later payments to other banks' customers, as ascending (time slot, amount) pairs.
    A slot is a sixteenth of the maximum age.
    """

    table: ClassVar[Table] = Table.ATTESTATIONS

    value: int
    as_of_ms: int
    document: bytes
    height: int
    paid_out: tuple[tuple[int, int], ...] = ()

    @property
    def is_attested(self) -> bool:
        return self.height > 0

    @property
    def paid_out_since(self) -> int:
        return sum(amount for _, amount in self.paid_out)

    @property
    def backing(self) -> int:
        """The amount that this attestation allows in circulation."""
        return max(0, self.value - self.paid_out_since)


def slot_of(time_ms: int, greatest_age_ms: int) -> int:
    return time_ms // max(1, greatest_age_ms // _SLOTS)


def note_paid_out(books: Books, block: BlockContext, asset: bytes, amount: int) -> None:
    """Record a payment to another bank's customer, which reduces the amount that the payer's bank may mint.

    Payments older than an attestation's maximum age are dropped from the record.
    """
    money, row = books.row(Money, asset), books.row(Attestation, asset)
    assert money is not None, "a payment in money that nobody has authorised"
    assert row is not None, "authorised bank money without a row of attestation"
    now = slot_of(block.time_ms, money.greatest_age_ms)
    oldest = slot_of(max(0, block.time_ms - money.greatest_age_ms), money.greatest_age_ms)
    slots = {slot: paid for slot, paid in row.paid_out if slot >= oldest}
    slots[now] = min(U64_MAX, slots.get(now, 0) + amount)
    books.put(Attestation, asset, replace(row, paid_out=tuple(sorted(slots.items()))))


def require_money(books: Books, asset: bytes, kind: MoneyKind | None = None) -> Money:
    """Return an authorised money. Refuse with ``unknown_money``, or with ``wrong_money`` if it is not of ``kind``."""
    row = books.row(Money, asset)
    if row is None:
        raise Refused(Reason.UNKNOWN_MONEY, f"no authorisation of {asset_text(asset)}")
    if kind is not None and row.kind is not kind:
        raise Refused(Reason.WRONG_MONEY, f"{asset_text(asset)} is {row.kind.name.lower()} money")
    return row


def holds_locked_trades(books: Books, asset: bytes) -> bool:
    """Return whether the asset is a quarantined money in which even locked trades may not settle."""
    return bool(require_asset(books, asset).flags & AssetFlag.QUARANTINED) and require_money(books, asset).holds_locked


def require_not_held(books: Books, asset: bytes) -> None:
    """Refuse with ``quarantined`` if the asset is a quarantined money in which even locked trades may not settle."""
    if holds_locked_trades(books, asset):
        raise Refused(Reason.QUARANTINED, f"quarantine of {asset_text(asset)}")


def base_monies(books: Books, instrument: bytes) -> Iterator[tuple[bytes, Money]]:
    """Yield the base money of a currency, given the 12 bytes of its instrument."""
    return ((asset, row) for asset, row in books.rows(Money, instrument) if row.kind is MoneyKind.BASE)


def central_bank_of(books: Books, instrument: bytes) -> bytes | None:
    """Return the party that issues a currency's base money, or None if it has none."""
    for asset, _ in base_monies(books, instrument):
        return holder_of(books, require_asset(books, asset).issuer)
    return None


def flags_at_birth(books: Books, asset: bytes, kind: AssetKind) -> int:
    """Return a new asset's flags: money is unapproved if its currency allows only authorised money."""
    if kind is AssetKind.MONEY and any(row.only_authorised for _, row in base_monies(books, asset[:12])):
        return int(AssetFlag.UNAPPROVED)
    return 0


class MoneyGuard:
    """Forbids new uses of money that is quarantined or not approved.

    Both may still return to their owner, or settle an irrevocable instruction. Unapproved money may also be redeemed.

    asks        when quarantined or unapproved money leaves or enters an account
    refuses     quarantined, unapproved_money
    """

    asset_flags: ClassVar[int] = int(AssetFlag.UNAPPROVED | AssetFlag.QUARANTINED)
    account_flags: ClassVar[int] = 0

    def leaving(self, books: Books, block: BlockContext, movement: Movement) -> None:
        self._validate(books, movement)

    def entering(self, books: Books, block: BlockContext, movement: Movement) -> None:
        self._validate(books, movement)

    def moved(self, books: Books, block: BlockContext, movement: Movement) -> None:
        pass

    def _validate(self, books: Books, movement: Movement) -> None:
        require_usable(books, movement.asset, is_redeemed=movement.cause is Cause.DESTRUCTION)


def require_usable(books: Books, asset: bytes, *, is_redeemed: bool = False) -> None:
    """Refuse a new use of money that is quarantined or not approved."""
    flags = require_asset(books, asset).flags
    if flags & AssetFlag.QUARANTINED:
        raise Refused(Reason.QUARANTINED, f"quarantine of {asset_text(asset)}")
    if flags & AssetFlag.UNAPPROVED and not is_redeemed:
        raise Refused(Reason.UNAPPROVED_MONEY, f"payment policy of {_currency(asset)}")


def _currency(asset: bytes) -> str:
    return asset[:3].decode("ascii", "replace")


class MoneySupplyGuard:
    """Lets only its central bank create base money, and a bank create its money only within a fresh attestation.

    An interbank payment is exempt: it mints in the payee's bank against the reserves that it moves.

    asks        when authorised money is issued
    refuses     wrong_money, stale_attestation, above_attestation
    """

    def validate(self, books: Books, block: BlockContext, movement: Movement) -> None:
        if movement.cause is not Cause.CREATION:
            return
        asset = movement.asset
        money = books.row(Money, asset)
        if money is None:
            return
        row = require_asset(books, asset)
        if money.kind is MoneyKind.BASE:
            if not has_role(books, row.issuer, Role.CENTRAL_BANK):
                raise Refused(Reason.WRONG_MONEY, "the central bank alone issues base money")
            return
        if movement.operation == PayAcross.code:
            return
        attested = books.row(Attestation, asset)
        assert attested is not None, "authorised bank money without a row of attestation"
        if not attested.is_attested or block.time_ms - attested.as_of_ms > money.greatest_age_ms:
            raise Refused(Reason.STALE_ATTESTATION, f"attestation of {asset_text(asset)}")
        if row.circulating + movement.amount > attested.backing:
            raise Refused(Reason.ABOVE_ATTESTATION, f"attestation of {asset_text(asset)}")


MONEY_GUARD: Final = MoneyGuard()
MONEY_SUPPLY_GUARD: Final = MoneySupplyGuard()
