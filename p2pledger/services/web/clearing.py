"""The markets that have netting terms. Their cycles, nets and losses are views."""

from __future__ import annotations

from collections import defaultdict
from contextlib import suppress
from typing import Final

from p2pledger.engine.application import NotEntitled
from p2pledger.market.conditions.markets import MarketRow
from p2pledger.market.features.netting.defaults import DefaultRow
from p2pledger.market.features.netting.views import losses
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.deferred import dataclass
from p2pledger.services.web.read_context import ReadContext
from p2pledger.services.web.resources import Resource, read


@dataclass(frozen=True, slots=True)
class MarketLine:
    market: str
    mode: str
    closed_cycles: int
    defaults: tuple[bytes, ...]
    """The accounts that were declared in default, as far as the reader may see their losses."""


@dataclass(frozen=True, slots=True)
class Markets:
    lines: tuple[MarketLine, ...]


def markets(context: ReadContext) -> Markets:
    """The markets that have netting terms."""
    defaults: dict[str, list[bytes]] = defaultdict(list)
    for _, default in context.read.books.rows(DefaultRow):
        with suppress(NotEntitled):
            losses(context.read, Fields((default.market, default.account), what="losses", count=2))
            defaults[default.market].append(default.account)
    rows = sorted((row for _, row in context.read.books.rows(MarketRow)), key=lambda row: row.name)
    return Markets(
        tuple(MarketLine(row.name, row.mode.name.lower(), row.cycle - 1, tuple(defaults[row.name])) for row in rows)
    )


RESOURCES: Final[tuple[Resource, ...]] = (read("/markets", markets, "Market"),)
