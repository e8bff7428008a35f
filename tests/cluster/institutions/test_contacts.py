"""The validators learn each other's present address, whatever time an earlier one bears."""

from dataclasses import replace

import pytest

from p2pledger.client.access.consortium import load_genesis
from p2pledger.engine.directory.config import load_keypair
from p2pledger.engine.directory.contacts import Contacts
from tests.cluster.institutions.market import Market
from tests.polling import wait_until


@pytest.mark.slow
def test_an_address_that_was_announced_with_a_clock_ahead_is_replaced(market: Market) -> None:
    for name in "AB":
        market.init(name, "--role", "bank")
    market.found(list("AB"))
    keypair, known = load_keypair(market.folder("A")), Contacts.load(market.folder("B"))
    early = replace(known.by_key[keypair.public_key], region="former", time_ms=2**45)
    assert known.add_if_newer(
        early.with_signature(keypair, (network_id := load_genesis(market.home / "A").network_id)), network_id
    )
    known.save(market.folder("B"))
    market.start(*"AB")
    wait_until(lambda: Contacts.load(market.folder("B")).by_key[keypair.public_key].region, lambda found: found == "")


@pytest.mark.slow
def test_nodes_start_and_meet_although_their_rebuildable_files_are_damaged(market: Market) -> None:
    for name in "AB":
        market.init(name, "--role", "bank")
    market.found(list("AB"))
    for name in "contacts.json", "scrub.json", "addresses.bin", "timings.bin", "damage_report", "lock", "rules.json":
        (market.folder("A") / name).write_bytes(b'{"schema": \xff')
    (market.folder("B") / "contacts.json").unlink()
    market.start(*"AB")
    assert [market.healthy(name)["state"] for name in "AB"] == ["voting", "voting"]
    assert (market.folder("A") / "contacts.damaged").exists()
    assert [len(Contacts.load(market.folder(name)).by_key) for name in "AB"] == [2, 2]
