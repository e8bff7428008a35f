"""Regulatory orders over holdings, and appeals against them.

Rules: ``orders/rules.py``; codes and schemas: docs/reference/operations.md; what each power does to units in each
bucket: docs/market/regulatory-orders.md.

A moment named ``until`` or ``expires`` is inclusive; 0 means no end.
"""

from __future__ import annotations

from enum import IntEnum
from typing import Annotated, ClassVar, Final

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.names import object_id
from p2pledger.primitives.schema.field_types import Account, Amount, AssetName, Digest, Reference, Salt, TimeMs
from p2pledger.primitives.schema.properties import ArticleTerms, Command, Role, Work
from p2pledger.primitives.schema.schemas import OPTIONAL, Operation, since, up_to, within, zero_is


class Power(IntEnum):
    """The effect of a regulatory order. The numbers are stored, and never change their meaning."""

    FREEZE = 0
    """Freezes all units in the order's scope."""
    PARTIAL_FREEZE = 1
    """Freezes a quantity of the units in the order's scope."""
    CLAWBACK = 2
    """Recovers units that the holder should not have had. Rights that others have since acquired take precedence."""
    FORCED_TRANSFER = 3
    """Transfers the holder's title with its encumbrances, for example after a judgment, inheritance or insolvency."""
    RELEASE = 4
    """Lifts another regulatory order."""


@dataclass(frozen=True, slots=True)
class Order(Operation):
    """Issues a regulatory order over the holdings of a party, an account or everybody. Signed by two regulators.

    The scope is a party (with all of its accounts) or an account, in one asset or, if none is named, in all. Without a
    party or account, it covers all holders of the asset. The ``quantity`` `all` is encoded as 0. ``consumes`` lists
    the buckets from which the quantity is taken, in order; if it is empty, all buckets are used in numerical order.
    """

    code: ClassVar[int] = 80
    rules_version: ClassVar[int] = 1
    article = ArticleTerms(38, "supervisors order, and a second one approves", roles=(Role.REGULATOR,), fixed=True)
    command = Command("account orders issue", "As two regulators, issue or lift an order.")
    work = Work(240_000)
    runs_in_stop = True
    refers_to: ClassVar = {"lifts": "order"}
    retires_as = "order"

    authority: Account
    """The regulator that issues the order."""
    approver: Account
    """A second regulator, of another party."""
    salt: Salt
    power: Power
    """The effect of the order. A release lifts an earlier order."""
    party: Annotated[Account, OPTIONAL] = b""
    """Covers all accounts of this party. Except for a release, a party, an account or an asset is required."""
    account: Annotated[Account, OPTIONAL] = b""
    """Covers this account."""
    asset: Annotated[AssetName, OPTIONAL] = b""
    """Covers only this asset. Required with a quantity, and for a seizure, in which an empty one covers all assets."""
    quantity: Annotated[Amount, zero_is("all")] = 0
    """The amount to freeze or seize. Required for a partial freeze, and for a seizure without ``only``."""
    document: Digest = bytes(32)
    """The hash of the legal document that the order rests on."""
    expires_ms: Annotated[TimeMs, zero_is("never")] = 0
    """The order's expiry."""
    appeal_until_ms: TimeMs = 0
    """The deadline for appeals. Without one, appeals are possible while the order is in force."""
    consumes: Annotated[tuple[Annotated[Bucket, up_to(Bucket.PENDING)], ...], within(0, 5)] = ()
    """The buckets from which the quantity is taken, in order. Omit them to use all."""
    catches_later: bool = False
    """Whether the order also covers units that arrive later."""
    target: Annotated[Account, OPTIONAL] = b""
    """The account that receives the seized units. Required for a clawback or a forced transfer."""
    lifts: Annotated[Reference, OPTIONAL] = b""
    """The order to lift. Required for a release."""
    only: Annotated[tuple[Reference, ...], within(0, 256), since(5)] = ()
    """Limits a seizure to these locks (by controller) and encumbrances (by identifier) of one holding."""

    @property
    def id(self) -> bytes:
        """The identifier of the regulatory order that this operation creates."""
        return object_id(self.code, self.authority, self.salt)


@dataclass(frozen=True, slots=True)
class Appeal(Operation):
    """Records an appeal against a regulatory order. Only the order's authorities can lift it."""

    code: ClassVar[int] = 81
    rules_version: ClassVar[int] = 1
    article = ArticleTerms(40, "who is under an order appeals", fixed=True)
    command = Command("account orders appeal", "Appeal against an order.", after="stop-market")
    work = Work(800)
    runs_in_stop = True
    winds_down = True

    order: Reference
    party: Account
    """The party, or the account, that the order concerns."""
    document: Digest
    """The hash of the appeal's text."""


MAX_STOP_MS: Final = 7 * 86_400_000


@dataclass(frozen=True, slots=True)
class StopMarket(Operation):
    """Stops all business on the ledger until it expires or is lifted. Signed by two regulators.

    It creates a regulatory order, which any party can appeal. Blocks, governance and other orders go on.
    """

    code: ClassVar[int] = 253
    rules_version: ClassVar[int] = 5
    article = ArticleTerms(39, "two supervisors stop the market", roles=(Role.REGULATOR,), fixed=True)
    command = Command("account orders stop-market", "As two regulators, stop all business for a time.", after="issue")
    runs_in_stop = True
    retires_as = "order"

    authority: Account
    """The regulator that orders the stop."""
    approver: Account
    """A second regulator, of another party."""
    salt: Salt
    expires_ms: TimeMs
    """The last moment of the stop, at most 7 days ahead."""
    document: Digest = bytes(32)
    """The hash of the legal document that the stop rests on."""

    @property
    def id(self) -> bytes:
        """The identifier of the regulatory order that this operation creates."""
        return object_id(self.code, self.authority, self.salt)


ORDER_OPERATIONS: Final = (Order, Appeal)
"""The operations that issue and appeal regulatory orders, with codes 80 and 81."""
