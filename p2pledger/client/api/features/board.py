"""Reads the over-the-counter board from a node, and returns its postings with party names and decimal amounts."""

from __future__ import annotations

from decimal import Decimal
from functools import partial

from p2pledger.client.api.ledger_base import LedgerBase
from p2pledger.client.api.reading.paging import fetch_all_pages
from p2pledger.client.api.reading.queries import Queries
from p2pledger.client.api.views.base import Viewed
from p2pledger.engine.rpc.arguments import checks_arguments
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.names import asset_id, asset_text
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.responses.board import PostingLine, Postings


@dataclass(frozen=True, slots=True)
class Posting:
    """An open indication, request, quote or counter_offer, with values as ``Ledger.market`` takes them.

    ``side`` is that of ``by``. Everybody may answer a posting without ``addressees``. ``quantity`` is the remaining
    quantity, as far as the reader may know it, and ``price`` is that of one unit. Only quotes have a ``lot``, in whose
    multiples they trade, and an ``origin``: the indication or request with which their negotiation began.
    """

    id: str
    kind: str
    by: str
    addressees: tuple[str, ...]
    side: str
    security: str
    quantity: Decimal
    lot: Decimal | None
    price: Decimal | None
    money: str
    origin: str
    expires_ms: int


async def fetch_board(client: Queries, security: str = "") -> Viewed[Postings]:
    """Return all postings that everybody may answer, or those of one security."""
    asset = asset_id(security) if security else b""
    return await fetch_all_pages(partial(client.board, asset), key=_by_security_and_age)


async def fetch_negotiations(client: Queries, party: bytes) -> Viewed[Postings]:
    """Return all postings by a party or to it."""
    return await fetch_all_pages(partial(client.negotiations, party), key=_by_security_and_age)


def _by_security_and_age(line: PostingLine) -> tuple[bytes, int]:
    return line.security, line.posted_ms


def to_postings(answer: Viewed[Postings], names: Names) -> list[Posting]:
    """Convert a node's response to postings with party names and decimal amounts."""

    def account_name(account: bytes) -> str:
        return names.name_of(account) or account.hex()

    return [
        Posting(
            line.posting.hex(),
            line.kind,
            account_name(line.by),
            tuple(map(account_name, line.addressees)),
            line.side,
            asset_text(line.security),
            Decimal(line.quantity),
            Decimal(line.lot) if line.lot else None,
            Decimal(line.price) if line.price else None,
            asset_text(line.money),
            line.origin.hex(),
            line.expires_ms,
        )
        for line in answer.statement.lines
    ]


class BoardCalls(LedgerBase):
    """The methods of ``Ledger`` for the over-the-counter board."""

    @checks_arguments
    async def board(self, security: str = "") -> list[Posting]:
        """Return the indications and requests on the over-the-counter board that everybody may answer."""
        answer = await self._read_with_retry(lambda: fetch_board(self.client, security))
        return await self._display(lambda names: to_postings(answer, names))

    @checks_arguments
    async def negotiations(self, who: str) -> list[Posting]:
        """Return the open indications, requests and quotes by a party or to it."""
        party = await self._resolve_party(who)
        answer = await self._read_with_retry(lambda: fetch_negotiations(self.client, party))
        return await self._display(lambda names: to_postings(answer, names))
