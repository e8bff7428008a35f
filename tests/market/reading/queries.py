"""Reads the views of a ``World`` as one of its parties."""

from p2pledger.market.overview.views import view
from p2pledger.market.reading.readers import Reader
from p2pledger.market.rule import BlockContext
from p2pledger.primitives.codec import Value
from p2pledger.primitives.responses.packing import pack, unpack
from tests.market.market_world import World
from tests.market.small_market import key


def asked(world, reader, kind, name, *arguments):
    return unpack(kind, view(world.version, world.place, key(reader).public_key, name, arguments))


def seen[T](world: World, kind: type[T], name: str, *arguments: Value, reader: str = "alice") -> T:
    """A view as a client gets it, through its bytes, of the newest state at the time of its block."""
    block = BlockContext(world.height, world.now_ms, world.spec, world.rules_version)
    statement = unpack(kind, view(world.version, block, key(reader).public_key, name, arguments))
    assert unpack(kind, pack(statement)) == statement
    return statement


def reader(world: World, name: str, session: str = "client") -> Reader:
    return Reader(world.version, key(name).public_key, session)
