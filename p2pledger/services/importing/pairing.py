"""Compares a firm's new rows with the trades that others have stated, and lists its trades that the files lack.

A row that would book both sides enters as the firm's own side instead, if the ledger has:

    a trade or a side with its common reference         the ledger links or matches them, or reports a break
    the other firm's booking of equal terms             any draft is signed, and the side is linked to the trade
    the other firm's affirmed side of equal terms       the side is linked to it
    the other firm's waiting side of equal terms        the ledger matches them
    a venue's trade that the side would meet            the ledger links them, or holds the side in doubt

The importer decides only whether a row may book the other firm's side too. For that it is stricter than the ledger: a
waiting side with another calendar or client would not match, but booking both sides beside it could settle twice.
Whether a side is new, a repeat, a counterpart or a conflict, and the whole last line, is the ledger's answer
(``answers.py``, or the side's outcome).

Any other row of both sides is refused if another party has stated a similar trade that no row is (``near_trades.py``).

Own sides meet bookings and venues' trades in the same way. Cash may differ by the row's tolerance, and each trade
serves one row. If the other firm books in the meantime, the ledger refuses the row (``bookings/rules.py``), which is
then *deferred* and compared again. A draft cannot carry a common reference, so a row that has one is never drafted.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator
from functools import partial
from itertools import chain
from typing import Final, NamedTuple

from p2pledger.client.api.outcomes import Outcome
from p2pledger.client.api.reading.paging import fetch_all_pages
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.primitives.chain.transactions import decode_operation
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.market.bookings import DealTerms, PairBooking
from p2pledger.primitives.market.drafts import DeclineDraft, ExecuteDraft, without_stamp
from p2pledger.primitives.market.instructions import Affirm, Instruct
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.bookings import FirmTradeLine, UnpairedBookingLine
from p2pledger.primitives.responses.matching import SideAnswer
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.dates import day_text
from p2pledger.primitives.text.display import escape_invisible
from p2pledger.services.importing.answers import doubt_text, fetch_answers
from p2pledger.services.importing.booking import DERIVED_REFERENCE, ImportedTrade, side_key
from p2pledger.services.importing.equal_terms import (
    UNAVAILABLE,
    UNREADABLE,
    ByTerms,
    fetch_earlier_trades,
    fetch_trades,
    may_have_had_terms,
    name_of,
    refuse_repeat,
    retired_days,
    terms_by_counterparty,
    terms_of,
    tolerance_of,
)
from p2pledger.services.importing.instructions import Options
from p2pledger.services.importing.market import Market
from p2pledger.services.importing.near_trades import NearTrades
from p2pledger.services.importing.outcomes import PENDING
from p2pledger.services.importing.report import MAX_LISTED, Discrepancy, PairedRow
from p2pledger.services.importing.sending import ENTERED_AS_SIDE, Job, Sender, pages_of, refusal
from p2pledger.services.importing.staging import Row, Staging, State
from p2pledger.services.importing.trade_lists import TradeLists
from p2pledger.services.importing.unattributed import UnattributedRows

_BLOCKED_BY_SIDES: Final = (Reason.ALREADY_BOOKED, Reason.AMBIGUOUS_AFFIRMATION)
_OVERTAKEN: Final = (Reason.UNKNOWN_BOOKING, Reason.DRAFT_ENDED)


class _Link(NamedTuple):
    """A row that enters as ``side``, in one transaction with ``first``. ``signing`` executes a draft before that.

    ``fallback`` declines the draft instead, if waiting sides make the ledger refuse it.
    """

    row: Row
    side: ImportedTrade
    first: tuple[Operation, ...] = ()
    signing: Job | None = None
    fallback: _Link | None = None


class _Stated:
    """The trades of one firm that no row is known to be."""

    def __init__(self) -> None:
        self.trades: dict[bytes, FirmTradeLine] = {}
        self.bookings = ByTerms[UnpairedBookingLine]()
        self.by_terms = ByTerms[FirmTradeLine]()
        self.listed = ByTerms[FirmTradeLine]()
        self.by_reference: defaultdict[str, list[FirmTradeLine]] = defaultdict(list)
        self.own_sides: dict[bytes, FirmTradeLine] = {}
        self.separate: set[bytes] = set()
        self.booked: set[bytes] = set()
        self.changed: list[FirmTradeLine] = []
        """The trades whose agreed legs are lost."""
        self.earlier: _Stated | None = None
        """The same at the ends of ``earlier_days``."""
        self.earlier_days: set[int] = set()


class Pairing:
    """Call ``plan`` after the search, and ``enter`` before the other new rows are sent."""

    def __init__(self, market: Market, staging: Staging, options: Options) -> None:
        self._market, self._staging, self._options = market, staging, options
        self.days: defaultdict[bytes, set[int]] = defaultdict(set)
        """The trade dates in each firm's rows."""
        self.paired: dict[int, PairedRow] = {}
        self.has_sides = False
        self.has_common_references = False
        self.has_named_venues = False
        self.lists_missing = False
        """Whether ``missing`` will be called, which must know the trade of every row."""
        self.needs_all_trades = False
        """Whether the rows must be compared with every trade of their days, which costs more."""
        self.unattributed = UnattributedRows(market, staging, options)
        self._lists = TradeLists(market, staging, self.unattributed)
        self._stated: dict[bytes, _Stated] = {}
        self._links: dict[int, _Link] = {}
        self._named: set[int] = set()
        """The rows whose common reference names an instruction."""
        self._naming: defaultdict[bytes, list[ImportedTrade]] = defaultdict(list)
        """The sides of those rows that name a venue's trade, by firm."""
        self._answered: set[int] = set()
        """The rows that the ledger has said it will link."""
        self._repeating: list[Row] = []
        self._shared: list[Job] = []

    async def plan(self, sender: Sender, retired_day: int) -> None:
        """Decide how each new row enters. The rows that ``enter`` will send are no longer ``NEW``."""
        self._shared.clear()
        self._naming.clear()
        self._stated = {firm: await self._load(firm, sender) for firm in self.days}
        has_rivals = len(self.days) > 1 or any(each.trades or each.bookings.lists for each in self._stated.values())
        has_rivals |= any(min(days) <= retired_day + 1 for days in self.days.values())
        if has_rivals:
            await self._pair(sender, retired_day)
        if self.has_common_references:
            self._keep_common_references(sender)
        if self.has_named_venues:
            self._keep_named_venues(sender)
        if has_rivals:
            self._refuse_similar(sender)
        if self._has_blotter:
            booked = {deal for stated in self._stated.values() for deal in stated.booked}
            await self.unattributed.compare_with_drafts(sender, booked)
            await self.unattributed.compare_with_trades(retired_day)

    @property
    def _has_blotter(self) -> bool:
        return bool(self.days) or self.unattributed.has_blotter

    async def _pair(self, sender: Sender, retired_day: int) -> None:
        for row, trade in self._new_rows():
            self._pair_by_reference(row, trade, retired_day)
        for row, trade in self._unpaired_rows(sender):  # A near amount must not take another row's exact one.
            await self._pair_by_terms(row, trade, 0, sender)
        await self._query_venue_trades(sender, retired_day)
        unpaired = defaultdict[bytes, ByTerms[int]](ByTerms)
        for row, trade in self._unpaired_rows(sender):
            firm, other = map(self._market.firm, (trade.own, trade.other))
            tolerance = tolerance_of(self._market, trade)
            if tolerance and await self._pair_by_terms(row, trade, tolerance, sender):
                continue
            if self._lists.has_common_reference(trade):
                cause = f"the counterparty's file has booked {trade.common_reference} with other terms"
                self.refuse(row, trade, f"{cause}. Correct the row that is wrong")
            elif other in self._lists.listers[firm] and trade.settle_day <= retired_day:
                self.refuse(row, trade, "it may repeat a retired trade from the counterparty's file")
            elif trade.settle_day <= retired_day + 1 and await self._take_retired(trade, retired_day):
                self.refuse(row, trade, "a retired trade has these terms. If it is that, remove the row")
            elif line := self._find_changed(trade):
                cause = f"instruction {line.id.hex()[:16]} may have had these terms before it was transformed or split"
                self.refuse(row, trade, f"{cause}. If it is that, remove the row")
            elif other in self.days:  # The files have the blotters of both firms.
                terms = terms_of(self._market, trade)
                if rows := next(unpaired[other].within(terms, tolerance), None):
                    rows.pop()
                    self._staging.mark(row, State.DEFERRED)
                elif not trade.by:
                    unpaired[firm].add(terms, row.id)
        self._find_repeating_corrections(unpaired)
        await self._query_pairs()

    def _refuse_similar(self, sender: Sender) -> None:
        """Refuse each row that would book both sides, while another party's similar trade has found no row."""
        market = self._market
        rows = [(row, trade) for row, trade in self._unpaired_rows(sender) if not trade.by]
        for firm in {market.firm(trade.own) for _, trade in rows}:
            rivals = self._rivals_of(firm, sender)
            for _, trade in rows:
                if market.firm(trade.other) == firm:
                    rivals.add(trade, f"trade {trade.reference} of the counterparty's file")
            for row, trade in rows if rivals else ():
                if market.firm(trade.own) == firm and (name := rivals.find_similar(trade)):
                    cause = f"{name} may be this trade, with other terms"
                    if sender.has_open_draft(trade.salt, trade.operations()):  # A refusal would not withdraw it.
                        detail = f"{cause}. If it is, decline this row's draft"
                        self._staging.note_discrepancy(row, "conflicting", trade.reference, detail, trade.id)
                    else:
                        self.refuse(row, trade, f"{cause}. Correct the wrong one")

    def _rivals_of(self, firm: bytes, sender: Sender) -> NearTrades:
        """Return the trades and drafts that a firm's counterparties have stated, and that no row has taken."""
        stated, rivals = self._stated[firm], NearTrades(self._market)
        deals = {x.deal for bookings in stated.bookings.lists.values() for x in bookings if not x.is_separate}
        compared = {x.id for kind in (stated.by_terms, stated.listed) for lines in kind.lists.values() for x in lines}
        for line in stated.trades.values():
            if line.id in deals or line.id in compared:
                rivals.add(line, f"trade {name_of(line)}")
        for draft, drafted in sender.open_trade_drafts() if deals else ():
            if drafted.id in deals:
                rivals.add(drafted, f"draft {draft.id.hex()[:16]}")
        return rivals

    async def _query_venue_trades(self, sender: Sender, retired_day: int) -> None:
        """Ask the ledger which rows would meet a venue's trade or an allocation, and plan those as sides."""
        for firm, candidates in self._rows_to_query(sender, retired_day).items():
            rows = self._without_unneeded(candidates)
            # One query has one firm's rows, or they would match the other firm's. A row that names a trade books it.
            quantities = {_quantity_of(trade) for _, trade in rows}
            naming = [x for x in self._naming[firm] if _quantity_of(x) in quantities]
            sides = [self._proposed_side(trade) for _, trade in rows]
            answers = await fetch_answers(self._market.client, (*map(self._proposed_side, naming), *sides))
            for (row, trade), side in zip(rows, sides, strict=True):
                self._follow_answer(row, trade, answers.get(side.id))

    async def _query_pairs(self) -> None:
        """Do not report a row as paired if the ledger would leave its side waiting, as for another client."""
        by_firm = defaultdict[bytes, dict[int, Instruct]](dict)
        for number, link in self._links.items():  # In the order of sending, which decides between near amounts.
            # A link's other operations would change the answer.
            if number in self.paired and number not in self._answered and not link.first:
                by_firm[self._market.firm(link.side.own)][number] = link.side.side_to_send(self._market)
        for sides in by_firm.values():
            answers = await fetch_answers(self._market.client, sides.values())
            for number, side in sides.items():
                if side.id in answers and answers[side.id].answer == "new":
                    del self.paired[number]

    def _rows_to_query(self, sender: Sender, retired_day: int) -> dict[bytes, list[tuple[Row, ImportedTrade]]]:
        """Return each firm's rows for which a venue has a trade of that day and security, or may have had one."""
        market, rows = self._market, defaultdict[bytes, list[tuple[Row, ImportedTrade]]](list)
        subjects = {firm: set(_venue_subjects(stated)) for firm, stated in self._stated.items()}
        if retired_day < 0 and not any(subjects.values()):
            return rows
        links = [(x.row, x.side) for x in self._links.values() if not x.first and x.row.id not in self._named]
        for row, trade in chain(links, self._unpaired_rows(sender)):
            firm, day = market.firm(trade.own), trade.trade_day
            has_trade = not subjects[firm].isdisjoint(((day, trade.asset), (day, b"")))
            exists = market.absent.isdisjoint((trade.seller, trade.buyer, trade.asset, trade.money))
            if exists and (has_trade or trade.settle_day <= retired_day + 1):
                rows[firm].append((row, trade))
        return rows

    def _without_unneeded(self, rows: list[tuple[Row, ImportedTrade]]) -> list[tuple[Row, ImportedTrade]]:
        """Leave out the sides with a place of trade whose answers no report would show.

        Such a side enters as it is, whatever the answer. It is still needed if it competes with a row without a place.
        """
        if self.lists_missing:
            return rows
        contested = {_quantity_of(trade) for _, trade in rows if not (trade.by and (trade.venue or trade.otc))}
        return [each for at, each in enumerate(rows) if at < MAX_LISTED or _quantity_of(each[1]) in contested]

    def _proposed_side(self, trade: ImportedTrade) -> Instruct:
        """Return a row as a side. A row of both sides keeps its calendar, so that no cut-off refuses the question."""
        side = trade if trade.by else trade.own_side(self._market)._replace(calendar=trade.calendar)
        return side._replace(tolerance=tolerance_of(self._market, trade) if trade.amount else None).instruct()

    def _follow_answer(self, row: Row, trade: ImportedTrade, answer: SideAnswer | None) -> None:
        """Plan a row by the ledger's answer. Only a row that is known to be new may book both sides."""
        side = trade if trade.by else trade.own_side(self._market)
        if answer is None or answer.reason not in ("linked", "in_doubt"):
            if answer and answer.answer == "repeat":
                self._refuse_planned(row, trade, f"the ledger has it already: {answer.why}")
            elif not trade.by and not (answer and answer.answer == "new"):
                self._link(_Link(row, side))
            return
        if answer.reason == "in_doubt" and not answer.other:
            self._refuse_planned(row, trade, "a retired trade has these terms. If it is that, remove the row")
            return
        line = self._stated[self._market.firm(trade.own)].trades.pop(answer.other, None)
        if answer.reason == "linked":
            self._answered.add(row.id)
            self._link(_Link(row, side), answer.other, line.own_reference or line.reference if line else "")
        else:
            self.paired.pop(row.id, None)
            self._link(_Link(row, side))
            self._staging.note_discrepancy(row, "conflicting", trade.reference, doubt_text(answer.other), side.id)

    def _refuse_planned(self, row: Row, trade: ImportedTrade, cause: str) -> None:
        self._links.pop(row.id, None)
        self.paired.pop(row.id, None)
        self.refuse(row, trade, cause)

    def _find_repeating_corrections(self, unpaired: defaultdict[bytes, ByTerms[int]]) -> None:
        """Find the rebookings of both sides whose terms another party has stated, on the ledger or in these files."""
        for row, _ in (each for page in self._staging.plans() for each in page):
            trade = ImportedTrade._make(row.data)
            if row.state != State.NEW or trade.by or not trade.own or trade.is_cancellation:
                continue
            firm, other = map(self._market.firm, (trade.own, trade.other))
            stated, terms = self._stated[firm], terms_of(self._market, trade)
            if firm == other or self._options.is_separate(trade) or trade.id in stated.separate:
                continue
            near = terms, tolerance_of(self._market, trade)
            lines = (x for each in (*stated.listed.within(*near), *stated.by_terms.within(*near)) for x in each)
            is_booked = any(stated.bookings.within(*near)) or any(unpaired[other].within(*near))
            if is_booked or any(x.id in stated.trades for x in lines):
                self._repeating.append(row)
            else:
                unpaired[firm].add(terms, row.id)

    def refuse_repeating_corrections(self) -> None:
        """Fail these rows only once sending begins, so that their wrong trades still go on hold."""
        for row in self._repeating:
            advice = "If it is that, cancel this trade, and give the row a new reference"
            self.refuse(row, ImportedTrade._make(row.data), f"another party has stated the corrected terms. {advice}")

    def _keep_common_references(self, sender: Sender) -> None:
        """Turn each row with a common reference into a side, if it would become a new draft."""
        for row, trade in self._new_rows():
            if trade.by or not trade.common_reference or self._market.keys_of(trade.other):
                continue
            if DERIVED_REFERENCE.fullmatch(trade.reference) or sender.has_open_draft(trade.salt, trade.operations()):
                continue
            self._staging.set_data(row, tuple(trade.own_side(self._market)))
            self.has_sides = True

    def _keep_named_venues(self, sender: Sender) -> None:
        """Turn each row that explicitly names a venue into a side, which waits for that venue's report."""
        for row, trade in self._new_rows():
            if trade.by or not (trade.venue and trade.is_place_explicit):
                continue
            if sender.has_open_draft(trade.salt, trade.operations()):
                self._staging.fail(row, "place_of_trade", "an open draft books both sides of it. Decline that first")
            else:
                self._staging.set_data(row, tuple(trade.own_side(self._market)))
                self.has_sides = True

    def _unpaired_rows(self, sender: Sender) -> Iterator[tuple[Row, ImportedTrade]]:
        for row, trade in self._new_rows():
            separate = self._stated[self._market.firm(trade.own)].separate
            is_separate = self._options.is_separate(trade) or (separate and trade.both_sides().id in separate)
            if not (is_separate or row.id in self._named or self._is_shared(row, sender)):
                yield row, trade

    def _new_rows(self) -> Iterator[tuple[Row, ImportedTrade]]:
        for row in self._staging.rows("trades", State.NEW):
            trade = ImportedTrade._make(row.data)
            if trade.own and not trade.is_cancellation and not self._staging.has_plan(row):
                if self._market.firm(trade.own) != self._market.firm(trade.other):
                    yield row, trade

    async def _load(self, firm: bytes, sender: Sender) -> _Stated:
        stated = _Stated()
        if firm in self._market.absent:
            return stated
        try:
            await self._load_bookings(firm, stated, sender)
            await self._lists.load(firm, min(self.days[firm]), max(self.days[firm]))
            needs_all = self.needs_all_trades or self._lists.has_trades_of_others(firm)
            needs_all |= any(not x.draft for bookings in stated.bookings.lists.values() for x in bookings)
            stated.trades = await fetch_trades(
                self._market.client, firm, self.days[firm], partial(self._is_unseen, firm), all=needs_all
            )
        except RequestFailed as error:  # The ledger still refuses the other firm's bookings.
            if error.code not in UNREADABLE:
                raise
        for line in stated.trades.values():
            self._classify(firm, line, stated)
        return stated

    def _classify(self, firm: bytes, line: FirmTradeLine, stated: _Stated) -> None:
        if line.source == "own" and line.own_reference:
            stated.own_sides[self._options.salt(line.own_reference, line.trade_day)] = line
            return
        stated.by_reference[line.reference].append(line)
        lister = self._lists.other_lister(firm, line.id)
        if self._lists.is_unattributed(firm, line.id):
            line = replace(line, is_unattributed=True)
        for other, terms in terms_by_counterparty(self._market, firm, line):
            if self._is_compared_here(line) or other == lister:
                kind = stated.listed if other == lister else stated.by_terms
                kind.add(terms, line)
                if line.has_other_assets or line.has_other_amounts:
                    stated.changed.append(line)

    def _is_compared_here(self, line: FirmTradeLine) -> bool:
        """Return whether the importer compares a trade's terms with its rows."""
        is_one_sided = line.source == "counterparty" and (bool(line.own_reference) or line.status == "unmatched")
        return is_one_sided or line.is_unattributed

    def _may_repeat(self, trade: ImportedTrade, line: FirmTradeLine) -> bool:
        """Return whether equal terms pair a row with an instruction. The ledger compares references, and two sides."""
        return line.is_unattributed or not (trade.by or (line.reference and trade.common_reference))

    async def _load_bookings(self, firm: bytes, stated: _Stated, sender: Sender) -> None:
        for line in (await fetch_all_pages(partial(self._market.client.unpaired_bookings, firm))).statement.lines:
            stated.booked.add(line.deal)
            self._lists.compared_bookings.add(line.id)
            if line.firm == firm:
                stated.separate.add(line.deal)
            elif (row := self._row_of(firm, line)) and self._is_shared(row, sender):
                by = self._market.signer(ImportedTrade._make(row.data).own)
                self._shared.append(Job(row, b"", (PairBooking(line.id, by),), (by,)))
            else:
                stated.bookings.add(DealTerms(line.terms, line.cash), line)

    def _row_of(self, firm: bytes, line: UnpairedBookingLine) -> Row | None:
        """Return a firm's row that has the reference and the terms of another firm's booking."""
        for salt in {self._options.salt(line.reference, day) for day in self.days[firm]}:
            if row := self._staging.find("trades", salt) or self._staging.find("trades", side_key(firm, salt)):
                trade = ImportedTrade._make(row.data) if row.state != State.FAILED else None
                if (
                    trade
                    and self._market.firm(trade.own) == firm
                    and terms_of(self._market, trade) == (line.terms, line.cash)
                ):
                    return row
        return None

    def _is_shared(self, row: Row, sender: Sender) -> bool:
        """Return whether a row's reference itself names a trade or draft of both sides, so that it needs no side."""
        trade = ImportedTrade._make(row.data)
        if trade.by:
            return False
        if row.state in (State.PRESENT, State.ENTERED) or self._staging.has_plan(row):
            return True
        return sender.has_drafts and sender.drafted_by_others(trade.salt, trade.operations()) is not None

    async def _take_retired(self, trade: ImportedTrade, retired_day: int) -> bool:
        """Return whether another party's trade of equal terms has retired."""
        client, firm = self._market.client, self._market.firm(trade.own)
        if firm in self._market.absent:
            return False
        stated = self._stated[firm]
        earlier = stated.earlier = stated.earlier or _Stated()
        if ends := [day for day in retired_days(trade.settle_day, retired_day) if day not in stated.earlier_days]:
            stated.earlier_days.update(ends)
            found = await fetch_earlier_trades(client, firm, self.days[firm], partial(self._is_unseen, firm), ends)
            for key, line in found.items():
                if key not in earlier.trades:
                    earlier.trades[key] = line
                    self._classify(firm, line, earlier)
        near = terms_of(self._market, trade), tolerance_of(self._market, trade)
        present = {line.id for lines in stated.by_terms.within(*near) for line in lines}
        for lines in earlier.by_terms.within(*near):
            for line in lines:
                if line.id not in present and self._may_repeat(trade, line):
                    lines.remove(line)
                    return True
        return False

    def _find_changed(self, trade: ImportedTrade) -> FirmTradeLine | None:
        stated = self._stated[self._market.firm(trade.own)]
        for each in filter(None, (stated, stated.earlier)):
            for line in each.changed:
                if (
                    line.id in each.trades
                    and self._may_repeat(trade, line)
                    and may_have_had_terms(self._market, line, trade)
                ):
                    return line
        return None

    def _is_unseen(self, firm: bytes, line: FirmTradeLine) -> bool:
        """Note that a trade has entered, and return whether the search has found no row for it."""
        self._lists.note_compared(firm, line.trade)
        return not self._staging.has_seen(firm, line.id)

    def _has_key(self, line: FirmTradeLine, trade: ImportedTrade) -> bool:
        """Return whether an instruction has a row's firms, security and trade date.

        In a venue's trade, a closed network may hide the other account's firm.
        """
        firms = {self._market.firm(trade.seller), self._market.firm(trade.buyer)}
        is_hidden = line.source == "venue" and not self._market.reads_all
        deliveries = (leg for leg in line.legs if leg.asset == trade.asset)
        return line.trade_day == trade.trade_day and any(is_hidden or {x.giver, x.taker} == firms for x in deliveries)

    def _pair_by_reference(self, row: Row, trade: ImportedTrade, retired_day: int) -> None:
        stated = self._stated[self._market.firm(trade.own)]
        own = stated.own_sides.get(trade.both_sides().salt)
        if own and self._has_key(own, trade) and not self._options.is_separate(trade):
            where = f"as instruction {own.id.hex()[:16]} of {self._market.name(own.by)}"
            self.refuse(row, trade, f"your firm has entered it {where}. Correct or cancel that one")
        else:
            lines = stated.by_reference.get(trade.common_reference or trade.reference, [])
            lines = [each for each in lines if trade.common_reference or self._shares_reference(trade, each)]
            if line := next((x for x in lines if x.id in stated.trades and self._has_key(x, trade)), None):
                for booked in stated.bookings.within(terms_of(self._market, trade), tolerance_of(self._market, trade)):
                    booked[:] = [each for each in booked if each.deal != line.id]
                self._named.add(row.id)
                if line.source == "venue":
                    side = trade.own_side(self._market)._replace(common_reference=line.reference)
                    self._naming[self._market.firm(trade.own)].append(side)
                self._take(row, trade, line)
            elif trade.common_reference and not trade.by and trade.settle_day <= retired_day:
                # Only the ledger knows a retired trade's key.
                self._link(_Link(row, trade.own_side(self._market)))

    def _shares_reference(self, trade: ImportedTrade, line: FirmTradeLine) -> bool:
        """Return whether a row's own reference serves as the common one of an instruction that has it."""
        if line.source == "venue":
            return not self._options.is_separate(trade)
        return not trade.by and line.status == "unmatched"  # A row of both sides gives its trade its own reference.

    async def _pair_by_terms(self, row: Row, trade: ImportedTrade, tolerance: int, sender: Sender) -> bool:
        stated, terms = self._stated[self._market.firm(trade.own)], terms_of(self._market, trade)
        is_drafted = sender.has_draft(trade.salt) and sender.has_open_draft(trade.salt, trade.operations())
        for booked in stated.bookings.within(terms, tolerance):
            # The other firm has declared a separate booking to be none of this firm's open drafts.
            if not (bookings := [each for each in booked if not (is_drafted and each.is_separate)]):
                continue
            booking = min(bookings, key=lambda each: (each.reference != trade.common_reference, bool(each.draft)))
            booked.remove(booking)
            stated.trades.pop(booking.deal, None)
            await self._join(row, trade, booking)
            return True
        for listed in stated.listed.within(terms, tolerance):
            for at, line in enumerate(listed):
                if line.id in stated.trades and self._lists.may_pair(trade, line.id):
                    del listed[at]
                    self._take(row, trade, line)
                    return True
        lines = [
            each
            for equals in stated.by_terms.within(terms, tolerance)
            for each in equals
            if each.id in stated.trades and self._may_repeat(trade, each)
        ]
        if attributed := [each for each in lines if not each.is_unattributed]:
            self._take(row, trade, min(attributed, key=lambda each: each.status == "unmatched"))
        elif lines:
            name = name_of(lines[0])
            cause = f"trade {name} entered with these terms before rules version 8, or from a file without a party"
            self.refuse(row, trade, f"{cause}. If it is that, remove the row")
        return bool(lines)

    def _take(self, row: Row, trade: ImportedTrade, line: FirmTradeLine) -> None:
        self._stated[self._market.firm(trade.own)].trades.pop(line.id, None)
        side = trade.own_side(self._market)._replace(common_reference=line.reference or trade.common_reference)
        if line.status != "unmatched" and not line.reference:
            self.refuse(row, trade, f"instruction {line.id.hex()[:16]} has these terms. If it is that, remove the row")
        elif side != trade:
            side = side._replace(calendar=trade.calendar or line.calendar)
            if trade.amount:  # The other instruction may have no calendar, and so no market.
                side = side._replace(tolerance=tolerance_of(self._market, trade))
            self._link(_Link(row, side), line.id, line.own_reference or line.reference)

    async def _join(self, row: Row, trade: ImportedTrade, booking: UnpairedBookingLine) -> None:
        """Plan a row as the second booking of a trade."""
        side = trade.own_side(self._market)
        link = _Link(row, side._replace(common_reference=booking.reference), (PairBooking(booking.id, side.by),))
        draft = (await self._market.client.posted_draft(booking.draft)).statement if booking.draft else None
        if draft and draft.status == "open":
            operations = tuple(decode_operation(bytes.fromhex(each)) for each in draft.operations)
            for account in draft.missing:
                await self._market.read_policy(account)
            signer = next((each for each in draft.missing if self._market.keys_of(each)), None)
            if (
                signer is None
                or len(draft.missing) > 1
                or tuple(map(type, without_stamp(operations))) != (Instruct, Affirm)
            ):
                return self.refuse(row, trade, f"draft {draft.id.hex()[:16]} has these terms. Sign or decline it")
            declining = _Link(row, side, (DeclineDraft(draft.id, signer, ENTERED_AS_SIDE),))
            if _books_only(operations, side._replace(amount=booking.cash or side.amount)):
                signing = Job(row, draft.id[:16], (ExecuteDraft(draft.id, signer), *operations), (signer,))
                link = link._replace(signing=signing, fallback=declining)
            else:
                link = declining
        if not booking.reference:
            return self.refuse(row, trade, "the counterparty has booked these terms. If it is that, remove the row")
        return self._link(link, booking.deal, booking.reference)

    def _link(self, link: _Link, instruction: bytes = b"", theirs: str = "") -> None:
        if DERIVED_REFERENCE.fullmatch(link.side.reference):
            self.refuse(link.row, link.side, "another party has stated these terms. If it is that, remove the row")
            return
        self._links[link.row.id] = link
        self._staging.mark(link.row, State.PAIRED)
        if instruction and len(self.paired) < MAX_LISTED:
            self.paired[link.row.id] = PairedRow(link.side.reference, theirs, instruction.hex())

    def refuse(self, row: Row, trade: ImportedTrade, cause: str) -> None:
        refuse_repeat(self._staging, row, trade, cause)

    async def list_trades(self, sender: Sender) -> None:
        if self._has_blotter:
            await self._lists.enter(sender)
            await self._lists.refuse_overtaken()
            # A draft that both firms have completed meanwhile is no unpaired booking any more.
            await self.unattributed.compare_with_trades(retired_day=0)
            for firm in sorted(self._lists.listed_firms & self.days.keys()):
                await self._refuse_entered_meanwhile(firm)

    async def _refuse_entered_meanwhile(self, firm: bytes) -> None:
        """Refuse the rows that another import has entered as the firm's own sides since ``plan``."""

        def is_own_side(line: FirmTradeLine) -> bool:
            return line.source == "own" and bool(line.own_reference) and not self._staging.has_seen(firm, line.id)

        try:
            lines = await fetch_trades(self._market.client, firm, self.days[firm], is_own_side)
        except RequestFailed as error:
            if error.code not in UNAVAILABLE:
                raise
            return
        sides = {self._options.salt(line.own_reference, line.trade_day): line for line in lines.values()}
        for row, trade, row_firm in self.unattributed.new_rows() if sides else ():
            if row_firm == firm and (side := sides.get(trade.salt)) and self._has_key(side, trade):
                self.refuse(row, trade, "your firm has entered it during this import. Import again")

    async def enter(self, sender: Sender) -> None:
        """Send the rows that ``plan`` has paired."""
        staging, links = self._staging, self._links
        self.has_sides |= bool(links)

        def signed(job: Job, outcome: Outcome) -> None:
            if outcome.code in _BLOCKED_BY_SIDES and (fallback := links[job.row.id].fallback):
                links[job.row.id] = fallback
            elif not outcome.ok and outcome.code not in _OVERTAKEN:
                entered(job, outcome)

        def entered(job: Job, outcome: Outcome) -> None:
            link = links.pop(job.row.id)
            if outcome.ok:
                staging.rewrite(job.row, tuple(link.side), State.ENTERED, job.row.day)
                if not sender.is_dry_run:
                    staging.set_status(job.row, PENDING)
                return
            self.paired.pop(job.row.id, None)
            if outcome.code in (*_OVERTAKEN, Reason.IDENTIFIER_USED):
                staging.mark(job.row, State.DEFERRED)
            else:
                staging.fail(job.row, "", refusal(outcome, self._market))

        for link in links.values():
            await sender.withdraw(link.row, link.side.both_sides().salt)
            if link.signing and link.fallback and sender.was_refused(link.signing.salt):
                await sender.withdraw(link.row, link.signing.salt)
                links[link.row.id] = link.fallback
        await sender.enter(pages_of([link.signing for link in links.values() if link.signing]), signed)
        jobs = [
            Job(x.row, x.side.salt, (*x.first, x.side.side_to_send(self._market)), (x.side.by,)) for x in links.values()
        ]
        await sender.enter(pages_of(jobs), entered)
        links.clear()

    async def pair_shared(self, sender: Sender) -> None:
        """Pair the bookings that both firms have under one reference. If one is refused, the next import does it."""
        await sender.enter(pages_of(self._shared), lambda job, outcome: None)

    async def warnings(self) -> list[str]:
        """Return the warnings about other firms' bookings that resemble a side, or a row declared separate."""
        found: list[str] = []
        for firm, stated in self._stated.items():
            if any(stated.bookings.lists.values()):
                bookings = (await fetch_all_pages(partial(self._market.client.unpaired_bookings, firm))).statement
                found += (escape_invisible(line.warning) for line in bookings.lines if line.warning)
        return found[:MAX_LISTED]

    async def missing(self) -> list[Discrepancy]:
        """Return the firms' trades and sides of the files' trade dates that no row is.

        A trade that was reversed needs no row, and ``unreferenced.py`` compares the trades without references.
        """
        market, found = self._market, list[Discrepancy]()
        for stated in self._stated.values():
            named = {_trade_key(x) for x in stated.trades.values() if x.source == "own" and x.status == "unmatched"}
            for line in _without_reversed(stated.trades.values()):
                if DERIVED_REFERENCE.fullmatch(line.reference):
                    continue
                is_disputed = bool(line.reference) and _trade_key(line) in named  # Its conflicting side is listed.
                if line.source == "own" or (line.status != "unmatched" and not is_disputed):
                    await market.look_up(account for leg in line.legs for account in (leg.giver, leg.taker))
                    legs = ", ".join(
                        f"{market.amount(x.asset, x.amount)} from {market.name(x.giver)} to {market.name(x.taker)}"
                        for x in line.legs
                    )
                    detail = f"{line.status}, traded on {day_text(line.trade_day)}: {legs}"
                    found.append(Discrepancy("missing", line.own_reference or line.reference, detail, line.id.hex()))
        return sorted(found, key=lambda each: each.reference)


def _quantity_of(trade: ImportedTrade) -> tuple[int, bytes, int]:
    """Return the terms that all rows share which may compete for one trade."""
    return trade.trade_day, trade.asset, trade.quantity


def _venue_subjects(stated: _Stated) -> Iterator[tuple[int, bytes]]:
    """Yield the trade date and assets of each venue's trade and divided trade. A transformation loses the assets."""
    for line in stated.trades.values():
        if line.source == "venue" or line.piece_count:
            assets = [b""] if line.has_other_assets else [leg.asset for leg in line.legs]
            yield from ((line.trade_day, asset) for asset in assets)


def _trade_key(line: FirmTradeLine) -> tuple[object, ...]:
    delivery = line.legs[0]
    return line.reference, line.trade_day, delivery.asset, frozenset((delivery.giver, delivery.taker))


def _without_reversed(lines: Iterable[FirmTradeLine]) -> Iterator[FirmTradeLine]:
    """Leave out each settled trade and its reversal, which has the same reference and the opposite legs."""
    settled = defaultdict[tuple[object, ...], list[FirmTradeLine]](list)
    for line in lines:
        legs = frozenset((x.giver, x.taker, x.asset, x.amount) for x in line.legs)
        opposite = frozenset((x.taker, x.giver, x.asset, x.amount) for x in line.legs)
        if line.status != "settled" or not line.reference:
            yield line
        elif reversed_trades := settled[line.reference, line.trade_day, opposite]:
            reversed_trades.pop()
        else:
            settled[line.reference, line.trade_day, legs].append(line)
    yield from chain.from_iterable(settled.values())


def _books_only(operations: tuple[Operation, ...], side: ImportedTrade) -> bool:
    """Return whether a draft enters exactly a row's trade, in the row's own account. The other firm chooses its own."""
    instruct, affirm = without_stamp(operations)
    assert isinstance(instruct, Instruct)
    assert isinstance(affirm, Affirm)
    other = instruct.counterparty if instruct.by == side.own else instruct.by
    expected = side._replace(buyer=other) if side.own == side.seller else side._replace(seller=other)
    return (
        affirm.instruction == instruct.id
        and (instruct.trade_day, instruct.settle_day) == (side.trade_day, side.settle_day)
        and instruct.legs == expected.legs
        and not instruct.tolerance
        and side.as_both[1] in ("", instruct.calendar)
    )
