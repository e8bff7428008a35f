"""The responses of the views ``restrictions``, ``sale`` and ``sales``. Prices are exact decimal texts."""

from __future__ import annotations

from p2pledger.primitives.deferred import dataclass


@dataclass(frozen=True, slots=True)
class Restrictions:
    """The terms of a restricted share, as in ``restrict_transfers``. An amendment names their ``version``.

    ``founders`` are those that the reader may know. ``drag_majority`` is a text such as ``75%``; it and ``floor_price``
    are empty if the terms have none. ``delivered`` is how many of the ``issuable`` shares the company has issued or
    delivered. ``takeover`` is the corporate action of an agreed drag-along that has not ended.
    """

    asset: bytes
    money: bytes
    version: int
    company: bytes
    founders: tuple[bytes, ...]
    representatives: tuple[bytes, ...]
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
    floor_price: str
    decimals: int
    issuable: int
    delivered: int
    takeover: bytes


@dataclass(frozen=True, slots=True)
class SaleLine:
    """A sale or a drag-along; ``kind`` is sale or drag_along, and the latter has no ``seller``.

    ``status`` is offered, company_decides, investors_decide, holders_consent, allotting or delivering; at the end
    completed, failed, cancelled, rejected, expired or agreed, with a ``note`` if something stood in the way. ``rights``
    are those of approval, company_refusal, investor_refusal and tag_along that apply. ``deadline_ms`` is the last
    moment for a decision, or 0. ``action`` is the corporate action that carries out an agreed drag-along.
    """

    sale: bytes
    kind: str
    status: str
    note: str
    seller: bytes
    buyer: bytes
    asset: bytes
    decimals: int
    quantity: int
    sold: int
    consenting: int
    needed: int
    price: str
    money: bytes
    rights: tuple[str, ...]
    deadline_ms: int
    action: bytes


@dataclass(frozen=True, slots=True)
class Sales:
    """A page of open sales. ``next`` starts the next page, and is empty after the last one."""

    lines: tuple[SaleLine, ...]
    next: bytes
