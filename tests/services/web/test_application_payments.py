"""A payment's amount means the same in the library, the commands and HTTP."""

import json

import pytest

from p2pledger import InvalidInput
from p2pledger.sync import Cluster
from tests.cli.conftest import p2pledger as p2pledger
from tests.market.features.applications.files import write
from tests.services.web.application_calls import call

pytestmark = pytest.mark.slow
CASH = "CNY@ICBC"
TILL = f"""
class App(Application):
    @transaction
    def tip(self, ctx: Context) -> int:
        ctx.accept("{CASH}", units := ctx.paid("{CASH}"))
        return units
"""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    application = write(tmp_path_factory.mktemp("till") / "till.py", TILL)
    with Cluster(1, application=application, brokers=2, processes=False, index=True) as running:
        yield running


def test_a_text_counts_whole_units_and_a_number_is_refused(cluster, web, p2pledger):
    ledger, outcome = cluster.ledger("broker-1"), call(cluster, web, by="broker-1", method="tip", pay={CASH: "6"})
    web.reach(outcome["height"])
    words = "application", "call", "tip", "--by", "broker-1", "--pay", f"{CASH}=6", "--json", "-d", cluster.directory
    assert web.get(f"application/results/{outcome['id']}")["value"] == 600
    assert json.loads(p2pledger(*words).data)["value"] == 600
    assert ledger.call("tip", by="broker-1", pay={CASH: "6"}).value == 600
    for amount in 6, 6.5:
        assert call(cluster, web, 400, "broker-1", method="tip", pay={CASH: amount})["code"] == "bad_amount"
        with pytest.raises(InvalidInput):
            ledger.call("tip", by="broker-1", pay={CASH: amount})
