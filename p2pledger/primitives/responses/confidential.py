"""The responses of the views of confidential pools. Points and scalars have 32 bytes."""

from __future__ import annotations

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.market.confidential import NewNote


@dataclass(frozen=True, slots=True)
class PoolKeys:
    """One version of a pool's keys: two ElGamal keys, and the X25519 keys for boxes."""

    version: int
    regulator_key: bytes
    keeper_key: bytes
    regulator_box_key: bytes
    keeper_box_key: bytes


@dataclass(frozen=True, slots=True)
class PoolIncomeLine:
    """Money that a pool has ``received`` from a corporate action, of which ``left`` is not distributed yet.

    It belongs to the owners of the notes that existed at ``record_ms``; of a redemption, to those of the redeemed
    notes. From ``overdue_ms`` on, the regulator may distribute it too. Income that the keeper has collected, and is
    distributing, has one line for each money, whose ``action`` is that money's identifier and 16 zeros.
    """

    action: bytes
    is_redemption: bool
    record_ms: int
    overdue_ms: int
    money: bytes
    decimals: int
    received: int
    left: int


@dataclass(frozen=True, slots=True)
class PoolLine:
    """A pool. ``status`` is open, closing, redeemed or closed.

    The commitments of its ``notes`` sum to ``units`` G + ``offset`` H - ``seized``. ``keeper`` signs its legs.
    ``has_keeper_key`` is false while a new keeper has not registered its key. Once a bond is redeemed, its notes are
    claims to the ``proceeds`` of the action ``redemption``, in its ``money``. ``address`` is
    that of the keeper's service, if it has published one.
    """

    asset: bytes
    status: str
    account: bytes
    keeper: bytes
    regulator: bytes
    has_keeper_key: bool
    keys: PoolKeys
    notes: int
    decimals: int
    units: int
    offset: bytes
    seized: bytes
    redemption: bytes
    money: bytes
    money_decimals: int
    proceeds: int
    income: tuple[PoolIncomeLine, ...]
    address: str


@dataclass(frozen=True, slots=True)
class Pools:
    """Pools by asset. ``next`` continues the list, and is empty at its end."""

    pools: tuple[PoolLine, ...]
    next: bytes


@dataclass(frozen=True, slots=True)
class NoteLine:
    """An unspent note, with the keys under which it was made. ``frozen_by`` lists the freezes in force."""

    id: bytes
    note: NewNote
    commitment: bytes
    keys: PoolKeys
    created_height: int
    created_ms: int
    frozen_by: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class Notes:
    """Unspent notes of a pool by identifier, and the pool in the same state. ``next`` is empty at the list's end."""

    pool: PoolLine
    notes: tuple[NoteLine, ...]
    next: bytes
