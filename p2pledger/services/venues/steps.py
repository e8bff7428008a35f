"""The steps that bring a ledger into line with a venue file, and the report of a run."""

from __future__ import annotations

from collections import Counter
from enum import StrEnum

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.services.venues.file import Problem


class Kind(StrEnum):
    """The subject of a step. Steps are sent in this order."""

    ACCOUNT = "account"
    PARTY = "party"
    CALENDAR = "calendar"
    SECURITY = "security"
    MEMBER = "member"
    AUTHORITY = "authority"
    BOOK = "book"


class Status(StrEnum):
    """The status of a step."""

    PRESENT = "present"
    READY = "ready"
    """The step would be sent with local keys. Only a dry run ends with such steps."""
    DONE = "done"
    WAITING = "waiting"
    """The step waits for another party to apply the file."""
    EXTRA = "extra"
    """The entry is only on the ledger, and stays there unless the run prunes."""
    HIDDEN = "hidden"
    """A closed network hides the entry from this reader, who cannot sign it either."""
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
    """A step's report line with its operation. ``needs`` has the positions of the earlier steps that it depends on."""

    line: StepLine
    operation: Operation | None = None
    signers: tuple[bytes, ...] = ()
    needs: tuple[int, ...] = ()


@dataclass(frozen=True, slots=True)
class Report:
    """The report of a run. If there are ``problems``, nothing was sent and there are no steps."""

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
