"""Only a validator itself can change its address."""

from dataclasses import replace
from pathlib import Path

import pytest

from p2pledger.engine.directory.contacts import Contact, Contacts
from p2pledger.engine.network.effects import OBSERVER, Identity, SessionOpened
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.keys import Keypair
from tests.engine.network.small_network import ACCOUNTS, CASH, SmallNetwork

NETWORK, KEYPAIR = b"n" * 8, Keypair.from_seed(b"k" * 32)
OLD = Contact(KEYPAIR.public_key, "A", "::1", 7400, "tokyo", 1).signed(KEYPAIR, NETWORK)


def test_the_newest_signed_address_counts(tmp_path: Path) -> None:
    contacts, new = Contacts.of([OLD], 7), replace(OLD, port=7500, time_ms=2)
    assert not contacts.learn(new, NETWORK)
    assert not contacts.learn(new.signed(Keypair.from_seed(b"o" * 32), NETWORK), NETWORK)
    assert not contacts.learn(new.signed(KEYPAIR, b"o" * 8), NETWORK)
    assert contacts.learn(Contact.decode(new.signed(KEYPAIR, NETWORK).values()), NETWORK)
    assert not contacts.learn(OLD, NETWORK)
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
def test_what_could_not_be_dialled_or_shown_is_refused(change: dict[str, object]) -> None:
    with pytest.raises(PeerFault):
        Contact.decode(replace(OLD, **change).values())
