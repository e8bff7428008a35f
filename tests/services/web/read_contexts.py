"""Read contexts for the handlers of the HTTP API, without a node."""

import time
from types import SimpleNamespace

from p2pledger.market.index.runs import NEWEST
from p2pledger.market.reading.readers import Reader
from p2pledger.services.web.read_context import ReadContext
from tests.market.small_market import key


def look_at(market, reader="regulator"):
    """The read context of a node whose index has the newest state of this market."""

    def last_height(refusal, *_):
        raise refusal

    past = SimpleNamespace(
        index=SimpleNamespace(at=lambda height: market.version, block_at=lambda height: b"", subjects_from=NEWEST),
        reader=lambda *session: Reader(market.version, *session),
        block_context=lambda height: market.place,
        last_height=last_height,
        genesis=SimpleNamespace(engine="simplex"),
    )
    session = {"key": key(reader).public_key, "session": reader, "config": SimpleNamespace(name="", directory=None)}
    return ReadContext(past, market.height, until_s=time.monotonic() + 600, **session)
