"""A row in a trade's record is proved through its pointer, and is never proved absent."""

import pytest

from p2pledger import LightClient
from p2pledger.engine.ledger import proofs
from p2pledger.engine.ledger.tables import Table
from p2pledger.engine.ledger.trade_records import TRADE_TABLES
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.market.features.settlement.rows import leg_key
from p2pledger.sync import Cluster
from tests.oversight.reports.conftest import BOND, CASH, Market, at_noon


@pytest.mark.slow
def test_rows_of_a_record_are_proved_or_refused_by_name():
    with Cluster(1, seed=7, processes=False) as cluster:
        day, ledger = Market(cluster.directory, at_noon(cluster)).day(0), cluster.ledger("broker-1")
        legs = [f"broker-1,broker-2,{BOND},3", f"broker-2,broker-1,{CASH},300.00"]
        terms = {"origin": "party", "trade_day": day, "settle_day": day, "tolerance": 0, "leg_count": 2, "legs": legs}
        for reference in "T-1", "T-2":  # The second one's block certifies the first.
            ledger.market.instruct(by="broker-1", counterparty="broker-2", reference=reference, **terms).check()
        client, call = ledger.inner.client, ledger.portal.call
        light = LightClient(client.genesis)
        identifier = next(key for key, row in call(client.rows, Table.INSTRUCTIONS).lines if b"T-1" in row)
        for table in TRADE_TABLES:
            key, row = next(line for line in call(client.rows, table).lines if line[0].startswith(identifier))
            assert call(light.row, client, table, key)[1] == row
            answer = call(client.row, table, key)
            assert answer.value == row
            assert proofs.proved_keys(answer.proof) == (Table.INSTRUCTIONS, identifier, identifier)
            with pytest.raises(RequestFailed) as caught:
                call(client.proofs, [(table, key)])
            assert caught.value.code == "in_record"
        assert call(light.row, client, Table.LEGS, leg_key(identifier, 2))[1] is None
        assert call(light.row, client, Table.INSTRUCTIONS, b"x" * 32)[1] is None
