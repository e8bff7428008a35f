"""The commands that list an application's events, and that rehearse a version's tables."""

import json

import pytest

from p2pledger.sync import Cluster
from tests.market.features.applications.files import write

pytestmark = pytest.mark.slow
HERD = """
from dataclasses import dataclass
from p2pledger.application import Table

@dataclass(frozen=True)
class Cow:
    {field}: int

COWS = Table[str, Cow]("cow")

class App(Application):
    @transaction
    def calve(self, ctx: Context, moos: int) -> None:
        COWS.put(ctx, "Rosa", Cow(40))
        ctx.emit("born")
        for _ in range(moos):
            ctx.emit("mooed")
"""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    application = write(tmp_path_factory.mktemp("herd") / "herd.py", HERD.format(field="kilos"))
    with Cluster(1, application=application, processes=False, index=False) as running:
        for moos in 0, 700, 300:
            running.ledger("alice").call("calve", by="alice", moos=moos)
        yield running


@pytest.mark.parametrize(
    ("options", "numbers"),
    [
        ("--name born", [1, 2, 703]),
        ("--name born --limit 2", [2, 703]),
        ("--name born --after 1 --limit 1", [2]),
        ("--name died", []),
        ("--limit 2", [1_002, 1_003]),
    ],
)
def test_the_newest_events_of_a_name_are_found_before_others(cluster, p2pledger, options, numbers):
    done = p2pledger("application", "events", *options.split(), "--json", "-d", cluster.directory)
    assert [each["number"] for each in json.loads(done.data)["events"]] == numbers


def test_a_version_that_cannot_read_a_table_is_not_installed(cluster, p2pledger, tmp_path):
    renamed, same = (write(tmp_path / f"{field}.py", HERD.format(field=field)) for field in ("pounds", "kilos"))
    done = p2pledger("application", "install", renamed, "-d", cluster.directory)
    assert done.code
    assert "the row ('cow', 'Rosa') cannot be read" in " ".join(done.talk.split())
    assert p2pledger("application", "install", same, "-d", cluster.directory).code == 0
