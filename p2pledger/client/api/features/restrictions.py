"""Reads transfer restrictions and sales, and returns them with party names and decimal amounts."""

from __future__ import annotations

from decimal import Decimal
from functools import partial

from p2pledger.client.api.ledger_base import LedgerBase
from p2pledger.client.api.preparing.references import resolve_identifier
from p2pledger.client.api.reading.paging import fetch_all_pages
from p2pledger.client.api.reading.queries import Queries
from p2pledger.client.api.views.base import Viewed
from p2pledger.engine.rpc.arguments import checks_arguments
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.names import asset_id, asset_text
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.responses.restrictions import Restrictions, SaleLine, Sales
from p2pledger.primitives.text.amounts import amount_of


@dataclass(frozen=True, slots=True)
class ShareRestrictions:
    """The terms of a restricted share, named as in ``restrict_transfers``. An amendment ``replaces`` their ``version``.

    ``delivered`` is the used part of ``issuable``. ``takeover`` is the corporate action of an agreed drag-along.
    """

    asset: str
    money: str
    version: int
    company: str
    founders: tuple[str, ...]
    representatives: tuple[str, ...]
    threshold: int
    needs_approval: bool
    company_refusal: bool
    investor_refusal: bool
    tag_along: bool
    company_days: int
    investor_days: int
    locked_until_ms: int
    founders_locked_until_ms: int
    drag_majority: str
    floor_price: Decimal | None
    issuable: Decimal | None
    delivered: Decimal
    takeover: str


@dataclass(frozen=True, slots=True)
class Sale:
    """A sale of restricted shares, or a drag-along. A drag-along has no ``seller``, and counts the ``consenting``
    shares.

    While it is open, ``status`` is offered, company_decides, investors_decide, holders_consent, allotting or
    delivering. It ends as completed, failed, cancelled, rejected, expired or agreed. ``action`` is the corporate action
    that carries out an agreed drag-along.
    """

    id: str
    kind: str
    status: str
    note: str
    seller: str
    buyer: str
    asset: str
    quantity: Decimal
    sold: Decimal
    consenting: Decimal
    needed: Decimal
    price: Decimal
    money: str
    rights: tuple[str, ...]
    deadline_ms: int
    action: str


async def resolve_sale(client: Queries, sale: str | bytes) -> Viewed[SaleLine]:
    """Return the sale with this identifier or unique prefix."""
    return await client.sale(await resolve_identifier(client, "sale", sale))


async def fetch_sales(client: Queries, party: bytes) -> Viewed[Sales]:
    """Return all open sales that concern a party, the earliest deadline first."""
    return await fetch_all_pages(partial(client.sales, party), key=lambda line: line.deadline_ms)


def _account_name(names: Names, account: bytes) -> str:
    return names.name_of(account) or account.hex() if account else ""


def to_restrictions(line: Restrictions, names: Names) -> ShareRestrictions:
    """Convert a share's transfer restrictions in a node's response to party names and decimal amounts."""
    return ShareRestrictions(
        asset_text(line.asset),
        asset_text(line.money),
        line.version,
        _account_name(names, line.company),
        tuple(_account_name(names, each) for each in line.founders),
        tuple(_account_name(names, each) for each in line.representatives),
        line.threshold,
        line.needs_approval,
        line.company_refusal,
        line.investor_refusal,
        line.tag_along,
        line.company_days,
        line.investor_days,
        line.locked_until_ms,
        line.founders_locked_until_ms,
        line.drag_majority,
        Decimal(line.floor_price) if line.floor_price else None,
        amount_of(line.issuable, line.decimals) if line.issuable else None,
        amount_of(line.delivered, line.decimals),
        line.takeover.hex(),
    )


def to_sale(line: SaleLine, names: Names) -> Sale:
    """Convert a sale in a node's response to a ``Sale``, with party names and decimal amounts."""
    return Sale(
        line.sale.hex(),
        line.kind,
        line.status,
        line.note,
        _account_name(names, line.seller),
        _account_name(names, line.buyer),
        asset_text(line.asset),
        amount_of(line.quantity, line.decimals),
        amount_of(line.sold, line.decimals),
        amount_of(line.consenting, line.decimals),
        amount_of(line.needed, line.decimals),
        Decimal(line.price),
        asset_text(line.money),
        line.rights,
        line.deadline_ms,
        line.action.hex(),
    )


class RestrictionCalls(LedgerBase):
    """The methods of ``Ledger`` for transfer restrictions."""

    @checks_arguments
    async def restrictions(self, asset: str) -> ShareRestrictions:
        """Return the transfer restrictions of a share. ``market.restrict_transfers`` sets them."""
        answer = await self._read_with_retry(lambda: self.client.restrictions(asset_id(asset)))
        return await self._display(lambda names: to_restrictions(answer.statement, names))

    @checks_arguments
    async def sale(self, sale: str | bytes) -> Sale:
        """Return a sale of restricted shares, or a drag-along. ``market.offer_sale`` and ``propose_drag`` make them."""
        answer = await self._read_with_retry(lambda: resolve_sale(self.client, sale))
        return await self._display(lambda names: to_sale(answer.statement, names))

    @checks_arguments
    async def sales(self, who: str) -> list[Sale]:
        """Return the open sales and drag-alongs in which a party is the seller or buyer, or may have a right."""
        party = await self._resolve_party(who)
        answer = await self._read_with_retry(lambda: fetch_sales(self.client, party))
        return await self._display(lambda names: [to_sale(line, names) for line in answer.statement.lines])
