"""A company's earlier history, and its import."""

from p2pledger.primitives.market.cap_table import ImportHistory, PastEntry, SetShareClass
from p2pledger.primitives.market.cap_table_events import Certificates, NewCertificate, Occasion, encode_event
from tests.market.features.cap_table.company import ALICE, ISSUER, PREFERRED, define
from tests.market.market_world import founded

CLASS = SetShareClass(PREFERRED, "Founders", "F")
FIRST = NewCertificate("F-7", PREFERRED, ALICE, 100)


def history(first, *events, day=18_000, company=ISSUER):
    encoded = (each if isinstance(each, bytes) else encode_event(each) for each in events)
    return ImportHistory(company, first, tuple(PastEntry(day, each) for each in encoded))


def importing():
    world = founded()
    define(world, PREFERRED)
    world.do(history(1, CLASS, Certificates(Occasion.ISSUE, (), (FIRST,))), "issuer")
    return world
