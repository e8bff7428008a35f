"""The responses of the views ``reorganisation`` and ``outturns``. Amounts are exact decimal texts."""

from __future__ import annotations

from typing import Final

from p2pledger.primitives.deferred import dataclass

LAPSED_PREFIX: Final = "lapsed: "
WAITING_MARKER: Final = "; it waits for "


def status_text(status: str, next_step: str) -> str:
    """Return a corporate action's status for display: ``lapsed`` or ``waiting`` if ``next_step`` says so, else
    ``status``. The released values of ``status`` do not include these two.
    """
    return "lapsed" if f"; {LAPSED_PREFIX}" in next_step else "waiting" if WAITING_MARKER in next_step else status


@dataclass(frozen=True, slots=True)
class AssetAmount:
    """An amount of an asset that an account receives; negative if the account pays it."""

    asset: bytes
    amount: str


@dataclass(frozen=True, slots=True)
class OptionLine:
    """An option of a reorganisation: its terms in words, and the units elected for it."""

    option: int
    terms: str
    is_default: bool
    elected: str


@dataclass(frozen=True, slots=True)
class ReorganisationStatus:
    """A reorganisation. ``status`` is announced, converting, done, withdrawn or lapsed; ``next`` explains it.

    ``effective_ms`` is also the deadline for elections. ``needs`` lists the assets that ``by`` must provide. Until all
    positions have been counted it is an estimate, which includes the fractions of the first 1,000 positions.
    ``positions`` is the number converted so far.
    """

    action: bytes
    kind: str
    asset: bytes
    by: bytes
    record_day: int
    effective_ms: int
    is_elective: bool
    options: tuple[OptionLine, ...]
    needs: tuple[AssetAmount, ...]
    positions: int
    status: str
    next: str


@dataclass(frozen=True, slots=True)
class OutturnLine:
    """The assets that an account would receive for ``units``, if the reorganisation took effect now and in full.

    ``option`` is the one that it has elected, or 0 for its other units.
    """

    account: bytes
    action: bytes
    kind: str
    asset: bytes
    effective_ms: int
    option: int
    units: str
    receives: tuple[AssetAmount, ...]


@dataclass(frozen=True, slots=True)
class Outturns:
    """A page of outturns. ``next`` starts the next page, and is empty after the last one."""

    lines: tuple[OutturnLine, ...]
    next: bytes
