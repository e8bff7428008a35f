"""Only a validator itself can change its address."""

from dataclasses import replace
from pathlib import Path

import pytest

from p2pledger.engine.directory.contacts import Contact, Contacts, host_and_port
from p2pledger.engine.network.events import OBSERVER, Identity, SessionOpened
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.errors import BadConfiguration, PeerFault
from p2pledger.primitives.keys import Keypair
from tests.engine.network.small_network import ACCOUNTS, CASH, SmallNetwork

NETWORK, KEYPAIR = b"n" * 8, Keypair.from_seed(b"k" * 32)
OLD = Contact(KEYPAIR.public_key, "A", "::1", 7400, "tokyo", 1).with_signature(KEYPAIR, NETWORK)


def test_the_newest_signed_address_counts(tmp_path: Path) -> None:
    contacts, new = Contacts.of([OLD], 7), replace(OLD, port=7500, time_ms=2)
    assert not contacts.add_if_newer(new, NETWORK)
    assert not contacts.add_if_newer(new.with_signature(Keypair.from_seed(b"o" * 32), NETWORK), NETWORK)
    assert not contacts.add_if_newer(new.with_signature(KEYPAIR, b"o" * 8), NETWORK)
    assert contacts.add_if_newer(Contact.decode(new.with_signature(KEYPAIR, NETWORK).values()), NETWORK)
    assert not contacts.add_if_newer(OLD, NETWORK)
    contacts.save(tmp_path)
    assert Contacts.load(tmp_path) == contacts


def test_a_contact_that_the_state_never_confirms_loses_its_session() -> None:
    network, identity = SmallNetwork(), Identity(KEYPAIR.public_key, OBSERVER, "A")
    peer = network.peers[0]
    peer.is_introduced = lambda key: peer.final_height < 1
    assert peer.admit(identity) is None
    network.step(0, SessionOpened(101, identity))
    network.submit(0, network.transaction(Transfer(ACCOUNTS["A"], ACCOUNTS["B"], CASH, 1)))
    network.run(1_000)
    assert [(ended.session, ended.code) for _, ended in network.ended] == [(101, "stranger")]


@pytest.mark.parametrize("change", [{"host": "a..b"}, {"host": "x" * 64}, {"port": 0}, {"name": "\x1b"}, {"key": b""}])
def test_undiallable_or_unprintable_contacts_are_refused(change: dict[str, object]) -> None:
    with pytest.raises(PeerFault):
        Contact.decode(replace(OLD, **change).values())


def test_an_absolute_name_is_dialled_with_its_dot_and_announced_without(tmp_path: Path) -> None:
    longest = ".".join(["a" * 63] * 3 + ["a" * 61, ""])
    assert host_and_port(f"{longest}:65535") == (longest, 65_535)
    for address in (".:7400", "a..:7400", "[::1].:7400"):
        with pytest.raises(BadConfiguration):
            host_and_port(address)
    own = replace(OLD, host="node.csd.example.").with_signature(KEYPAIR, NETWORK)
    assert own.values()[2] == "node.csd.example:7400"
    founder, stranger = Contacts.of([replace(own, time_ms=0, signature=b"")]), Contacts()
    assert founder.add_if_newer(Contact.decode(own.values()), NETWORK)
    founder.save(tmp_path)
    assert Contacts.load(tmp_path) == Contacts.of([own])
    # The dot is not signed, so whoever passes a contact on must not be able to add one.
    assert stranger.add_if_newer(Contact.decode((*own.values()[:2], own.address, *own.values()[3:])), NETWORK)
    assert stranger.by_key[own.key].host == "node.csd.example"
