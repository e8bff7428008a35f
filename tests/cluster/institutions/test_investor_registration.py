"""An imported investor registers by file, and then checks the network with her own key."""

import pytest

from p2pledger import KeyFile
from tests.cluster.institutions.market import Market


@pytest.mark.slow
def test_an_imported_investor_registers_and_reads_the_validators(market: Market) -> None:
    market.init("A", "--role", "depository", "--register", "CSD")
    market.found(["A"], "--access", "restricted")
    market.start("A")
    market.healthy("A")
    market.at("Ida", "node", "init", "Ida", "--kind", "client")
    market.at("Ida", "node", "join", market.home / "A/network.json")
    key, parties, file = (market.home / name for name in ("Ida/keys/Ida.json", "parties.csv", "ida.draft"))
    public_key = KeyFile.load(key).keypair.public_key.hex()
    parties.write_text(f"name,roles,country,public_key\nIda,investor,DE,{public_key}\n")
    advice = market.tried("A", "import", parties).talk
    assert "Send each new party its invitation" in advice
    assert "draft sign" not in advice

    draft, *_, account = market.tried("A", "draft", "list", "A").data.splitlines()[1].split()
    market.at("A", "draft", "sign", draft, account, "--draft", file)
    market.at("Ida", "draft", "sign", file, "--key", key)
    market.at("A", "draft", "send", file)

    market.at("Ida", "network", "validators", "show")
    assert "by the validators at height" in market.tried("Ida", "node", "doctor").data
