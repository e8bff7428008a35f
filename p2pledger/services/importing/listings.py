"""Proposes what the ledger's instruments establish, for the draft of a mapping.

They give the security of a ticker, a name or a national number, the column that has such codes, the currency of a
ticker or of a shared sign such as ``$``, and the notation of a share's price. Its registers give the calendar. A file
is never read so without a mapping, since a sender's ticker may mean another security than the ledger's.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Collection
from dataclasses import replace
from itertools import filterfalse
from typing import Any, Final

from p2pledger.primitives.names import AssetKind, asset_text
from p2pledger.services.importing.cells import normalise_value
from p2pledger.services.importing.mapping import IGNORE
from p2pledger.services.importing.market import Market
from p2pledger.services.importing.profiles import read_currency
from p2pledger.services.importing.quantities import PENCE_MARKETS
from p2pledger.services.importing.report import Sheet
from p2pledger.services.importing.staging import Clues, Staging
from p2pledger.services.importing.vocabulary import PER_UNIT, UNITS

_NATIONAL_NUMBER: Final = re.compile(r"(?:US|CA|GB00|IE00|DE000)(.+)\d")
"""Matches an ISIN that contains a CUSIP, a SEDOL or a WKN."""
_MIN_KNOWN_SHARE: Final = 0.8


async def propose_from_ledger(market: Market, staging: Staging) -> None:
    """Add to the proposals of the sheets of holdings and trades."""
    for at, sheet in enumerate(staging.sheets):
        sheet = _leave_out_foreign_registers(sheet, staging.registers.get(at, ()), market)
        sheet = _add_rounding(sheet) if staging.needs_rounding and sheet.table == "trades" else sheet
        staging.sheets[at] = _add_calendar(sheet, market) if staging.lacks_calendar else sheet
    unknown = staging.unknown.get("instrument", {})
    leaves_out = any(not {"skip", "ignore"}.isdisjoint(sheet.proposed_settings) for sheet in staging.sheets)
    if not (unknown or staging.clues or leaves_out):
        return
    listings = _Listings(market)
    await listings.load()
    for at, sheet in enumerate(staging.sheets):
        if sheet.table in ("holdings", "trades") or at in staging.clues:
            sheet = await listings.add_settings(sheet, staging.clues[at]) if at in staging.clues else sheet
            sheet = listings.add_securities(sheet, unknown, staging.clues.get(at))
            staging.sheets[at] = listings.keep_securities(sheet)


def _leave_out_foreign_registers(sheet: Sheet, values: Collection[str], market: Market) -> Sheet:
    """Leave out a custodian's own places of safekeeping. A security that is in several registers is then refused."""
    header = next((header for header, meaning in sheet.columns.items() if meaning == "register"), "register")
    if not values or header == "register" or any(normalise_value(text).upper() in market.keepers for text in values):
        return sheet
    reasons = {**sheet.reasons, header: "the ledger has none of these registers"}
    return replace(sheet, proposals={**sheet.proposals, header: IGNORE}, reasons=reasons)


def _add_rounding(sheet: Sheet) -> Sheet:
    """Propose to round the payments, since no other answer lets such a row enter."""
    settings = {**sheet.proposed_settings, "round_amounts": True}
    reasons = {**sheet.reasons, "round_amounts": "some payments have more decimals than their currency"}
    return replace(sheet, proposed_settings=settings, reasons=reasons)


def _add_calendar(sheet: Sheet, market: Market) -> Sheet:
    """Propose the registers' calendar, if they have only one. The default will also apply to later files."""
    securities = (asset for asset, line in market.assets.items() if line.kind == AssetKind.SECURITY)
    names = {market.register_calendar(asset).name for asset in securities}
    if sheet.table != "trades" or len(names) != 1:
        return sheet
    return _add_default(sheet, "calendar", names.pop(), "it is the calendar of every security on the ledger")


def _add_default(sheet: Sheet, name: str, value: str, reason: str) -> Sheet:
    defaults = {**sheet.proposed_settings.get("defaults", {}), name: value}
    settings = {**sheet.proposed_settings, "defaults": defaults}
    return replace(sheet, proposed_settings=settings, reasons={**sheet.reasons, f"defaults.{name}": reason})


class _Listings:
    def __init__(self, market: Market) -> None:
        self._market = market
        self._by_label: defaultdict[str, set[bytes]] = defaultdict(set)
        self._currencies: dict[bytes, str] = {}
        self._tickers: dict[bytes, str] = {}

    async def load(self) -> None:
        await self._market.load_descriptions()
        for asset, line in self._market.assets.items():
            if line.kind != AssetKind.SECURITY:
                continue
            labels = [line.name]
            if number := _NATIONAL_NUMBER.fullmatch(asset_text(asset).partition("@")[0]):
                labels.append(number[1])
            if description := await self._market.description(asset):
                ticker, name = description.ticker, line.name
                labels += [ticker, f"{ticker} {name}", f"{ticker} - {name}", f"{name} ({ticker})"]
                self._currencies[asset], self._tickers[asset] = description.currency, ticker.upper()
            for label in labels:
                self._by_label[normalise_value(label).upper()].add(asset)

    def _find(self, text: str) -> bytes | None:
        """Return the only security that a cell can mean. Stars at its end refer to a footnote."""
        code = normalise_value(text).upper()
        label = code if code in self._by_label else code.rstrip("*")
        found = self._market.namesakes(code) or list(self._by_label.get(label, ()))
        return found[0] if len(found) == 1 else None

    def add_securities(self, sheet: Sheet, codes: Collection[str], clues: Clues | None) -> Sheet:
        """Translate unknown codes. A security in none of the trades' currencies may be another market's namesake."""
        paid_in = set(filter(None, map(read_currency, sheet.totals))) if sheet.table == "trades" else set()
        if clues and sheet.table == "trades" and "instrument" not in sheet.proposals.values():
            codes = [*codes, *filterfalse(self._market.namesakes, clues.untranslated)]
            paid_in |= clues.paid_in
        found = {
            code: asset_text(asset)
            for code in codes
            if (asset := self._find(code))
            and not (paid_in and asset in self._currencies and self._currencies[asset] not in paid_in)
        }
        if not found:
            return sheet
        values = sheet.proposed_settings.get("values", {})
        values = {**values, "instrument": {**found, **values.get("instrument", {})}}
        return replace(sheet, proposed_settings={**sheet.proposed_settings, "values": values})

    def keep_securities(self, sheet: Sheet) -> Sheet:
        """Do not skip a line without a quantity that names a security, as the ticker ``CASH`` may."""
        settings = dict(sheet.proposed_settings)
        if "ignore" in settings:
            settings["ignore"] = list(filterfalse(self._is_security, settings["ignore"])) or None
        if sheet.table == "holdings" and "skip" in settings:
            rules = ((header, list(filterfalse(self._is_security, x))) for header, x in settings["skip"].items())
            settings["skip"] = {header: names for header, names in rules if names}
        return replace(sheet, proposed_settings=settings)

    def _is_security(self, text: str) -> bool:
        return bool(self._by_label.get(normalise_value(text).upper()))

    def _choose_column(self, clues: Clues) -> str:
        """Return the header of the securities. It replaces another column only if none of that one's codes is known."""
        if any(self._is_security(code) or self._market.namesakes(code) for code in clues.codes):
            return ""
        known = {
            header: assets
            for header, texts in clues.candidates.items()
            if len(assets := set(filter(None, map(self._find, texts))))
            >= (1 if clues.codes else _MIN_KNOWN_SHARE * len(texts))
        }
        first = next(iter(known), "")
        return first if all(each == known[first] for each in known.values()) else ""

    async def add_settings(self, sheet: Sheet, clues: Clues) -> Sheet:
        if header := self._choose_column(clues):
            replaced = {each: IGNORE for each, meaning in sheet.columns.items() if meaning == "instrument"}
            proposals = {**sheet.proposals, **replaced, header: "instrument"}
            reasons = {**sheet.reasons, header: "the ledger knows securities by its values"}
            return replace(sheet, proposals=proposals, reasons=reasons)
        assets = set(filter(None, found := [self._find(code) for code in clues.codes]))
        if not assets or None in found:
            return sheet
        quotations = [await self._market.quotation(asset) for asset in assets]
        currencies = {each.currency for each in quotations}
        has_no_pence = currencies.isdisjoint(PENCE_MARKETS.values())
        is_listed = has_no_pence and {self._tickers.get(each) for each in assets} == set(map(str.upper, clues.tickers))
        is_listed &= clues.venue_currencies <= currencies  # Elsewhere, the same ticker has another currency.
        if len(currencies) == 1 and all(currencies) and (is_listed or currencies <= set(clues.possible_currencies)):
            sheet = _add_default(sheet, "currency", min(currencies), "the ledger describes all these securities in it")
        settings: dict[str, Any] = dict(sheet.proposed_settings)
        is_plainly_priced = all(currencies) and has_no_pence
        if clues.lacks_amount and is_plainly_priced and all(each.quantity_type == UNITS for each in quotations):
            settings["price_type"] = PER_UNIT
        return replace(sheet, proposed_settings=settings)
