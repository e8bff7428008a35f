"""Cap tables, certificates and option grants as ``Ledger`` returns them: with names, dates and decimal amounts."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from datetime import date, timedelta
from decimal import Decimal

from p2pledger.client.api.ledger_base import LedgerBase
from p2pledger.client.api.reading.cap_table import cap_table_with_records, fetch_certificate_chain, fetch_vesting
from p2pledger.engine.rpc.arguments import checks_arguments
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.responses.cap_table import CapTable, CertificateLine, RecordLine, Vesting


@dataclass(frozen=True, slots=True)
class ShareClass:
    """A share class. ``authorised`` is None if unlimited. ``pools`` has the available shares of each option pool."""

    name: str
    asset: str
    authorised: Decimal | None
    outstanding: Decimal
    treasury: Decimal
    options: Decimal
    fully_diluted: Decimal
    pools: Mapping[str, Decimal]


@dataclass(frozen=True, slots=True)
class Stake:
    """One account's shares and options of one class. ``certificates`` has the shares of each label."""

    holder: str
    asset: str
    shares: Decimal
    options: Decimal
    fully_diluted: Decimal
    certificates: Mapping[str, Decimal]


@dataclass(frozen=True, slots=True)
class CapTableRecord:
    """A record whose ``kind`` is safe, note, convertible, warrant or stock_vesting, after all splits.

    ``paid`` and ``exercise_price`` are empty, or an amount and a currency. ``details`` is JSON from an import.
    """

    label: str
    kind: str
    holder: str
    asset: str
    recorded: date
    shares: Decimal | None
    vested: Decimal | None
    vests_until: date | None
    awaits: tuple[str, ...]
    paid: str
    exercise_price: str
    expires: date | None
    terms: str
    details: str


@dataclass(frozen=True, slots=True)
class Ownership:
    """A cap table. ``is_complete`` is false while it is imported or certified.

    Its totals omit treasury shares, and the SAFEs, notes and warrants among its ``records``.
    """

    company: str
    is_complete: bool
    outstanding: Decimal
    fully_diluted: Decimal
    classes: tuple[ShareClass, ...]
    stakes: tuple[Stake, ...]
    records: tuple[CapTableRecord, ...] = ()


@dataclass(frozen=True, slots=True)
class Certificate:
    """A share certificate. ``issued_by`` and ``ended_by`` name the kind of event, such as a transfer."""

    label: str
    holder: str
    asset: str
    shares: Decimal
    issued: date
    issued_by: str
    predecessors: tuple[str, ...]
    ended: date | None
    ended_by: str
    successors: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Grant:
    """An option grant today, after all splits. ``vested`` includes ``exercised``.

    ``instalments`` are the past and future ones. ``awaits`` names the start or events that are not recorded yet.
    """

    label: str
    holder: str
    asset: str
    price: Decimal
    money: str
    quantity: Decimal
    vested: Decimal
    exercised: Decimal
    cancelled: Decimal
    exercisable: Decimal
    expires: date | None
    instalments: tuple[tuple[date, Decimal], ...]
    awaits: tuple[str, ...]


def _to_date(day: int) -> date:
    return date(1970, 1, 1) + timedelta(day)


def _account_name(names: Names, account: bytes) -> str:
    return names.name_of(account) or account.hex()


def _to_record(line: RecordLine, names: Names) -> CapTableRecord:
    return CapTableRecord(
        line.label,
        line.kind,
        _account_name(names, line.holder),
        asset_text(line.asset) if line.asset else "",
        _to_date(line.day),
        Decimal(line.quantity) if line.quantity else None,
        Decimal(line.vested) if line.vested else None,
        _to_date(line.last_vesting_day) if line.last_vesting_day else None,
        line.awaits,
        line.paid,
        line.exercise_price,
        _to_date(line.expiry_day) if line.expiry_day else None,
        line.terms,
        line.details,
    )


def to_ownership(table: CapTable, names: Names, records: Iterable[RecordLine] = ()) -> Ownership:
    """Convert a node's cap table to an ``Ownership``, with party names and decimal amounts."""
    classes = tuple(
        ShareClass(
            each.name,
            asset_text(each.asset),
            Decimal(each.authorised) if each.authorised else None,
            Decimal(each.outstanding),
            Decimal(each.treasury),
            Decimal(each.options),
            Decimal(each.fully_diluted),
            {pool.name: Decimal(pool.available) for pool in table.pools if pool.asset == each.asset},
        )
        for each in table.classes
    )
    stakes = tuple(
        Stake(
            _account_name(names, each.account),
            asset_text(each.asset),
            Decimal(each.shares),
            Decimal(each.options),
            Decimal(each.fully_diluted),
            {held.label: Decimal(held.quantity) for held in each.certificates},
        )
        for each in table.stakes
    )
    totals = Decimal(table.outstanding), Decimal(table.fully_diluted)
    return Ownership(
        table.name, table.is_complete, *totals, classes, stakes, tuple(_to_record(each, names) for each in records)
    )


def to_certificate(line: CertificateLine, names: Names) -> Certificate:
    """Convert a line of a node's response to a ``Certificate``, with names, dates and decimal amounts."""
    return Certificate(
        line.label,
        _account_name(names, line.holder),
        asset_text(line.asset),
        Decimal(line.quantity),
        _to_date(line.day),
        line.issued_by,
        line.predecessors,
        _to_date(line.ended_day) if line.ended_by else None,
        line.ended_by,
        line.successors,
    )


def to_grant(found: Vesting, names: Names) -> Grant:
    """Convert an option grant in a node's response to a ``Grant``, with names, dates and decimal amounts."""
    line = found.grant
    return Grant(
        line.label,
        _account_name(names, line.holder),
        asset_text(line.asset),
        Decimal(line.price),
        asset_text(line.money) if line.money else "",
        Decimal(line.quantity),
        Decimal(line.vested),
        Decimal(line.exercised),
        Decimal(line.cancelled),
        Decimal(line.exercisable),
        _to_date(line.expiry_day) if line.expiry_day else None,
        tuple((_to_date(each.day), Decimal(each.quantity)) for each in found.instalments),
        found.awaits,
    )


class CompanyCalls(LedgerBase):
    """The methods of ``Ledger`` for cap tables."""

    @checks_arguments
    async def cap_table(self, company: str) -> Ownership:
        """Return a company's current classes, pools, holders and records.

        For past dates, use ``p2pledger.services.ocf``.
        """
        account = await self._resolve_party(company)
        answer, records = await self._read_with_retry(lambda: cap_table_with_records(self.client, account))
        return await self._display(lambda names: to_ownership(answer.statement, names, records))

    @checks_arguments
    async def certificate_chain(self, company: str, label: str) -> list[Certificate]:
        """Return a share certificate with its predecessors and successors, the oldest first."""
        account = await self._resolve_party(company)
        answer = await self._read_with_retry(lambda: fetch_certificate_chain(self.client, account, label))
        return await self._display(lambda names: [to_certificate(line, names) for line in answer.statement.lines])

    @checks_arguments
    async def vesting(self, company: str, grant: str) -> Grant:
        """Return an option grant with its instalments, and what has vested by today."""
        account = await self._resolve_party(company)
        answer = await self._read_with_retry(lambda: fetch_vesting(self.client, account, grant))
        return await self._display(lambda names: to_grant(answer.statement, names))
