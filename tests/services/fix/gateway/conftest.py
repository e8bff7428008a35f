import pytest

import p2pledger
from p2pledger.sync import Cluster
from tests.services.fix.gateway.market import VENUE, Site, opening


@pytest.fixture(scope="module")
def exchange(tmp_path_factory):
    """The directory of a running cluster of one node, which is the venue.

    The node is a thread, so it must not outlive the module: other tests patch the rules of the whole process.
    """
    directory = tmp_path_factory.mktemp("exchange")
    with Cluster([VENUE], seed=7, directory=directory, index=True, processes=False) as cluster:
        cluster.ledger().all_of(opening()).check()
        yield directory


@pytest.fixture
async def site(exchange, tmp_path):
    async with p2pledger.connect(exchange) as ledger:
        site = Site(exchange, tmp_path, ledger)
        await site.list_book(reference_price="10", price_limit="50%")
        yield site
        for book in site.books:  # A venue has only so many books of one security.
            await ledger.do("set_book_phase", by=VENUE, book=book, phase="delisted")
