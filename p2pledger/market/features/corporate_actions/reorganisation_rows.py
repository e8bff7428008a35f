"""The rows of a reorganisation's progress, and of holders' elections."""

from __future__ import annotations

from enum import IntEnum
from hashlib import sha256
from typing import Annotated, ClassVar

from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import PartRow, Table
from p2pledger.market.conditions.retired import missing
from p2pledger.market.holdings.buckets import Spot
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.reorganisations import AnnounceReorganisation
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import SchemaRecord, since


class Step(IntEnum):
    """The steps of a reorganisation (``reorganising.py``). The numbers are stored, and give the order of version 5."""

    WAIT = 0
    CHECK = 1
    CANCEL = 2
    VET_ELECTIONS = 3
    COUNT_ELECTIONS = 4
    COUNT_POSITIONS = 5
    FUND = 6
    PREPARE = 7
    SETTLE_ELECTIONS = 8
    CONVERT_POSITIONS = 9
    RESTATE = 10
    FOLLOW = 11
    RETURN_ELECTIONS = 12
    REOPEN = 13
    RESUME = 14
    ENDED = 15


@dataclass(frozen=True, slots=True)
class Total(SchemaRecord):
    """An amount of an asset, big-endian, because a sum of outturns may exceed 64 bits."""

    asset: bytes
    amount: bytes


@dataclass(frozen=True, slots=True)
class Reorganisation(PartRow):
    """A reorganisation's terms and progress, keyed by the identifier of its ``ActionRow``.

    ``elected`` has the units of each option. Within a step, ``follower`` numbers the current follower, ``after`` is the
    last key or position that is done, and ``seen`` the units up to there. ``needs`` is what the announcing account must
    provide. ``circulating`` is the supply when the conversion began. ``lapsed`` is the reason why it took no effect.

    ``cancels_last``: its CHECK ran under rules version 6, so that CANCEL follows FUND. ``merged`` has the counted units
    of the account at ``after`` that CANCEL may merge.
    """

    table: ClassVar[Table] = Table.CORPORATE_ACTIONS
    kind: ClassVar[int] = 25

    terms: AnnounceReorganisation
    elected: tuple[int, ...]
    step: Step = Step.WAIT
    follower: int = 0
    after: bytes = b""
    seen: int = 0
    waits: int = 0
    circulating: int = 0
    needs: tuple[Total, ...] = ()
    positions: int = 0
    lapsed: str = ""
    announced_ms: int = 0
    cancels_last: Annotated[bool, since(6)] = False
    merged: Annotated[int, since(6)] = 0

    @property
    def is_counted(self) -> bool:
        """Whether the outturns of all holders have been added up in ``needs``, or the reorganisation has ended before
        that.
        """
        return self.step >= Step.FUND or (self.step is Step.CANCEL and self.cancels_last)


@dataclass(frozen=True, slots=True)
class Election(PartRow):
    """The units for which an account has elected an option, and its subscription money; keyed by ``election_id``."""

    table: ClassVar[Table] = Table.CORPORATE_ACTIONS
    kind: ClassVar[int] = 26

    action: bytes
    account: bytes
    option: int
    units: int
    paid: int


def election_id(action: bytes, account: bytes, option: int) -> bytes:
    """Return an election's identifier. The elections of one action sort together."""
    return action[:16] + sha256(action + account + bytes((option,))).digest()[:16]


def election_spot(row: Election) -> Spot:
    return Spot(Bucket.ESCROWED, election_id(row.action, row.account, row.option))


def require_reorganisation(books: Books, identifier: bytes) -> Reorganisation:
    row = books.row(Reorganisation, Reorganisation.key(identifier))
    if row is None:
        raise missing(books, identifier, Reason.UNKNOWN_ACTION)
    return row


def put_reorganisation(books: Books, row: Reorganisation) -> None:
    books.put(Reorganisation, Reorganisation.key(row.terms.id), row)


def paid_assets(terms: AnnounceReorganisation) -> list[bytes]:
    """Return the assets that the announcing account may have to provide."""
    money = [terms.money for each in terms.outturns if each.fraction_price and terms.money]
    return sorted({*(each.asset for each in terms.outturns), *money} - {terms.asset})
