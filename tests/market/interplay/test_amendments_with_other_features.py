"""Amendments meet closed networks, other votes and the dates of a dividend."""

from contextlib import suppress

import pytest
import trio

from p2pledger.client.api.amendments import fetch_terms
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.primitives.market.restrictions import RestrictTransfers
from p2pledger.primitives.responses.restrictions import Restrictions
from tests.client.api.amended_records import Client
from tests.market.closing import close
from tests.market.features.exchange.venue import read
from tests.market.features.restrictions import company
from tests.market.market_world import SHARE


@pytest.mark.parametrize("reader", ["dave", "dealer", "a stranger"])
def test_the_present_terms_hide_the_founders_like_the_view_of_restrictions(reader):
    close(world := company.restricted())
    assert read(world, Restrictions, "restrictions", SHARE, reader=reader).founders == ()
    with suppress(RequestFailed):
        versions = trio.run(fetch_terms, Client(world, reader), RestrictTransfers, (SHARE,))
        assert company.ALICE not in b"".join(versions[0])
