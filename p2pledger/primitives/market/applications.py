"""The operation of applications, and their limits. Specification: docs/reference/protocol/applications.md."""

from __future__ import annotations

from hashlib import sha256
from typing import Annotated, ClassVar, Final

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.schema import fields as f
from p2pledger.primitives.schema.field_types import Account, Amount, AssetName
from p2pledger.primitives.schema.properties import ArticleTerms, Command, Work
from p2pledger.primitives.schema.schemas import Operation, SchemaRecord, within

MAX_VALUE_BYTES: Final = 32_768
"""The limit on a stored value, and on the arguments of a call, a query or a wake-up."""
MAX_RESULT_BYTES: Final = 1_024
"""The limit on a transaction's result, and on the fields of an event."""
MAX_QUERY_RESULT_BYTES: Final = 262_144
MAX_PAYMENTS: Final = 8
MAX_CALLS: Final = 64
"""The limit on the calls in one transaction."""
KEPT_EVENTS: Final = 100_000
APPLICATION_ACCOUNT: Final = sha256(b"p2pledger application account").digest()
"""The account that holds an application's payments. No key controls it."""
STORE_KIND: Final = 32
"""The kind of the store's rows, in the table PROGRAMS."""


@dataclass(frozen=True, slots=True)
class CallPayment(SchemaRecord):
    """Units that a caller pays to the application."""

    asset: AssetName
    amount: Amount


@dataclass(frozen=True, slots=True)
class CallApplication(Operation):
    """Calls a method of the application that the genesis names."""

    code: ClassVar[int] = 223
    rules_version: ClassVar[int] = 9
    article = ArticleTerms(70, "owners call the network's application")
    command = Command("application raw-call", "Call a method with encoded arguments.")
    work = Work(200, per_byte=1)

    by: Account
    """The caller."""
    method: Annotated[str, within(1, 64)]
    """The name of a method that is marked as a transaction."""
    arguments: Annotated[bytes, f.Blob("arguments", 0, MAX_VALUE_BYTES)] = b""
    """The arguments by name, as a MessagePack map. Empty if there are none."""
    payments: Annotated[tuple[CallPayment, ...], within(0, MAX_PAYMENTS)] = ()
    """The units that move to the application's account, unless the call is refused."""
