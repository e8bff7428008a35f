"""A deal is one piece of business with all of its inputs. A scenario is a list of deals, and prints as Python."""

from collections.abc import Callable
from dataclasses import MISSING, dataclass, fields
from functools import cached_property
from hashlib import sha256
from typing import ClassVar, NamedTuple

from tests.market.twins.market import WIND_DOWN_DAY, time_text, when

WIND_DOWN = when(WIND_DOWN_DAY, 9)
"""Every disturbance is over by then. Orders are lifted and short sellers get their units, so that all business ends."""


class Input(NamedTuple):
    """Operations that count together or not at all. ``build`` returns them for a twin, in that twin's units."""

    at: int
    build: Callable
    is_election: bool = False


class Printed:
    """Prints a dataclass without the fields that have their defaults."""

    def __repr__(self):
        def text(field):
            value = getattr(self, field.name)
            written = time_text(value) if field.name.split("_")[-1] == "at" else repr(value)
            return written if field.default is MISSING else f"{field.name}={written}"

        shown = (field for field in fields(self) if getattr(self, field.name) != field.default)
        return f"{type(self).__name__}({', '.join(map(text, shown))})"


described = dataclass(frozen=True, repr=False)


@described
class Deal(Printed):
    """It begins at ``at``. If its first input is refused, it does not exist."""

    at: int
    asset: str

    states_units: ClassVar[bool] = True
    """Whether its inputs depend on the units of the asset. They then wait for an overdue reorganisation."""

    def inputs(self):
        raise NotImplementedError

    def stage(self, twin, operations):
        """Return how far it has come. ``operations`` are those of its first input."""
        return "done"

    @property
    def feature(self):
        return type(self).__name__

    @cached_property
    def _digest(self):
        return sha256(repr(self).encode()).digest()

    def salt(self, label=""):
        """Return a salt that depends on this deal alone, so that shrinking keeps the other identifiers."""
        return sha256(self._digest + label.encode()).digest()[:16]
