"""Responses that every client needs: the parties, the signers of a transaction, and who may read."""

from __future__ import annotations

from p2pledger.primitives.deferred import dataclass


@dataclass(frozen=True, slots=True)
class DirectoryLine:
    account: bytes
    name: str
    roles: tuple[str, ...]
    lei: str
    country: str
    owner: bytes
    """The account's owner; the account itself if it is a party."""


@dataclass(frozen=True, slots=True)
class Directory:
    """Parties and the accounts that were registered for them."""

    lines: tuple[DirectoryLine, ...]
    next: bytes


@dataclass(frozen=True, slots=True)
class Signers:
    """The accounts that must sign some operations in the current state."""

    accounts: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class KeeperLine:
    account: bytes
    name: str
    wants_closed: bool


@dataclass(frozen=True, slots=True)
class Readers:
    """Whether a network is open or closed to readers. More than half of the register keepers can close it."""

    is_closed: bool
    keepers: tuple[KeeperLine, ...]
    all_because: str
    """The reason why the reader may read the whole ledger; empty if it may not."""
