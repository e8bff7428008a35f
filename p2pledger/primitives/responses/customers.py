"""The response of the view that lists a customer's holdings at brokers."""

from __future__ import annotations

from p2pledger.primitives.deferred import dataclass


@dataclass(frozen=True, slots=True)
class CustomerHolding:
    """Units that a broker holds for a customer, in her sub-account or as her share of its omnibus ``account``.

    ``frozen`` is part of ``free``.
    """

    account: bytes
    broker: bytes
    is_share: bool
    asset: bytes
    decimals: int
    free: int
    locked: int
    frozen: int


@dataclass(frozen=True, slots=True)
class CustomerHoldings:
    """A page of a customer's holdings at brokers, by account and asset, as far as the reader may know them."""

    lines: tuple[CustomerHolding, ...]
    next: bytes
