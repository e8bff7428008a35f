"""The cash ladder: a party's opening balance, and its receipts, payments and closing balance on each day."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator
from itertools import groupby
from typing import Annotated, Final

from p2pledger.market.catalogue import FEATURES
from p2pledger.market.conditions.orders import orders_over
from p2pledger.market.feature import CashFlow, NotApplicable, UnknownFlows
from p2pledger.market.reading.days import calendar_of
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.names import AssetKind
from p2pledger.primitives.schema.field_types import Account
from p2pledger.primitives.schema.schemas import within
from p2pledger.services.web.read_context import ReadContext
from p2pledger.services.web.resources import Resource, read


@dataclass(frozen=True, slots=True)
class RungPart:
    """The net flow of one source on one day. The balance includes it if it ``is_counted``."""

    source: str
    is_counted: bool
    amount: int


@dataclass(frozen=True, slots=True)
class Rung:
    """One day. Overdue amounts count today. ``unmatched`` is the net of the uncertain flows, which ``balance`` leaves
    out: unmatched trades, overdue income, obligations and queued payments owed to the party, and calls for cover.
    ``sources``: instruction, committed, netting, repo, contract, margin, income, market_claim, issuer, payment,
    penalty, obligation or earmark. ``parts`` has the net of each source."""

    day: int
    incoming: int
    outgoing: int
    balance: int
    unmatched: int
    sources: tuple[str, ...]
    parts: tuple[RungPart, ...] = ()


@dataclass(frozen=True, slots=True)
class Ladder:
    """The ladder of one money. ``opening`` is the free balance plus the money locked for instructions or earmarked.
    If it ``is_under_order``, a regulatory order covers the money, and the balance may not be available."""

    asset: bytes
    decimals: int
    opening: int
    days: tuple[Rung, ...]
    is_under_order: bool = False


@dataclass(frozen=True, slots=True)
class Ladders:
    """One ladder for each money. Payments that depend on an unpublished value are left out: ``left_out`` lists their
    contracts, and ``left_out_bonds`` their bonds."""

    lines: tuple[Ladder, ...]
    left_out: tuple[bytes, ...]
    left_out_bonds: tuple[bytes, ...] = ()


def ladder(context: ReadContext, who: Account, days: Annotated[int, within(1, 36_500)] = 90) -> Ladders:
    """The cash ladder of a party for the given number of days."""
    accounts = set(context.read.accounts_for("the cash ladder of", who))
    today = calendar_of(context.read.version).day_of(context.time_ms)
    context.read.last_day = today + days
    flows: list[CashFlow] = []
    left_out: dict[str, list[bytes]] = {"contract": [], "bond": []}
    for feature in FEATURES:
        for each in (
            () if isinstance(feature.cash_ladder, NotApplicable) else feature.cash_ladder(context.read, accounts)
        ):
            if isinstance(each, UnknownFlows):
                left_out[each.kind].append(each.reference)
            else:
                flows.append(each)
    opening = Counter[bytes]()
    for held in context.view("positions", who).lines:
        opening[held.asset] += sum(
            one.amount for one in held.buckets if one.bucket == "free" or one.what in ("instruction", "earmark")
        )
    by_asset: defaultdict[bytes, list[CashFlow]] = defaultdict(list)
    for flow in sorted(flows, key=lambda flow: flow.day):
        if flow.amount and flow.day <= today + days:
            by_asset[flow.asset].append(flow)
    lines = [
        Ladder(
            asset,
            context.decimals(asset),
            opening[asset],
            tuple(_rungs(opening[asset], by_asset[asset], today)),
            any(orders_over(context.read.books, asset, account) for account in accounts),
        )
        for asset in sorted({*opening, *by_asset})
        if context.asset(asset).kind is AssetKind.MONEY
    ]
    return Ladders(tuple(lines), tuple(left_out["contract"]), tuple(left_out["bond"]))


def _rungs(balance: int, flows: list[CashFlow], today: int) -> Iterator[Rung]:
    for day, group in groupby(flows, lambda flow: max(flow.day, today)):
        those = list(group)
        incoming = sum(flow.amount for flow in those if flow.is_agreed and flow.amount > 0)
        outgoing = -sum(flow.amount for flow in those if flow.is_agreed and flow.amount < 0)
        unmatched = sum(flow.amount for flow in those if not flow.is_agreed)
        balance += incoming - outgoing
        nets = Counter[tuple[str, bool]]()
        for flow in those:
            nets[flow.source, flow.is_agreed] += flow.amount
        parts = tuple([RungPart(*key, amount) for key, amount in sorted(nets.items())])
        yield Rung(day, incoming, outgoing, balance, unmatched, tuple(sorted({each.source for each in parts})), parts)


RESOURCES: Final[tuple[Resource, ...]] = (read("/parties/{who}/ladder", ladder, "Members"),)
