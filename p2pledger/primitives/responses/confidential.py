"""The responses of the views of confidential pools. Points and scalars have 32 bytes."""

from __future__ import annotations

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.market.confidential import NewNote


@dataclass(frozen=True, slots=True)
class PoolKeys:
    """One version of a confidential pool's public keys: ElGamal keys for amounts, and X25519 keys for sealed note
    data.
    """

    version: int
    regulator_key: bytes
    keeper_key: bytes
    regulator_box_key: bytes
    keeper_box_key: bytes


@dataclass(frozen=True, slots=True)
class PoolIncomeLine:
    """Money that a pool has ``received`` from a corporate action, of which ``left`` is not distributed yet.

    It belongs to the owners of the notes that existed at ``record_ms``. Redemption money belongs to the owners of the
    redeemed notes. From ``overdue_ms`` on, the regulator may distribute the income too. Income that the keeper has
    collected, and is distributing, has one line for each money, whose ``action`` is that money's identifier and 16
    zeros.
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
    """A confidential pool. ``status`` is open, closing, redeemed or closed.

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
    """An unspent confidential note, with the pool keys that encrypt it. ``frozen_by`` lists the freezes in force."""

    id: bytes
    note: NewNote
    commitment: bytes
    keys: PoolKeys
    created_height: int
    created_ms: int
    frozen_by: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class Notes:
    """A page of a pool's unspent notes by identifier, and the pool at the same height.

    ``next`` is empty on the last page.
    """

    pool: PoolLine
    notes: tuple[NoteLine, ...]
    next: bytes


@dataclass(frozen=True, slots=True)
class NoteWithdrawal:
    """Why an account cannot withdraw even the smallest note now: a reason and the refusing rule.

    Both are empty if it can.
    """

    reason: str
    rule: str
