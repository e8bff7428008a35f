"""Reads reorganisations and their outturns, and returns them with party names and decimal amounts."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from decimal import Decimal
from functools import partial

from p2pledger.client.api.ledger_base import LedgerBase
from p2pledger.client.api.preparing.references import resolve_identifier
from p2pledger.client.api.reading.paging import fetch_all_pages
from p2pledger.client.api.reading.queries import Queries
from p2pledger.client.api.views.base import Viewed
from p2pledger.engine.rpc.arguments import checks_arguments
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.responses.reorganisations import AssetAmount, OutturnLine, Outturns, ReorganisationStatus


@dataclass(frozen=True, slots=True)
class Reorganisation:
    """A reorganisation. ``status`` is announced, converting, done, withdrawn or lapsed; ``summary`` explains it.

    ``elected`` has the units of each option. ``needs`` is what ``by`` must provide, and an estimate while announced.
    """

    id: str
    kind: str
    asset: str
    by: str
    effective_ms: int
    status: str
    summary: str
    elected: Mapping[int, Decimal]
    needs: Mapping[str, Decimal]


@dataclass(frozen=True, slots=True)
class ExpectedOutturn:
    """The proceeds that an account ``receives`` for some of its units in a reorganisation.

    An amount that it must pay is negative. ``option`` is 0 without an election.
    """

    action: str
    kind: str
    account: str
    asset: str
    effective_ms: int
    option: int
    units: Decimal
    receives: Mapping[str, Decimal]


async def resolve_reorganisation(client: Queries, action: str) -> Viewed[ReorganisationStatus]:
    """Return the reorganisation with this identifier or unique prefix."""
    return await client.reorganisation(await resolve_identifier(client, "action", action))


async def fetch_outturns(client: Queries, party: bytes) -> Viewed[Outturns]:
    """Return all pages of a party's outturns."""
    return await fetch_all_pages(partial(client.outturns, party))


def _amounts_by_asset(amounts: Iterable[AssetAmount]) -> dict[str, Decimal]:
    return {asset_text(each.asset): Decimal(each.amount) for each in amounts}


def to_reorganisation(found: ReorganisationStatus, names: Names) -> Reorganisation:
    """Convert a node's response to a ``Reorganisation``, with party names and decimal amounts."""
    return Reorganisation(
        found.action.hex(),
        found.kind,
        asset_text(found.asset),
        names.name_of(found.by) or found.by.hex(),
        found.effective_ms,
        found.status,
        found.next,
        {each.option: Decimal(each.elected) for each in found.options},
        _amounts_by_asset(found.needs),
    )


def to_outturn(line: OutturnLine, names: Names) -> ExpectedOutturn:
    """Convert a line of a node's response to an ``ExpectedOutturn``, with party names and decimal amounts."""
    return ExpectedOutturn(
        line.action.hex(),
        line.kind,
        names.name_of(line.account) or line.account.hex(),
        asset_text(line.asset),
        line.effective_ms,
        line.option,
        Decimal(line.units),
        _amounts_by_asset(line.receives),
    )


class ReorganisationCalls(LedgerBase):
    """The methods of ``Ledger`` for reorganisations."""

    @checks_arguments
    async def reorganisation(self, action: str) -> Reorganisation:
        """Return a split, merger, tender or the like. ``market.announce_reorganisation`` announces one."""
        answer = await self._read_with_retry(lambda: resolve_reorganisation(self.client, action))
        return await self._display(lambda names: to_reorganisation(answer.statement, names))

    @checks_arguments
    async def outturns(self, who: str) -> list[ExpectedOutturn]:
        """Return a party's elections, and its expected proceeds from announced reorganisations."""
        party = await self._resolve_party(who)
        answer = await self._read_with_retry(lambda: fetch_outturns(self.client, party))
        return await self._display(lambda names: [to_outturn(line, names) for line in answer.statement.lines])
