"""The steps by which a ledger comes to agree with a venue file, and the report of a run."""

from __future__ import annotations

from collections import Counter
from enum import StrEnum

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.schema.forms import Operation
from p2pledger.services.venues.file import Problem


class Kind(StrEnum):
    """The subject of a step, in the sequence of sending."""

    ACCOUNT = "account"
    PARTY = "party"
    CALENDAR = "calendar"
    SECURITY = "security"
    MEMBER = "member"
    AUTHORITY = "authority"
    BOOK = "book"


class Status(StrEnum):
    """Where a step stands."""

    PRESENT = "present"
    READY = "ready"
    """It would be sent from here. Only a dry run ends with such steps."""
    DONE = "done"
    WAITING = "waiting"
    """It waits for another party to run the file."""
    EXTRA = "extra"
    """It is only on the ledger, and stays there unless the run prunes."""
    HIDDEN = "hidden"
    """A closed network does not show it to this reader, who cannot sign it either."""
    FAILED = "failed"


@dataclass(frozen=True, slots=True)
class StepLine:
    """A step as it is reported.

    ``change`` is the difference from the ledger. ``waits_for`` names the parties that must run the file next.
    """

    venue: str
    kind: Kind
    subject: str
    status: Status
    change: str = ""
    waits_for: tuple[str, ...] = ()
    refusal: str = ""


@dataclass(frozen=True, slots=True)
class Step:
    """A line with its operation. ``needs`` are the positions of earlier steps in the plan."""

    line: StepLine
    operation: Operation | None = None
    signers: tuple[bytes, ...] = ()
    needs: tuple[int, ...] = ()


@dataclass(frozen=True, slots=True)
class Report:
    """What a run found and did. With ``problems``, nothing was sent and there are no steps."""

    is_dry_run: bool
    problems: tuple[Problem, ...]
    steps: tuple[StepLine, ...]

    @property
    def counts(self) -> Counter[Status]:
        return Counter(step.status for step in self.steps)

    @property
    def ok(self) -> bool:
        """Whether no entry is bad and nothing was refused. Steps may still wait."""
        return not self.problems and not self.counts[Status.FAILED]

    @property
    def is_complete(self) -> bool:
        """Whether all of the file is known to be on the ledger."""
        return self.ok and self.counts.keys() <= {Status.PRESENT, Status.DONE, Status.EXTRA}

    @property
    def waits_for(self) -> tuple[str, ...]:
        return tuple(dict.fromkeys(name for step in self.steps for name in step.waits_for))
