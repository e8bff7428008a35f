"""The contacts that a node dials."""

import trio

from p2pledger.engine.directory.config import ServerConfig
from p2pledger.engine.directory.contacts import Contact, Contacts
from p2pledger.engine.server.validator_queries import ContactExchange
from tests.engine.network.small_network import SmallNetwork


async def test_a_node_does_not_dial_its_own_address_under_a_former_key(tmp_path):
    former, other = Contact(b"a" * 32, "v0", "localhost", 1), Contact(b"b" * 32, "v1", "localhost", 2)
    Contacts.of([former, other], height=9).save(tmp_path)
    exchange = ContactExchange(SmallNetwork().peers[0], ServerConfig(tmp_path, "v0", address="localhost.:1"), None, 0)
    dialled = {}
    with trio.CancelScope() as scope:
        await exchange.run(lambda addresses: dialled.update(addresses) or scope.cancel())
    assert dialled == {other.key: ("localhost", 2)}
