"""A node that answers the library's queries from a ``World``."""

from contextlib import nullcontext

import trio

from p2pledger.client.api.preparing.references import expand_references
from p2pledger.client.api.reading.queries import Queries
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.market.overview.views import view
from p2pledger.market.reading.access import NoView
from p2pledger.primitives.notation.parser import parse_operation
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.responses.queries import ViewAnswer
from tests.market.market_world import BOND, account
from tests.market.small_market import key

ALICE, BOB = account("alice"), account("bob")
PARTIES = Names({"alice": ALICE, "bob": BOB}, {BOND: 0})


class WorldNode(Queries):
    """Answers views from a world."""

    def __init__(self, world):
        self.world, self._view_lock = world, nullcontext()

    def check_loop(self):
        pass

    async def query(self, kind, name, arguments):
        try:
            data = view(self.world.version, self.world.place, key("alice").public_key, name, arguments)
        except NoView as refusal:
            raise RequestFailed(refusal.sentence, code=refusal.code) from None
        return ViewAnswer(self.world.height, bytes(32), data).values()


def resolve_operation(node, name, names=PARTIES, **fields):
    given, names = trio.run(expand_references, node, names, name, fields)
    return parse_operation(name, given, names, bytes(16))
