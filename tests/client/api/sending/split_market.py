"""A cluster on the record date of a split."""

from datetime import UTC, datetime, timedelta

import pytest

from p2pledger import Cluster
from tests.services.web.market import MEMBERS

SHARE = "DE0007164600@CSDC"


@pytest.fixture
async def cluster():
    """At noon on the record date of a reverse split, which turns broker-1's 1,000 shares into 100."""
    async with Cluster(["VENUE-A"], seed=7, processes=False, index=False, members=MEMBERS) as running:
        market = (await running.ledger()).market
        (await market.define(asset=SHARE, kind="security", decimals=0, issuer="broker-2", name="Share")).check()
        (await market.issue(asset=SHARE, target="broker-1", amount=1_000)).check()
        now = datetime.now(UTC)
        noon = now.replace(hour=12, minute=0) + timedelta(days=2)
        split = {"kind": "split", "outturns": f"{SHARE},1,10,0", "record_day": str(noon.date())}
        (await market.announce_reorganisation(by="broker-2", asset=SHARE, **split)).check()
        await running.fast_forward(noon - now)
        yield running
