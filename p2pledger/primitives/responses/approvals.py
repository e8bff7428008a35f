"""Responses about approval requests (docs/integrating/approvals.md)."""

from __future__ import annotations

from p2pledger.primitives.deferred import dataclass


@dataclass(frozen=True, slots=True)
class ApprovalLine:
    """An approval request. ``status`` is incomplete, waiting, approved, executed, rejected or expired.

    ``signed`` and ``unsigned`` are keys of the account's current policy; ``weight`` is that of the former.
    ``reason`` and ``rejected_by`` describe the latest rejection. ``salt`` is in hexadecimal.
    """

    id: bytes
    status: str
    by: bytes
    salt: str
    digest: bytes
    step_count: int
    expires_ms: int
    note: str
    prepared_by: bytes
    signed: tuple[bytes, ...]
    unsigned: tuple[bytes, ...]
    weight: int
    threshold: int
    pending_count: int
    executed_count: int
    rejected_by: bytes
    reason: str


@dataclass(frozen=True, slots=True)
class ApprovalList:
    """A page of a party's approval requests."""

    time_ms: int
    lines: tuple[ApprovalLine, ...]
    next: bytes


@dataclass(frozen=True, slots=True)
class ApprovalStepLine:
    """A step that is pending, executed or rejected. Its salt and its operations' encodings are in hexadecimal."""

    number: int
    status: str
    salt: str
    operations: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class ApprovalSteps:
    """An approval request, and a page of its steps. An incomplete or ended request shows none."""

    request: ApprovalLine
    lines: tuple[ApprovalStepLine, ...]
    next: bytes
