"""Responses about proposals and the rules in force (docs/operating/governance.md)."""

from __future__ import annotations

from enum import StrEnum
from typing import Any

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.market.changes import SetVotingRule
from p2pledger.primitives.market.governance import Option


class ProposalStatus(StrEnum):
    OPEN = "open"
    ACCEPTED = "accepted"
    """The proposal waits for its time lock or its height."""
    ENACTED = "enacted"
    REJECTED = "rejected"
    LAPSED = "lapsed"
    """The deadline passed without a quorum."""
    WITHDRAWN = "withdrawn"
    FAILED = "failed"
    """The proposal was accepted, but its changes were no longer possible."""

    @property
    def is_pending(self) -> bool:
        return self in (ProposalStatus.OPEN, ProposalStatus.ACCEPTED)


@dataclass(frozen=True, slots=True)
class ProposalLine:
    """A proposal. Heights and times not yet reached are 0. Its changes are in force from ``effective_height``."""

    number: int
    id: bytes
    title: str
    by: str
    is_decree: bool
    status: ProposalStatus
    why: str
    made_height: int
    deadline_ms: int = 0
    decided_height: int = 0
    unlocked_ms: int = 0
    earliest_height: int = 0
    enacted_height: int = 0
    effective_height: int = 0


@dataclass(frozen=True, slots=True)
class Proposals:
    """A page of proposals, oldest first.

    The next page begins after proposal number ``next``, which is 0 on the last page.
    """

    lines: tuple[ProposalLine, ...]
    next: int


@dataclass(frozen=True, slots=True)
class VoterLine:
    """A voter on a proposal. ``ranking`` is None until it has voted."""

    name: str
    account: bytes
    seats: int
    stake: int
    ranking: tuple[int, ...] | None


@dataclass(frozen=True, slots=True)
class ProposalStatement:
    """A proposal with its votes.

    Options count from 1, and 0 is no change. ``preferences[a][b]`` is the number of seats that prefer option a to b.
    Each option of ``cycle`` beats the next, and the last beats the first.
    """

    proposal: ProposalLine
    options: tuple[Option, ...]
    rules: tuple[SetVotingRule, ...]
    voters: tuple[VoterLine, ...]
    preferences: tuple[tuple[int, ...], ...]
    cycle: tuple[int, ...]
    winner: int


@dataclass(frozen=True, slots=True)
class RuleLine:
    """One entry of the rulebook. Its ``facts`` are named numbers, texts, truth values or lists of texts."""

    section: str
    name: str
    facts: tuple[tuple[str, Any], ...]


@dataclass(frozen=True, slots=True)
class Rulebook:
    lines: tuple[RuleLine, ...]
