"""Proposes how to read a table that an import did not understand. A draft asks about whatever stays open.

``roles.py`` finds the columns of a row's terms. This module judges the others, the words for buying and selling, and
the settings that the values prove.

A header alone never makes one of several columns a charge, because a file may list a fee beside its parts. The rows
must show that the charges add up: to the difference of the net and the gross amount, or to another column of charges.
"""

from __future__ import annotations

import re
from collections import defaultdict, deque
from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from decimal import Decimal
from typing import Any, Final

from p2pledger.primitives.decimals import EXACT, exactly
from p2pledger.primitives.text.dates import day_of_text
from p2pledger.services.importing import hints
from p2pledger.services.importing.cash_columns import find_cash_columns
from p2pledger.services.importing.cells import Cell, is_empty, match_value, normalise_value, possible_dates
from p2pledger.services.importing.layout import Layout
from p2pledger.services.importing.mapping import BY_CONTENT, EMPTY, IGNORE, SKIP, UNDECIDED, Format
from p2pledger.services.importing.number_roles import are_explained
from p2pledger.services.importing.products import MAX_FEE
from p2pledger.services.importing.profiles import (
    Kind,
    Sample,
    find_shown_currencies,
    is_blank,
    read_currency,
    read_isin,
)
from p2pledger.services.importing.report import Sheet
from p2pledger.services.importing.roles import Roles, read_entry
from p2pledger.services.importing.saved_tables import decimal_marks
from p2pledger.services.importing.staging import Clues
from p2pledger.services.importing.stray_lines import find_cash_entries, find_cash_lines, find_notes
from p2pledger.services.importing.table import Rows
from p2pledger.services.importing.vocabulary import (
    CHARGE,
    CREDIT,
    CURRENCY_CODES,
    DESCRIBES,
    NET,
    NOT_LIVE,
    VENUE_CURRENCIES,
    WORDS,
    key_of,
)
from p2pledger.services.trade_amounts import price_rounding

_SAMPLE_ROWS: Final = 1_000
_MAX_WORDS: Final = 3
"""A longer entry is a sentence about its row, and is proposed by its beginning."""
_MAX_SETTLEMENT_DAYS: Final = 10
"""With day and month swapped, a trade that settles a day later would take a month."""
_ROUNDING: Final = Decimal("0.005")
_PRICE_DRIFTS: Final = (Decimal("0.001"), Decimal("0.005"))
"""The tolerances that may be proposed for a position that was valued at another moment than its price."""
_UNSHOWN_COSTS: Final = (Decimal("0.005"), Decimal("0.01"), Decimal("0.02"))
"""The tolerances that may be proposed for a payment with costs. A larger difference may be an exchange rate."""
_OWN_CODE: Final = re.compile(r"\w{1,5}")
"""Matches a code that is too short for a WKN, a SEDOL or a CUSIP. Those may name a bond beside its issuer's ticker."""
_ALL_CHARGES: Final = re.compile(".*(?:total|gesamt|summe|总|合计|fees|costs|charges|gebuehren|spesen|费用|手续费).*")


class SampleCollector:
    """Keeps a table's first rows, and each later one that is the first to fill an unknown column."""

    def __init__(self, layout: Layout) -> None:
        self._empty = {at for at, each in enumerate(layout.headings) if each.meaning == UNDECIDED}
        self.rows: list[Sequence[Cell]] = []

    def watch(self, rows: Rows) -> Iterator[tuple[int, Sequence[Cell], str]]:
        """Pass the rows on."""
        rest = iter(rows)
        for line, row, state in rest:
            filled = {at for at in self._empty if at < len(row) and not is_empty(row[at])}
            self._empty -= filled
            if filled or len(self.rows) < _SAMPLE_ROWS:
                self.rows.append(row)
            yield line, row, state
            if not self._empty and len(self.rows) >= _SAMPLE_ROWS:
                break
        yield from rest

    def collect(self, rows: Rows) -> None:
        """Read the rows of a table that nobody else reads."""
        deque(self.watch(rows), maxlen=0)


def propose(sheet: Sheet, layout: Layout, sample: Sample, format: Format) -> tuple[Sheet, Clues | None]:
    """Return a sheet with its proposals, and the questions for the ledger.

    A known header gets a proposal if its values contradict it, or if it repeats other columns.
    """
    if not sample.rows:
        return sheet, None
    if cash := find_cash_columns(Layout(layout.names, format, table="trades"), sample):
        if format.table != "holdings" and any(sample.kind(at) is Kind.DATE for at in range(len(layout.names))):
            # The next run merges them, and only then can the other columns be judged.
            merged = {layout.label(at): meaning for at, meaning in cash.items()}
            return replace(sheet, proposals=merged, proposed_settings={"table": "trades"}), None
    roles = Roles(layout, sample, format)
    if roles.table not in ("trades", "holdings"):
        unknown = [at for at, each in enumerate(layout.headings) if each.meaning == UNDECIDED]
        meanings = dict.fromkeys(roles.columns.released, UNDECIDED) | roles.columns.proposed
        shared = {_label(layout, meanings, at): meaning for at, meaning in meanings.items()}
        empty = {layout.label(at): EMPTY for at in unknown if sample.is_empty(at)}
        return replace(sheet, proposals=empty | shared), None
    proposal = _Proposal(layout.names, roles, sample, format)
    meanings = proposal.judge_columns()
    settings = proposal.judge_settings(meanings)
    columns = {_label(layout, meanings, at): meanings[at] for at in sorted(meanings)}
    if not layout.table:  # Its known headers were too few to show the table, but need no question.
        known = Layout(layout.names, format, table=roles.table).meanings()
        sheet = replace(sheet, columns={header: known.get(header, each) for header, each in sheet.columns.items()})
    has_positions = not columns.keys() <= set(layout.names)  # They must not apply to another kind of table.
    if roles.table != layout.table or "table" in layout.missing or has_positions:
        settings["table"] = roles.table
    reasons = {_label(layout, meanings, at): why for at, why in roles.columns.reasons.items()} | proposal.reasons
    return replace(sheet, proposals=columns, proposed_settings=settings, reasons=reasons), proposal.collect_clues()


def _label(layout: Layout, meanings: dict[int, str], at: int) -> str:
    """Return a column's header, or its position if the header would also name a column with another meaning."""
    key = key_of(layout.names[at])
    alike = {meanings.get(other) for other, name in enumerate(layout.names) if key_of(name) == key}
    return layout.label(at) if len(alike) == 1 else f"#{at + 1}"


class _Proposal:
    def __init__(self, names: Sequence[str], roles: Roles, whole: Sample, format: Format) -> None:
        self._roles, self._whole, self._sample, self._format = roles, whole, roles.columns.sample, format
        decided = dict.fromkeys(roles.columns.released, IGNORE) | roles.columns.proposed
        columns = {**format.columns, **{f"#{at + 1}": meaning for at, meaning in decided.items()}}
        self._layout = layout = Layout(names, replace(format, table=roles.table, columns=columns), table=roles.table)
        self._keys = [key_of(name) for name in layout.names]
        self._words = [hints.words_of(name) for name in layout.names]
        unknown = [at for at, each in enumerate(layout.headings) if each.meaning == UNDECIDED]
        self._unknown = sorted({*unknown, *roles.columns.released, *filter(whole.values, layout.unnamed)})
        self.reasons: dict[str, str] = {}
        """Explains the settings that ``judge_settings`` has proposed, as in ``Sheet``."""

    def judge_columns(self) -> dict[int, str]:
        roles = self._roles
        charges, is_confirmed = self._judge_charges() if roles.table == "trades" else ({}, True)
        proposed = dict.fromkeys(roles.columns.released, UNDECIDED)
        for at in self._unknown:
            if self._whole.is_empty(at):
                proposed[at] = EMPTY
            elif self._only_describes(at, is_confirmed=is_confirmed):
                proposed[at] = IGNORE
            elif self._sample.is_empty(at) and hints.CHARGE.search(self._words[at]):  # Only other events fill it.
                proposed[at] = EMPTY
        return proposed | charges | roles.columns.proposed

    def collect_clues(self) -> Clues | None:
        layout, sample = self._layout, self._sample
        at = layout.places.get("instrument")
        unused = [at for at, each in enumerate(layout.headings) if each.meaning in (UNDECIDED, DESCRIBES)]
        if "instrument" in layout.missing:
            naming = [at for at in unused if self._may_name(at) and not hints.OTHER_SECURITY.search(self._words[at])]
            return Clues(set(), {layout.label(at): sample.values(at) for at in naming}, (), False)
        shown = self._find_possible_currencies() * ("currency" in layout.missing)
        lacks_amount = "amount" in layout.missing and "price" in layout.places and not self._find_open_numbers()
        if at is None:
            return None
        rivals = {layout.label(each): sample.values(each) for each in unused if self._may_replace_codes(at, each)}
        given = self._format.values.get("instrument", {})
        codes = {normalise_value(text).upper() for text in self._whole.values(at) if not read_isin(text)}
        paid_in = self._list_currencies()  # Without them, a ticker may be another market's namesake.
        untranslated = tuple(sorted(code for code in codes if paid_in and match_value(given, code) is None))
        tickers = self._list_tickers(at) if "currency" in layout.missing and not shown else frozenset()
        if not (shown or lacks_amount or rivals or untranslated or tickers):
            return None
        traded = {given.get(text, text) for text in sample.values(at)}
        venues = (at for at, words in enumerate(self._words) if hints.VENUE.search(words))
        local = frozenset(VENUE_CURRENCIES.get(text.upper(), "") for at in venues for text in sample.values(at))
        return Clues(traded, rivals, shown, lacks_amount, untranslated, paid_in, tickers, local)

    def _list_tickers(self, instrument: int) -> frozenset[str]:
        """Return the rows' tickers, if their prices give the payments at no rate and the table shows no currency.

        A ticker names a listing, and so the currency of its price. An ISIN is traded in many.
        """
        layout, sample = self._layout, self._sample
        is_priced = self._roles.is_unconverted or ("price" in layout.places and "amount" not in layout.places)
        has_currency = any(self._whole.has_kind(at, Kind.CURRENCY) for at in range(len(layout.names)))
        has_currency |= any(not CURRENCY_CODES.isdisjoint(re.findall(r"\w+", name)) for name in layout.names)
        if not is_priced or has_currency or any(map(hints.RATE.search, self._words)):
            return frozenset()
        named = (at for at, words in enumerate(self._words) if hints.SECURITY_CODE.search(words) or at == instrument)
        columns = (at for at in named if sample.kind(at) is not Kind.ISIN and all(sample.texts(at)))
        return frozenset(next(map(sample.values, columns), ()))

    def _list_currencies(self) -> frozenset[str]:
        """Return the currencies that a column or the mapping states."""
        at = self._layout.places.get("currency")
        texts = [self._format.defaults.get("currency", "")] if at is None else self._whole.values(at)
        return frozenset(filter(None, map(read_currency, texts)))

    def _may_replace_codes(self, at: int, other: int) -> bool:
        """Return whether a column of tickers or national numbers pairs one to one with the sender's own codes."""
        codes, others, words = self._sample.texts(at), self._sample.texts(other), self._words[other]
        if not hints.SECURITY_CODE.search(words) or hints.OTHER_SECURITY.search(words):
            return False
        if self._layout.headings[at].is_mapped or not all(map(_OWN_CODE.fullmatch, codes)):
            return False
        if any(is_blank(ticker) or ticker in code for code, ticker in zip(codes, others, strict=True)):
            return False  # A code that extends a ticker may be a warrant or another class.
        return len(set(codes)) == len(set(others)) == len(set(zip(codes, others, strict=True)))

    def _may_name(self, at: int) -> bool:
        """Return whether a column could name each row's security."""
        is_filled = self._roles.table == "holdings" or all(self._sample.texts(at))
        return (
            is_filled
            and self._sample.kind(at) in (Kind.TEXT, Kind.NUMBER)
            and not self._roles.columns.has_fractions(at)
        )

    def _find_open_numbers(self) -> list[int]:
        """Return the unknown columns that may be the amount or its price. A charge is neither."""
        numbers = [at for at in self._unknown if self._sample.kind(at) is Kind.NUMBER]
        numbers = [at for at in numbers if not self._may_be_charge(at)]
        return [at for at in numbers if not self._only_describes(at, is_confirmed=False)]

    def _may_be_charge(self, at: int) -> bool:
        """Return whether a column is named like a charge, and is not about as large as the trades themselves."""
        if not hints.CHARGE.search(self._words[at]):
            return at in self._roles.columns.found_charges
        grosses = next(iter(self._gross_amounts()), [])
        rows = zip(self._sums([at]), grosses, strict=False)
        return not (any(grosses) and all(2 * number >= gross for number, gross in rows))

    def _only_describes(self, at: int, *, is_confirmed: bool) -> bool:
        """Return whether a column cannot change what settles. ``is_confirmed``: the rows explain their payments."""
        words, layout, sample = self._words[at], self._layout, self._sample
        kind, values, missing = sample.kind(at), sample.values(at), layout.missing
        if (hints.STATE.search(words) and not self._roles.columns.has_fractions(at)) or any(
            map(NOT_LIVE.match, values)
        ):
            return False
        if at == self._roles.side:
            return False
        if hints.OWNER.search(words) and not (hints.NO_OWNER.search(words) or self._roles.columns.has_fractions(at)):
            return len(values) <= (len(sample.values(layout.places["party"])) if "party" in layout.places else 0)
        if hints.COUNTERPARTY.search(words):
            return "counterparty" in layout.places or self._roles.table == "holdings"
        if kind is Kind.NOTHING:  # Only the rows of other events fill it.
            return not hints.CHARGE.search(words) or is_confirmed
        if kind is Kind.DATE:
            is_other = "settlement_date" in layout.places or hints.OTHER_DATE.search(words) or self._is_timestamp(at)
            return self._roles.table == "holdings" or ("trade_date" not in missing and bool(is_other))
        if kind is Kind.CURRENCY:
            return (
                self._roles.table == "holdings"
                or "currency" not in missing
                or self._has_amount_unit()
                or bool(self._find_shown_currency())
            )
        if kind is Kind.NUMBER:
            if hints.RESULT.search(words) and not hints.QUANTITY.search(words):
                return True
            if hints.IDENTIFIER.search(words) or hints.SECURITY_CODE.search(words):
                return "instrument" not in missing
            if "quantity" in missing:
                has_candidates = self._roles.table == "holdings" and any(map(hints.QUANTITY.search, self._words))
                return has_candidates and not hints.QUANTITY.search(words)
            if self._has_priced_net_amount() and not hints.CHARGE.search(words):
                return True
            is_further_price = bool(hints.PRICE.search(words)) and "price" in layout.places
            if is_further_price and "amount" in missing and not hints.OTHER_PRICE.search(words):
                return False  # The price will give the payment, and nothing shows which of the two was paid.
            is_explained = is_confirmed and not self._may_be_unnamed_charge(at)
            return is_explained or is_further_price or self._repeats_amount(at) or self._is_unrelated(at)
        if kind is Kind.SIDE:
            return "side" not in missing
        if "side" in missing and hints.SIDE.search(words):
            return False
        return "instrument" not in missing or not self._may_name(at)

    @exactly
    def _may_be_unnamed_charge(self, at: int) -> bool:
        """Return whether a column is as small as a fee, beside an amount that is not known to include the fees."""
        amount = self._layout.places.get("amount")
        if amount is None or not self._layout.headings[amount].is_assumed or hints.RATE.search(self._words[at]):
            return False
        return all(fee <= paid * MAX_FEE for fee, paid in zip(self._sums([at]), self._sums([amount]), strict=True))

    def _is_timestamp(self, at: int) -> bool:
        """Return whether a column has the moments of the trades, which no settlement date has."""
        texts = self._sample.texts(at)
        return all(":" in text and "00:00:00" not in text and "12:00:00" not in text for text in texts)

    def _is_unrelated(self, at: int) -> bool:
        """Return whether a number is too large for a charge and unlike the amount, which the price confirms."""
        places = self._layout.places
        if not self._roles.is_unconverted or hints.CHARGE.search(self._words[at]):
            return False
        if not hints.RUNNING_TOTAL.search(self._words[at]) and hints.AMOUNT.search(self._words[at]):
            return False
        pairs = zip(self._sums([at]), self._sums([places["amount"]]), strict=True)
        is_large = any(number > 2 * amount for number, amount in pairs)
        return is_large or bool(hints.RUNNING_TOTAL.search(self._words[at]))

    def _has_priced_net_amount(self) -> bool:
        """Return whether the payment is stated, and the import will check it against quantity times price."""
        at = self._layout.places.get("amount")
        if at is None or "price" not in self._layout.places:
            return False
        return self._layout.headings[at].notation == NET and not self._layout.headings[at].is_assumed

    def _has_amount_unit(self) -> bool:
        at = self._layout.places.get("amount")
        return at is not None and any(self._layout.headings[at].unit.currencies[:1])

    def _judge_charges(self) -> tuple[dict[int, str], bool]:
        """Return the meanings of the possible charges, and whether they explain the net amounts."""
        known = [at for at, each in enumerate(self._layout.headings) if each.meaning == CHARGE]
        unknown = list(filter(self._may_be_charge, self._unknown))
        charges = [at for at in sorted((*known, *unknown)) if self._sample.numbers(at) is not None]
        counted, repeated = self._split_total(charges, known)
        distinct = [at for at in charges if at not in repeated and self._whole.values(at)]
        # Beside a net amount, one fee or the known ones may be all that it includes. The others then repeat them.
        choices = (distinct, [at for at in distinct if at in known], *([at] for at in distinct if not known))
        explaining = next((each for each in choices if self._explain_net_amount(each)), None)
        is_confirmed = explaining is not None
        if explaining:
            counted = explaining
            repeated += [at for at in distinct if at not in explaining]
        elif len(distinct) == 1:
            counted = distinct
        proposed = {at: CHARGE for at in counted if at not in known}
        return proposed | dict.fromkeys(repeated, IGNORE), is_confirmed

    def _repeats_amount(self, at: int) -> bool:
        amounts = [self._sums([place]) for name, place in self._layout.places.items() if name == "amount"]
        return any(_agree(self._sums([at]), each) for each in (*self._gross_amounts(), *amounts))

    @exactly
    def _sums(self, columns: Collection[int]) -> list[Decimal]:
        """Return the absolute sum of these columns in each row."""
        numbers = [[Decimal(0)] * len(self._sample.rows), *filter(None, map(self._sample.numbers, columns))]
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
        places, numbers = self._layout.places, self._sample.numbers
        gross, quantity, price = (numbers(places.get(name)) for name in ("gross_amount", "quantity", "price"))
        found = [[abs(each) for each in gross]] if gross else []
        if quantity and price:
            products = [abs(one * other) for one, other in zip(quantity, price, strict=True)]
            found += [products, [each.scaleb(-2, EXACT) for each in products]]
        return found

    @exactly
    def _explain_net_amount(self, charges: Collection[int]) -> bool:
        """Return whether these charges are, in each row, all that the net amount adds to the gross and the interest."""
        at = self._layout.places.get("amount")
        if at is None or self._layout.headings[at].notation != NET or self._sample.numbers(at) is None:
            return False
        interest = self._layout.places.get("accrued_interest")
        nets, interests = self._sums([at]), self._sums([] if interest is None else [interest])
        # A price is often rounded or foreign, so the gross amount may be in a column that is not known.
        others = [each for each in self._unknown if hints.AMOUNT.search(self._words[each]) and each not in charges]
        stated = [self._sums([each]) for each in others if self._sample.numbers(each) and any(self._sums(charges))]
        for grosses in (*self._gross_amounts(), *stated):
            rests = [abs(net - gross - accrued) for net, gross, accrued in zip(nets, grosses, interests, strict=True)]
            if any(nets) and _agree(rests, self._sums(charges)):
                return True
        return are_explained(self._roles.columns, charges)

    def judge_settings(self, meanings: dict[int, str]) -> dict[str, Any]:
        """Return the settings that the values prove, unless the mapping has them."""
        settings: dict[str, Any] = {"dates": self._find_date_order(), "decimal": self._find_decimal_mark()}
        if self._roles.table == "trades":
            settings |= self._judge_signs(meanings)
            if tolerance := self._find_unshown_costs(meanings):
                settings["tolerance"] = tolerance
                self.reasons["tolerance"] = "the payments seem to include costs, and are booked as they are stated"
            is_open = any(
                meanings.get(at, UNDECIDED) == UNDECIDED and hints.IDENTIFIER.search(self._words[at])
                for at in self._unknown
            )
            if "reference" in self._layout.missing and not (is_open or self._format.own_side):
                settings["references"] = BY_CONTENT
        elif tolerance := self._find_price_drift():
            settings["tolerance"] = tolerance
            self.reasons["tolerance"] = "values differ from the prices, but confirm each quantity to the nearest unit"
        settings = {key: value for key, value in settings.items() if value and not getattr(self._format, key)}
        if words := {name: found for name in ("side", "kind") if (found := self._judge_words(name))}:
            settings["values"] = words
        if isins := self._find_isins_in_names():
            settings["values"] = {**words, "instrument": isins}
        if self._roles.table == "holdings" and (lines := find_cash_lines(self._whole, self._layout, self._format)):
            settings["skip"] = lines
            self.reasons |= {f"skip.{header}": "these lines are cash, or have no quantity" for header in lines}
        if self._roles.table == "trades" and (lines := find_cash_entries(self._whole, self._layout)):
            settings["skip"] = lines
            self.reasons |= {f"skip.{header}": "these entries have neither units nor a price" for header in lines}
        if not self._format.ignore and (notes := find_notes(self._whole.lines, self._layout)):
            settings["ignore"] = notes
            self.reasons["ignore"] = "these lines above or below the rows have no numbers"
        if unfilled := {self._layout.label(at): texts for at, texts in self._roles.unfilled.items()}:
            settings["skip"] = unfilled
            self.reasons |= {f"skip.{header}": "these orders have not traded" for header in unfilled}
        if "currency" in self._layout.missing and (currency := self._find_shown_currency()):
            settings["defaults"] = {"currency": currency}
        return settings

    @exactly
    def _find_unshown_costs(self, meanings: dict[int, str]) -> str:
        """Return a tolerance for costs that no column shows. It lets the stated payments pass, and changes none.

        Each purchase must cost a little more than its product, and each sale bring a little less.
        """
        places, sample = self._layout.places, self._sample
        counts, prices, amounts = (sample.numbers(places.get(x)) for x in ("quantity", "price", "amount"))
        is_open = any(meanings.get(at, UNDECIDED) == UNDECIDED for at in self._unknown)
        has_costs = any(map(sample.values, self._roles.columns.charges()))
        if not (counts and prices and amounts) or is_open or has_costs:
            return ""
        costs = []
        for count, price, paid, side in zip(counts, prices, amounts, self._roles.read_directions(), strict=True):
            cost = (abs(paid) - abs(count * price)) * (-1 if side == "sell" else 1)
            if abs(cost) > 2 * _ROUNDING + abs(count) * price_rounding(-int(price.as_tuple().exponent)):
                costs.append((cost, abs(paid)))
        if not costs or not all(0 < cost < paid / 2 for cost, paid in costs):
            return ""
        fees = [cost for cost, _ in costs]
        if len({paid for _, paid in costs}) > 1 and max(fees) - min(fees) <= 2 * _ROUNDING:  # A flat fee.
            return f"{max(fees):.2f}"
        return next((f"{x:%}" for x in _UNSHOWN_COSTS if all(cost <= x * paid for cost, paid in costs)), "")

    @exactly
    def _find_price_drift(self) -> str:
        """Return the tolerance for market values that miss their prices slightly, and by less than half a unit."""
        places = self._layout.places
        counts, prices, values = (self._sample.numbers(places.get(x)) for x in ("quantity", "price", "market_value"))
        if not (counts and prices and values):
            return ""
        drifts, last_digit = [], 2 * _ROUNDING if self._roles.columns.has_fractions(places["market_value"]) else 1
        for count, price, value in zip(counts, prices, values, strict=True):
            gap = abs(count * price - value)
            rounding = last_digit + abs(count) * price_rounding(-int(price.as_tuple().exponent))
            if rounding < gap < abs(value) / 2:  # A larger gap is another notation, such as pence.
                drift = next((each for each in _PRICE_DRIFTS if gap <= each * abs(value)), None)
                if drift is None or 2 * gap >= price:
                    return ""
                drifts.append(drift)
        return f"{max(drifts):%}" if drifts else ""

    def _find_isins_in_names(self) -> dict[str, str]:
        """Return the ISIN of each security that is written with its name, as in ``Osier 2031 (XS9900000019)``."""
        at = self._layout.places.get("instrument")
        names = () if at is None else sorted(text for text in self._sample.values(at) if " " in text)
        found = {name: [*filter(read_isin, re.findall(r"\w+", name))] for name in names}
        return {name: isins[0] for name, isins in found.items() if len(isins) == 1}

    def _find_date_order(self) -> str:
        """Return the order that other rows or columns prove, if the dates that are read leave it open."""
        places = [at for name, at in self._layout.places.items() if name.endswith("_date")]
        read = [possible_dates(text) for at in places for text in self._sample.values(at)]
        if not any(len(set(each.values())) > 1 for each in read) or any(len(each) == 1 for each in read):
            return ""
        if settled := self._find_order_by_settlement():
            return settled
        dated = [at for at in range(len(self._words)) if self._whole.kind(at) is Kind.DATE]
        readings = [possible_dates(text) for at in dated for text in self._whole.values(at)]
        proven = {order for each in readings if len(each) == 1 for order in each} - {""}
        return proven.pop() if len(proven) == 1 else ""

    def _find_order_by_settlement(self) -> str:
        """Return the only order in which every date exists, and every trade settles within days."""
        places, orders = self._layout.places, []
        columns = [self._sample.texts(places[name]) for name in ("trade_date", "settlement_date") if name in places]
        rows = [[possible_dates(text) for text in row if not is_blank(text)] for row in zip(*columns, strict=True)]
        for order in ("dmy", "mdy", "ymd"):
            days = [[each.get("") or each.get(order, "") for each in row] for row in rows if row]
            if all(map(all, days)):
                gaps = (day_of_text(row[-1]) - day_of_text(row[0]) for row in days)
                orders += [order] * all(0 <= gap <= _MAX_SETTLEMENT_DAYS for gap in gaps)
        return orders[0] if len(orders) == 1 else ""

    def _find_decimal_mark(self) -> str:
        """Return the separator that other rows or columns prove, if the numbers that are read leave it open."""
        places = [at for name, at in self._layout.places.items() if name in ("quantity", "price", "amount")]
        texts = [x for at in places for x in self._sample.cells(at) if isinstance(x, str) and re.search("[.,]", x)]
        is_open = bool(texts) and all(len(decimal_marks(text.lstrip("-"))) == 2 for text in texts)
        return self._whole.decimal_mark if is_open and not self._whole.is_mark_tied else ""

    def _find_shown_currency(self) -> str:
        """Return the currency that all amounts or their prices show, as in ``£5.00``. A ``$`` names none."""
        shown = self._find_possible_currencies()
        return shown[0] if len(shown) == 1 else ""

    def _find_possible_currencies(self) -> tuple[str, ...]:
        shown = find_shown_currencies(self._layout, self._sample)
        if not shown and self._roles.is_unconverted:
            return find_shown_currencies(self._layout, self._sample, "price")
        return shown

    def _judge_signs(self, meanings: dict[int, str]) -> dict[str, Any]:
        """Return the conventions for signs that every row follows. A few negative rows may be reversals instead."""
        places, sample = self._layout.places, self._sample
        counts, amounts = (sample.numbers(places.get(name)) for name in ("quantity", "amount"))
        if not counts or not amounts:
            return {}
        if "side" not in places:  # The cash must move against the securities.
            rows = [(count, amount) for count, amount in zip(counts, amounts, strict=True) if count]
            return {"signed": "side" in self._layout.missing and all(count * amount < 0 for count, amount in rows)}
        sides = [read_entry(text, self._format) for text in sample.texts(places["side"])]
        sales = [row for row, side in enumerate(sides) if side == "sell"]
        purchases = [row for row, side in enumerate(sides) if side == "buy"]
        is_consistent = all(amounts[row] < 0 for row in sales) and all(amounts[row] > 0 for row in purchases)
        negative = ["proceeds"] * bool(sales and purchases and is_consistent and CREDIT not in places)
        columns = {*self._layout.charges, *(at for at, meaning in meanings.items() if meaning == CHARGE)}
        charges = [each for at in columns for each in sample.numbers(at) or () if each]
        if charges and max(charges) < 0 and self._layout.headings[places["amount"]].notation != NET:
            negative.append("charges")
        return {"negative": negative}

    def _judge_words(self, name: str) -> dict[str, str]:
        """Return the meanings of a column's unknown words. An entry is skipped if none of its rows moves securities."""
        places, whole = self._layout.places, self._whole
        if name not in places:
            return {}
        if places[name] == self._roles.fill_status:
            return dict.fromkeys(sorted(self._sample.values(places[name])), "trade")
        terms = [whole.texts(places[each]) for each in ("instrument", "quantity") if each in places]
        moves: defaultdict[str, bool] = defaultdict(bool)
        with_terms = set()
        counts, prices = (whole.numbers(places.get(each)) for each in ("quantity", "price"))
        for row, text in enumerate(whole.texts(places[name])):
            # Units at a price are a security, even if it has no code. Money is counted as one unit, or at a price of 1.
            moves[text] |= bool(counts and prices and {counts[row].copy_abs(), prices[row]}.isdisjoint((0, 1)))
            moves[text] |= "quantity" not in places or not any(is_blank(column[row]) for column in terms)
            if "quantity" not in places or not all(is_blank(column[row]) for column in terms):
                with_terms.add(text)
        given, proposed = self._format.values.get(name, {}), {}
        for text, moves_securities in moves.items():
            if key_of(text) in WORDS[name] or match_value(given, text) is not None:
                continue
            side, end = hints.guess_side(text)
            if side and text not in with_terms:
                side = ""  # A payment such as "Share purchase credit" has neither a security nor a quantity.
            if side and _may_repeat_execution(text, moves):
                continue
            if side and name == "side":
                is_sentence = len(text.split()) > _MAX_WORDS
                is_safe = all(hints.guess_side(other)[0] == side for other in moves if other.startswith(text[:end]))
                proposed[f"{text[:end]}*" if is_sentence and is_safe else text] = side
            elif name == "side" and self._is_reinvestment(text, places[name]):
                proposed[text] = "buy"
            elif not (side or hints.NO_LIVE_TRADE.search(text) or hints.OPEN_OR_CLOSE.search(text)):
                if not moves_securities or hints.is_cash_event(text):
                    proposed[text] = SKIP
        return proposed

    @exactly
    def _is_reinvestment(self, entry: str, at: int) -> bool:
        """Return whether an entry is named like a regular purchase, and its rows pay for units at a price."""
        if not hints.REINVESTMENT.search(entry) or hints.NO_LIVE_TRADE.search(entry):
            return False
        rows = self._whole.select(text == entry for text in self._whole.texts(at))
        counts, prices, amounts = (rows.numbers(self._layout.places.get(x)) for x in ("quantity", "price", "amount"))
        settled = self._layout.places.get("settlement_date")
        if not (counts and prices and amounts) or (settled is not None and not all(rows.texts(settled))):
            return False
        return all(count > 0 and price > 0 > paid for count, price, paid in zip(counts, prices, amounts, strict=True))


def _may_repeat_execution(entry: str, entries: Collection[str]) -> bool:
    """Return whether an entry names an order, in a table that also lists executions."""
    if not hints.ORDER.search(hints.words_of(entry)):
        return False
    others = (other for other in entries if not hints.ORDER.search(hints.words_of(other)))
    return any(hints.guess_side(other)[0] for other in others)


def _agree(these: Sequence[Decimal], those: Sequence[Decimal]) -> bool:
    return all(abs(one - other) <= _ROUNDING for one, other in zip(these, those, strict=True))
