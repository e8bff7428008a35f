"""A regulatory order over an omnibus customer stays hidden while it is drafted, and then shows in her statement."""

import csv
import io

import pytest

from p2pledger import InvalidInput, sync
from p2pledger.client.access.keyfiles import KeyFile
from tests.cluster.institutions.market import CASH, market_in
from tests.cluster.institutions.regulated import found

pytestmark = pytest.mark.slow

FREEZE = {"authority": "FSA", "approver": "Court", "power": "freeze"}


def submit(market, signers, operation, **fields):
    with sync.connect(market.home / signers[0]) as ledger:
        draft = ledger.draft(operation, **fields)
        for name in signers:
            draft = draft.sign(KeyFile.load(market.home / name / f"keys/{name}.json").keypair)
        ledger.submit(draft).check()


@pytest.fixture(scope="module")
def pooled(tmp_path_factory):
    with market_in(tmp_path_factory.mktemp("pooled")) as market:
        found(market, "--access", "restricted")
        custody = {"account": "Birch", "owner": "Birch", "custodian": "A", "tier": "broker", "kind": "omnibus"}
        submit(market, ["Birch", "A"], "register_account", **custody)
        yield market


def test_an_order_over_a_sub_account_may_be_read_by_its_customer(pooled):
    submit(pooled, ["Birch"], "open_sub_account", account="Birch", customer="Audit")
    with sync.connect(pooled.home / "FSA") as ledger:
        for named, reason in ({}, "Name the customer"), ({"party": "Audit"}, "Audit is a regulator or an auditor"):
            with pytest.raises(InvalidInput, match=reason):
                ledger.post(ledger.draft("order", **FREEZE, account="Birch/Audit", **named), by="FSA")


def test_a_statement_shows_a_frozen_share(pooled):
    def closing():
        text = pooled.tried("Elm", "statement", "Elm", "--from", "2020-01-01", "--csv").data
        *_, row = csv.DictReader(io.StringIO(text))
        return row["bucket"], row.get("frozen"), row.get("available")

    submit(pooled, ["Birch"], "allocate", account="Birch", source="", target="Elm", asset=CASH, amount="4")
    assert closing() == ("share", None, None)
    submit(pooled, ["FSA", "Court"], "order", **FREEZE, party="Elm", catches_later=True)
    assert closing() == ("share", "4", "0")
