"""Settlement instructions: lists, the exceptions queue, and one instruction with its lifecycle."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass, replace
from itertools import islice
from typing import Annotated, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.features.settlement.indexes import QUEUED
from p2pledger.market.features.settlement.rows import InstructionRow, Matched, legs_of
from p2pledger.market.features.settlement.views.break_pairing import Counterparts
from p2pledger.market.features.settlement.views.breaks import is_second_side
from p2pledger.market.features.settlement.views.firm_sides import own_instruction
from p2pledger.market.features.settlement.views.instruction_views import with_brokers
from p2pledger.market.features.settlement.views.selection import hindered_task_keys, open_task_keys
from p2pledger.market.holdings.due import DueItem
from p2pledger.market.index.unsettled import IN_TIME
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.responses.charges import InstructionCharges
from p2pledger.primitives.responses.firm_trade import FirmTrade
from p2pledger.primitives.responses.matching import NO_PLACE, PlaceOfTrade, TradeBreaks
from p2pledger.primitives.responses.views import Forecast, InstructionReasons, MomentLine, ReasonLine, ReasonList
from p2pledger.primitives.schema.field_types import Account, Reference
from p2pledger.primitives.schema.schemas import OPTIONAL, within
from p2pledger.services.web.read_context import ReadContext
from p2pledger.services.web.resources import Limit, Resource, read
from p2pledger.services.web.searching import instruction_named
from p2pledger.services.web.votes import Step, steps_of

MaybeAccount = Annotated[Account, OPTIONAL]
Word = Annotated[str, within(0, 35)]
AfterDue = Annotated[bytes, within(0, 41)]


@dataclass(frozen=True, slots=True)
class InstructionAnswer:
    """One instruction with its lifecycle.

    ``forecast`` is the outcome if it settled now; null once it has ended. ``steps`` are the steps reached, out of
    entry, matched, irrevocable and final. ``block_steps`` are those of its settlement block. If ``retired``, it has
    left the state, and ``/records`` proves it. ``charges`` says which legs are charges, and lists the added ones.
    ``trade`` is its whole trade as one firm sees it; null if the reader may read no firm's view.
    """

    instruction: InstructionReasons
    forecast: Forecast | None
    steps: tuple[MomentLine, ...]
    block_steps: tuple[Step, ...]
    retired: bool = False
    place_of_trade: PlaceOfTrade = NO_PLACE
    charges: InstructionCharges | None = None
    trade: FirmTrade | None = None


def instructions(
    context: ReadContext,
    party: MaybeAccount = b"",
    by: MaybeAccount = b"",
    reference: Word = "",
    settlement: Word = "",
    code: Word = "",
    after: Annotated[Reference, OPTIONAL] = b"",
    limit: Limit = 100,
) -> ReasonList:
    """Instructions with their reasons, filtered by participating ``party``, instructing party (``by``), reference,
    settlement status (pending, failing or settled) or reason code."""
    if settlement not in ("", "pending", "failing", "settled"):
        hint = "Write pending, failing or settled"
        raise InvalidInput(f"{settlement!r} is not a settlement status", hint=hint, code="bad_field")
    lines: list[ReasonLine] = []
    while True:
        page: ReasonList = context.view("instruction_list", party, by, reference, after, limit)
        lines += [one for one in page.lines if settlement in ("", one.line.settlement) and code in ("", one.line.code)]
        if len(lines) > limit:
            return ReasonList(tuple(lines[:limit]), lines[limit - 1].line.id)
        if len(lines) == limit or not page.next or context.is_late:
            return ReasonList(tuple(lines), page.next)
        after = page.next


def _open_trades(
    context: ReadContext, accounts: Collection[bytes], keys: Iterable[bytes]
) -> Iterator[tuple[bytes, InstructionReasons]]:
    """Yield the open trades of these scheduled tasks that the reader may see, each with its task's key.

    With ``accounts``, yield only their trades, each by their firm's own instruction if it has one. A break is one
    trade.
    """
    books, counterparts = context.read.books, Counterparts(context.read)
    for key in (key for key in keys if key[8] in QUEUED):
        item = DueItem.of(key)
        row = books.row(InstructionRow, item.reference)
        if row is None or not row.is_open or not row.is_principal:
            continue
        if accounts and row.by not in accounts and row.counterparty not in accounts:
            if not any(leg.giver in accounts or leg.taker in accounts for leg in legs_of(books, item.reference)):
                continue
        own = own_instruction(books, item.reference, accounts) if accounts else item.reference
        found = context.visible("instruction_reasons", own)
        if found is None and own != item.reference:  # A customer may not read every side of her broker.
            found = context.visible("instruction_reasons", item.reference)
        if found is not None and not is_second_side(context.read, counterparts, item.reference, row, accounts):
            yield key, found


def _queue(context: ReadContext, party: bytes, after: bytes, limit: int, *, is_stuck: bool) -> ReasonList:
    accounts = context.read.with_managed(context.read.accounts(party) if party else ())

    def lines() -> Iterator[tuple[bytes, ReasonLine]]:
        keys = (hindered_task_keys if is_stuck else open_task_keys)(context.read, accounts, after)
        for key, found in _open_trades(context, accounts, keys):
            line = found.told.line
            code = next((side.code for side in found.sides if side.account in accounts), line.code)
            if (line.settlement == "failing" or code not in IN_TIME) is is_stuck:
                yield key, ReasonLine(with_brokers(context.read, replace(line, code=code)), found.why)

    page = list(islice(lines(), limit + 1))
    return ReasonList(tuple([line for _, line in page[:limit]]), page[limit - 1][0] if len(page) > limit else b"")


def exceptions(
    context: ReadContext, party: MaybeAccount = b"", after: AfterDue = b"", limit: Limit = 100
) -> ReasonList:
    """Failing, unmatched and blocked trades with their reasons, each once, the most urgent first."""
    return _queue(context, party, after, limit, is_stuck=True)


def due(context: ReadContext, party: MaybeAccount = b"", after: AfterDue = b"", limit: Limit = 100) -> ReasonList:
    """Trades that only await their settlement time, each once, the earliest first."""
    return _queue(context, party, after, limit, is_stuck=False)


def trade_breaks(context: ReadContext, who: Account, after: Annotated[Reference, OPTIONAL] = b"") -> TradeBreaks:
    """A party's unmatched instructions that nearly match one of the counterparty, with both sides' values."""
    found: TradeBreaks = context.view("trade_breaks", who, after)
    return found


def instruction(
    context: ReadContext, instruction: Annotated[str, within(1, 64)], account: MaybeAccount = b""
) -> InstructionAnswer:
    """One instruction by identifier or reference, with its lifecycle, each side's reason code, any shortfall, and a
    settlement forecast. Its whole trade is shown as the firm of ``account`` sees it; by default, as its sender does."""
    identifier = instruction_named(context, instruction)
    height, found = context.view_at("instruction_reasons", identifier)
    line, steps = found.told.line, [moment for moment in found.told.moments if moment.height]
    forecast: Forecast | None = None
    if line.processing in ("pending", "accepted") and line.settlement != "settled":
        forecast = context.view("forecast", identifier)
    if (
        line.matching == "matched"
        and (matched := _matched(context, identifier, height)).height > context.past.index.base
    ):
        steps.insert(1, matched)
    final = next((step.height for step in steps if step.name == "final"), 0)
    way = steps_of(context, context.block(final).header) if final >= context.past.first_height else ()
    _, place = context.view_at("place_of_trade", identifier)
    _, charges = context.view_at("instruction_charges", identifier)
    trade = (context.view if account else context.visible)("firm_trade", identifier, account, 0)
    return InstructionAnswer(found, forecast, tuple(steps), way, height < context.height, place, charges, trade)


def _matched(context: ReadContext, identifier: bytes, last: int) -> MomentLine:
    """Find the height of matching in the row's history, since the row does not record it."""

    def is_matched(height: int) -> bool:
        row = Books(context.past.index.at(height)).row(InstructionRow, identifier)
        return row is not None and row.matched is Matched.MATCHED

    height = bisect_left(range(last), True, context.past.index.base, key=is_matched)
    return MomentLine("matched", height, context.past.index.time_at(height) or 0)


_TAG: Final = "Instructions"
RESOURCES: Final[tuple[Resource, ...]] = (
    read("/instructions", instructions, _TAG),
    read("/instructions/{instruction}", instruction, _TAG),
    read("/exceptions", exceptions, _TAG),
    read("/parties/{who}/breaks", trade_breaks, _TAG),
    read("/due", due, _TAG),
)
