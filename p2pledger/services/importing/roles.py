"""Finds the kind of an unknown table, and the columns that state its rows' terms, for the draft of a mapping.

A column is proposed only if its values fit: by their kind, and for numbers by quantity times price. The header's
hints choose among the columns that fit. Where two columns fit and differ, none is proposed.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace
from decimal import Decimal
from itertools import product
from typing import Final

from p2pledger.primitives.decimals import EXACT
from p2pledger.services.importing import hints
from p2pledger.services.importing.cells import match_value, possible_dates
from p2pledger.services.importing.columns import COLUMNS
from p2pledger.services.importing.layout import Layout
from p2pledger.services.importing.mapping import BY_CONTENT, IGNORE, NET_AMOUNT, UNDECIDED, Format
from p2pledger.services.importing.products import EXACT_ROWS, Products, are_exchange_rates, is_contract_size
from p2pledger.services.importing.profiles import Kind, Sample, find_contradictions, is_blank, read_side
from p2pledger.services.importing.repeats import find_running_totals, has_summaries
from p2pledger.services.importing.vocabulary import (
    CHARGE,
    CLASSIFIER,
    CURRENCY_CODES,
    DESCRIBES,
    EXECUTED,
    NET,
    WORDS,
    key_of,
)

_MAX_SEARCHED_COLUMNS: Final = 40
"""Bounds the searches that try all combinations of columns."""


def _is_whole(number: Decimal) -> bool:
    return number == EXACT.to_integral_value(number)


def read_entry(text: str, format: Format) -> str:
    """Return the side that a cell means, by the mapping, the vocabulary or a hint; "" if it means none."""
    values = format.values.get("side", {})
    if (key := match_value(values, text)) is not None and values[key] != UNDECIDED:
        return read_side(values[key])
    return read_side(text) or hints.guess_side(text)[0]


class Roles:
    """``table`` is "" if the values leave it open. ``proposed`` has the meanings that differ from the layout's.

    ``released`` are the columns that cannot have the meaning of their header. ``sample`` has only the rows of trades.
    ``side`` is the column that speaks of buying and selling, even if the mapping says that the table lists holdings.
    ``is_unconverted``: each trade's amount is quantity times price, with or without its charges, at no rate.
    ``unfilled`` has the quantities of the orders that have not traded, by their column. ``reasons`` explains proposals.
    ``fill_status`` is the column of statuses of a list of orders that is read by its fills. ``found_charges`` are the
    columns that explain the amounts, whatever their headers.
    """

    def __init__(self, layout: Layout, sample: Sample, format: Format) -> None:
        self.sample, self._whole, self._format = sample, sample, format
        self._words = [hints.words_of(name) for name in layout.names]
        self._layout = Layout(layout.names, replace(format, table="trades"), table="trades")
        self._meanings = [each.meaning for each in self._layout.headings]
        self.proposed: dict[int, str] = {}
        self.released: set[int] = set()
        self.unfilled: dict[int, list[str]] = {}
        self.fill_status: int | None = None
        self.reasons: dict[int, str] = {}
        self.found_charges: tuple[int, ...] = ()
        self.is_unconverted = False
        self.side = side = self._find_side()
        self.table = format.table or self._choose_table(layout, side)
        if format.table and layout.table not in ("", format.table):
            self.table = layout.table
        if not self.table:
            self._propose_for_either_table()
        if self.table not in ("trades", "holdings"):
            return
        self._layout = Layout(layout.names, replace(format, table=self.table), table=self.table)
        self._meanings = [each.meaning for each in self._layout.headings]
        for at in self._layout.unnamed:
            self._meanings[at] = UNDECIDED
        self._release(self._find_misnamed())
        if self.table == "trades":
            self._propose_for_trades(side)
        else:
            self._propose_for_holdings()
        self._ask_about_summaries()

    def _ask_about_summaries(self) -> None:
        """Ask about a column that tells a position from its lots, or an order from its fills. Both would be booked."""
        within = self._having("party", "instrument", "side", "trade_date")
        unknown = [at for at in self._free(Kind.TEXT) if self._meanings[at] == UNDECIDED]
        for at, quantity in product(unknown, self._having("quantity")) if self._having("instrument") else ():
            if has_summaries(self.sample, at, quantity, within, are_positions=self.table == "holdings"):
                self.proposed[at] = UNDECIDED
                self.reasons[at] = "the rows with one of its words may repeat those with another. If so, skip them"

    def _find_misnamed(self) -> list[int]:
        """Return the columns whose values refute their header. An empty one has the meaning of its namesakes."""
        refuted = list(find_contradictions(self._layout, self.table, self.sample))
        headers = {self._words[at] for at in refuted}
        return refuted + [at for at, words in enumerate(self._words) if words in headers and self.sample.is_empty(at)]

    def _choose_table(self, layout: Layout, side: int | None) -> str:
        may_be_trades = layout.table == "holdings" and any(each.meaning == UNDECIDED for each in layout.headings)
        if layout.table == "parties" or (layout.table and not (layout.missing or may_be_trades)):
            return layout.table
        dates = [at for at in range(len(self._words)) if self.sample.kind(at) is Kind.DATE]
        if side is not None or {"seller", "buyer", "counterparty"} & set(self._meanings):
            return "trades"
        counts = [at for at in self._hinted(hints.QUANTITY, range(len(self._words))) if self._is_number(at)]
        counts = counts or [at for name, at in layout.places.items() if name == "quantity"]
        counts = counts or [count for count, _ in self._find_unnamed_factors()]
        if not counts:
            return layout.table * ("table" not in layout.missing)
        events = [at for at in dates if not hints.OTHER_DATE.search(self._words[at])]
        if len(events) > 1 and self._hinted(hints.SETTLEMENT_DATE, events):
            return "trades"
        moved = (*counts, *self._having("amount"))
        if events and any(each < 0 for at in moved for each in self.sample.numbers(at) or ()):
            return "trades"
        if events and any(self._moves_against(at, counts[0]) for at in self._find_payments()):
            return "trades"
        is_dated, has_counterparty = any(map(self._may_date_trades, events)), "counterparty" in self._format.defaults
        if is_dated and has_counterparty:
            return "trades"
        if is_dated or (events and (has_counterparty or len(self.sample.rows) < 2)):
            return "trades" * ("side" in layout.places and "table" not in layout.missing)
        return "holdings"

    def _moves_against(self, amount: int, quantity: int) -> bool:
        """Return whether a column pays for the units in each row, as no position's value does."""
        rows = zip(self.sample.numbers(amount) or (), self.sample.numbers(quantity) or (), strict=False)
        products = self._products()
        is_product = any(products.fits(quantity, at, amount) for at in self._having("price") or self._free(Kind.NUMBER))
        return is_product and all(paid < 0 < count for paid, count in rows if count)

    def _may_date_trades(self, at: int) -> bool:
        heading = self._layout.headings[at]
        is_named = heading.meaning == "trade_date" and heading.is_first_choice
        return is_named or len(self.sample.values(at)) > 1 or bool(hints.TRADE_DATE.search(self._words[at]))

    def _find_side(self) -> int | None:
        """Return the column that tells purchases from sales. One that does so in a single word is preferred."""
        ranks, counts = {}, [self.sample.texts(at) for at in self._having("quantity")]
        row_count = sum(not is_blank(text) for text in counts[0]) if counts else len(self.sample.rows)
        has_dates = bool(self._having("trade_date") or self._free(Kind.DATE))  # Positions may have analysts' ratings.
        for at, meaning in enumerate(self._meanings):
            if self._layout.headings[at].is_mapped:
                if meaning == "side":
                    return at
            elif meaning in ("side", "kind", "action", UNDECIDED, DESCRIBES):
                is_hinted = meaning in ("side", "kind", "action") or bool(hints.SIDE.search(self._words[at]))
                has_letters = is_hinted or (has_dates and set(map(read_side, self.sample.texts(at))) == {"buy", "sell"})
                entries = [text for text in self.sample.texts(at) if has_letters or len(text) > 1]
                sides = [text for text in entries if self._may_be_trade(text, is_hinted=is_hinted)]
                has_both = len({read_entry(text, self._format) for text in sides if " " not in text}) > 1
                if sides and (is_hinted or (has_both and has_dates) or 2 * len(sides) > row_count):
                    plain = sum(not hints.OPEN_OR_CLOSE.search(text) for text in sides)
                    filled = sum(map(bool, entries))
                    ranks[at] = (is_hinted, plain, meaning == "side", -max(map(len, sides)), filled)
        return max(ranks, key=ranks.__getitem__, default=None)

    def _may_be_trade(self, entry: str, *, is_hinted: bool = True) -> bool:
        is_special = hints.REINVESTMENT.search(entry) or hints.OPEN_OR_CLOSE.search(entry)
        return bool(read_entry(entry, self._format) or (is_hinted and is_special))

    def _propose_for_either_table(self) -> None:
        """Propose the columns that holdings and trades share, if the values prove them."""
        if self._free(Kind.ISIN) or self._having("instrument"):
            self._propose_instrument()
            self._propose_quantity_and_price()

    def _propose_for_trades(self, side: int | None) -> None:
        self._propose_fills()
        if side is not None:
            self._release(at for at in self._having("kind") if not self._has_words(at, "kind"))
            self._assign("side", side)
            entries = self.sample.texts(side)
            self._release(at for at in self._having("action") if self._repeats(at, entries))
            trades = self.sample.select(read_entry(text, self._format) for text in entries)
            trades = trades if trades.rows else self.sample.select(map(self._may_be_trade, entries))
            self.sample = trades if trades.rows else self.sample
        self._assign("kind", self.fill_status)
        self._propose_instrument()
        self._propose_dates()
        self._propose_reference()
        self._propose_parties()
        self._replace_running_totals()
        self._find_charges()
        quantity, price = self._propose_quantity_and_price()
        for at in self._hinted(hints.INTEREST, self._free(Kind.NUMBER))[:1] * (not self._having("accrued_interest")):
            self._assign("accrued_interest", at)
        amount = self._propose_amount(quantity, price)
        self.is_unconverted = self._products().is_unconverted(quantity, price, amount)
        self._propose_currencies(self._single(self._find_payments()) if amount is None else amount, price)
        if quantity is not None and price is not None and amount is not None:
            self._leave_out_foreign_price(quantity, price, amount)
        if not self._having("status"):
            states = self._hinted(hints.STATE, self._free(Kind.TEXT))
            self._assign("status", self._single([at for at in states if self._has_words(at, "status")]))

    def _repeats(self, at: int, entries: Sequence[str]) -> bool:
        """Return whether a column has values, and each is its row's entry in another spelling."""
        rows = [(own, entry) for own, entry in zip(self.sample.texts(at), entries, strict=True) if own]
        return bool(rows) and all(key_of(own) == key_of(entry) for own, entry in rows)

    def _propose_for_holdings(self) -> None:
        self._propose_instrument()
        self._propose_parties()
        quantity, price = self._propose_quantity_and_price()
        if quantity is None:
            return
        if price is not None:
            self._propose_market_value(quantity, price)
        elif (value := self._find_value()) is not None:
            rows = zip(self.sample.numbers(value) or (), self.sample.numbers(quantity) or (), strict=False)
            if any(worth < 0 < count for worth, count in rows):
                self.proposed[value] = UNDECIDED
                self.reasons[value] = "it is negative where the quantity is not, so that position may be short"

    def _find_value(self) -> int | None:
        """Return the largest of the columns that are named like a position's present value."""
        values = [at for at in self._find_payments() if not hints.COST.search(self._words[at])]
        return max(self._having("market_value") or values, key=self._products().size, default=None)

    def _propose_market_value(self, quantity: int, price: int) -> None:
        """Let the import check each quantity by a value. That is left out only if the draft can explain every row.

        A value that merely fails to fit must not be ignored: its rows may count contracts or lots, or be short.
        """
        products, named = self._products(), self._find_value()
        others = [] if self._having("market_value") else self._free(Kind.NUMBER)
        values = [at for at in others if products.fits(quantity, price, at)]
        values += [] if named is None else [named]
        ratios = {at: products.find_ratios(quantity, price, at) for at in values}
        ranks = {
            at: (sum(each != 1 for each in found.values()), not products.is_exact(quantity, price, at), at != named)
            for at, found in ratios.items()
            if any(found.values())
        }
        if (best := min(ranks, key=ranks.__getitem__, default=None)) is None:
            return
        if ranks[best][0] and (reason := self._explain_ratios(ratios[best], quantity, best)):
            self.reasons[best] = reason
            self._release([best])
        else:
            self._assign("market_value", best)

    def _explain_ratios(self, ratios: dict[int, Decimal], quantity: int, value: int) -> str:
        """Return why a column of values differs from quantity times price, although the quantities are right."""
        codes = next((self.sample.texts(at) for at in self._having("instrument")), None)
        options = {
            at for at in ratios if codes and hints.OPTION_NAME.search(codes[at]) and is_contract_size(ratios[at])
        }
        ratios = {at: ratio for at, ratio in ratios.items() if at not in options}
        if all(ratio == 1 for ratio in ratios.values()):
            return "it confirms the quantities, but those of options at 100 shares for each contract"
        products = self._products()
        prices = (at for at in self._free(Kind.NUMBER) if at != value)
        if any(set(products.find_ratios(quantity, at, value).values()) == {1} for at in prices):
            return "it is the quantity times another price"
        columns = [*self._having("currency", "price_currency"), *self._free(Kind.CURRENCY)]
        currencies = [self.sample.texts(at) for at in columns] or [[""] * len(self.sample.rows)]
        shown = CURRENCY_CODES.intersection(re.findall(r"\w+", self._layout.names[value]))
        shows_several = len(shown.union(*map(self.sample.values, columns))) > 1
        has_rates = any(are_exchange_rates(ratios, each, shows_several=shows_several) for each in currencies)
        if has_rates or products.are_at_stated_rates(ratios):
            return "it is quantity times price in another currency"
        return ""

    def _replace_running_totals(self) -> None:
        """Leave out the running totals of units and cash. A header of a quantity or an amount passes to their steps."""
        numbers = [*self._having("quantity", "amount"), *self._free(Kind.NUMBER)]
        numbers = [at for at in numbers[:_MAX_SEARCHED_COLUMNS] if at not in self._charges()]
        totals = [at for at in numbers if not self._layout.headings[at].is_mapped]
        accounts, securities = self._having("party"), self._having("instrument")
        of_units = find_running_totals(self.sample, totals, numbers, (*accounts, *securities))
        of_cash = find_running_totals(self._whole, totals, numbers, accounts)
        counts = [*self._having("quantity"), *self._hinted(hints.QUANTITY, numbers)]
        amounts = [*self._having("amount"), *self._find_payments()]
        for total, step in (of_cash | of_units).items():
            self._meanings[total] = self.proposed[total] = IGNORE
            self.reasons[total] = "it is a running total"
            for meaning, named in (("quantity", counts), ("amount", amounts)):
                if set(named) == {total} and step not in (*counts, *amounts):
                    self._assign(meaning, step)
                    self.reasons[step] = "it is the change of a running total"

    def _find_charges(self) -> None:
        """Find the columns by which some amount differs from quantity times price, although no header names them."""
        numbers, products = self._free(Kind.NUMBER)[:_MAX_SEARCHED_COLUMNS], self._products()
        counts, prices = self._find_named_factors()
        amounts = [*self._having("amount"), *filter(self._may_be_payment, numbers)]
        triples = [each for each in product(counts, prices, amounts) if len(set(each)) == len(each)]
        if any(products.is_exact(*each) and products.includes_charges(*each) for each in triples):
            return
        others = hints.RESULT, hints.RATE, hints.QUANTITY, hints.PRICE, hints.IDENTIFIER
        candidates = [at for at in numbers if not any(each.search(self._words[at]) for each in others)]
        candidates = [at for at in candidates if at not in self._charges()]
        self.found_charges = next(filter(None, (products.find_charges(*each, candidates) for each in triples)), ())

    def _leave_out_foreign_price(self, quantity: int, price: int, amount: int) -> None:
        """Leave out a price whose currency no column states, if the rates confirm it and the amount has its own."""
        is_own = self._currency_of(amount, self._having("currency")) is not None or self._names_currency(amount)
        if not is_own or self._having("price_currency") or self._layout.headings[price].is_mapped:
            return
        products = self._products()
        if products.is_converted(quantity, price, amount) and not self._names_currency(price):
            if products.are_all_exact(quantity, price, amount):
                self.proposed |= dict.fromkeys((price, *self._rates()), IGNORE)
                self.reasons[price] = "it gives the amounts at the exchange rates, but its currency is not stated"

    def _propose_fills(self) -> None:
        """Read a list of orders by its fills, if exactly the orders with the status ``Filled`` have one.

        The status becomes the ``kind``, so that a later file's fill under any other status is refused. As a status,
        ``Cancelled`` would void the filled part of an order. A working order's part would enter again when it grows.
        """
        sample, words = self.sample, self._words
        status = self._single([at for at in self._having("status") if not self._layout.headings[at].is_mapped])
        numbers = [*self._having("quantity", "price"), *self._free(Kind.NUMBER)]
        filled = self._single(self._hinted(hints.FILLED_QUANTITY, numbers))
        fills = sample.numbers(filled)
        if status is None or filled is None or not fills or not CLASSIFIER.search(self._layout.names[status]):
            return
        others = [at for at in self._hinted(hints.QUANTITY, numbers) if at != filled]
        others = [
            at for at in others if not (hints.PRICE.search(words[at]) or hints.PART_OF_QUANTITY.search(words[at]))
        ]
        if any(self._layout.headings[at].is_mapped for at in (*self._having("quantity"), *others)):
            return
        if any(self._layout.headings[at].is_mapped or self._has_words(at, "kind") for at in self._having("kind")):
            return
        are_filled = [key_of(text) in EXECUTED for text in sample.texts(status)]
        if are_filled != list(map(bool, fills)) or not any(are_filled):
            return
        traded = sample.select(are_filled)
        if self._single([filled, *others], traded) is None:  # A full fill is the whole order.
            return
        self.sample = traded
        self._assign("quantity", filled)
        self.reasons[filled] = "it is the whole order where the status says filled, and nothing elsewhere"
        self.reasons[status] = "an order that has a fill but is not filled in full is refused"
        self.fill_status = status
        for at in others:
            self._meanings[at] = self.proposed[at] = IGNORE
            self.released.discard(at)
        if unfilled := sorted(set(sample.select(not each for each in fills).texts(filled))):
            self.unfilled[filled] = unfilled
        price = self._single(self._hinted(hints.FILL_PRICE, numbers), traded)
        if price is not None and list(map(bool, sample.numbers(price) or ())) == are_filled:
            self._assign("price", price)
            self.reasons[price] = "exactly the filled orders have it, and another price may be the limit"
        elif not self._having("amount"):
            not_traded = sample.select(not each for each in fills)
            for at in {*self._having("price"), *self._hinted(hints.PRICE, numbers)}:
                if not self._layout.headings[at].is_mapped and any(not_traded.numbers(at) or ()):
                    self._meanings[at] = self.proposed[at] = IGNORE
                    self.reasons[at] = "orders that have not traded have it too, so it is no price of a fill"

    def _propose_instrument(self) -> None:
        known, isins = self._having("instrument"), self._free(Kind.ISIN)
        isins = [at for at in isins if not hints.OTHER_SECURITY.search(self._words[at])]
        coded = [at for at in known if (values := self.sample.values(at)) and not any(" " in x for x in values)]
        codes = self._hinted(hints.SECURITY_CODE, self._free(Kind.TEXT, Kind.NUMBER, Kind.CURRENCY, Kind.SIDE))
        codes = [at for at in codes if not hints.OTHER_SECURITY.search(self._words[at])]
        known_isins = [at for at in known if self.sample.kind(at) is Kind.ISIN]
        coded = [at for at in coded if not any(self._tells_apart(code, at) for code in codes)]
        if any(hints.OPTION_NAME.search(name) for at in known if at not in coded for name in self.sample.values(at)):
            codes = []
        if "instrument" not in self._format.defaults:
            self._assign("instrument", next(iter((*known_isins, *isins, *coded, *codes)), None))

    def _tells_apart(self, code: int, other: int) -> bool:
        """Return whether rows with one value in ``other`` have several codes, as under a class such as ``ETF``."""
        rows = zip(self.sample.texts(other), self.sample.texts(code), strict=True)
        pairs = {row for row in rows if not any(map(is_blank, row))}
        return len(pairs) > len({value for value, _ in pairs})

    def _propose_dates(self) -> None:
        settled = self._hinted(hints.SETTLEMENT_DATE, self._free(Kind.DATE))
        self._assign("settlement_date", self._single(self._having("settlement_date") or settled))
        dates = [at for at in self._free(Kind.DATE) if at not in settled]
        dates = [at for at in dates if not hints.ORDER.search(self._words[at])]
        events = [at for at in dates if not hints.OTHER_DATE.search(self._words[at])]
        candidates = self._having("trade_date") or self._hinted(hints.TRADE_DATE, events) or events or dates
        if candidates and all(self._days(at) == self._days(candidates[0]) for at in candidates):
            self._assign("trade_date", candidates[0])

    def _days(self, at: int) -> list[dict[str, str]]:
        return [possible_dates(text) for text in self.sample.texts(at)]

    def _propose_reference(self) -> None:
        """Propose a column that identifies each trade. The fills of an order share its number."""
        if self._format.references == BY_CONTENT:
            return
        self._release(at for at in self._having("reference") if not self._may_identify(at))
        known = [at for at in self._having("reference") if not self._layout.is_order_number(at)]
        hinted = self._hinted(hints.REFERENCE, self._free(Kind.TEXT, Kind.NUMBER))
        distinct = [at for at in hinted if self._may_identify(at) and self._is_distinct(at)]
        distinct = [at for at in distinct if any(map(str.isdecimal, "".join(self.sample.values(at))))]
        if found := known or distinct:
            self._assign("reference", found[0])
        for at in filter(self._layout.is_order_number, self._having("reference")):
            # Earlier imports may have used a number that never repeats, and their trades must not enter again.
            if not self._is_distinct(at):
                self.proposed[at] = IGNORE

    def _may_identify(self, at: int) -> bool:
        values, max_bytes = self.sample.values(at), COLUMNS["trades"]["reference"].max_bytes
        return bool(values) and all(len(text.encode()) <= max_bytes for text in values)

    def _is_distinct(self, at: int) -> bool:
        return len(self.sample.values(at)) == len(self.sample.rows)

    def _propose_parties(self) -> None:
        """Propose the account as the party, so that a later file with another account is not booked to this one."""
        names = self._free(Kind.TEXT, Kind.NUMBER)
        if self.table == "trades" and not self._having("counterparty"):
            self._assign("counterparty", self._single(self._hinted(hints.COUNTERPARTY, names)))
        owners = [at for at in self._hinted(hints.OWNER, names) if not hints.NO_OWNER.search(self._words[at])]
        owners = self._having("party") or [
            at for at in owners if all(self.sample.texts(at)) and not self.has_fractions(at)
        ]
        if owners and not self._having("seller"):
            self._assign("party", max(owners, key=lambda at: len(self.sample.values(at))))

    def has_fractions(self, at: int) -> bool:
        """Return whether a column has numbers with decimals, which identify nothing."""
        return not all(map(_is_whole, self.sample.numbers(at) or ()))

    def _find_named_factors(self) -> tuple[list[int], list[int]]:
        """Return the columns whose headers suggest the quantity, and those that suggest the price."""
        numbers = self._free(Kind.NUMBER)
        prices = [at for at in self._hinted(hints.PRICE, numbers) if not hints.RATE.search(self._words[at])]
        counts = [at for at in self._hinted(hints.QUANTITY, numbers) if at not in prices]
        counts = [at for at in counts if not hints.PART_OF_QUANTITY.search(self._words[at])]
        counts = self._hinted(hints.FILLED_QUANTITY, numbers) * bool(counts) + counts
        other_price = hints.COST if self.table == "holdings" else hints.OTHER_PRICE
        prices = [at for at in prices if not other_price.search(self._words[at])]
        prices = [at for at in prices if not hints.PART_PRICE.search(self._words[at])]
        return self._having("quantity") or counts, self._having("price") or prices

    def _find_unnamed_factors(self) -> list[tuple[int, int]]:
        """Return the factors of a product without hints. The quantity is whole in each row, and the price in none."""
        numbers = [at for at in range(len(self._words)) if self._is_number(at) and len(self.sample.values(at)) > 1]
        counts = [
            at for at in numbers if not (self.has_fractions(at) or hints.PART_OF_QUANTITY.search(self._words[at]))
        ]
        prices = [at for at in numbers if not any(each and _is_whole(each) for each in self.sample.numbers(at) or ())]
        return self._find_factors(counts, prices, is_exact=True) if len(numbers) <= _MAX_SEARCHED_COLUMNS else []

    def _propose_quantity_and_price(self) -> tuple[int | None, int | None]:
        numbers, (counts, prices) = self._free(Kind.NUMBER), self._find_named_factors()
        if counts or prices:
            pairs = self._find_factors(counts or numbers, prices or numbers)
        else:
            pairs = self._find_unnamed_factors()
        if self.table == "holdings" and (value := self._find_value()) is not None:
            pairs = self._prefer_present_prices(pairs, counts, prices, value)
        quantity = self._single([count for count, _ in pairs] or counts)
        if quantity is not None and not pairs and quantity not in self._having("quantity"):
            others = [at for at in numbers if at not in self._rates()]
            if rivals := self._find_factors(others, prices):
                self.proposed |= dict.fromkeys((*counts, *(count for count, _ in rivals)), UNDECIDED)
            if rivals or self._is_exceeded(quantity):
                quantity = None
        if quantity is not None and (doubts := self._find_other_counts(quantity, is_confirmed=bool(pairs))):
            self.proposed |= dict.fromkeys(doubts, UNDECIDED)
            if quantity not in self._having("quantity"):
                self.proposed[quantity], quantity = UNDECIDED, None
        fitting = [price for count, price in pairs if count == quantity]
        price = fitting[0] if fitting and prices else self._single(fitting or prices)
        self._assign("quantity", quantity)
        self._assign("price", price)
        return quantity, price

    def _prefer_present_prices(
        self, pairs: list[tuple[int, int]], counts: Sequence[int], prices: Sequence[int], value: int
    ) -> list[tuple[int, int]]:
        """Return the factors that give most positions' values. Others give their costs, gains or incomes.

        Half of the rows are enough to show the price, so that the import refuses the rest.
        """
        products, free = self._products(), self._free(Kind.NUMBER) * all(map(self._is_number, prices))
        for candidates in (pairs, list(product(counts, free))):
            rows = {each: products.count_exact(*each, value) for each in candidates if len({*each, value}) == 3}
            most = max(rows.values(), default=0)
            if 2 * most >= min(len(self.sample.rows), EXACT_ROWS):
                return [each for each, count in rows.items() if count == most]
        return pairs

    def _find_factors(
        self, counts: Iterable[int], prices: Iterable[int], *, is_exact: bool = False
    ) -> list[tuple[int, int]]:
        """Return the quantities and prices whose product is another column.

        An exact pair refutes a near one, and a quantity that more rows confirm refutes another.
        """
        products, payments = self._products(), filter(self._may_be_payment, self._free(Kind.NUMBER))
        amounts = [*payments, *self._having("amount", "gross_amount", "market_value")]
        triples = [each for each in product(counts, prices, amounts) if len(set(each)) == len(each)]
        confirmed = {each: products.count_exact(*each) for each in triples if products.is_exact(*each)}
        best = {each[0] for each, rows in confirmed.items() if rows == max(confirmed.values())}
        found = [each for each in confirmed if each[0] in best]
        if not (found or is_exact):
            found = [each for each in triples if products.fits(*each)]
        return [(count, price) for count, price, _ in found]

    def _find_other_counts(self, quantity: int, *, is_confirmed: bool) -> list[int]:
        """Return the columns that differ from a quantity, but may have the units that settle or are held.

        A product does not refute filled or settled units: the amount may be that of the order or the traded position.
        """
        numbers, is_named = self._free(Kind.NUMBER), quantity in self._having("quantity")
        if self._layout.headings[quantity].is_mapped:
            return []
        others = self._hinted(hints.FILLED_QUANTITY if self.table == "trades" else hints.SETTLED_QUANTITY, numbers)
        if self.table == "holdings" and not (is_confirmed or is_named):
            others += self._hinted(hints.WHOLE_POSITION, numbers)
        counts = [each.copy_abs() for each in self.sample.numbers(quantity) or ()]
        return [at for at in others if [each.copy_abs() for each in self.sample.numbers(at) or ()] != counts]

    def _is_exceeded(self, quantity: int) -> bool:
        """Return whether a part of some position is larger than this column, which is then no whole position."""
        if self.table == "trades":
            return False
        parts = self._hinted(hints.HELD_PART, self._hinted(hints.QUANTITY, self._free(Kind.NUMBER)))
        wholes = self.sample.numbers(quantity) or ()
        rows = (row for at in parts for row in zip(self.sample.numbers(at) or (), wholes, strict=True))
        return any(part > whole and part > 0 for part, whole in rows)

    def _propose_amount(self, quantity: int | None, price: int | None) -> int | None:
        """Propose the payment. Its distance from quantity times price shows whether it includes the charges."""
        known = self._having("amount")
        stated = [
            at for at in known if self._layout.headings[at].notation == NET or self._layout.headings[at].is_mapped
        ]
        if stated:
            self._assign("amount", self._single(stated))
            return stated[0]
        free, products = self._find_payments(), self._products()
        if quantity is None or price is None:
            if not known and (sole := self._single(free)) is not None:
                self._assign("amount", sole)
            return next(iter(self._having("amount")), None)
        fitting = [at for at in (*known, *free) if products.fits(quantity, price, at)]
        # A second quantity would fit any price near 100, as a percentage.
        others = (at for at in self._free(Kind.NUMBER) if self._single([quantity, at]) is None)
        unhinted = [at for at in filter(self._may_be_payment, others) if products.fits(quantity, price, at)]
        nets = [at for at in fitting if products.includes_charges(quantity, price, at)]
        nets = nets or [
            at
            for at in unhinted
            if products.includes_charges(quantity, price, at)
            and (not fitting or products.is_exact(quantity, price, at))
        ]
        choices = nets or fitting or unhinted
        signed = [at for at in choices if any(each < 0 for each in self.sample.numbers(at) or ())]
        amount = self._single(self._hinted(hints.NET_AMOUNT, choices) or choices)
        amount = self._single(signed) if amount is None else amount  # Only the movement of cash has a sign.
        if amount is None:
            return next(iter(known), None)
        if nets:
            self._assign("amount", amount)
            self.proposed[amount] = NET_AMOUNT
        elif amount not in known:
            self._assign("amount", amount)
            self.proposed[amount] = "gross_amount" if any(products.charges) else "amount"
        return amount

    def _find_payments(self) -> list[int]:
        return [at for at in self._hinted(hints.AMOUNT, self._free(Kind.NUMBER)) if self._may_be_payment(at)]

    def _may_be_payment(self, at: int) -> bool:
        others = hints.RESULT, hints.CHARGE, hints.RATE, hints.QUANTITY
        return at not in self.found_charges and not any(each.search(self._words[at]) for each in others)

    def _propose_currencies(self, amount: int | None, price: int | None) -> None:
        """Give the amount, the price and the charges the currency columns that name them or stand beside them."""
        columns = [*self._having("currency"), *self._free(Kind.CURRENCY)]
        columns = [at for at in columns if not hints.SECURITY_CODE.search(self._words[at])]
        general = [at for at in columns if self._words[at] and not hints.OTHER_CURRENCY.search(self._words[at])]
        has_unit = amount is not None and any(self._layout.headings[amount].unit.currencies[:1])
        currency = self._currency_of(amount, columns)
        if currency is None and not has_unit:
            paid_in = self._hinted(hints.PAYMENT_CURRENCY, general)  # In a later file, equal columns may differ.
            currency = self._single(self._having("currency") or [*paid_in, *general])
        if currency is None and not has_unit and price is not None and self.is_unconverted:
            currency = self._find_price_currency(price, columns)
        self._assign("currency", currency)
        others = [at for at in columns if at != currency and at not in self._having("currency")]
        if not self._having("price_currency") and price is not None and not self._names_currency(price, currency):
            quoted = self._currency_of(price, others)
            quoted = self._single(self._hinted(hints.QUOTE_CURRENCY, others)) if quoted is None else quoted
            self._assign("price_currency", quoted)
        if not self._having("charge_currency"):
            free = [at for at in self._free(Kind.CURRENCY) if at != currency]
            beside = [at for at in self._find_trailing_units(free) if at - 1 in self._charges() and self._words[at]]
            self._assign("charge_currency", self._single(self._hinted(hints.FEE, free) or beside))
        if not self._having("exchange_rate") and (self._having("price_currency") or has_unit):
            self._assign("exchange_rate", self._single(self._rates()))

    def _find_price_currency(self, price: int, columns: Sequence[int]) -> int | None:
        """Return the column that certainly has the price's currency. A security's own needs rates that are all 1."""
        if self._names_currency(price):
            return None
        named = [at for at in columns if self._names_currency(price, at) or hints.PRICE.search(self._words[at])]
        rates = {each for at in self._rates() for each in self.sample.numbers(at) or ()}
        return self._single(named or self._hinted(hints.QUOTE_CURRENCY, columns) * (rates == {1}))

    def _names_currency(self, number: int, column: int | None = None) -> bool:
        """Return whether a header has a currency code, or another column's name, as ``Price in Account Currency``."""
        if column is not None and " " in self._words[column] and self._words[column] in self._words[number]:
            return True
        return not CURRENCY_CODES.isdisjoint(self._layout.names[number].replace("(", " ").replace(")", " ").split())

    def _currency_of(self, number: int | None, columns: Sequence[int]) -> int | None:
        if number is None:
            return None
        named = [at for at in columns if self._words[number] and self._words[number] in self._words[at]]
        return self._single(named or [at for at in self._find_trailing_units(columns) if at == number + 1])

    def _find_trailing_units(self, columns: Iterable[int]) -> list[int]:
        """Return the columns that belong to the number on their left: without a header, or with a repeated one."""
        found = []
        for at in columns:
            alike = [each for each, words in enumerate(self._words) if words == self._words[at]]
            are_after = all(each > 0 and self._is_number(each - 1) for each in alike)
            are_before = all(self._is_number(each + 1) for each in alike)
            if not self._words[at] or (len(alike) > 1 and are_after and not are_before):
                found.append(at)
        return found

    def _rates(self) -> list[int]:
        return self._having("exchange_rate") or self._hinted(hints.RATE, self._free(Kind.NUMBER))

    def _charges(self) -> list[int]:
        """Return the columns that may be charges or interest."""
        hinted = self._hinted(hints.CHARGE, self._free(Kind.NUMBER))
        return [*self._having(CHARGE, "accrued_interest"), *hinted, *self.found_charges]

    def are_explained(self, charges: Collection[int]) -> bool:
        """Return whether these charges and the interest are all that the amounts add to the converted products."""
        terms = [at for name in ("quantity", "price", "amount") for at in self._having(name)[:1]]
        products = Products(self.sample, [*charges, *self._having("accrued_interest")], self._rates())
        return len(terms) == 3 and products.are_all_exact(*terms) and products.includes_charges(*terms)

    def _products(self) -> Products:
        return Products(self.sample, self._charges(), self._rates())

    def _having(self, *meanings: str) -> list[int]:
        return [at for at, meaning in enumerate(self._meanings) if meaning in meanings]

    def _free(self, *kinds: Kind) -> list[int]:
        """Return the columns of these kinds that have no meaning yet."""
        unused = (at for at in self._having(UNDECIDED, DESCRIBES) if not self._layout.headings[at].is_mapped)
        return [at for at in unused if self.sample.kind(at) in kinds]

    def _hinted(self, pattern: re.Pattern[str], columns: Iterable[int]) -> list[int]:
        return [at for at in columns if pattern.search(self._words[at])]

    def _is_number(self, at: int) -> bool:
        return self.sample.kind(at) is Kind.NUMBER

    def _has_words(self, at: int, name: str) -> bool:
        return any(key_of(text) in WORDS[name] for text in self.sample.values(at))

    def _single(self, columns: Sequence[int], sample: Sample | None = None) -> int | None:
        """Return the first of several columns that have the same values; None if they differ."""
        sample = sample or self.sample
        values = [sample.numbers(at) or sample.texts(at) for at in columns]
        return columns[0] if values and all(each == values[0] for each in values) else None

    def _release(self, columns: Iterable[int]) -> None:
        for at in list(columns):
            if not self._layout.headings[at].is_mapped:
                self._meanings[at] = UNDECIDED
                self.released.add(at)

    def _assign(self, meaning: str, at: int | None) -> None:
        """Give a meaning to one column, and take it from the others. The mapping's own choice stands."""
        rivals = [each for each in self._having(meaning) if each != at]
        if at is None or any(self._layout.headings[each].is_mapped for each in rivals):
            return
        self._release(rivals)
        if self._meanings[at] != meaning:
            self._meanings[at] = self.proposed[at] = meaning
            self.released.discard(at)
