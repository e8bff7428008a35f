"""Statements of account, as ``p2pledger statement`` makes them."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from heapq import merge
from itertools import islice
from typing import Annotated, Final

import trio

from p2pledger.client.api.preparing.prefixes import is_full_id
from p2pledger.client.api.reading.account_statement import SHARE_BUCKET, Balance, Line, account_statement
from p2pledger.market.index.runs import NEWEST
from p2pledger.oversight.reports.period import period_of
from p2pledger.primitives.names import asset_id, asset_text
from p2pledger.primitives.responses.obligations import ObligationLine
from p2pledger.primitives.schema.field_types import Account, AssetName
from p2pledger.primitives.schema.schemas import OPTIONAL, within
from p2pledger.primitives.text.dates import DAY_MS, day_text
from p2pledger.primitives.text.display import to_json_value
from p2pledger.services.web.read_context import ANSWER_S, ReadContext, TooLong
from p2pledger.services.web.resources import Resource, do
from p2pledger.services.web.services import Errand

MAX_LINES: Final = 10_000


@dataclass(frozen=True, slots=True)
class StatementAnswer:
    """A statement of account.

    ``adds_up``: the lines lead from each opening balance to its closing balance. ``obligations``: the debts that
    were open at the close. ``labels``: the names of the securities, and of the counterparties that are no parties.
    ``next``: the rest of the period, if this page covers only a part of it. Its balances are then those of the part.
    """

    adds_up: bool
    balances: tuple[Balance, ...]
    lines: tuple[Line, ...]
    obligations: tuple[ObligationLine, ...] = ()
    labels: Mapping[str, str] = field(default_factory=dict)
    next: int = 0


async def statement(
    errand: Errand,
    who: Account,
    first: Annotated[str, within(1, 40)],
    last: Annotated[str, within(0, 40)] = "",
    asset: Annotated[AssetName, OPTIONAL] = b"",
    after: Annotated[int, within(0, 2**62)] = 0,
    limit: Annotated[int, within(0, 1_000)] = 0,
) -> StatementAnswer:
    """The statement of account of a party, from the day ``first`` to the end of the day ``last``, or until now.

    Days follow the calendars of the registers. For another time zone, give times instead.
    With ``limit``, it comes in pages. Each is the statement of some whole blocks, and ends once the party has had that
    many events.
    """

    def readable(context: ReadContext) -> frozenset[bytes]:
        """Return the party's accounts that the reader may see. The node's own key sees them all."""
        accounts = context.read.accounts_for("the statement of", who)
        if asset:
            context.asset(asset)
        return frozenset(accounts)

    def shows(*accounts: bytes) -> bool:
        return not allowed.isdisjoint(accounts)

    following = 0
    heights: tuple[int, int] | None = None

    async def choose_part(opening: int, closing: int) -> tuple[int, int]:
        nonlocal following
        opening, closing = heights or (opening, closing)
        start = min(max(opening, after), closing)
        end = await errand.read_state(partial(_end_of_page, allowed, start, limit)) if limit else closing
        following = end if end < closing else 0
        return start, min(end, closing)

    allowed = await errand.read_state(readable)
    if ":" in first + last:
        heights, first = await errand.read_state(partial(_timed_period, first, last))
        last = ""
    client = await errand.desk.client()
    with trio.move_on_after(ANSWER_S):
        name, chooser = asset_text(asset) if asset else "", choose_part if after or limit or heights else None
        making = account_statement(client, who, first, last, asset=name, choose_part=chooser)
        async with errand.desk.long_work, making as made:
            owed = tuple([each for each in made.obligations if shows(each.debtor, each.creditor)])
            if pooled := {each.account for each in made.balances if each.bucket == SHARE_BUCKET}:
                allowed |= await errand.read_state(
                    lambda context: {x for x in pooled if context.scope.looks_through(x, None, who)}
                )
            lines = tuple(islice((line for line in made.lines() if shows(line.account)), MAX_LINES + 1))
            balances = tuple([each for each in made.balances if shows(each.account)])
            if any(each.frozen for each in balances):
                balances = await errand.read_state(partial(_hide_customers_freezes, balances))
            if len(lines) + len(owed) <= MAX_LINES:
                labels = await errand.read_state(partial(_labels, balances, lines))
                adds_up = all(each.is_reconciled for each in balances)
                return StatementAnswer(adds_up, balances, lines, owed, labels, following)
    narrower = (
        "Ask for one asset, since a page has whole blocks"
        if limit
        else "Give a limit, or ask for fewer days or one asset"
    )
    hint = f"{narrower}. p2pledger statement writes one of any length"
    raise TooLong(f"the statement has more than {MAX_LINES:,} lines, or takes too long", hint=hint)


def _timed_period(first: str, last: str, context: ReadContext) -> tuple[tuple[int, int], str]:
    """Return the heights that open and close a period, and a day that begins before it in every calendar."""
    heights = period_of(context.past, first, last)
    next_ms = context.past.index.time_at(min(heights[0] + 1, context.height)) or 0
    return heights, day_text(next_ms // DAY_MS - 1)


def _end_of_page(accounts: frozenset[bytes], after: int, limit: int, context: ReadContext) -> int:
    """Return the height of the accounts' last event on a page that begins after a height; ``NEWEST`` if none follow."""
    heights = (context.past.index.entry_heights(account, after + 1) for account in accounts)
    first = list(islice(merge(*heights), limit + 1))
    return first[limit - 1] if len(first) > limit else NEWEST


def _labels(balances: tuple[Balance, ...], lines: tuple[Line, ...], context: ReadContext) -> dict[str, str]:
    others = {each for line in lines for each in (line.counterparty, line.business_counterparty) if is_full_id(each)}
    labels = context.labels([*map(bytes.fromhex, others), *(asset_id(each.asset) for each in balances)])
    return {to_json_value(each): label for each, label in labels.items()}


def _hide_customers_freezes(balances: tuple[Balance, ...], context: ReadContext) -> tuple[Balance, ...]:
    """Clear the frozen amounts that would link a sub-account to its customer for this reader."""
    hidden = {
        each for each in balances if each.frozen and context.scope.hides_customer(each.account, asset_id(each.asset))
    }
    return tuple([replace(each, frozen=0 * each.frozen) if each in hidden else each for each in balances])


RESOURCES: Final[tuple[Resource, ...]] = (do("GET", "/parties/{who}/statement", statement, "Members"),)
