"""Payments across currencies: a node quotes the cheapest route over standing offers, and one transaction pays it.

The client adds up the route itself, and each ``take_offer`` states the quoted amounts and refuses an asset that is ex.
So the transaction costs exactly the quote in smallest units, or is refused as a whole. As in every call, the node
supplies the decimals that convert the caller's amounts.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import field, fields
from decimal import Decimal

from p2pledger.client.api.ledger_base import LedgerBase
from p2pledger.client.api.outcomes import Outcome
from p2pledger.client.api.preparing.references import resolve_identifier
from p2pledger.client.api.reading.queries import Queries
from p2pledger.client.api.sending.deliveries import TransactionIntent
from p2pledger.engine.rpc.arguments import checks_arguments
from p2pledger.primitives.chain.idempotency import NO_KEY
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput, PeerFault
from p2pledger.primitives.market.offers import TakeOffer
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.responses.routes import MAX_GIVEN_OFFERS, RouteLines
from p2pledger.primitives.schema.salts import digest_of
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.amounts import amount_of, amount_text


@dataclass(frozen=True, slots=True)
class RouteStep:
    """The lots that the payer takes of one offer, and the totals that it pays and gets for them."""

    offer: str
    maker: str
    lots: int
    pays: str
    pays_amount: Decimal
    gets: str
    gets_amount: Decimal


@dataclass(frozen=True, slots=True)
class Route:
    """A quote for a payment. It costs ``cost`` of the asset ``source``.

    ``surplus`` has the amounts, by asset, that whole lots leave with the payer. ``is_exhaustive`` is false if the
    search reached its limit of work, so that a cheaper route may exist. ``operations`` pay exactly this quote.
    """

    source: str
    cost: Decimal
    steps: tuple[RouteStep, ...]
    surplus: dict[str, Decimal]
    is_exhaustive: bool
    operations: tuple[Operation, ...] = field(repr=False)


@dataclass(frozen=True, slots=True)
class RouteOutcome(Outcome):
    """The outcome of a payment by a route. ``route`` is the quote that was signed, or None for a repeat."""

    route: Route | None = field(default=None, compare=False)


async def fetch_route(
    client: Queries, names: Names, transfer: Transfer, source: bytes, limit: int | None, offers: Sequence[str]
) -> Route:
    """Return the cheapest route that funds a transfer. Raises InvalidInput ``no_route`` or ``too_expensive``."""
    if len(offers) > MAX_GIVEN_OFFERS or not transfer.amount:
        raise InvalidInput(f"a route needs an amount above zero, and at most {MAX_GIVEN_OFFERS} offers", code="usage")
    given = tuple([await resolve_identifier(client, "offer", each) for each in offers])
    payment = transfer.source, transfer.target, transfer.asset, transfer.amount
    found = (await client.view(RouteLines, "route", *payment, source, given)).statement
    doubt = "" if found.is_exhaustive else "The search was cut short. Name fewer offers, or pay in parts"
    if found.obstacle:
        hint = doubt or "'p2pledger docs routes' says which offers count, and how to name them with --offer"
        raise InvalidInput("there is no route for this payment", why=found.obstacle, hint=hint, code="no_route")
    changes = Counter({transfer.asset: -transfer.amount})
    for line in found.lines:
        changes[line.pays] -= line.pays_amount
        changes[line.gets] += line.gets_amount
    cost, decimals = -changes.pop(source, 0), names.decimals
    if any(change < 0 for change in changes.values()):
        raise PeerFault("the node's route would spend another asset of the payer", code="malformed")
    if limit is not None and cost > limit:
        why = f"the route costs {amount_text(cost, decimals[source])} {asset_text(source)}"
        raise InvalidInput("the payment would exceed its limit", why=why, hint=doubt, code="too_expensive")

    def describe(asset: bytes, units: int) -> tuple[str, Decimal]:
        return asset_text(asset), amount_of(units, decimals[asset])

    steps, takes = [], []
    for line in found.lines:
        pays, gets = (line.pays, line.pays_amount), (line.gets, line.gets_amount)
        maker = names.name_of(line.maker) or line.maker.hex()
        steps.append(RouteStep(line.offer.hex(), maker, line.lots, *describe(*pays), *describe(*gets)))
        takes.append(TakeOffer(line.offer, transfer.source, line.lots, *pays, *gets, cum_only=True))
    surplus = dict(describe(asset, units) for asset, units in changes.items() if units)
    return Route(*describe(source, cost), tuple(steps), surplus, found.is_exhaustive, (*takes, transfer))


def payment_digest(transfer: Transfer) -> bytes:
    """Return the digest by which an idempotency key knows a payment. A repeat may have another route or limit."""
    return digest_of([transfer])


class RouteCalls(LedgerBase):
    """The methods of ``Ledger`` for payments across currencies."""

    @checks_arguments
    async def find_route(
        self,
        payer: str,
        payee: str,
        asset: str,
        amount: str | int | Decimal,
        *,
        source: str,
        offers: Sequence[str] = (),
    ) -> Route:
        """Quote the cheapest way to deliver an amount of ``asset`` from the payer's units of ``source``.

        With ``offers``, only those are used. Raises InvalidInput ``no_route``.
        """
        return await self._fetch_route(await self._build_transfer(payer, payee, asset, amount), source, None, offers)

    @checks_arguments
    async def pay_by_route(
        self,
        payer: str,
        payee: str,
        asset: str,
        amount: str | int | Decimal,
        *,
        source: str,
        at_most: str | int | Decimal,
        offers: Sequence[str] = (),
        reference: str = "",
        once: str = NO_KEY,
        timeout_s: float = 60.0,
    ) -> RouteOutcome:
        """Find a route as ``find_route`` does, and pay by it atomically, for ``at_most`` of ``source``.

        The outcome has the ``route``. It is a refusal if an offer has changed meanwhile. Raises InvalidInput
        ``no_route`` or ``too_expensive``, and then sends nothing.
        """
        transfer = await self._build_transfer(payer, payee, asset, amount, reference)
        _, limit = await self._amount_to_units(source, at_most)
        digest, route = payment_digest(transfer) if once else b"", None
        intent = TransactionIntent((), bytes(32), (), once, digest, digest)
        if once and (earlier := self.client.find_signed(once)):
            intent.earlier = earlier
        else:
            try:
                route = await self._fetch_route(transfer, source, limit, offers)
                intent.payer, intent.keypairs = await self.signing(route.operations)
                intent.operations = route.operations
            except InvalidInput:  # The first call may have used up the offers.
                intent.outcome = await self._find_first(once, digest, payer, timeout_s)
                if intent.outcome is None:
                    raise
        await self.client.execute_intents([intent], timeout_s)
        assert intent.outcome is not None
        values = {each.name: getattr(intent.outcome, each.name) for each in fields(Outcome)}
        return RouteOutcome(**values, route=None if intent.outcome.is_repeat else route)

    async def _build_transfer(
        self, payer: str, payee: str, asset: str, amount: str | int | Decimal, reference: str = ""
    ) -> Transfer:
        given = {"source": payer, "target": payee, "asset": asset, "amount": amount, "reference": reference or None}
        transfer = await self.operation("transfer", **given)
        assert isinstance(transfer, Transfer)
        return transfer

    async def _fetch_route(self, transfer: Transfer, source: str, limit: int | None, offers: Sequence[str]) -> Route:
        asset, _ = await self._amount_to_units(source, 0)
        return await self._read_with_names(
            lambda names: fetch_route(self.client, names, transfer, asset, limit, offers)
        )
