"""Responses about posted drafts and key recovery (docs/integrating/keys.md)."""

from __future__ import annotations

from p2pledger.primitives.deferred import dataclass


@dataclass(frozen=True, slots=True)
class DraftLine:
    """A posted draft."""

    id: bytes
    status: str
    """The draft's status: open, executed, declined or expired."""
    by: bytes
    salt: str
    """The draft's salt, in hexadecimal."""
    about: tuple[str, ...]
    """The names of the draft's operations."""
    operations: tuple[str, ...]
    """The operations' canonical arrays in hexadecimal, while the draft is open."""
    expires_ms: int
    signed: tuple[bytes, ...]
    missing: tuple[bytes, ...]
    ended_height: int
    ended_by: bytes
    reason: str
    """Why the draft was declined."""


@dataclass(frozen=True, slots=True)
class DraftList:
    """A page of the drafts that concern a party, by identifier."""

    time_ms: int
    lines: tuple[DraftLine, ...]
    next: bytes
    """The cursor to pass as ``after`` for the next page; empty on the last page."""


@dataclass(frozen=True, slots=True)
class KeyLine:
    """A public key of a policy."""

    key: bytes
    weight: int


@dataclass(frozen=True, slots=True)
class AccountKeysLine:
    """An account with its signing policy."""

    account: bytes
    threshold: int
    keys: tuple[KeyLine, ...]
    version: int


@dataclass(frozen=True, slots=True)
class AccountKeys:
    """A page of accounts with their policies. ``next`` is the cursor of the next page; empty after the last one."""

    lines: tuple[AccountKeysLine, ...]
    next: bytes


@dataclass(frozen=True, slots=True)
class FormerKeys:
    """The public keys that a party has removed from its accounts, in ascending order."""

    keys: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class GuardiansLine:
    """An account's recovery policy: the guardians who may replace its keys, and their threshold and time lock."""

    guardians: tuple[bytes, ...]
    threshold: int
    lock_hours: int
    may_suspend: bool
    effective_ms: int
    """When this recovery policy can replace the current one; 0 if it is in force."""


@dataclass(frozen=True, slots=True)
class RecoveryLine:
    """A key recovery, with the new keys that it gives to the account."""

    number: int
    status: str
    """The recovery's status: pending, completed, cancelled or lapsed."""
    by: tuple[bytes, ...]
    document: bytes
    """The hash of a regulatory order's legal document; empty if guardians started the recovery."""
    threshold: int
    keys: tuple[KeyLine, ...]
    effective_ms: int


@dataclass(frozen=True, slots=True)
class Recovery:
    """The keys of an account, and who can replace them."""

    account: bytes
    threshold: int
    keys: tuple[KeyLine, ...]
    is_suspended: bool
    policies: tuple[GuardiansLine, ...]
    """The recovery policy in force and the pending one, if they exist."""
    latest: tuple[RecoveryLine, ...]
    """The latest recovery, if there was one."""
