"""The declaration of the feature channels."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from typing import Final

from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.market.feature import Feature, NotApplicable, View
from p2pledger.market.features.channels import views
from p2pledger.market.features.channels.rows import ChannelRow, name_in
from p2pledger.market.features.channels.rules import MAX_CHANNELS, RULES
from p2pledger.market.reading.readers import Visibility
from p2pledger.primitives.hashing import ZERO_HASH
from p2pledger.primitives.schema.fields import Account

_NO_UNITS: Final = NotApplicable("an entry moves no units; a payment beside it is an ordinary transfer")


def check_channels(state: Readable) -> Iterator[str]:
    """Check that each channel's count, hash and heights agree, and that no party has too many."""
    rows = dict(Books(state).rows(ChannelRow))
    for key, row in rows.items():
        if len({row.count == 0, row.running_hash == ZERO_HASH, row.last_height == 0}) > 1:
            yield f"the count of channel {name_in(key)} differs from its hash or its height"
        if row.count and not row.previous_height < row.last_height >= row.opened_height:
            yield f"the heights of channel {name_in(key)} are out of order"
    for owner, count in Counter(key[1:33] for key in rows).items():
        if count > MAX_CHANNELS:
            yield f"party {owner.hex()} has {count} channels"


CHANNELS: Final = Feature(
    name="channels",
    rows=(ChannelRow,),
    rules=RULES,
    scheduled_tasks={},
    views=(View("channels", views.channels, (Account("owner"),), Visibility.OWN),),
    indexes=(),
    invariants=(check_channels,),
    encumbrancers=_NO_UNITS,
    tasks=NotApplicable("an entry needs no answer"),
    statement=_NO_UNITS,
    exposure=_NO_UNITS,
    cash_ladder=_NO_UNITS,
    retention=NotApplicable("closing deletes a channel, and the keys of paid entries expire as retired identifiers"),
    reorganisation=_NO_UNITS,
)
