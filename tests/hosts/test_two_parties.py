"""Two parties on two hosts settle a trade. Once the network is founded, nothing but packets passes between them."""

import json
from pathlib import Path

import pytest

from tests.hosts.institutions import Institution, each, found, issue
from tests.hosts.namespaces import hosts_of
from tests.polling import wait_until

BOND, CASH = "DE0001102580@CSD", "EUR@BANK"
MANIFEST = """
regions.frankfurt.nodes = ["Seller"]
regions.virginia.nodes = ["Buyer"]
"""


@pytest.mark.slow
def test_a_trade_settles_by_a_draft_and_neither_sees_the_key_of_the_other(tmp_path: Path) -> None:
    with hosts_of(MANIFEST, tmp_path) as network:
        both = seller, buyer = Institution(network, "Seller"), Institution(network, "Buyer")
        found({seller: ("--role=depository", "--register=CSD"), buyer: ("--role=bank", "--register=BANK")})
        for one in both:
            one.start()
        each(both, Institution.wait_healthy)
        assets = {seller: (BOND, "security", 0, {"Seller": 80}), buyer: (CASH, "money", 2, {"Buyer": 6_000})}
        each(both, lambda one: issue(one, *assets[one]))
        wait_until(lambda: seller.holds("Buyer"), interval_s=0.05)

        trade = f"tx trade Seller Buyer {BOND} 50 {CASH} 5012.50"
        assert seller(trade, check=False)["code"] == "no_key"
        seller(trade, draft="trade.draft")
        seller("draft post trade.draft", by="Seller")
        [draft] = wait_until(lambda: buyer("draft list Buyer")["drafts"], interval_s=0.05)
        assert buyer.holds("Buyer") == {CASH: 600_000}
        buyer("draft sign", draft["id"], "Buyer")
        assert buyer.holds("Buyer") == {BOND: 50, CASH: 98_750}
        wait_until(lambda: seller.holds("Seller"), lambda found: found == {BOND: 30, CASH: 501_250}, interval_s=0.05)

    for owner, other in both, both[::-1]:
        stored = b"".join(path.read_bytes() for path in other.host.folder.rglob("*") if path.is_file())
        for file in owner.directory / "keys" / f"{owner.name}.json", owner.store / "node.key":
            key = json.loads(file.read_text())
            seed = key.get("seed") or key["secret_seed"]
            assert bytes.fromhex(key["public_key"]) in stored
            assert bytes.fromhex(seed) not in stored
            assert seed.encode() not in stored
