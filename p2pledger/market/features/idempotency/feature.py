"""The declaration of the feature idempotency."""

from __future__ import annotations

from typing import Final

from p2pledger.market.feature import Feature, NotApplicable, View
from p2pledger.market.features.idempotency.rules import KeyPeriod, UsedKey
from p2pledger.market.features.idempotency.views import key_uses
from p2pledger.market.reading.readers import Tells
from p2pledger.primitives.schema.fields import Account, Blob

_NO_UNITS: Final = NotApplicable("a key moves no units")
_CALL: Final = Blob("request", 0, 16), Blob("content", 0, 16), Blob("transaction", 0, 32)

IDEMPOTENCY: Final = Feature(
    name="idempotency",
    rows=(UsedKey, KeyPeriod),
    rules={},
    scheduled_tasks={},
    views=(View("key_uses", key_uses, (Account("account"), Blob("key", 0, 16), *_CALL), Tells.OWN),),
    indexes=(),
    invariants=(),
    encumbrancers=_NO_UNITS,
    tasks=NotApplicable("a key needs no answer"),
    statement=_NO_UNITS,
    exposure=_NO_UNITS,
    cash_ladder=_NO_UNITS,
    retention=NotApplicable("each block deletes expired keys"),
    reorganisation=_NO_UNITS,
)
