"""Paged variants of the responses that have no cursor. Each adds ``next``, the cursor to pass as
``after`` for the next page, which is empty on the last page.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.responses.netting import LossLine
from p2pledger.primitives.responses.views import (
    ActionLine,
    BreakLine,
    ContractLine,
    IncomeLine,
    InvestorLine,
    PositionLine,
    ShareLine,
    TaskLine,
)
from p2pledger.primitives.schema.schemas import schema_of


@dataclass(frozen=True, slots=True)
class TasksPage:
    party: bytes
    name: str
    time_ms: int
    lines: tuple[TaskLine, ...]
    next: bytes


@dataclass(frozen=True, slots=True)
class PositionsPage:
    subject: bytes
    name: str
    lines: tuple[PositionLine, ...]
    next: bytes


@dataclass(frozen=True, slots=True)
class BeneficiariesPage:
    account: bytes
    asset: bytes
    decimals: int
    total: int
    seen_as: str
    lines: tuple[ShareLine, ...]
    next: bytes


@dataclass(frozen=True, slots=True)
class ContractsPage:
    accounts: tuple[bytes, ...]
    lines: tuple[ContractLine, ...]
    next: bytes


@dataclass(frozen=True, slots=True)
class IncomePage:
    party: bytes
    name: str
    lines: tuple[IncomeLine, ...]
    next: bytes


@dataclass(frozen=True, slots=True)
class ActionsPage:
    asset: bytes
    lines: tuple[ActionLine, ...]
    next: bytes


@dataclass(frozen=True, slots=True)
class BreaksPage:
    lines: tuple[BreakLine, ...]
    next: bytes


@dataclass(frozen=True, slots=True)
class InvestorPage:
    party: bytes
    name: str
    seen_as: str
    lines: tuple[InvestorLine, ...]
    next: bytes


@dataclass(frozen=True, slots=True)
class LossesPage:
    market: str
    member: bytes
    money: bytes
    decimals: int
    declared_ms: int
    ended_ms: int
    closed_out: int
    unpriced: int
    lines: tuple[LossLine, ...]
    next: bytes


def merge_pages[T](kind: type[T], pages: Sequence[Any]) -> T:
    """Merge pages into one unpaged response of type ``kind``, with all lines and the last page's other fields."""
    values = {each.name: getattr(pages[-1], each.name) for each in schema_of(kind)}
    return kind(**{**values, "lines": tuple([line for page in pages for line in page.lines])})
