"""A broker's customer reads her own trade by her name, through each interface."""

import pytest

from p2pledger import sync
from tests.access.investors import CASH, NODE, SHARE, investor_network
from tests.cli.conftest import p2pledger as p2pledger

pytestmark = pytest.mark.slow


def test_a_customer_reads_her_trade_by_her_own_name(tmp_path, p2pledger):
    with investor_network(tmp_path, p2pledger, is_closed=True) as network:
        carla, omnibus = network.register("Carla"), {"tier": "broker", "kind": "omnibus"}
        network.do("register_account", account="broker-1", owner="broker-1", custodian=NODE, **omnibus)
        sub = network.do("open_sub_account", account="broker-1", customer="Carla").made
        trade = network.do(
            "instruct",
            by=sub,
            counterparty="broker-2",
            own_reference="S-1",
            trade_day="2026-01-05",
            settle_day="2099-01-05",
            legs=f"{sub},broker-2,{SHARE},7; broker-2,{sub},{CASH},700",
        ).made
        shown = network.run("instruction", "show", "S-1", "--for", "Carla", "-d", carla.directory, "--json").values
        assert shown["trade"]["account"] == sub
        with sync.connect(carla.directory) as ledger:
            assert ledger.firm_trade("S-1", "Carla").account.hex() == sub
        answer = network.web.get(f"instructions/{trade}?account=Carla", **network.token(carla))
        assert answer["trade"]["own_reference"] == "S-1"
