"""The desk's lists and lookups tell a guest nothing about other investors."""

import pytest

from tests.access.investors import CASH, OTHER, SHARE, investor_network
from tests.cli.conftest import p2pledger as p2pledger

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("is_closed", [False, True], ids=["open", "closed"])
def test_a_guest_finds_no_other_customer(tmp_path, p2pledger, is_closed):
    with investor_network(tmp_path, p2pledger, is_closed=is_closed) as network:
        ida, other = network.register("Ida"), network.register(OTHER, 731)
        broker = {"account": "broker-1", "owner": "broker-1", "custodian": "CSDC", "tier": "broker", "kind": "omnibus"}
        network.do("register_account", **broker)
        hers, his = (network.do("open_sub_account", account="broker-1", customer=x).made for x in ("Ida", OTHER))
        ledger = network.cluster.ledger("broker-1")
        sale = ledger.draft("trade", seller=OTHER, buyer="broker-1", security=SHARE, quantity=3, price=f"30 {CASH}")
        posted = ledger.post(sale, by="broker-1").id.hex()
        height = network.do("transfer", source="broker-1", target=his, asset=CASH, amount=5).height
        token = network.token(ida)

        def search(text):
            return [each["id"] for each in network.web.get(f"search?text={text}", **token)["lines"]]

        assert search("broker-1/Ida") == [hers]
        assert search(f"broker-1/{OTHER}") == search(OTHER[:5]) == []
        assert network.web.get("parties/Ida/customers", **token)["lines"] == []
        assert network.web.ask(f"/api/v1/posted-drafts/{posted}?by=Ida", **token)[0].status in (403, 404)
        for at in "", f"&at={height}":
            for path, statuses in (
                ("parties/broker-1/customers?holdings=true", (403,)),
                (f"parties/{other.account.hex()}/penalties?", (403,)),
                (f"parties/{his}/penalties?", (403,)),
                (f"views/posted_draft?draft={posted}", (403, 404)),
                (f"lookup?accounts={his}&drafts={posted}", (200,)),
                (f"search?text={his}", (200,)),
                ("posted-drafts?", (200,)),
            ):
                response, body = network.web.ask(f"/api/v1/{path}{at}".replace("?&", "?"), **token)
                assert response.status in statuses, (path, body)
                if his in path or posted in path or response.status == 200:
                    assert OTHER not in body.decode(), path
                    assert "broker-1" not in body.decode(), path
