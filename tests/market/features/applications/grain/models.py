from __future__ import annotations

from dataclasses import dataclass, field
from datetime import date, datetime
from decimal import Decimal
from enum import IntEnum, StrEnum
from typing import Any, Literal, NamedTuple, NewType, NotRequired, TypedDict
from uuid import UUID

from p2pledger.application import Account, Reject

Serial = NewType("Serial", str)


class Stage(StrEnum):
    STORED = "stored"
    SHIPPED = "shipped"


class Grade(IntEnum):
    PRIME = 1
    FEED = 2


class Place(NamedTuple):
    silo: str
    level: int = 0


class Origin(TypedDict):
    farm: str
    certificate: NotRequired[UUID]


@dataclass(frozen=True)
class Lot:
    serial: Serial
    tonnes: Decimal
    harvested: date
    grade: Grade = Grade.PRIME
    stage: Stage = Stage.STORED
    crop: Literal["oats", "rye"] = "rye"
    place: Place = Place("north")  # noqa: RUF009
    origin: Origin | None = None
    inspected: datetime | None = None
    readers: frozenset[Account] = frozenset()
    shares: dict[Account, int] = field(default_factory=dict)
    samples: tuple[Decimal, ...] = ()
    notes: dict[str, Any] = field(default_factory=dict)

    def __post_init__(self) -> None:
        if self.tonnes <= 0:
            raise ValueError("a lot has a weight")
        if self.tonnes > 10_000:
            raise Reject("too_heavy")


@dataclass(frozen=True)
class Lodged:
    serial: Serial
    tonnes: Decimal
    owner: Account
