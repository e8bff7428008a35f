"""Checks and enters trades. One transaction instructs and affirms a trade, and settles it if it is due.

A trade with a calendar is left to its market, which has settlement times and may net.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from functools import lru_cache, partial
from typing import Any, Final

import trio

from p2pledger.client.api.outcomes import Outcome
from p2pledger.market.features.settlement.rows import EXPIRY_BUSINESS_DAYS, expiry_ms, settlement_day
from p2pledger.market.rule import Refused
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.instructions import Settle
from p2pledger.primitives.names import AssetKind, asset_text, suggest_name
from p2pledger.primitives.reasons import Reason, reason_message
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.dates import DAY_MS, day_of_text, day_text
from p2pledger.services.importing.arithmetic import StatedAmounts
from p2pledger.services.importing.booking import REPLACE, ImportedTrade, reference_salt, side_key
from p2pledger.services.importing.cells import plain_reference
from p2pledger.services.importing.corrections import Corrections
from p2pledger.services.importing.cycles import Security, find_standard_cycle
from p2pledger.services.importing.instructions import Options
from p2pledger.services.importing.mapping import BY_CONTENT, Format
from p2pledger.services.importing.market import Market, Position, units
from p2pledger.services.importing.outcomes import CANCELLED, CANCELLING, PENDING, RETIRED, SETTLED
from p2pledger.services.importing.own_sides import OwnSideSearch
from p2pledger.services.importing.pairing import Pairing
from p2pledger.services.importing.places import Places
from p2pledger.services.importing.quantities import resolve_trade
from p2pledger.services.importing.rows import StagedTrade
from p2pledger.services.importing.sending import Job, Sender, refusal
from p2pledger.services.importing.staging import BadCell, Changes, Progress, Row, Staging, State
from p2pledger.services.importing.unreferenced import UnreferencedTrades
from p2pledger.services.importing.vocabulary import AMEND, CANCEL, FACE, PLACE_OF_TRADE, STANDARD_CYCLE, UNITS, VOID

_parse_day: Final = lru_cache(1_024)(day_of_text)
_MAX_ROUNDS: Final = 8
"""How often a row is compared with the other firm's bookings, if that firm keeps overtaking it."""


class Trades:
    """The trades of an import.

    After ``check``, a row's data are the fields of a ``ImportedTrade``, and its day is the settlement date.
    """

    def __init__(self, market: Market, staging: Staging, progress: Progress, options: Options, format: Format) -> None:
        self._market, self._staging, self._progress = market, staging, progress
        self._today = market.now_ms // DAY_MS
        self._options, self._format = options, format
        self._first_day = day_of_text(format.settle_from) if format.settle_from else 0
        self._by_dates: dict[tuple[int, int, str], ImportedTrade] = {}
        """One trade for each combination of dates and calendar."""
        self._are_plain = not options.correct
        """Whether no row has an action or a doubt."""
        self.unreferenced = UnreferencedTrades(market, staging, format, cancels_missing=options.correct)
        self.search = OwnSideSearch(market, staging, progress, options)
        self.corrections = Corrections(market, staging, options)
        self.pairing = Pairing(market, staging, options)
        self.places = Places(market, format.values.get(PLACE_OF_TRADE, {}))
        self.positions: set[Position] = set()
        """The holdings that the trades change."""

    async def check(self) -> None:
        await self._staging.check("trades", self._check, self._prefetch)
        if self._options.separate and not self._staging.problem_count:
            rows = self._staging.rows("trades", State.NEW)
            if self._options.separate.difference(reference_salt(ImportedTrade(*row.data).reference) for row in rows):
                raise InvalidInput("--separate names a reference that no row has", code="usage")

    async def _prefetch(self, page: list[Row]) -> None:
        staged = (StagedTrade._make(row.data) for row in page if not isinstance(row.data, tuple))
        names = (name for each in staged for name in (each.seller, each.buyer))
        await self._market.prefetch(self._market.accounts_without_policy(names))

    async def _check(self, row: Row) -> None:
        if isinstance(row.data, tuple):  # ``_replace`` has added it.
            return
        staged = StagedTrade._make(row.data)
        written, trade_day = staged.reference, _parse_day(staged.trade_date)
        action, replaces, party = staged.action, staged.replaces, staged.party
        self._market.note_instrument(staged.instrument)
        if not written:
            if staged.common_reference:
                raise BadCell("common_reference", "a row without its own reference cannot carry it. Ignore this column")
            written = await self.unreferenced.identify(row, await self._read_trade(row, staged), party, action)
            same = self._staging.find("trades", self._options.salt(written, trade_day))
            if same is not None and same.source != row.source and same.state == State.NEW:
                if not action or ImportedTrade(*same.data).is_cancellation:  # Two files have the same whole day.
                    self._staging.mark(row, State.SUPERSEDED)
                    return
        if replaces and action in (CANCEL, VOID):  # The cancellation has a reference of its own.
            written, replaces = replaces, ""
        salt, earlier = self._options.salt(written, trade_day), None
        if replaces and self._options.salt(replaces, trade_day) == salt:
            action, replaces = AMEND, ""
        by, both_salt = await self._own_party(staged, party) if self._is_side(party) else b"", salt
        if by:
            salt = side_key(by, salt)
            self.search.reads_sides = True
        else:
            self.search.reads_both_sides = True
        try:
            self._staging.claim("trades", salt, row, "reference")
        except BadCell:
            earlier = self._earlier(salt, action)
            if earlier is None and row.source in self._staging.order_numbers:
                how = f'Map a column that identifies each fill as reference, or set references = "{BY_CONTENT}"'
                cause = f"it is an order's number, and an earlier row has it too. {how}"
                raise BadCell(self._staging.order_numbers[row.source], cause) from None
            if earlier is None:
                raise
        reference = plain_reference(written)
        needs_original = action == CANCEL or (action == AMEND and self._options.is_daily and not replaces)
        action, written = CANCEL if action == VOID else action, written * (written != reference)
        trade = await self._read_trade(row, staged, salt, reference, (action, needs_original, written))
        if by:
            if not (own := self._own_account(trade, await self._market.account("party", party))):
                raise BadCell("party", "it is neither the seller nor the buyer")
            calendar = trade.calendar or self._market.register_calendar(trade.asset).name
            trade = self._with_owner(staged, trade, own, by=by, calendar=calendar, as_both=(both_salt, trade.calendar))
        elif party or not self._market.listed.issuperset((trade.seller, trade.buyer)):
            if own := self._blotter_account(trade, party):
                trade = self._with_owner(staged, trade, own)
            else:
                self.pairing.unattributed.add(row, trade)
        elif all(map(self._market.keys_of, (trade.seller, trade.buyer))):  # A blotter may come with its parties.
            self.pairing.unattributed.add(row, trade)
        if place := staged.place:
            trade = await self.places.apply(trade, *place)
            self.pairing.has_named_venues |= trade.is_place_explicit and bool(trade.venue) and not trade.by
        if self._options.is_separate(trade):
            trade = self.places.declare_separate(trade)
        self.positions.update(dict(trade.changes()))
        self._by_dates[trade.trade_day, trade.settle_day, trade.calendar] = trade
        if action or replaces or trade.doubt:
            self._are_plain = False
        if earlier is not None:
            trade = self._supersede(earlier, row, trade)
        if replaces:
            self._replace(row, trade, replaces)
        self._staging.rewrite(row, tuple(trade), day=trade.settle_day)

    def _is_side(self, party: str) -> bool:
        """Return whether a row is only its party's side. A side needs a reference."""
        return self._format.own_side or (bool(party) and self._format.references != BY_CONTENT)

    async def _own_party(self, staged: StagedTrade, party: str) -> bytes:
        """Return the sender of a row's side."""
        if not party:
            raise BadCell("party", "own_side needs the party whose side this is. Give --party")
        market = self._market
        own = await market.account("party", party)
        seller, buyer = await market.account("seller", staged.seller), await market.account("buyer", staged.buyer)
        return market.sender(own, buyer if own == seller else seller)

    def _own_account(self, trade: ImportedTrade, party: bytes) -> bytes:
        """Return the side of a trade that is a party's account or its customer's; empty unless there is just one."""
        if party in (trade.seller, trade.buyer):
            return party
        sides = [each for each in (trade.seller, trade.buyer) if self._market.signer(each) == party]
        return sides[0] if len(sides) == 1 else b""

    def _blotter_account(self, trade: ImportedTrade, party: str) -> bytes:
        """Return the side from whose books a row of both sides comes: the only local one, or else its party's."""
        local = list(filter(self._market.keys_of, (trade.seller, trade.buyer)))
        if len(local) == 2 and party:
            return self._own_account(trade, self._market.known_account(party))
        return local[0] if len(local) == 1 else b""

    def _with_owner(self, staged: StagedTrade, trade: ImportedTrade, own: bytes, **of_side: Any) -> ImportedTrade:
        """Return a trade with its owner's terms. ``of_side`` has the further fields of ``ImportedTrade.own_side``."""
        self.pairing.days[self._market.firm(own)].add(trade.trade_day)
        tolerance = None
        if self._format.cash_tolerance and trade.amount:
            tolerance = units("cash_tolerance", self._format.cash_tolerance, self._market.assets[trade.money])
        common = plain_reference(staged.common_reference)
        self.pairing.has_common_references |= bool(common) and not of_side
        if common or self._market.signer(own) != self._market.firm(own):
            self.pairing.needs_all_trades = True
        is_daily = self._options.is_daily
        return trade._replace(own=own, common_reference=common, is_daily=is_daily, tolerance=tolerance, **of_side)

    def adopt_drafts(self, sender: Sender) -> None:
        """Turn each own side that an open draft would book too into a row of both sides."""
        for row in self._staging.rows("trades", State.NEW) if sender.has_drafts and self.search.reads_sides else ():
            trade = ImportedTrade(*row.data)
            both = trade.both_sides()
            if trade.by and not self._staging.has_plan(row) and sender.has_open_draft(both.salt, both.operations()):
                self._staging.set_data(row, tuple(both))
                self.search.has_both_sides = True

    def check_order_numbers(self, has_draft: Callable[[bytes], bool]) -> None:
        """Refuse a row whose order's number has entered before. A second fill looks like the first, imported again."""
        staging = self._staging
        for row in staging.rows("trades", State.NEW, State.PRESENT) if staging.order_numbers else ():
            trade = ImportedTrade(*row.data)
            is_known = row.state == State.PRESENT or staging.has_plan(row) or has_draft(trade.salt)
            if is_known and not trade.action and (header := staging.order_numbers.get(row.source)):
                cause = "it is an order's number that the ledger has already, so the row may be a second fill"
                how = "If it is, give it its own reference. If each order has one fill, map the header as reference"
                staging.fail(row, header, f"{cause}. {how}")

    async def check_pending_sides(self, sender: Sender) -> None:
        """Refuse a row of both sides whose own side waits for approval. One that the ledger refused is withdrawn."""
        if not (self.search.reads_both_sides and sender.has_drafts):
            return
        for row in self._staging.rows("trades", State.NEW, State.PRESENT):
            trade = ImportedTrade(*row.data)
            if trade.by or (row.state == State.PRESENT and not trade.is_cancellation):
                continue
            if sender.was_refused(salt := side_key(self._market.own[0], trade.salt)):
                await sender.withdraw(row, salt)
            elif sender.has_draft(salt):
                self._staging.fail(row, "reference", "it waits for approval as one side. Give --party")

    async def _read_trade(
        self,
        row: Row,
        staged: StagedTrade,
        salt: bytes = b"",
        reference: str = "",
        marks: tuple[str, bool, str] = ("", False, ""),
    ) -> ImportedTrade:
        """Return a row's trade. ``marks`` are its ``action``, ``needs_original`` and ``written``."""
        market = self._market
        traded, settles, calendar = staged.trade_date, staged.settlement_date, staged.calendar
        quantity, amount, amounts = staged.quantity, staged.amount, staged.amounts
        currency, translated = staged.currency, staged.written_currency
        if translated and market.has_asset(translated):
            raise BadCell("currency", f"{translated} may mean {currency}, or the asset {translated}. Add its register")
        if settles == STANDARD_CYCLE:  # First, so that a draft learns the cycle while it still asks about the accounts.
            settles = await self._apply_standard_cycle(row, staged)
        sides = await market.account("seller", staged.seller), await market.account("buyer", staged.buyer)
        if sides[0] == sides[1]:
            raise BadCell("buyer", "the buyer is also the seller")
        asset, money = market.asset("instrument", staged.instrument), market.asset("currency", currency)
        if money.kind != AssetKind.MONEY or money is asset:
            raise BadCell(
                "currency", f"{currency} is {'also the instrument' if money is asset else 'not a money asset'}"
            )
        if asset.kind == AssetKind.MONEY and staged.money_fault:
            raise BadCell("quantity", staged.money_fault)
        doubt, has_charges, quotation = None, False, await market.quotation(asset.asset)
        if not amounts and quotation.quantity_type == FACE:
            amounts = StatedAmounts(quantity, quantity_type=staged.quantity_type, amount=(amount, "", 2))
        if amounts:
            stated = StatedAmounts(*amounts)
            if asset.kind == AssetKind.MONEY:
                stated = stated._replace(quantity_type=UNITS)
            quantity, amount, doubt, _, has_charges = resolve_trade(stated, self._format, quotation, money.decimals)
        self._staging.needs_rounding |= len(amount.partition(".")[2]) > money.decimals
        legs = asset.asset, units("quantity", quantity, asset), money.asset, units("amount", amount, money)
        if calendar not in market.calendars:
            known = suggest_name(calendar, list(filter(None, market.calendars)))
            raise BadCell("calendar", f"there is no calendar {calendar!r}. {known}".strip())
        if not legs[1]:
            raise BadCell("quantity", "it must not be 0")
        trade_day = _parse_day(traded)
        if settles.startswith("T+"):
            settle_day = market.add_business_days(trade_day, int(settles[2:]), calendar, asset.asset)
        elif (settle_day := _parse_day(settles)) < trade_day:
            raise BadCell("settlement_date", f"{settles} is before the trade date, {traded}")
        terms = trade_day, max(settle_day, self._first_day), *sides, *legs, calendar
        return ImportedTrade(salt, reference, *terms, *marks, doubt=doubt, has_charges=has_charges)

    async def _apply_standard_cycle(self, row: Row, staged: StagedTrade) -> str:
        """Return the cycle of a row's market, as ``T+n``, and show its date in the preview. Raises ``BadCell``."""
        market, staging = self._market, self._staging
        traded, calendar = staged.trade_date, staged.calendar
        asset, amounts = market.asset("instrument", staged.instrument), staged.amounts
        places = *(staged.place[0] if staged.place else ()), *staged.exchanges
        security = Security(asset_text(asset.asset).partition("@")[0], asset.name)
        if described := await market.description(asset.asset):
            security = security._replace(cfi=described.cfi, mic=described.mic, currency=described.currency)
        price = StatedAmounts(*amounts).price if amounts else None
        currencies = price[1] if price else "", staged.currency.partition("@")[0]
        applied = staging.cycles.setdefault(row.source, set())
        try:
            cycle = find_standard_cycle(security, *currencies, places, traded)
        except BadCell:
            applied.add("")
            raise
        applied.add(str(cycle))
        settles = f"T+{cycle.business_days}"
        if (cells := staging.shown_cells[row.source].get(row.line)) and calendar in market.calendars:
            day = market.add_business_days(_parse_day(traded), cycle.business_days, calendar, asset.asset)
            cells["settlement_date"] = f"{day_text(day)} ({settles})"
        return settles

    def _earlier(self, salt: bytes, action: str) -> Row | None:
        """Return the earlier row with the same reference, or None if the new row may not repeat that reference.

        A repeat is allowed if the new row is a correction, or the earlier one a cancellation.
        """
        earlier = self._staging.find("trades", salt)
        assert earlier is not None
        if earlier.state == State.FAILED:
            if action:
                raise BadCell("reference", "")
            return None
        return earlier if action or ImportedTrade(*earlier.data).is_cancellation else None

    def _supersede(self, earlier: Row, row: Row, trade: ImportedTrade) -> ImportedTrade:
        """Let a later row replace an earlier one with the same reference, and return the resulting trade."""
        before = ImportedTrade(*earlier.data)
        if trade.action == CANCEL and before.action != REPLACE and before.terms != trade.terms:
            raise BadCell("reference", f"it cancels row {earlier.line}, but with other terms")
        if not trade.action and (before.action == REPLACE or before.terms == trade.terms):
            raise BadCell("reference", f"row {earlier.line} cancels this trade. Put a trade before its cancellation")
        self._staging.supersede("trades", trade.salt, earlier, row)
        # The ledger may have any of the versions before, so a cancellation cannot insist on its own terms.
        action = REPLACE if trade.is_cancellation and before.action == AMEND else trade.action or AMEND
        return trade._replace(action=action, needs_original=before.needs_original)

    def _replace(self, row: Row, trade: ImportedTrade, written: str) -> None:
        """Add a row that cancels the trade which ``trade`` replaces, unless the files already cancel it."""
        salt, reference = self._options.salt(written, trade.trade_day), plain_reference(written)
        if trade.by:
            salt, trade = side_key(trade.by, salt), trade._replace(as_both=(salt, trade.as_both[1]))
        earlier = self._staging.find("trades", salt)
        if earlier is not None and earlier.state == State.FAILED:
            raise BadCell("replaces", "")
        if earlier is not None and ImportedTrade(*earlier.data).is_cancellation:
            return
        needs_original = earlier is None or ImportedTrade(*earlier.data).needs_original
        undo = trade._replace(salt=salt, reference=reference, action=REPLACE, needs_original=needs_original)
        added = self._staging.add_checked("trades", row, tuple(undo._replace(written=written)), trade.settle_day)
        if earlier is None:
            self._staging.claim("trades", salt, added, "replaces")
        else:
            self._staging.supersede("trades", salt, earlier, added)

    async def check_new(self, has_draft: Callable[[bytes], bool]) -> None:
        """Refuse the new trades that the ledger would refuse today. Trades that it already has may be of any age.

        Also refuse corrections of trades that are neither on the ledger nor in a draft.
        """
        staging, sees = self._staging, self._market.sees_trades

        async def check(row: Row) -> None:
            trade = ImportedTrade._make(row.data)
            is_absent = bool(trade.action) and not staging.has_plan(row)
            if is_absent and not (await sees(trade.seller, trade.asset) or await sees(trade.buyer, trade.asset)):
                hint = "Import the correction in the directory of one of its sides, or of their custodian"
                raise BadCell("reference", f"this closed network may hide the trade from you. {hint}")
            if is_absent and trade.needs_original and not has_draft(trade.salt):
                day = f" of {day_text(trade.trade_day)}" * self._options.is_daily
                what = f"the ledger has no trade {trade.reference}{day} to {trade.action}"
                raise BadCell("replaces" if trade.action == REPLACE else "reference", what)
            if not trade.is_cancellation:
                if trade.doubt:
                    raise BadCell(*trade.doubt)
                self._check_dates(trade)
            elif is_absent:
                staging.mark(row, State.PRESENT)

        try:
            for trade in self._by_dates.values():
                self._check_dates(trade)
        except BadCell:
            self._are_plain = False
        if not self._are_plain:
            await staging.check("trades", check)
        for row, plan in self.corrections.plans(State.NEW):
            try:
                if plan.step == "reverse":
                    self._check_dates(plan.reversal(), is_new=False)
            except BadCell as bad:
                why = bad.cause.partition(". ")[0]
                staging.fail(row, bad.column, f"trade {plan.booked.reference} is too old to reverse: {why}")

    def _check_dates(self, trade: ImportedTrade, *, is_new: bool = True) -> None:
        market = self._market
        calendar = market.calendars[trade.calendar]
        day, today = calendar.moved_on(trade.settle_day)[0], calendar.day_of(market.now_ms)
        is_late_side = trade.by and trade.settle_day >= today
        if trade.trade_day < market.horizon_day and not is_late_side:  # The ledger accepts one that matches at once.
            first = day_text(market.horizon_day)
            raise BadCell("trade_date", f"the ledger cannot check for duplicates of trades from before {first}")
        retired_day = self.search.last_retired_day(trade.calendar)
        if is_new and self.search.lacks_history and trade.settle_day <= retired_day:
            raise BadCell(
                "settlement_date",
                "trades of that day were retired from the state; ruling out a duplicate needs a node with a history "
                "index",
            )
        if is_new and self._format.references == BY_CONTENT and trade.trade_day <= retired_day:
            raise BadCell(
                "trade_date", "trades of that day may have retired, so a row without a reference may repeat one"
            )
        if trade.trade_day > today + 1:  # Somewhere it is tomorrow already.
            raise BadCell("trade_date", f"{day_text(trade.trade_day)} is in the future")
        if day < today and calendar.is_business_day(day):
            if market.now_ms > expiry_ms(calendar, day):
                cause = f"{day_text(day)} was more than {EXPIRY_BUSINESS_DAYS} business days ago"
                first = day_text(calendar.open_day_from(today, market.now_ms))
                how = f'To deliver and pay them now, set settle_from = "{first}" in a mapping'
                raise BadCell("settlement_date", f"{cause}. Include older trades in the opening holdings. {how}")
            day = calendar.business_day_from(today)
        try:
            settlement_day(calendar, day, market.now_ms, market.rules_version)
        except Refused as refused:
            raise BadCell("settlement_date", f"{reason_message(refused.reason).rstrip('.')} ({refused.rule})") from None

    async def check_calendars(self, sender: Sender) -> None:
        """Refuse the rows of both sides that are not due and lack their market's calendar.

        They get no default, since both firms' imports must give the same draft on any day. Call this after the
        pairing: a row that it links or turns into a side gets a calendar, and one with an open draft has its terms.
        """
        market = self._market

        async def check(row: Row) -> None:
            trade = ImportedTrade._make(row.data)
            if trade.by or trade.calendar or trade.is_cancellation or trade.settle_day <= self._today:
                return
            name = market.register_calendar(trade.asset).name
            if name and not sender.has_open_draft(trade.salt, trade.operations()):
                effect = "the trade would settle at midnight UTC, outside its market's days and hours"
                remedy = f"Give {name} in a column calendar, or under [defaults] in a mapping"
                self._staging.lacks_calendar = True
                raise BadCell("calendar", f"{effect}. {remedy}")

        if any(market.calendars) and any(day > self._today and not name for _, day, name in self._by_dates):
            await self._staging.check("trades", check)

    async def check_funds(self, free: Mapping[Position, int]) -> None:
        """Simulate the trades that will settle at once, in the order of ``enter``, and refuse those that stay short.

        Trades that wait for other parties are not checked, but the units that they deliver are counted.
        """
        market, staging, left = self._market, self._staging, Counter(free)
        self.corrections.check_funds(left)
        if self._has_only_sides:  # No import settles a side.
            return
        for page in self._pending():
            for row in page:
                left.update({place: max(0, units) for place, units in ImportedTrade._make(row.data).changes()})

        def lacking(changes: Changes) -> tuple[Position, int] | None:
            for place, change in changes:
                if change < 0 and left[place] < -change and market.may_read(*place):
                    return place, -change
            return None

        state, has_advanced = State.NEW, True
        while has_advanced:
            has_advanced = False
            for page in staging.pages("trades", state, by_day=True):
                for row in page:
                    if not self._is_due(trade := ImportedTrade._make(row.data)):
                        continue
                    is_ours = market.keys_of(trade.seller) and market.keys_of(trade.buyer)
                    changes = trade.changes()
                    if is_ours and lacking(changes):
                        staging.mark(row, State.SHORT)
                        continue
                    for place, change in changes:
                        left[place] += change if is_ours else max(0, change)
                    has_advanced = True
                    if state is State.SHORT:
                        staging.mark(row, State.NEW)
                await trio.lowlevel.checkpoint()
            state = State.SHORT
        for row in staging.rows("trades", State.SHORT):
            trade = ImportedTrade._make(row.data)
            (account, asset), needed = lacking(trade.changes()) or ((b"", b""), 0)
            cause = f"{market.name(account)} needs {market.amount(asset, needed)}, and would have"
            column = "quantity" if asset == trade.asset else "amount"
            staging.fail(row, column, f"{cause} {market.amount(asset, left[account, asset])}")

    def _is_due(self, trade: ImportedTrade) -> bool:
        return not (trade.calendar or trade.by) and trade.settle_day <= self._today and not trade.is_cancellation

    def _pending(self) -> Iterator[list[Row]]:
        """Yield pages of the trades that are on the ledger and could settle now."""
        for page in self._staging.with_status(PENDING):
            yield [
                row
                for row, _, _ in page
                if row.id in self.search.due_links or self._is_due(ImportedTrade._make(row.data))
            ]

    async def enter(self, sender: Sender) -> None:
        """Send the corrections and the new trades. Rows that the other firm books meanwhile are compared again."""
        staging, pairing = self._staging, self.pairing
        pairing.refuse_repeating_corrections()
        await self._list_trades(sender)
        await self.corrections.enter(sender)
        for rounds_left in reversed(range(_MAX_ROUNDS)):
            await pairing.enter(sender)
            await self._enter_new(sender)
            await pairing.pair_shared(sender)
            deferred = list(staging.rows("trades", State.DEFERRED)) if pairing.days else []
            if sender.is_dry_run or not (deferred and rounds_left):
                break
            for row in deferred:
                staging.mark(row, State.NEW)
            await self.search.again(row._replace(state=State.NEW) for row in deferred)
            await pairing.plan(sender, self.search.retired_day)
            await self._list_trades(sender)
        for row in () if sender.is_dry_run else deferred:
            pairing.refuse(
                row, ImportedTrade(*row.data), "the counterparty has booked these terms. Run the import again"
            )

    async def _list_trades(self, sender: Sender) -> None:
        if not self._has_only_sides:  # The ledger compares sides itself.
            await self.pairing.list_trades(sender)

    async def _enter_new(self, sender: Sender) -> None:
        """Send the trades by settlement date. Those that lack units are sent again, as long as others settle."""
        staging, raced, settled_count, sent_count = self._staging, list[Row](), 0, 0
        total = staging.counts("trades")[State.NEW]

        def done(job: Job, outcome: Outcome) -> None:
            nonlocal settled_count, sent_count
            is_new, settles = not isinstance(job.operations[0], Settle), isinstance(job.operations[-1], Settle)
            if outcome.ok and (is_new or not sender.is_dry_run):  # A dry run leaves a pending trade pending.
                settled_count += settles
            if outcome.ok and not sender.is_dry_run:
                staging.set_status(job.row, SETTLED if settles else PENDING)
            if not is_new:
                return  # A trade that cannot settle yet stays pending, and the ledger tries it again.
            if outcome.code == Reason.INSUFFICIENT_FREE:
                staging.mark(job.row, State.SHORT)
                return
            if outcome.ok:
                staging.mark(job.row, State.ENTERED)
            elif outcome.code == Reason.ALREADY_BOOKED and ImportedTrade._make(job.row.data).own:
                staging.mark(job.row, State.DEFERRED)
            elif outcome.code == Reason.IDENTIFIER_USED:  # Another run has sent it since the search.
                raced.append(job.row)
            else:
                staging.fail(job.row, "", refusal(outcome, self._market))
            sent_count += 1

        async def after_page() -> None:
            if rows := raced.copy():
                raced.clear()  # A later page may add rows during the search.
                await self.search.again(rows)
            if total and not sender.is_dry_run:
                self._progress("trades", sent_count, total)

        state = State.NEW
        while state is State.NEW or settled_count:
            settled_count = 0
            await sender.enter(map(self._settlements, self._pending()), done)
            pages = staging.pages("trades", state, by_day=True)
            jobs = (list(map(self._job, page)) for page in pages)
            await sender.enter(jobs, done, after_page, are_independent=self._has_only_sides)
            state = State.SHORT
        if not any(staging.pages("trades", State.SHORT, State.NEW)):
            return
        tables = map(staging.counts, ("parties", "instruments", "holdings", "trades"))
        others_wait = any(counts[State.DRAFTED] for counts in tables) or any(self._pending())
        for row in staging.rows("trades", State.SHORT, State.NEW):
            trade = ImportedTrade._make(row.data)
            if row.state == State.NEW:
                staging.fail(row, "reference", "the ledger has this reference, in a trade that cannot be read here")
            elif others_wait:
                staging.mark(row, State.WAITING)
            else:
                assets = (
                    f"the seller lacks {self._market.asset_label(trade.asset)}, or the buyer {asset_text(trade.money)}"
                )
                staging.fail(row, "", f"it was not entered: {assets}")

    def _job(self, row: Row) -> Job:
        trade, market = ImportedTrade._make(row.data), self._market
        if trade.by:
            needs = trade.seller, trade.buyer, trade.asset, trade.money
            return Job(row, trade.salt, (trade.side_to_send(market),), (trade.by,), needs)
        (instruct, affirm), sides = trade.operations(), (trade.seller, trade.buyer)
        operations: tuple[Operation, ...] = (instruct, affirm)
        if self._is_due(trade) and all(map(market.keys_of, sides)):  # A draft must not depend on the day or on funds.
            operations += (Settle(affirm.instruction, trade.seller),)
        return Job(
            row, trade.salt, operations, sides, (*sides, trade.asset, trade.money), (), self._options.is_separate(trade)
        )

    def _settlements(self, page: list[Row]) -> list[Job]:
        jobs = []
        for row in page:
            trade = ImportedTrade._make(row.data)
            local = filter(self._market.keys_of, (trade.seller, trade.buyer))
            if by := self.search.due_links.get(row.id) or next(local, None):
                jobs.append(Job(row, b"", (Settle(trade.id, by),), (by,)))
        return jobs

    async def refresh(self) -> None:
        """Read the status of the pending trades that the ledger may have settled meanwhile."""

        def rows() -> Iterator[Row]:
            pages = self._staging.with_status(PENDING, last_day=self._today + 1)
            return (row for page in pages for row, _, _ in page)

        await self.search.again(rows(), sum(1 for _ in rows()))

    @property
    def repeats_rows(self) -> bool:
        """Whether the files are loaded again. A file of new rows and corrections need not have the whole day."""
        rows = partial(self._staging.rows, "trades", State.PRESENT)
        corrections = (
            set() if self._are_plain else {(x.source, x.line) for x in rows() if ImportedTrade._make(x.data).action}
        )
        return any((row.source, row.line) not in corrections for row in rows())

    @property
    def has_sides(self) -> bool:
        """Whether some rows are only their firm's side."""
        return self.search.reads_sides or self.search.has_sides or self.pairing.has_sides

    @property
    def _has_only_sides(self) -> bool:
        return self.search.reads_sides and not (self.search.reads_both_sides or self.search.has_both_sides)

    def _counted_account(self, trade: ImportedTrade) -> bytes:
        """Return the only account whose holdings a row accounts for; empty if the other has no rows of its own."""
        return trade.own if trade.by or self._market.firm(trade.other) in self.pairing.days else b""

    async def moved(self) -> Counter[Position]:
        """Return the net change of each holding by the trades, and parts of trades, that have settled."""
        moved = Counter[Position]()
        for page in self._staging.with_status(SETTLED, RETIRED, if_changed=(PENDING, CANCELLING, CANCELLED)):
            for row, status, changes in page:
                if changes is None and status in (SETTLED, RETIRED):
                    changes = ImportedTrade._make(row.data).changes()
                own = self._counted_account(ImportedTrade._make(row.data)) if self.has_sides else b""
                for place, change in changes or ():
                    moved[place] += change * (not own or place[0] == own)
            await trio.lowlevel.checkpoint()
        return moved
