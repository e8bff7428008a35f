"""The declaration of the feature idempotency."""

from __future__ import annotations

from typing import Final

from p2pledger.market.feature import Feature, NotApplicable, View
from p2pledger.market.features.idempotency.rules import HeldKey, KeyPeriod, UsedContent, UsedKey
from p2pledger.market.features.idempotency.views import key_holder, key_uses, live_key_uses
from p2pledger.market.reading.readers import Visibility
from p2pledger.primitives.schema.fields import Account, Blob, TimeMs

_NO_UNITS: Final = NotApplicable("a key moves no units")
_CALL: Final = Blob("request", 0, 16), Blob("content", 0, 16), Blob("transaction", 0, 32)
_LOOKUP: Final = Account("account"), Blob("key", 0, 16), *_CALL

IDEMPOTENCY: Final = Feature(
    name="idempotency",
    rows=(UsedKey, KeyPeriod, UsedContent, HeldKey),
    rules={},
    scheduled_tasks={},
    views=(
        View("key_uses", key_uses, _LOOKUP, Visibility.OWN),
        View("live_key_uses", live_key_uses, (TimeMs("time_ms"), *_LOOKUP), Visibility.OWN),
        View("key_holder", key_holder, _LOOKUP[:2], Visibility.OWN),
    ),
    indexes=(),
    invariants=(),
    encumbrancers=_NO_UNITS,
    tasks=NotApplicable("a key needs no answer"),
    statement=_NO_UNITS,
    exposure=_NO_UNITS,
    cash_ladder=_NO_UNITS,
    retention=NotApplicable("each block deletes expired keys, and a holder deletes its own"),
    reorganisation=_NO_UNITS,
)
