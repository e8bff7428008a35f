"""Instruments: an asset's reference data, status and issuer accreditation.

An undescribed asset is plain: active, without a class or an issue size. Under the parameter ``accredited_issuers`` a
plain security cannot be issued. A described asset is *active* only once its depository activates it. Its issuer must be
accredited at activation and at every issue. Suspension blocks new transfers, locks and issues. Irrevocable instructions
still settle, locked units may be released, and regulatory orders still apply.

The asset's flag INACTIVE mirrors the status, so plain transactions need no extra lookup.
"""

from __future__ import annotations

from dataclasses import fields
from fractions import Fraction
from math import ceil, prod
from typing import ClassVar, Final, Self

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import Asset, Flow, ParameterRow, Table, TableRow, parameter_key
from p2pledger.market.conditions.parties import holder_of, same_party
from p2pledger.market.conditions.reorganisations import note_reorganised, timed_changes
from p2pledger.market.holdings.flags import AssetFlag
from p2pledger.market.holdings.movement import Cause, Movement
from p2pledger.market.rule import BlockContext, Refused, require_asset
from p2pledger.primitives.chain.parameters import Parameters
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.instruments import InstrumentStatus, Nature
from p2pledger.primitives.market.reorganisations import ReorganisationKind
from p2pledger.primitives.names import AssetKind, asset_text
from p2pledger.primitives.reasons import Reason

_ACCREDITED_ISSUERS: Final = parameter_key(1 + [item.name for item in fields(Parameters)].index("accredited_issuers"))


@dataclass(frozen=True, slots=True)
class InstrumentRow(TableRow):
    """An asset's reference data (table INSTRUMENTS), as its depository and its issuer signed it in ``Describe``."""

    table: ClassVar[Table] = Table.INSTRUMENTS

    status: InstrumentStatus
    nature: Nature
    cfi: str
    mic: str
    ticker: str
    currency: str
    issue_size: int
    issue_day: int
    maturity_day: int
    governing_law: str
    documents: tuple[bytes, ...]

    def with_status(self, status: InstrumentStatus) -> Self:
        """Return a copy of the instrument's reference data with another status."""
        return replace(self, status=status)


@dataclass(frozen=True, slots=True)
class Accreditation(TableRow):
    """An issuer's accreditation (table ACCREDITATIONS): who granted it, and when it expires (0 for never)."""

    table: ClassVar[Table] = Table.ACCREDITATIONS

    by: bytes
    until_ms: int


def holds_until(until_ms: int, time_ms: int) -> bool:
    """Return whether a time is at or before the expiry ``until_ms``. An expiry of 0 means none."""
    return until_ms == 0 or time_ms <= until_ms


def instrument_of(books: Books, asset: bytes) -> InstrumentRow | None:
    """Return an asset's reference data, or None if it has not been described."""
    return books.row(InstrumentRow, asset)


def class_of(books: Books, asset: bytes) -> str:
    """Return an asset's CFI code; empty if it has not been described."""
    row = books.row(InstrumentRow, asset)
    return "" if row is None else row.cfi


def is_mirror(books: Books, asset: bytes) -> bool:
    """Return whether the asset mirrors an external register. A mirror never counts in supply."""
    row = books.row(InstrumentRow, asset)
    return row is not None and row.nature is Nature.MIRROR


def is_accredited(books: Books, block: BlockContext, party: bytes) -> bool:
    """Return whether an issuer is accredited at the time of the block."""
    row = books.row(Accreditation, party)
    return row is not None and holds_until(row.until_ms, block.time_ms)


def circulating(books: Books, asset: bytes) -> int:
    """Return an asset's units in this register: issued less redeemed, plus net arrivals from other registers."""
    row, flow = require_asset(books, asset), books.row(Flow, asset) or Flow()
    return row.issued - row.redeemed + flow.arrived - flow.departed


def outstanding(books: Books, asset: bytes) -> int:
    """Return the units issued less the units redeemed, in smallest units.

    For a security that is not a mirror, the sum covers all registers of its ISIN.
    """
    row = require_asset(books, asset)
    if row.kind is AssetKind.MONEY or is_mirror(books, asset):
        return row.circulating
    registers = books.rows(Asset, asset[:12])
    return sum(other.circulating for name, other in registers if not is_mirror(books, name))


def split_factor(books: Books, asset: bytes, before_ms: int = U64_MAX) -> Fraction:
    """Return the cumulative ratio of an asset's splits and stock dividends with record dates before a time."""
    changes = (each for record_ms, each in timed_changes(books, asset, 0) if record_ms < before_ms)
    return Fraction(prod(each.kept for each in changes if each.is_rescaling))


def inherit_units(books: Books, asset: bytes) -> None:
    """Copy a security's history of splits and spin-offs to a new register, whose units are already post-split.

    If the issuer's other registers have different histories, the longest one is copied.
    """
    issuer = require_asset(books, asset).issuer
    others = [name for name, row in books.rows(Asset, asset[:12]) if same_party(books, row.issuer, issuer)]
    histories = []
    for name in others:
        require_asset(books, name)  # Its units are undecided while its register is closed.
        changes = timed_changes(books, name, 0)
        histories.append(
            [(at, x) for at, x in changes if x.is_rescaling or x.terms.kind is ReorganisationKind.SPIN_OFF]
        )
    for record_ms, change in max(histories, key=len):
        outturns = tuple(replace(x, asset=asset) if x.asset == change.asset else x for x in change.terms.outturns)
        note_reorganised(books, replace(change.terms, asset=asset, outturns=outturns), 0, record_ms)


def registers_of(books: Books, block: BlockContext, asset: bytes) -> dict[bytes, Fraction]:
    """Return the assets that share an asset's limits on issuance, each with the relative size of its smallest unit.

    They are the native securities of one ISIN and one issuer. Another issuer's asset neither uses nor sets a limit.
    A split that has reached only some of the registers makes their units smaller.
    """
    own = require_asset(books, asset)
    found = {asset: own}
    if block.has(Gate.LIMITS_SPAN_REGISTERS) and own.kind is AssetKind.SECURITY and not is_mirror(books, asset):
        for name, other in books.rows(Asset, asset[:12]):
            if other.kind is own.kind and same_party(books, other.issuer, own.issuer) and not is_mirror(books, name):
                found[name] = other
    if len(found) == 1:
        return {asset: Fraction(1)}
    return {name: Fraction(1, 10**row.decimals) / split_factor(books, name) for name, row in found.items()}


def used_issue_size(books: Books, block: BlockContext, asset: bytes) -> int:
    """Return the units that count toward an asset's issue size, in its own smallest units."""
    if not block.has(Gate.LIMITS_SPAN_REGISTERS):
        return outstanding(books, asset)
    registers = registers_of(books, block, asset)
    return ceil(sum(circulating(books, name) * unit for name, unit in registers.items()) / registers[asset])


def require_issuable(books: Books, block: BlockContext, asset: bytes, more: int) -> None:
    """Refuse to issue ``more`` units if another register's issue size or restrictions forbid that."""
    registers = registers_of(books, block, asset)
    if len(registers) == 1:
        return
    total = more * registers[asset] + sum(circulating(books, name) * unit for name, unit in registers.items())
    for name, unit in registers.items():
        is_restricted = require_asset(books, name).flags & AssetFlag.RESTRICTED
        if is_restricted and name != asset and (more or circulating(books, asset)):
            raise Refused(Reason.TRANSFER_RESTRICTED, f"{asset_text(name)} is restricted: no other register")
        if (instrument := instrument_of(books, name)) is not None and 0 < instrument.issue_size * unit < total:
            raise Refused(Reason.ABOVE_ISSUE_SIZE, rule=f"issue size of {asset_text(name)}")


def validate(books: Books, asset: bytes) -> Asset:
    """Return an asset that is open to new business, or refuse with ``unknown_asset`` or ``inactive``."""
    row = require_asset(books, asset)
    if row.flags & AssetFlag.INACTIVE:
        raise Refused(Reason.INACTIVE, rule=f"status of {asset_text(asset)}")
    return row


class InstrumentGuard:
    """Refuses new business in an inactive instrument.

    asks        when units of an inactive instrument leave or enter an account
    refuses     inactive
    """

    asset_flags = int(AssetFlag.INACTIVE)
    account_flags = 0

    def leaving(self, books: Books, block: BlockContext, movement: Movement) -> None:
        validate(books, movement.asset)

    def entering(self, books: Books, block: BlockContext, movement: Movement) -> None:
        validate(books, movement.asset)

    def moved(self, books: Books, block: BlockContext, movement: Movement) -> None:
        pass


def _needs_description(books: Books, block: BlockContext) -> bool:
    row = books.row(ParameterRow, _ACCREDITED_ISSUERS) if block.has(Gate.ACCREDITED_ISSUERS) else None
    return row is not None and bool(row.value)


class IssueGuard:
    """Lets only an accredited issuer issue a described instrument, up to its issue size across all registers.

    asks        when units are issued; under accredited_issuers, a security must be described; a share that is
                restricted in one register is issued in no other
    refuses     not_accredited, above_issue_size, transfer_restricted
    """

    def validate(self, books: Books, block: BlockContext, movement: Movement) -> None:
        if movement.cause is not Cause.CREATION:
            return
        require_issuable(books, block, movement.asset, movement.amount)
        instrument = books.row(InstrumentRow, movement.asset)
        row = require_asset(books, movement.asset)
        if instrument is None:
            if row.kind is AssetKind.SECURITY and _needs_description(books, block):
                rule = f"accredited_issuers: {asset_text(movement.asset)} has no description"
                raise Refused(Reason.NOT_ACCREDITED, rule=rule)
            return
        if not is_accredited(books, block, holder_of(books, row.issuer)):
            raise Refused(Reason.NOT_ACCREDITED, rule=f"accreditation for {asset_text(movement.asset)}")
        size = instrument.issue_size
        if size and used_issue_size(books, block, movement.asset) + movement.amount > size:
            raise Refused(Reason.ABOVE_ISSUE_SIZE, rule=f"issue size of {asset_text(movement.asset)}")
