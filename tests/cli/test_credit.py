"""Credit by commands, on a real cluster."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from p2pledger.client.access.remote import RemoteNetwork
from p2pledger.engine.rpc.connection import RequestFailed
from tests.cli.commands import Command
from tests.cli.conftest import running_cluster

pytestmark = pytest.mark.slow

Place = tuple[str, str]
MONEY = "CNY@ICBC"


@pytest.fixture(scope="module")
def place(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Place]:
    """Three validators, of which the third is a venue."""
    with running_cluster(tmp_path_factory.mktemp("credit") / "cluster", 3) as options:
        yield options


def test_a_desk_grants_credit_checks_a_trade_and_sees_it_used(p2pledger: Command, place: Place) -> None:
    def market(line: str) -> None:
        done = p2pledger(*line.split(), *place)
        assert done.code == 0, done.talk

    def check(amount: str, *more: str, venue: str = "VENUE-A") -> Any:
        return p2pledger("market", "credit", "check", "CCDC", MONEY, amount, "--venue", venue, *more, *place)

    market("market venue authorise --by CCDC --venue VENUE-A")
    market(f"market credit set-limit --grantor broker-8 --account CCDC --kind credit --asset {MONEY} --limit 1,000.50")
    assert check("1000.50", "--json").values["available"] == 100_050
    market(
        "instruction enter --by CCDC --origin party --reference CREDIT-1 --trade-date 2026-01-05 "
        f"--settlement-date 2099-01-05 --tolerance 0 --leg-count 1 --legs CCDC,CSDC,{MONEY},600"
    )
    refused = check("500")
    assert (refused.code, f"no (credit_line): 400.50 {MONEY} available" in refused.data) == (1, True)
    assert "is not a venue" in check("1", venue="broker-1").talk
    market("instruction cancel --by CCDC --instruction CREDIT-1")
    market(f"market credit end-limit --by broker-8 --account CCDC --kind credit --asset {MONEY}")
    line = p2pledger("market", "credit", "show", "broker-8", *place).data.splitlines()[-1]
    assert " ".join(line.split()) == f"credit CCDC broker-8 {MONEY} 1,000.50 0.00 0.00 0.00 600.00 600.00 ended"


async def test_columns_that_do_not_fit_are_refused_before_they_are_sent(place: Place) -> None:
    account, asset = bytes(32), bytes(16)
    wrong: list[Any] = [
        ([], [], []),
        ([account], [asset], [-1]),
        (["broker-1"], [asset], [1]),
        ([bytes(31), bytes(33)], [asset] * 2, [1, 1]),
        ([account] * 257, [asset] * 257, [1] * 257),
    ]
    async with RemoteNetwork(Path(place[1])).connect() as client:
        for columns in wrong:
            with pytest.raises(RequestFailed, match="cannot use these arguments"):
                await client.check_trades(account, *columns)
