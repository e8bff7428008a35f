"""The steps of one run of a method. A step takes about a tenth of a microsecond."""

from __future__ import annotations

from collections.abc import Generator, Mapping
from contextlib import ExitStack
from contextvars import ContextVar
from types import MappingProxyType
from typing import Final

type Sealed = Mapping[int, tuple[str, object]]
"""The objects that outlive a call, by identity, each with the name of a variable that leads to it."""
_NOTHING_SEALED: Final[Sealed] = MappingProxyType({})


class LimitExceeded(BaseException):
    """A method has used more steps than it may. Each further step raises it again, so no handler can continue."""


class Meter:
    """The steps that a run has left, and the error of this machine that it has met, if any."""

    __slots__ = ("generators", "is_comparing", "left", "limit", "local_error", "sealed")

    def __init__(self, limit: int) -> None:
        self.left = self.limit = limit
        self.local_error: Exception | None = None
        self.sealed = _NOTHING_SEALED
        self.generators: list[Generator[object, None, object]] = []
        """The generators with code for cleaning up. A garbage collection would run it at any time, in any call."""
        self.is_comparing = False
        """Whether a method such as ``__eq__`` or ``__hash__`` is running, which has steps of its own."""

    @property
    def spent(self) -> int:
        """The steps so far. Those beyond the limit do not count, since their work was never done."""
        return self.limit - self.left if self.left > 0 else self.limit

    def spend(self, steps: int) -> None:
        self.left -= steps
        if self.left < 0:
            raise LimitExceeded(f"the method has used more than {self.limit:,} steps")

    def close_generators(self) -> None:
        while self.generators:
            with ExitStack() as stack:
                for generator in self.generators:
                    stack.callback(generator.close)
                self.generators.clear()

    def require_unsealed(self, value: object) -> None:
        """Raise TypeError if a change of this object would outlive the call."""
        if id(value) in self.sealed:
            raise state_error(self.sealed[id(value)][0])


def state_error(name: str) -> TypeError:
    return TypeError(f"{name} outlives the call, so it cannot be changed: keep all state in ctx.store")


ACTIVE_METER: Final = ContextVar[Meter | None]("meter", default=None)
"""The meter of the running method. There is none while a module is loaded, or while a tool runs ``workload``."""
active_meter: Final = ACTIVE_METER.get
LOADING: Final = ContextVar("loading", default="")
"""The path of the application whose modules are being executed, if any."""
