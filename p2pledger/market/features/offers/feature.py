"""The declaration of the feature offers."""

from __future__ import annotations

from typing import Final

from p2pledger.engine.ledger.tables import Table
from p2pledger.market.feature import (
    Encumbrancer,
    Feature,
    Identified,
    NotApplicable,
    StatusEvents,
)
from p2pledger.market.features.offers.causes import CAUSES
from p2pledger.market.features.offers.ended import EndedOffer
from p2pledger.market.features.offers.indexes import OFFERS_BY_ASSET
from p2pledger.market.features.offers.invariants import check_offers
from p2pledger.market.features.offers.reorganisation import FOLLOWERS
from p2pledger.market.features.offers.reports import tasks
from p2pledger.market.features.offers.rules import RULES, OfferRow, expire_offer, withdraw_for_order
from p2pledger.market.holdings.due import DueKind
from p2pledger.primitives.market.buckets import Bucket

_UNTIL_TAKEN: Final = NotApplicable("an offer obliges nobody until it is taken, and then it settles at once")

OFFERS: Final = Feature(
    name="offers",
    rows=(OfferRow, EndedOffer),
    rules=RULES,
    scheduled_tasks={DueKind.OFFER_EXPIRY: expire_offer},
    views=(),
    indexes=(OFFERS_BY_ASSET,),
    invariants=(check_offers,),
    encumbrancers=(Encumbrancer("offer", Bucket.ESCROWED, Table.OFFERS, withdraw=withdraw_for_order),),
    tasks=tasks,
    statement=(
        CAUSES,
        StatusEvents(OfferRow, lambda row: f"{row.lots} left", lambda books, key, row: (row.by, row.taker)),
    ),
    exposure=_UNTIL_TAKEN,
    cash_ladder=_UNTIL_TAKEN,
    retention=NotApplicable("an offer is deleted when it is taken, withdrawn or expired, and its terms after a day"),
    reorganisation=FOLLOWERS,
    identifiers=(Identified("offer", OfferRow, lambda row: (row.by, row.taker), is_open_by_name=True),),
)
