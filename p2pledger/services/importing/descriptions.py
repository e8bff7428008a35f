"""Describes and activates the securities whose rows state a currency, and accredits their issuers.

One transaction does all three. So a security that is suspended on the ledger was suspended on purpose, and stays so.
An accreditation that has ended is not renewed either.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping
from typing import Final

from p2pledger.engine.ledger.parameters_in_force import KEYS
from p2pledger.engine.ledger.tables import ParameterRow
from p2pledger.market.conditions.instruments import Accreditation, InstrumentRow
from p2pledger.primitives.market.instruments import (
    Accredit,
    Describe,
    InstrumentStatus,
    Nature,
    SetStatus,
    is_valid_cfi,
    is_valid_currency,
    is_valid_mic,
)
from p2pledger.primitives.market.lookalikes import is_valid_name
from p2pledger.primitives.market.opening_holdings import salt_of
from p2pledger.primitives.names import AssetKind, asset_text
from p2pledger.primitives.responses.queries import AssetLine
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.amounts import amount_text
from p2pledger.primitives.text.dates import DAY_MS, day_of_text, day_text
from p2pledger.services.importing.market import Market, description_key, require_same, units
from p2pledger.services.importing.sending import Job
from p2pledger.services.importing.staging import BadCell, Row, Staging
from p2pledger.services.importing.vocabulary import CURRENCY_CODES

UNCLASSIFIED: Final = "MMXXXX"
"""The CFI code of an instrument of no stated class: category M, others (ISO 10962)."""
UNSTATED_LAW: Final = "not stated"
ACCREDITATION_DAYS: Final = 365
_DEFAULTS: Final = {
    "cfi": f"cfi {UNCLASSIFIED} (unclassified)",
    "ticker": "the ISIN as ticker",
    "issue_size": "no limit on issue_size",
    "issue_date": "today as issue_date",
    "maturity_date": "no maturity_date",
    "governing_law": f"governing_law '{UNSTATED_LAW}'",
}


class Descriptions:
    """The descriptions of an import. ``jobs`` has those that the ledger lacks."""

    def __init__(self, market: Market, staging: Staging) -> None:
        self._market, self._staging, self._today = market, staging, market.now_ms // DAY_MS
        self.jobs: list[Job] = []
        self._accreditors: dict[bytes, bytes] = {}
        self._currencies: set[str] = set()
        self._defaulted: set[str] = set()
        self._is_needed: bool | None = None
        self._undescribed: list[bytes] = []
        self._by_name: defaultdict[str, list[bytes]] = defaultdict(list)

    async def check(self, row: Row, line: AssetLine, keeper: bytes, cells: Mapping[str, str]) -> bool:
        """Check the description in an instrument's row, and return whether it is new. Raises ``BadCell``."""
        market, asset = self._market, line.asset
        if line.kind == AssetKind.MONEY:
            if cells.get("currency", "") not in ("", asset_text(asset)[:3]):
                raise BadCell("currency", f"the row defines the money {asset_text(asset)}, which has no other currency")
            if stated := cells.keys() - {"currency", "ticker"}:
                raise BadCell(min(stated), "only a security has one")
            return False
        if "currency" not in cells:
            if stated := cells.keys() - {"ticker"}:
                raise BadCell("currency", f"it is empty, but a security with a {min(stated)} needs one")
            if await self._needs_descriptions() and await market.description(asset) is None:
                self._undescribed.append(asset)
            return False
        describe = self._read(line, keeper, cells)
        if present := await market.description(asset):
            _compare(describe, present, cells, line)
            return False
        if 0 < describe.maturity_day <= describe.issue_day:
            since = "the issue_date" if "issue_date" in cells else "today, and the row has no issue_date"
            raise BadCell("maturity_date", f"{day_text(describe.maturity_day)} is not after {since}")
        await self._require_distinct_name(line)
        operations = (*await self._accredit(keeper, line.issuer), describe)
        operations += (SetStatus(keeper, asset, InstrumentStatus.ACTIVE),)
        signers = tuple(dict.fromkeys((keeper, line.issuer)))
        self.jobs.append(Job(row, salt_of("description", asset), operations, signers, (asset, line.issuer)))
        self._defaulted |= _DEFAULTS.keys() - cells.keys()
        self._currencies.add(describe.currency)
        market.add_description(describe)
        return True

    async def _needs_descriptions(self) -> bool:
        """Return whether the network issues only securities that are described."""
        if self._is_needed is None:
            row = await self._market.read_public_row(ParameterRow.table, KEYS["accredited_issuers"])
            self._is_needed = bool(row and ParameterRow.decode(row).value)
        return self._is_needed

    def _read(self, line: AssetLine, keeper: bytes, cells: Mapping[str, str]) -> Describe:
        cfi, mic, currency = cells.get("cfi", UNCLASSIFIED), cells.get("mic", ""), cells["currency"].partition("@")[0]
        ticker, law = cells.get("ticker", line.asset[:12].decode()), cells.get("governing_law", UNSTATED_LAW)
        for column, is_valid, expected in (
            ("currency", is_valid_currency(currency), "a currency code of three letters (ISO 4217), such as EUR"),
            ("cfi", is_valid_cfi(cfi), "a CFI code of six letters (ISO 10962), such as ESVUFR"),
            ("mic", not mic or is_valid_mic(mic), "a market's code of four characters (ISO 10383), such as XETR"),
            ("ticker", is_valid_name(ticker), "a name with a letter or a digit"),
            ("governing_law", is_valid_name(law), "a name with a letter or a digit"),
        ):
            if not is_valid:
                raise BadCell(column, f"{cells[column]!r} is not {expected}")
        size = units("issue_size", cells.get("issue_size", "0"), line)
        if "issue_size" in cells and not size:
            raise BadCell("issue_size", "it is 0. Leave it empty if there is no limit")
        issue_day = day_of_text(cells["issue_date"]) if "issue_date" in cells else self._today
        maturity_day = day_of_text(cells["maturity_date"]) if "maturity_date" in cells else 0
        return Describe(
            keeper, line.asset, Nature.NATIVE, cfi, mic, ticker, currency, size, issue_day, maturity_day, law
        )

    async def _require_distinct_name(self, line: AssetLine) -> None:
        """Refuse a name that the ledger would refuse only after the asset is defined, when it can no longer change."""
        market = self._market
        if not is_valid_name(line.name):
            raise BadCell("name", "a name needs a letter or a digit, and only printable characters of Unicode 3.2")
        if not self._by_name:
            for each in market.assets.values():
                self._by_name[market.skeleton(each.name)].append(each.asset)
        namesakes = self._by_name[market.skeleton(line.name)]
        for other in namesakes:
            if other[:12] != line.asset[:12] and await market.description(other):
                raise BadCell("name", f"it could be confused with the name of {asset_text(other)}")
        namesakes.append(line.asset)

    async def _accredit(self, keeper: bytes, issuer: bytes) -> tuple[Operation, ...]:
        """Return the accreditation of an issuer that never had one. Only one depository can give it."""
        market = self._market
        party = market.firm(await market.read_policy(issuer))
        if party not in self._accreditors:
            is_known = party not in market.absent and await market.read_public_row(Accreditation.table, party)
            self._accreditors[party] = b"" if is_known else keeper
        if self._accreditors[party] != keeper:
            return ()
        return (Accredit(keeper, party, (self._today + ACCREDITATION_DAYS) * DAY_MS),)

    def warnings(self) -> Iterator[str]:
        """Yield the defaults that apply, and the securities that stay unusable."""
        if self._defaulted:
            defaults = "; ".join(text for column, text in _DEFAULTS.items() if column in self._defaulted)
            yield f"where a row does not say, its security is described with: {defaults}"
        if issuers := [self._market.name(party) for party, keeper in self._accreditors.items() if keeper]:
            more = f" and {len(issuers) - 5:,} more" * (len(issuers) > 5)
            until = day_text(self._today + ACCREDITATION_DAYS)
            yield f"the import accredits {', '.join(issuers[:5])}{more} to issue until {until}"
        known = CURRENCY_CODES | {asset_text(each).partition("@")[0] for each in self._market.assets}
        if unknown := sorted(self._currencies - known):
            yield f"neither ISO 4217 nor the ledger has the currency {', '.join(unknown[:5])}"
        if self._undescribed:
            more = f" and {len(self._undescribed) - 1:,} more" * (len(self._undescribed) > 1)
            yield (
                f"this network issues only described securities. To describe and activate "
                f"{asset_text(self._undescribed[0])}{more}, give the instruments a column currency"
            )


def described_key(job: Job) -> bytes:
    """Return the key under which later rows wait for a job of ``Descriptions``."""
    return description_key(job.needs[0])


def _compare(given: Describe, present: Describe | InstrumentRow, cells: Mapping[str, str], line: AssetLine) -> None:
    """Refuse a stated cell that differs from the description on the ledger."""

    def as_cells(each: Describe | InstrumentRow) -> dict[str, str]:
        return {
            **{name: getattr(each, name) for name in ("currency", "cfi", "ticker", "mic", "governing_law")},
            "issue_size": amount_text(each.issue_size, line.decimals) if each.issue_size else "",
            "issue_date": day_text(each.issue_day),
            "maturity_date": day_text(each.maturity_day) if each.maturity_day else "",
        }

    ours, theirs = as_cells(given), as_cells(present)
    for column in cells:
        require_same(column, ours[column], theirs[column])
