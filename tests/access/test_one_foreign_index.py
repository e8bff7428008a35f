"""A command that works without any index also works if a single, untrusted validator keeps one."""

import pytest

from p2pledger.primitives.responses.history import Retirement
from tests.access.investors import CASH, NODE, SHARE, investor_network, office_of
from tests.access.offices import write_trade
from tests.cli.conftest import p2pledger as p2pledger

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def network(tmp_path_factory, p2pledger):
    """A network on which a finished instruction has retired, as it does on a founded one after 30 business days."""
    nodes, retention = (NODE, "CCDC", "ICBC", "broker-8"), {"retention_days": 1, "duplicate_window_days": 30}
    with investor_network(tmp_path_factory.mktemp("index"), p2pledger, nodes=nodes, **retention) as made:
        made.do("issue", asset=SHARE, target="broker-2", amount=10)
        made.run("import", write_trade(made, made.folder / "old.csv", "broker-2"), "-d", made.cluster.directory)
        for _ in range(3):
            made.cluster.fast_forward("5d")
            made.do("transfer", source="broker-1", target="broker-2", asset=CASH, amount=1)
        assert made.admin.client.view(Retirement, "retirement").statement.height
        made.office = office_of(made, "broker-1")
        yield made


def test_a_new_trade_is_imported(network, tmp_path):
    network.run("import", write_trade(network, tmp_path / "new.csv", "broker-3"), "-d", network.office, code=1)


def test_an_old_block_is_shown_or_said_to_have_retired(network):
    done = network.command("network", "block", "show", 2, "--json", "-d", network.office)
    assert done.code == 0 or done.values["code"] == "retired", done.talk


def test_the_height_of_the_index_is_shown(network):
    network.run("cluster", "index", "-d", network.office)
