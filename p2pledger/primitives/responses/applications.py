"""The responses of the views of an application. Values are encoded as in ``primitives/applications/values.py``."""

from __future__ import annotations

from enum import StrEnum

from p2pledger.primitives.deferred import dataclass


@dataclass(frozen=True, slots=True)
class MethodParameter:
    """A parameter of a method. ``type`` is its annotation, such as ``list[Account]``."""

    name: str
    type: str
    is_required: bool


@dataclass(frozen=True, slots=True)
class MethodLine:
    """A method that clients can call. ``kind`` is transaction or query, and ``summary`` begins its docstring."""

    name: str
    kind: str
    parameters: tuple[MethodParameter, ...]
    summary: str


@dataclass(frozen=True, slots=True)
class VersionLine:
    """A version of the application: its class, the SHA-256 of its code, and the first block that it has executed."""

    version: int
    name: str
    digest: bytes
    height: int


@dataclass(frozen=True, slots=True)
class ApplicationInfo:
    """The network's application. The last of ``versions`` is in force, and ``methods`` are its methods.

    ``callers`` is members or anyone. ``account`` holds the payments. ``last_event`` is the newest event's number.
    ``replacement`` is the hash of the code that this node runs in place of the version in force, or empty.
    """

    callers: str
    account: bytes
    versions: tuple[VersionLine, ...]
    methods: tuple[MethodLine, ...]
    last_event: int
    replacement: bytes


class UpgradePhase(StrEnum):
    """The phases of an upgrade (``market/features/applications/upgrades.py``)."""

    NONE = "none"
    WAITING = "waiting"
    MIGRATING = "migrating"
    UNDOING = "undoing"
    FINISHING = "finishing"
    UPGRADED = "upgraded"
    FAILED = "failed"

    @property
    def is_running(self) -> bool:
        return self not in (UpgradePhase.NONE, UpgradePhase.UPGRADED, UpgradePhase.FAILED)


@dataclass(frozen=True, slots=True)
class PythonLine:
    """The minor versions of Python in which validators may execute the blocks from ``height`` on."""

    height: int
    versions: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class ApplicationStatus:
    """The newest upgrade, and what the application needs of a node.

    ``digest`` is the upgrade's hash, ``rounds`` counts the rounds of its migration, and ``reason`` says why that has
    failed. Before rules version 10 an upgrade shows only while it waits. The last of ``pythons`` is in force.
    ``modules`` are the paths in the package in force, and ``libraries`` its requirements.

    ``wake_ups`` counts the waiting wake-ups that have a number. ``next_wake_up_ms`` is the time of the first in their
    queue, or 0 if that is empty or stands still. Both are 0 for a reader who may not list them.
    """

    phase: UpgradePhase
    digest: bytes
    rounds: int
    reason: str
    pythons: tuple[PythonLine, ...]
    modules: tuple[str, ...]
    libraries: tuple[str, ...]
    wake_ups: int
    next_wake_up_ms: int


@dataclass(frozen=True, slots=True)
class Rejection:
    """The ``reason`` and ``detail`` of an application's ``Reject``."""

    reason: str
    detail: str


def rejection_of(code: str, rule: str) -> Rejection | None:
    """Return the rejection behind a refusal's code and rule, or None for any other refusal."""
    return Rejection(*rule.partition(": ")[::2]) if code == "application_rejected" else None


@dataclass(frozen=True, slots=True)
class QueryValue:
    """The value of a query, or the reason code and the text of its refusal, after the block of ``height``."""

    code: int
    rule: str
    value: bytes
    height: int
    time_ms: int


@dataclass(frozen=True, slots=True)
class CallValue:
    """The value of a successful call. It is empty for None, and for a call before ``kept_from_ms``."""

    value: bytes
    kept_from_ms: int


@dataclass(frozen=True, slots=True)
class EventLine:
    """An event of the application. ``transaction`` is empty if no call has emitted it."""

    number: int
    height: int
    time_ms: int
    transaction: bytes
    name: str
    fields: bytes


@dataclass(frozen=True, slots=True)
class EventPage:
    """Consecutive events. ``last_event`` is the number of the newest one that the ledger has."""

    lines: tuple[EventLine, ...]
    last_event: int


@dataclass(frozen=True, slots=True)
class WaitingCallLine:
    """A waiting wake-up. ``number`` and ``time_ms`` are 0 if it was scheduled under rules version 9."""

    reference: bytes
    number: int
    time_ms: int
    method: str
    arguments: bytes


@dataclass(frozen=True, slots=True)
class WaitingCallPage:
    """Waiting wake-ups. ``next`` is the cursor of the next page, and is empty on the last one."""

    lines: tuple[WaitingCallLine, ...]
    next: bytes
