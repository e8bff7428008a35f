"""A contract's external inputs: prices, rates and indices by their codes, and unscheduled events."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Mapping
from dataclasses import field, replace
from typing import Final

from p2pledger.market.contracts.moments import DAY, moment_text
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput


class UnnamedValue(InvalidInput):
    """Raised if the terms need a price or rate but do not name it. Rules version 4 accepts such terms."""

    def __init__(self, term: str) -> None:
        super().__init__(f"{term} is missing", code="not_observed")


@dataclass(frozen=True, slots=True)
class Unplanned:
    """An unscheduled event, such as a call (``XD``), or an event of another contract, such as its default (``CE``)."""

    time: int
    type: str
    value: int = 0
    """The amount of a payment event (``PP``, ``PR``)."""
    contract: str = ""
    performance: str = ""


@dataclass(frozen=True, slots=True)
class Observed:
    """The observed inputs of a contract. ``values`` has (moment, value) pairs for each code, the earliest first."""

    values: Mapping[str, tuple[tuple[int, int], ...]] = field(default_factory=dict)
    events: tuple[Unplanned, ...] = ()

    def value(self, code: str, moment: int, term: str) -> int:
        """Return the last value published up to a moment, or raise InvalidInput naming the ``term`` that needs it."""
        published = self.values.get(code, ())
        place = bisect_right(published, moment, key=lambda each: each[0])
        if not place:
            if not isinstance(code, str):
                raise UnnamedValue(term)
            what = f"no value of {code!r} is known for {moment_text(moment)}"
            hint = f"Add it to dataObserved or by --assume, or correct {term}"
            raise InvalidInput(what, why=f"{term} names it", hint=hint, code="not_observed")
        return published[place - 1][1]

    def fixing(self, code: str, fixed: int, reset: int, term: str) -> int:
        """Return the rate observed at the fixing time ``fixed``, for the rate reset at ``reset``.

        ACTUS test files date a rate by its reset. A value on the reset date is therefore used if the fixing date has
        none.
        """
        days = {moment // DAY for moment, _ in self.values.get(code, ())}
        return self.value(code, reset if reset // DAY in days and fixed // DAY not in days else fixed, term)

    def assuming(self, values: Mapping[str, int]) -> Observed:
        """Return a copy with assumed values, each of which applies until the first published one."""
        assumed = {code: ((0, value), *self.values.get(code, ())) for code, value in values.items()}
        return replace(self, values={**self.values, **assumed})

    def moments(self, type_: str) -> tuple[int, ...]:
        """Return the times of the observed events of a type."""
        return tuple(event.time for event in self.events if event.type == type_)


NOTHING: Final = Observed()
