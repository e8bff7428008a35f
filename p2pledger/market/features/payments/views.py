"""A currency's money supply: circulation, backing and queued payments."""

from __future__ import annotations

from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.engine.ledger.tables import Asset
from p2pledger.market.conditions.instruments import is_mirror
from p2pledger.market.conditions.money import Attestation, Money
from p2pledger.market.features.payments.rules import waiting_amount
from p2pledger.market.reading.access import Reading
from p2pledger.primitives.codec import U64_MAX, Fields
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.market.money import MoneyKind
from p2pledger.primitives.names import AssetKind
from p2pledger.primitives.responses.views import CurrencyLine, MoneyLine, MoneySupply


@dataclass(frozen=True, slots=True)
class BankLine:
    """One bank's money: the amount in circulation, its backing, and its queued payments."""

    asset: bytes
    circulating: int
    attested: int | None
    as_of_ms: int
    backing: int
    reserves: int
    waiting: int
    """The total of the payments that wait for reserves."""
    quarantined_ms: int


@dataclass(frozen=True, slots=True)
class SupplyOfMoney:
    """The supply of one currency: base money, of which banks hold ``reserves``, and the money of each bank.

    ``unauthorised`` has (asset, amount in circulation) for each money of the currency that is not authorised.
    """

    currency: str
    base: int
    reserves: int
    only_authorised: bool
    banks: tuple[BankLine, ...]
    unauthorised: tuple[tuple[bytes, int], ...]

    @property
    def bank_money(self) -> int:
        return sum(line.circulating for line in self.banks)

    @property
    def held_by_public(self) -> int:
        """Base money outside the banks' reserves, and bank money."""
        return self.base - self.reserves + self.bank_money


def supply_of_money(version: Readable, currency: str) -> SupplyOfMoney:
    """Return the supply of a currency in one version of the state; zeros if it has no money."""
    books, instrument = Books(version), currency.encode().ljust(12, b"\0")
    base, only_authorised = 0, False
    banks: list[BankLine] = []
    others: list[tuple[bytes, int]] = []
    accounts: set[tuple[bytes, bytes]] = set()
    for asset, row in books.rows(Asset, instrument):
        money = books.row(Money, asset)
        if money is None:
            others.append((asset, row.circulating))
        elif money.kind is MoneyKind.BASE:
            base += row.circulating
            only_authorised = only_authorised or money.only_authorised
        else:
            reserves = books.holding(money.reserve_asset, money.reserve_account).total
            accounts.add((money.reserve_asset, money.reserve_account))
            attested = books.row(Attestation, asset)
            assert attested is not None, "authorised bank money without a row of attestation"
            banks.append(
                BankLine(
                    asset,
                    row.circulating,
                    attested.value if attested.is_attested else None,
                    attested.as_of_ms,
                    attested.backing,
                    reserves,
                    waiting_amount(books, asset),
                    money.quarantined_ms,
                )
            )
    reserves = sum(books.holding(asset, account).total for asset, account in accounts)
    return SupplyOfMoney(currency, base, reserves, only_authorised, tuple(banks), tuple(others))


def money_supply(read: Reading, fields: Fields) -> MoneySupply:
    """All money by asset, and the totals of each currency. Mirrors are shown, and count in no total."""
    lines, currencies = [], dict[bytes, int]()
    for asset, row in read.books.rows(Asset):
        if row.kind is not AssetKind.MONEY:
            continue
        currencies.setdefault(asset[:12], row.decimals)
        money, attested = read.books.row(Money, asset), read.books.row(Attestation, asset)
        reserves = 0
        if money is not None and money.kind is MoneyKind.BANK:
            reserves = read.books.holding(money.reserve_asset, money.reserve_account).total
        lines.append(
            MoneyLine(
                asset,
                row.decimals,
                "other" if money is None else money.kind.name.lower(),
                row.issuer,
                read.owner_name(row.issuer),
                row.issued,
                row.redeemed,
                row.circulating,
                0 if attested is None else attested.value,
                0 if attested is None else attested.as_of_ms,
                reserves,
                waiting_amount(read.books, asset),
                money is not None and bool(money.quarantined_ms),
                not is_mirror(read.books, asset),
            )
        )
    totals = []
    for instrument, decimals in currencies.items():
        supply = supply_of_money(read.version, instrument.rstrip(b"\0").decode())
        totals.append(
            CurrencyLine(
                supply.currency,
                decimals,
                # Sums over several assets can exceed the 64 bits of a response field.
                min(U64_MAX, supply.base),
                min(U64_MAX, supply.reserves),
                min(U64_MAX, supply.bank_money),
                min(U64_MAX, supply.held_by_public),
                supply.only_authorised,
            )
        )
    return MoneySupply(tuple(totals), tuple(lines))
