"""A node that answers the library's queries from a ``World``."""

from contextlib import nullcontext

import trio

from p2pledger.client.api.queries import Questions
from p2pledger.client.api.references import completed
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.market.overview.views import NoView, view
from p2pledger.primitives.notation.operations import Names, operation_of
from p2pledger.primitives.responses.queries import ViewAnswer
from tests.market.market_world import BOND, account
from tests.market.small_market import key

ALICE, BOB = account("alice"), account("bob")
PARTIES = Names({"alice": ALICE, "bob": BOB}, {BOND: 0})


class WorldNode(Questions):
    """Answers views from a world."""

    def __init__(self, world):
        self.world, self._viewing = world, nullcontext()

    def check_loop(self):
        pass

    async def query(self, kind, name, arguments):
        try:
            data = view(self.world.version, self.world.place, key("alice").public_key, name, arguments)
        except NoView as refusal:
            raise RequestFailed(refusal.sentence, code=refusal.code) from None
        return ViewAnswer(self.world.height, bytes(32), data).values()


def resolve_operation(node, name, names=PARTIES, **fields):
    given, names = trio.run(completed, node, names, name, fields)
    return operation_of(name, given, names, bytes(16))
