"""Reads reorganisations and their outturns, and returns them with party names and decimal amounts."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from decimal import Decimal
from functools import partial

from p2pledger.client.api.ledger_base import LedgerBase
from p2pledger.client.api.paging import all_pages
from p2pledger.client.api.queries import Questions, Viewed
from p2pledger.client.api.references import identifier_named
from p2pledger.engine.rpc.arguments import checked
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


async def reorganisation_named(client: Questions, action: str) -> Viewed[ReorganisationStatus]:
    """Return the reorganisation with this identifier or unique prefix."""
    return await client.reorganisation(await identifier_named(client, "action", action))


async def outturns_of(client: Questions, party: bytes) -> Viewed[Outturns]:
    """Return all pages of a party's outturns."""
    return await all_pages(partial(client.outturns, party))


def _amounts(amounts: Iterable[AssetAmount]) -> dict[str, Decimal]:
    return {asset_text(each.asset): Decimal(each.amount) for each in amounts}


def reorganisation_of(found: ReorganisationStatus, names: Names) -> Reorganisation:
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
        _amounts(found.needs),
    )


def outturn_of(line: OutturnLine, names: Names) -> ExpectedOutturn:
    """Convert a line of a node's response to an ``ExpectedOutturn``, with party names and decimal amounts."""
    return ExpectedOutturn(
        line.action.hex(),
        line.kind,
        names.name_of(line.account) or line.account.hex(),
        asset_text(line.asset),
        line.effective_ms,
        line.option,
        Decimal(line.units),
        _amounts(line.receives),
    )


class ReorganisationCalls(LedgerBase):
    """The methods of ``Ledger`` for reorganisations."""

    @checked
    async def reorganisation(self, action: str) -> Reorganisation:
        """Return a split, merger, tender or the like. ``market.announce_reorganisation`` announces one."""
        answer = await self._answered(lambda: reorganisation_named(self.client, action))
        return reorganisation_of(answer.statement, await self.names(fresh=True))

    @checked
    async def outturns(self, who: str) -> list[ExpectedOutturn]:
        """Return a party's elections, and its expected proceeds from announced reorganisations."""
        party = await self._account(who, names := await self.names(fresh=True))
        answer = await self._answered(lambda: outturns_of(self.client, party))
        return [outturn_of(line, names) for line in answer.statement.lines]
