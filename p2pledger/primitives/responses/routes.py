"""The response of the view ``route``."""

from __future__ import annotations

from typing import Final

from p2pledger.primitives.deferred import dataclass

MAX_GIVEN_OFFERS: Final = 256
"""The limit on the offers that a query for a route names."""


@dataclass(frozen=True, slots=True)
class RouteLine:
    """The lots that a payer takes of one offer, and the totals that it pays and gets for them."""

    offer: bytes
    maker: bytes
    lots: int
    pays: bytes
    pays_decimals: int
    pays_amount: int
    gets: bytes
    gets_decimals: int
    gets_amount: int


@dataclass(frozen=True, slots=True)
class RouteLines:
    """The cheapest route of a payment, in the order of execution.

    ``obstacle`` says why there is none, and is otherwise empty. ``is_exhaustive`` is false if the search reached its
    limit of work, so that it may have missed a route.
    """

    lines: tuple[RouteLine, ...]
    obstacle: str
    is_exhaustive: bool
