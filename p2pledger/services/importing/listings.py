"""Proposes what the ledger's instruments establish, for the draft of a mapping.

They give the security of a ticker, a name or a national number, the column that has such codes, the currency of a
shared sign such as ``$``, and the notation of a share's price. A file is never read so without a mapping, since a
sender's ticker may mean another security than the ledger's.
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
    unknown = staging.unknown.get("instrument", {})
    if not (unknown or staging.clues or any("skip" in sheet.proposed_settings for sheet in staging.sheets)):
        return
    listings = _Listings(market)
    await listings.load()
    for at, sheet in enumerate(staging.sheets):
        if sheet.table in ("holdings", "trades"):
            sheet = await listings.add_settings(sheet, staging.clues[at]) if at in staging.clues else sheet
            sheet = listings.add_securities(sheet, unknown, staging.clues.get(at))
            staging.sheets[at] = listings.keep_securities(sheet)


class _Listings:
    def __init__(self, market: Market) -> None:
        self._market = market
        self._by_label: defaultdict[str, set[bytes]] = defaultdict(set)
        self._currencies: dict[bytes, str] = {}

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
                self._currencies[asset] = description.currency
            for label in labels:
                self._by_label[normalise_value(label).upper()].add(asset)

    def _find(self, text: str) -> bytes | None:
        """Return the only security that a cell can mean."""
        code = normalise_value(text).upper()
        found = self._market.namesakes(code) or list(self._by_label.get(code, ()))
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
        if sheet.table != "holdings" or "skip" not in sheet.proposed_settings:
            return sheet
        rules = sheet.proposed_settings["skip"].items()
        skip = {header: kept for header, names in rules if (kept := list(filterfalse(self._is_security, names)))}
        return replace(sheet, proposed_settings={**sheet.proposed_settings, "skip": skip})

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
        settings: dict[str, Any] = dict(sheet.proposed_settings)
        if len(currencies) == 1 and all(currencies) and currencies <= set(clues.possible_currencies):
            settings["defaults"] = {**settings.get("defaults", {}), "currency": min(currencies)}
        is_plainly_priced = all(currencies) and currencies.isdisjoint(PENCE_MARKETS.values())
        if clues.lacks_amount and is_plainly_priced and all(each.quantity_type == UNITS for each in quotations):
            settings["price_type"] = PER_UNIT
        return replace(sheet, proposed_settings=settings)
