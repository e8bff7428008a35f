"""Finds the rows' trades on the ledger, and plans each correction.

A trade's identifier changes if its seller is edited or it is rebooked. The search therefore goes by reference, which
finds all versions. ``booking.py`` derives their identifiers, and ``corrections.py`` carries out the plans.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from contextlib import AsyncExitStack
from dataclasses import replace
from functools import partial
from itertools import product
from typing import Final, NamedTuple

from p2pledger.client.api.client import Client
from p2pledger.client.api.reading.paging import estimate_row_count
from p2pledger.client.api.reading.queries import Queries
from p2pledger.client.api.reading.retired import INDEX_UNAVAILABLE_CODES, fetch_retention_status, open_history
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.market.features.settlement.rows import (
    REJECTED_BY_PARTICIPANT,
    InstructionRow,
    split_identifiers,
)
from p2pledger.primitives.market.instructions import Instruct
from p2pledger.primitives.names import asset_text, object_id
from p2pledger.primitives.responses.firm_trade import FirmTrade
from p2pledger.primitives.responses.views import InstructionLine, InstructionList, InstructionStatement, LegLine
from p2pledger.primitives.text.dates import DAY_MS, day_text
from p2pledger.services.importing.booking import (
    DERIVED_REFERENCE,
    MAX_VERSION,
    REPLACE,
    ImportedTrade,
    Plan,
    reference_salt,
    side_key,
    version_salt,
)
from p2pledger.services.importing.cells import plain_reference
from p2pledger.services.importing.market import Market, Position
from p2pledger.services.importing.outcomes import (
    CANCELLED,
    CANCELLING,
    NOT_THERE,
    PENDING,
    RETIRED,
    SETTLED,
    combined_status,
    fetch_views,
    is_divided,
    moves,
    settled_changes,
)
from p2pledger.services.importing.staging import Changes, Progress, Row, Staging, State
from p2pledger.services.importing.vocabulary import AMEND

_NEEDS_INDEX: Final = "Only an index shows how it ended: ask a node with one, or remove the row"
_SEARCHED: Final = (State.NEW, State.PRESENT, State.ENTERED)
_PAGE: Final = 1_000
_LOOKUPS_A_PAGE: Final = 10
"""The number of single look-ups that cost about as much as one page of the table."""


class Options(NamedTuple):
    """The options of an import that affect the search for its trades on the ledger.

    ``references`` is the setting ``Format.references``. ``correct`` and ``reverse`` are the arguments of
    ``import_market``.
    """

    references: str = ""
    correct: bool = False
    reverse: bool = False
    separate: frozenset[bytes] = frozenset()
    """The salts of the references that are declared further trades."""
    is_partial: bool = False
    """Whether the files have only some of their days' trades."""

    def is_separate(self, trade: ImportedTrade) -> bool:
        return bool(self.separate) and reference_salt(trade.reference) in self.separate

    @property
    def is_daily(self) -> bool:
        return self.references == "daily"

    def salt(self, reference: str, trade_day: int) -> bytes:
        """Return the salt that identifies a trade. It is the same for all spellings of the reference."""
        return reference_salt(plain_reference(reference), trade_day if self.is_daily else None)


class Booking(NamedTuple):
    """An instruction on the ledger that is a row's trade or a version of it.

    ``column`` is the first column that differs from the row, and ``was`` its value on the ledger. ``is_own``: an import
    entered it under the row's reference, or reversed it. ``changes``: the changes of holdings that it caused.
    """

    found: InstructionStatement
    trade: ImportedTrade
    is_own: bool
    is_same: bool
    column: str
    was: str
    status: str
    changes: Changes
    has_pieces: bool

    @property
    def is_undone(self) -> bool:
        return self.status == CANCELLED and not self.has_pieces


class Search:
    """Marks the trades that the ledger has as present, with their status. A row that differs gets a plan, or fails."""

    def __init__(self, market: Market, staging: Staging, progress: Progress, options: Options) -> None:
        self._market, self._staging, self._progress, self._options = market, staging, progress, options
        self._may_plan = True
        self._needs_exact_cash = any(staging.counts("holdings").values())
        """Whether holdings are reconciled, for which a side's own amount within its tolerance is not enough."""
        self.positions: set[Position] = set()
        """The holdings that the corrected trades change."""
        self.due_links: dict[int, bytes] = {}
        """The rows that an import has linked to a due trade without a calendar, each with its account in that trade."""
        self.lacks_history = False
        """Whether trades have retired from the ledger's state, and no index is available to look them up."""
        self._retired_ms = -1
        self.retired_day = -1
        """The last UTC day on which a retired trade can have ended, or -1 if none has retired.

        In a market's own time zone, that date may be one day later.
        """

    def last_retired_day(self, calendar: str) -> int:
        """Return the last day on which a retired trade may have settled, or -1. East of UTC, a day begins earlier."""
        if self._retired_ms < 0:
            return -1
        return max(self.retired_day, self._market.calendars[calendar].day_of(self._retired_ms))

    async def all(self) -> None:
        counts = self._staging.counts("trades")
        total = counts[State.NEW] + counts[State.PRESENT]
        if not total:
            return
        is_scanned = self._market.reads_all and await self._scan(1 + total // _LOOKUPS_A_PAGE)
        retirement = await fetch_retention_status(self._market.client)
        self._retired_ms = retirement.until_ms if retirement.height else -1
        self.retired_day = self._retired_ms // DAY_MS
        async with AsyncExitStack() as stack:
            past, done = await self._index(stack), 0
            if retirement.height and past is None:
                self.lacks_history = True
            if is_scanned:
                await self._follow_scan(past)
            if is_scanned and not retirement.height:
                return
            for page in self._staging.pages("trades", State.NEW, *[State.PRESENT] * (not is_scanned)):
                for row in page:
                    is_old = ImportedTrade(*row.data).trade_day <= self.retired_day + 1
                    if is_old or not is_scanned:
                        await self._look_up(row, past if is_old else None, by_reference=not is_scanned)
                self._progress("looking up", done := done + len(page), total)

    async def again(self, rows: Iterable[Row], count: int = 0) -> None:
        """Refresh the status of trades that are on the ledger.

        If ``count``, the number of rows, is large, the table of instructions is scanned instead of looking up each row.
        """
        self._may_plan = False
        if count > _PAGE and self._market.reads_all and not (await fetch_retention_status(self._market.client)).height:
            if await self._scan(count // _LOOKUPS_A_PAGE):
                await self._follow_scan(None)
                return
        async with AsyncExitStack() as stack:
            past = await self._index(stack)
            for row in rows:
                await self._look_up(row, past, by_reference=True)

    async def _index(self, stack: AsyncExitStack) -> Queries | None:
        """Open a session with an index, if records have retired and a node has one."""
        client = self._market.client
        try:
            height = (await fetch_retention_status(client)).height
            return await stack.enter_async_context(open_history(client, height)) if height else None
        except RequestFailed as error:
            if error.code not in INDEX_UNAVAILABLE_CODES:
                raise
            return None

    async def _scan(self, max_pages: int) -> bool:
        """Scan the table of all instructions. Return False once it appears to have more than ``max_pages`` pages."""
        client, after = self._market.client, b""
        for number in range(max_pages):
            lines = (await client.rows(InstructionRow.table, after=after, limit=_PAGE)).lines
            for identifier, data in lines:
                found = InstructionRow.decode(data)
                if found.links and found.is_bilateral:  # The other firm's import may have reversed it.
                    for link in split_identifiers(found.links):
                        self._staging.note_reversible_link(link)
                for key in self._keys(found):
                    if (row := self._staging.find("trades", key)) and row.state in _SEARCHED:
                        self._compare_scanned(row, identifier, found)
            if len(lines) < _PAGE:
                return True
            count, after = (number + 1) * _PAGE, lines[-1][0]
            if estimate_row_count(count, after) > max_pages * _PAGE:
                break
            self._progress("looking up", count, 0)
        return False

    def _keys(self, found: InstructionRow) -> list[bytes]:
        """Return the keys of the rows that may be this instruction."""
        return [self._options.salt(each, found.trade_day) for each in {found.reference, found.own_reference} if each]

    def _compare_scanned(self, row: Row, identifier: bytes, found: InstructionRow) -> None:
        trade = ImportedTrade(*row.data)
        status = _status(found.processing.name.lower(), found.settlement.name.lower())
        is_first = not trade.action and not trade.version and identifier == trade.id
        if trade.by and found.reference != trade.common_reference:  # An import may have paired it.
            is_first &= bool(found.pair) and not self._awaits_import(trade, status, found.calendar)
        is_first &= not (status == PENDING and found.cancels)
        is_first &= bool(trade.by) or not found.links  # A linked side may be another row of this firm.
        if not found.pair and (trade.venue or trade.otc):
            is_first &= not trade.by or (found.venue, found.otc) == (trade.venue, trade.otc)
        is_first &= not found.conflict and not (self._needs_exact_cash and found.pair)
        if is_first and status != CANCELLED and (found.stated_digest or found.legs_digest) == trade.instruct().digest:
            self._note_seen(trade, identifier, found.pair)
            self._present(row, status)
            if status == SETTLED and not found.is_principal:
                self._staging.note_follower(row, identifier)
        else:
            self._staging.note_namesake(row, identifier)

    def _awaits_import(self, trade: ImportedTrade, status: str, calendar: str) -> bool:
        """Return whether a trade is due, and has no market that settles it."""
        return status == PENDING and not calendar and trade.settle_day <= self._market.now_ms // DAY_MS

    def _note_seen(self, trade: ImportedTrade, *instructions: bytes) -> None:
        for each in instructions:
            self._staging.note_seen(self._market.firm(trade.own), each)

    async def _follow_scan(self, past: Queries | None) -> None:
        for row in self._staging.with_namesakes():
            if row.state in _SEARCHED:
                await self._look_up(row, past, by_reference=False)

    async def _look_up(self, row: Row, past: Queries | None, *, by_reference: bool) -> None:
        trade, client, is_retired = ImportedTrade(*row.data), self._market.client, False
        found: dict[bytes, tuple[Queries, InstructionStatement]] = {}
        spellings = trade.spellings()
        salts = {trade.both_sides().salt: None} | dict.fromkeys(map(reference_salt, spellings))
        firsts = [object_id(Instruct.code, trade.seller, salt) for salt in salts]
        for identifier in dict.fromkeys((*[trade.id] * bool(trade.by), *firsts, *self._staging.namesakes(row))):
            for requested in (client, past) if past else (client,):
                try:
                    found[identifier] = requested, await _instruction(requested, identifier)
                    break
                except RequestFailed as error:
                    if error.code not in NOT_THERE:
                        raise
                    is_own = identifier in (firsts[0], trade.by and trade.id) or (
                        identifier in firsts and not self._options.is_daily
                    )
                    is_retired |= error.code == "retired" and is_own
        stored = [each.line.reference for key, (_, each) in found.items() if not trade.by or key in firsts]
        for reference in filter(None, dict.fromkeys((*spellings, *stored))):
            for requested, line in await self._referenced(reference, past, by_reference=by_reference):
                if line.id not in found and not (self._options.is_daily and line.settle_day < trade.trade_day):
                    found[line.id] = requested, await _instruction(requested, line.id)
        if self._options.is_daily:
            own = trade.by and trade.id  # Its date may have been corrected.
            found = {key: each for key, each in found.items() if each[1].trade_day == trade.trade_day or key == own}
        if await self._decide(row, trade, list(found.values())) or not is_retired:
            return None
        if trade.action:
            return self._staging.fail(row, "reference", f"the trade was retired from the state. {_NEEDS_INDEX}")
        if row.day > self.retired_day + bool(trade.calendar):  # It cannot have settled by then.
            cause = "a retired trade had this reference: an earlier one, or this one if it was cancelled"
            return self._staging.fail(row, "reference", f"{cause}. Use a new reference, or remove the row")
        return self._present(row, RETIRED)

    async def _referenced(
        self, reference: str, past: Queries | None, *, by_reference: bool
    ) -> list[tuple[Queries, InstructionLine]]:
        client, after = self._market.client, b""
        lines: list[tuple[Queries, InstructionLine]] = []
        while by_reference:
            page = (await client.instruction_list(reference=reference, after=after)).statement
            lines += [(client, each.line) for each in page.lines]
            if not (after := page.next):
                break
        if past:
            retired = await past.view(InstructionList, "retired_instructions", reference, b"", b"")
            lines += [(past, line) for line in retired.statement.lines if line.reference == reference]
        return lines

    async def _decide(
        self, row: Row, trade: ImportedTrade, found: Sequence[tuple[Queries, InstructionStatement]]
    ) -> bool:
        """Compare a row with the instructions that have its reference. Return False if none of them is its trade."""
        versions = {each.line.id: _version(trade, each) for _, each in found}
        reversals = {(at - 1, each.line.by) for _, each in found if (at := versions[each.line.id] or 0) % 2}
        bookings: list[Booking] = []
        self._note_seen(trade, *(key for key, version in versions.items() if version))
        for _, each in found if trade.own else ():
            await self._market.read_policy(each.line.by)
        for _, each in found:
            named = each.line.by, each.line.counterparty, *(one.account for one in each.participants)
            await self._market.identify_own({*filter(None, named), self._market.firm(each.line.by)})
        pairs = {each.line.id: each.pair for _, each in found}
        found = [one for one in found if pairs.get(one[1].pair, one[1].line.id) == one[1].line.id]  # No linked sides.
        for requested, each in sorted(
            found, key=lambda one: (versions[one[1].line.id] or 0, one[1].line.by != trade.seller)
        ):
            is_twin = any(each.pair == other.found.line.id for other in bookings)
            if not is_twin and self._concerns(trade, each, version := versions[each.line.id]):
                booking = await self._booking(trade, requested, each, version)
                if (booking.trade.version, booking.trade.buyer) in reversals and booking.status == SETTLED:
                    booking = booking._replace(is_own=True, status=CANCELLED, changes=[])
                bookings.append(booking)
                self._note_seen(trade, each.line.id, each.pair)
        live = [each for each in bookings if not each.is_undone]
        undone = [each for each in bookings if each.is_undone and (each.is_own or trade.is_cancellation)]
        is_repeated = any(each.is_same for each in undone)
        if not live and not undone:
            return False
        booking = next((each for each in live if not each.is_same), (live or undone)[-1])
        may_be_retired = self.lacks_history and trade.trade_day <= self.last_retired_day(trade.calendar)
        if not live and not is_repeated and trade.action and may_be_retired:
            self._staging.fail(
                row, "reference", f"a later version of the trade may have been retired from the state. {_NEEDS_INDEX}"
            )
        elif not live and not trade.action and DERIVED_REFERENCE.fullmatch(trade.reference):
            cause = "a trade with these terms was cancelled, and without a reference this row cannot be told from it"
            self._staging.fail(row, "", f"{cause}. Remove the row, or import it with a reference")
        elif not live and (is_repeated or trade.is_cancellation):
            self._present(row, CANCELLED, [])
            self._note_ending(row, trade, booking)
        elif booking.is_same and not trade.is_cancellation:
            self._present(row, booking.status, booking.changes)
            self._note_ending(row, trade, booking)
            if trade.version != booking.trade.version:
                self._staging.set_data(row, tuple(trade._replace(version=booking.trade.version)))
        elif trade.is_cancellation and trade.action != REPLACE and not booking.is_same:
            if is_repeated:  # It has been rebooked since.
                self._present(row, booking.status, booking.changes)
            else:
                cause = f"trade {trade.reference} is on the ledger with {booking.was}. A cancellation repeats its terms"
                self._staging.fail(row, booking.column, cause)
        elif cause := self._obstacle(trade, booking, len(live), is_repeated=is_repeated):
            reference = booking.found.line.reference
            column, was = (booking.column, booking.was) if reference else ("reference", "")
            there = f"trade {reference or trade.reference} is on the ledger"
            self._staging.fail(row, column, f"{there}{f' with {was}' * bool(was)}. {cause}")
            self._note_change(row, trade, was, booking)
        else:
            await self._plan(row, trade, booking, (max(each or 0 for each in versions.values()) | 1) + 1)
        return True

    def _note_ending(self, row: Row, trade: ImportedTrade, booking: Booking) -> None:
        """Report a trade that may not settle in full, although its row stands. Call it after ``_present``."""
        line = booking.found.line
        cancellers = [
            each.name or each.account.hex()[:16] for each in booking.found.participants if each.wants_to_cancel
        ]
        if cancellers and booking.status == PENDING and not trade.is_cancellation:
            detail = f"{cancellers[0]} has asked to cancel it. No import settles it, but only a hold stops the ledger"
            self._staging.note_discrepancy(row, CANCELLING, trade.reference, detail, line.id)
            self._staging.set_status(row, CANCELLING, booking.changes)
        if booking.status != CANCELLED or trade.is_cancellation:
            return
        kind = "rejected" if line.rule == REJECTED_BY_PARTICIPANT or line.processing == "rejected" else CANCELLED
        detail = "it was reversed" if line.settlement == SETTLED else line.rule or "it will not settle"
        detail = "only a part has settled" if booking.changes else detail
        self._staging.note_discrepancy(row, kind, trade.reference, detail, line.id)

    def _note_change(self, row: Row, trade: ImportedTrade, was: str, booking: Booking) -> None:
        if was:
            detail = f"it is {booking.status} with {was}"
            self._staging.note_discrepancy(row, "changed", trade.reference, detail, booking.found.line.id)

    def _concerns(self, trade: ImportedTrade, found: InstructionStatement, version: int | None) -> bool:
        """Return whether an instruction is this trade.

        Other parties use the same references, and the same trade may have been entered without an import.
        """
        line = found.line
        if version is not None:
            named = (trade.seller, trade.buyer) * bool(trade.action)
            firms = line.by, self._market.firm(line.by), line.counterparty
            if version % 2 or line.by == trade.seller or any(x in named or self._market.is_own(x) for x in firms):
                return not version % 2 and bool(found.legs)
        is_buyers_side = (
            line.by == trade.buyer
            and line.id
            == trade._replace(
                by=trade.buyer, own=trade.buyer, salt=side_key(trade.buyer, trade.salt), is_daily=self._options.is_daily
            ).id
        )
        return (line.by == trade.seller or line.matching == "matched" or is_buyers_side) and any(
            (leg.giver, leg.taker, leg.asset) == (trade.seller, trade.buyer, trade.asset) for leg in found.legs[:1]
        )

    async def _booking(
        self, trade: ImportedTrade, queries: Queries, found: InstructionStatement, version: int | None
    ) -> Booking:
        line, delivery, payment = found.line, found.legs[0], found.legs[-1]
        if not trade.calendar and found.calendar == self._market.register_calendar(trade.asset).name:
            trade = trade._replace(calendar=found.calendar)  # A row that states no calendar agrees with its market's.
        status, is_same = _status(line.processing, line.settlement), found.digest == trade.instruct().digest
        if not is_same:
            await self._market.look_up([found.legs[0].giver, found.legs[0].taker])
        column, was = ("", "") if is_same else self._difference(trade, found)
        is_cut = column in ("currency", "quantity", "amount")  # The legs may be a rest, or end with a charge.
        changes, has_pieces = _changes_of(found) if status == SETTLED else [], False
        if is_cut or trade.action or self._options.correct or status == CANCELLED:
            views = await fetch_views(queries, found, [trade.by] if trade.by else [delivery.giver, delivery.taker])
            has_pieces = not views or is_divided(views[0])  # Without a view, it is itself a piece of a trade.
            if views:
                status, changes = combined_status(views), settled_changes(views)
                if is_cut:
                    column, was = self._difference(trade, _as_agreed(found, views[0]))
                    is_same, was = not column, was if column else ""
        days, sides = (found.trade_day, line.settle_day), (delivery.giver, delivery.taker)
        legs = delivery.asset, delivery.amount, payment.asset, payment.amount * (len(found.legs) > 1)
        booked = ImportedTrade(trade.salt, line.reference, *days, *sides, *legs, found.calendar, version=version or 0)
        is_own = version is not None and (version > 0 or line.by == trade.seller)
        return Booking(found, booked, is_own, is_same, column, was, status, changes, has_pieces)

    def _obstacle(self, trade: ImportedTrade, booking: Booking, live_count: int, *, is_repeated: bool) -> str:
        """Return why a row may not undo a booking, or ""."""
        found, options = booking.found, self._options
        if not self._may_plan:
            return "It has changed during this import. Run the import again"
        if not found.line.reference:
            return "It was entered as one side. Give --own-side"
        if live_count > 1:
            return f"{live_count} instructions have this reference. Cancel the wrong ones with 'instruction cancel'"
        if booking.has_pieces:
            return "It has settled in part, or was allocated or novated, so an import cannot correct it"
        if found.digest != booking.trade.instruct().digest:
            return "It has further legs or was restated, so an import cannot correct it"
        if booking.status == PENDING and found.rules_version:
            return "It is locked, and so irrevocable. Once it has settled, --reverse can undo it"
        if booking.trade.version + 2 > MAX_VERSION:
            return "It has been corrected too often. Cancel it, and use a new reference"
        if not trade.action:  # Nothing in the row says that it is a correction, and not a namesake.
            booked = booking.trade
            if trade.trade_day != booked.trade_day and options.references != "unique":
                return 'If references restart each day, set references = "daily" in a mapping; to correct it, "unique"'
            if {trade.seller, trade.buyer} != {booked.seller, booked.buyer}:
                if (trade.asset, trade.quantity) != (booked.asset, booked.quantity):
                    return "It may be another trade. Use a new reference, or give the row the action amend"
        is_meant = trade.is_cancellation or options.correct or (trade.action == AMEND and not is_repeated)
        flags = " ".join(
            ["--correct"] * (not is_meant) + ["--reverse"] * (booking.status == SETTLED and not options.reverse)
        )
        if not flags:
            return ""
        does = {SETTLED: "The trade has settled. To undo it by an opposite trade", PENDING: "To cancel it"}
        instead = "" if trade.is_cancellation else " and enter this row instead"
        how = f"{does[booking.status]}{instead}" if booking.status in does else "It is cancelled. To enter this row"
        stale = "This row is an earlier version, so the file may be out of date. " * is_repeated
        return f"{stale}{how}, give {flags}"

    async def _plan(self, row: Row, trade: ImportedTrade, booking: Booking, version: int) -> None:
        found, booked = booking.found, booking.trade
        plan = Plan(booked, "reverse" * (booking.status == SETTLED), booking.was * (not trade.is_cancellation))
        if booking.status == PENDING:
            everybody = tuple(each.account for each in found.participants)
            cancellers = tuple(each.account for each in found.participants if not each.wants_to_cancel)
            if found.line.matching != "matched":
                cancellers = (found.line.by,)
            is_held = any(each.holds and self._market.is_own(each.account) for each in found.participants)
            plan = Plan(booked, "cancel", plan.was, found.line.id, everybody, cancellers, is_held)
        for account in (booked.seller, booked.buyer, *plan.participants):
            await self._market.read_policy(account)
        self.positions.update(position for position, _ in booked.changes())
        self._staging.rewrite(row, tuple(trade._replace(reference=booked.reference, version=version)), day=row.day)
        self._staging.set_plan(row, plan.stored())
        self._staging.set_status(row, CANCELLING if booking.status == PENDING else booking.status, booking.changes)

    def _difference(self, trade: ImportedTrade, found: InstructionStatement) -> tuple[str, str]:
        """Return the first column that differs, and its value on the ledger."""
        market, delivery, payment = self._market, found.legs[0], found.legs[-1]
        paid = payment.amount if len(found.legs) > 1 else 0
        for column, differs, present in (
            ("seller", delivery.giver != trade.seller, market.name(delivery.giver)),
            ("buyer", delivery.taker != trade.buyer, market.name(delivery.taker)),
            ("instrument", delivery.asset != trade.asset, asset_text(delivery.asset)),
            ("trade_date", found.trade_day != trade.trade_day, day_text(found.trade_day)),
            ("settlement_date", found.line.settle_day != trade.settle_day, day_text(found.line.settle_day)),
            ("calendar", found.calendar != trade.calendar, found.calendar or "none"),
            ("currency", paid and payment.asset != trade.money, asset_text(payment.asset)),
            ("quantity", delivery.amount != trade.quantity, market.amount(delivery.asset, delivery.amount)),
            ("amount", paid != trade.amount, market.amount(payment.asset, paid) if paid else "0"),
        ):
            if differs:
                return column, f"the {column.replace('_', ' ')} {present}"
        return "", "other terms"

    def _present(self, row: Row, status: str, changes: Changes | None = None) -> None:
        if row.state in (State.NEW, State.SHORT):
            self._staging.mark(row, State.PRESENT)
            if changes is not None:  # Somebody else may have carried out its plan.
                self._staging.set_plan(row, None)
        self._staging.set_status(row, status, changes)


def _version(trade: ImportedTrade, found: InstructionStatement) -> int | None:
    """Return the booking version from which an instruction's id was derived, or None if no import entered it.

    Salts with and without the trade date are tried.
    """
    line, plain = found.line, plain_reference(found.line.reference)
    salts = {trade.salt, reference_salt(line.reference), reference_salt(plain), reference_salt(plain, found.trade_day)}
    for version, salt in product(range(MAX_VERSION + 2), salts):
        if line.id == object_id(Instruct.code, line.by, version_salt(salt, version)):
            return version
    return None


def _changes_of(found: InstructionStatement) -> Changes:
    return [change for leg in found.legs for change in moves(leg.giver, leg.taker, leg.asset, leg.amount)]


def _as_agreed(found: InstructionStatement, view: FirmTrade) -> InstructionStatement:
    """Return an instruction with its trade's whole delivery and price, and without charges."""
    if len(view.deliveries) != 1 or len(view.price) > 1:
        return found
    lines = *view.deliveries, *view.price
    return replace(found, legs=tuple(LegLine(x.giver, x.taker, x.asset, x.decimals, x.agreed) for x in lines))


async def _instruction(queries: Queries, identifier: bytes) -> InstructionStatement:
    """Fetch an instruction. No index is asked for an unknown identifier."""
    view = partial(Queries.view, queries) if isinstance(queries, Client) else queries.view
    return (await view(InstructionStatement, "instruction", identifier)).statement


def _status(processing: str, settlement: str) -> str:
    return SETTLED if settlement == "settled" else CANCELLED if processing in ("cancelled", "rejected") else PENDING
