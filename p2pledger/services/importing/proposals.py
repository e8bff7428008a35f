"""Proposes a meaning for each unknown column that cannot change what settles. A draft asks about the others.

A header alone never makes a column a charge, because a file may list a fee beside its parts. The rows must show that
the charges add up: to the difference of the net and the gross amount, or to another column of charges.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Sequence
from decimal import Decimal
from itertools import product
from typing import Final

from p2pledger.primitives.decimals import EXACT, exactly
from p2pledger.services.importing.cells import Cell, Spelling, is_date, is_empty, text_in, unwrapped
from p2pledger.services.importing.layout import Layout
from p2pledger.services.importing.mapping import EMPTY, IGNORE, UNDECIDED, Format
from p2pledger.services.importing.table import Rows
from p2pledger.services.importing.vocabulary import CHARGE, NET, NOT_LIVE, WORDS, key_of

_SAMPLE_ROWS: Final = 1_000
_ROUNDING: Final = Decimal("0.005")
_FEE: Final = (
    "(?:fees?|commissions?|costs|charges?|tax(?:es)?|levy|duty|gebuehr(?:en)?|entgelt|spesen|steuer|[费税]|佣金)"
)
_NO_SUM: Final = (
    "(?!.*(?:amount|price|after|before|incl|excl|netof|less|plus|pretax|proceeds|value|profit|gain|cumul|ytd"
    "|betrag|nach|inkl|[含额价]))"
)
# These patterns match the lookup keys of headers.
_CHARGE: Final = re.compile(f"{_NO_SUM}.*{_FEE}")
_CHARGE_CURRENCY: Final = re.compile(f".*{_FEE}(?:currency|ccy|waehrung|币种)")
_ALL_CHARGES: Final = re.compile(".*(?:total|gesamt|summe|总|合计|fees|costs|charges|gebuehren|spesen|费用|手续费).*")
_DESCRIPTIVE: Final = re.compile(
    ".*(?:balance|saldo|余额|pnl|costbasis|listingexchange|subcategory|sector)"
    "|(?:剩余|库存|underlying|issuer|trader).*|(?:un)?reali[sz]ed.*|clos(?:e|ing)price|openclose(?:indicator)?"
    "|(?:is)?apiorder|(?:order|securityid|asset|instrument|commodity)type"
    "|berater|advis[eo]r|filiale|branch|erfasst(?:um|am|von)|entered(?:at|on)"
)
"""Running balances, results, and facts about the security or the order."""
_REFERENCE: Final = re.compile(
    "(?!orig|related|prev).*(?:order|exec|execution|transaction|block|request)(?:id|ref|reference|no|number)"
)
_SECURITY_CODE: Final = re.compile("conid|figi|ric|valor|securityid|bloomberg(?:id|code|ticker)?")
_OWNER_OR_STATE: Final = re.compile(
    "account|acct|client|customer|owner|alloc|party|konto|depot|kunde|[账帐]|股东|客户|orig|related|cancel|void|storn|revers"
)
_OTHER_DATE: Final = re.compile("(?:report|statement|print|order|open|expir).*|(?:date)?time")
"""Dates that are no settlement dates."""


class Proposals:
    """Watches the rows of one table, and then judges its unknown columns by a sample of them."""

    def __init__(self, layout: Layout, format: Format) -> None:
        self._layout, self._spelling = layout, Spelling(format, has_dotted_days=True)
        self._unknown = [at for at, each in enumerate(layout.headings) if each.meaning == UNDECIDED]
        self._keys = [key_of(name) for name in layout.names]
        self._empty = set(self._unknown)
        self._sample: list[Sequence[Cell]] = []
        self._numbers: dict[int, list[Decimal] | None] = {}

    def watch(self, rows: Rows) -> Rows:
        """Pass the rows on. The sample has the first ones, and each later one that is the first to fill a column."""
        return self._watch(rows) if self._unknown else rows

    def _watch(self, rows: Rows) -> Iterator[tuple[int, Sequence[Cell], str]]:
        width = len(self._keys)
        for line, row, state in rows:
            filled = {at for at in self._empty if at < len(row) and not is_empty(row[at])}
            self._empty -= filled
            if filled or len(self._sample) < _SAMPLE_ROWS:
                self._sample.append([*row[:width], *[""] * (width - len(row))])
            yield line, row, state

    def decide(self) -> dict[str, str]:
        """Return the proposed meaning of headers. A known charge is among them if it repeats other charges."""
        proposed = dict.fromkeys(self._empty, EMPTY) if self._sample else {}
        if self._sample and self._layout.table == "trades":
            proposed |= self._propose_for_trades()
        return {self._layout.label(at): proposed[at] for at in sorted(proposed)}

    def _propose_for_trades(self) -> dict[int, str]:
        layout, keys = self._layout, self._keys
        proposed = {at: IGNORE for at in self._unknown if self._only_describes(at)}
        if "charge_currency" not in layout.places:
            currencies = [at for at in self._unknown if _CHARGE_CURRENCY.fullmatch(keys[at])]
            proposed |= dict.fromkeys(currencies * (len(currencies) == 1), "charge_currency")
        self._keep_trades()
        known = [at for at, each in enumerate(layout.headings) if each.meaning == CHARGE]
        unknown = [at for at in self._unknown if _CHARGE.fullmatch(keys[at])]
        charges = [at for at in sorted((*known, *unknown)) if self._column(at) is not None]
        counted, repeated = self._split_total(charges, known)
        distinct = [at for at in charges if at not in repeated]
        if self._explain_net_amount(distinct):
            counted = [at for at in distinct if at not in self._empty]
            repeated += [at for at in self._unknown if at not in counted and self._is_figure(at)]
        proposed |= {at: CHARGE for at in counted if at not in known}
        return proposed | dict.fromkeys(repeated, IGNORE)

    def _only_describes(self, at: int) -> bool:
        """Return whether a column is descriptive, or of a kind that other columns already give."""
        key, missing, places = self._keys[at], self._layout.missing, self._layout.places
        texts = {text for row in self._sample if (text := unwrapped(text_in(row[at])))}
        if _OWNER_OR_STATE.search(key) or any(map(NOT_LIVE.match, texts)):
            return False
        if "side" in missing and any(key_of(text) in WORDS["side"] for text in texts):
            return False
        if texts and all(map(is_date, texts)):
            dates = [places.get(name) for name in ("trade_date", "settlement_date")]
            is_traded, is_settled = (at is not None and self._layout.headings[at].is_first_choice for at in dates)
            return is_traded and (is_settled or bool(_OTHER_DATE.fullmatch(key)))
        if _REFERENCE.fullmatch(key):
            return "reference" not in missing
        if _SECURITY_CODE.fullmatch(key):
            return "instrument" not in missing
        return bool(_DESCRIPTIVE.fullmatch(key))

    def _is_figure(self, at: int) -> bool:
        """Return whether a column has amounts or factors. Whole numbers may be codes of owners or states instead."""
        numbers = self._column(at)
        if not numbers or _OWNER_OR_STATE.search(self._keys[at]):
            return False
        is_factor = self._keys[at] == "multiplier" or bool(_CHARGE.fullmatch(self._keys[at]))
        is_amount = any(each != int(each) for each in numbers) or self._is_gross(numbers)
        return is_factor or is_amount

    def _is_gross(self, numbers: Sequence[Decimal]) -> bool:
        return [each.copy_abs() for each in numbers] in self._gross_amounts()

    def _keep_trades(self) -> None:
        """Reduce the sample to purchases and sales, and learn how they write numbers."""
        if (side := self._layout.places.get("side")) is not None:
            self._sample = [row for row in self._sample if key_of(unwrapped(text_in(row[side]))) in WORDS["side"]]
        places = self._layout.places
        numeric = [places[name] for name in ("quantity", "price", "amount", "gross_amount") if name in places]
        for row, at in product(self._sample, (*numeric, *self._layout.charges)):
            self._spelling.observe_number(row[at])
        self._spelling.decide()

    def _column(self, at: int | None) -> list[Decimal] | None:
        """Return a column's numbers in the sample, with 0 for an empty cell. None if it has any other text."""
        if at is None or not self._sample:
            return None
        if at not in self._numbers:
            try:
                cells = (row[at] for row in self._sample)
                self._numbers[at] = [Decimal(0 if is_empty(x) else self._spelling.number(x)[0] or 0) for x in cells]
            except ValueError:
                self._numbers[at] = None
        return self._numbers[at]

    @exactly
    def _sums(self, columns: Collection[int]) -> list[Decimal]:
        """Return the absolute sum of these columns in each row."""
        numbers = [[Decimal(0)] * len(self._sample), *filter(None, map(self._column, columns))]
        return [abs(sum(row, Decimal(0))) for row in zip(*numbers, strict=True)]

    @exactly
    def _split_total(self, charges: Sequence[int], known: Collection[int]) -> tuple[list[int], list[int]]:
        """Find a charge that is the sum of several others. Return the columns to count, and those that repeat them."""
        keys, headings = self._keys, self._layout.headings
        for total in charges:
            others = [at for at in charges if at != total]
            named_alike = [at for at in others if keys[total] in keys[at]]
            for parts in (named_alike, others * bool(_ALL_CHARGES.fullmatch(keys[total]))):
                totals = self._sums([total])
                if len(parts) < 2 or not any(totals) or not _agree(totals, self._sums(parts)):
                    continue
                if not any(at in known for at in parts):
                    return [total], parts
                if not headings[total].is_mapped:
                    return parts, [total]
        return [], []

    @exactly
    def _gross_amounts(self) -> list[list[Decimal]]:
        """Return the ways in which the sample states gross amounts: as a column, or by a price per unit or percent."""
        places = self._layout.places
        gross, quantity, price = (self._column(places.get(name)) for name in ("gross_amount", "quantity", "price"))
        found = [[abs(each) for each in gross]] if gross else []
        if quantity and price:
            products = [abs(one * other) for one, other in zip(quantity, price, strict=True)]
            found += [products, [each.scaleb(-2, EXACT) for each in products]]
        return found

    @exactly
    def _explain_net_amount(self, charges: Collection[int]) -> bool:
        """Return whether these charges are, in each row, all that the net amount adds to the gross and the interest."""
        at = self._layout.places.get("amount")
        if at is None or self._layout.headings[at].notation != NET or self._column(at) is None:
            return False
        interest = self._layout.places.get("accrued_interest")
        nets, interests = self._sums([at]), self._sums([] if interest is None else [interest])
        for grosses in self._gross_amounts():
            rests = [abs(net - gross - accrued) for net, gross, accrued in zip(nets, grosses, interests, strict=True)]
            if any(nets) and _agree(rests, self._sums(charges)):
                return True
        return False


def is_named_as_charge(header: str) -> bool:
    return _CHARGE.fullmatch(key_of(header)) is not None


def _agree(these: Sequence[Decimal], those: Sequence[Decimal]) -> bool:
    return all(abs(one - other) <= _ROUNDING for one, other in zip(these, those, strict=True))
