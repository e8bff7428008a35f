"""A market into which tests import files."""

from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from pathlib import Path

import pytest

from p2pledger import Keypair, sync
from p2pledger.primitives.text.dates import day_text
from p2pledger.services.importing import Report, import_market_sync
from tests.polling import wait_until

BOND = "XS9900000019"
TODAY = datetime.now(UTC).date()
HEADERS = {
    "parties": "name;roles;country;public_key",
    "instruments": "instrument;register;name",
    "holdings": "party;instrument;quantity",
    "trades": "reference;seller;buyer;quantity;amount;instrument;currency;trade_date;settlement_date;calendar",
}
ANN, BO = "Aspen, Birch & Co.", "青桐/基金"
MARKET = {
    "parties": [f"{ANN};investor;GB;", f"{BO};investor;CN;"],
    "instruments": [f"{BOND};CCDC;Bond"],
    "holdings": [f"{ANN};{BOND};100", f"{BO};CNY;500.00"],
}


def trade(reference, seller=ANN, buyer=BO, quantity=10, amount="50.00", days=0, calendar="", code=BOND) -> str:
    dates = TODAY + timedelta(min(days, 0)), TODAY + timedelta(days)
    return ";".join(map(str, (reference, seller, buyer, quantity, amount, code, "CNY", *dates, calendar)))


class Desk:
    def __init__(self, cluster: sync.Cluster, folder: Path) -> None:
        self.cluster, self.folder = cluster, folder

    def run(self, *, dry_run: bool = False, separate=(), **tables: list[str]) -> Report:
        paths = []
        for table, rows in (MARKET | tables).items():
            paths.append(self.folder / f"{table}.csv")
            paths[-1].write_text("\n".join([HEADERS[table], *rows]), encoding="utf-8")
        return import_market_sync(paths, self.cluster.directory, dry_run=dry_run, separate=separate)

    def ledger(self, *keys: Keypair) -> sync.Ledger:
        return sync.connect(self.cluster.directory, keys=keys)

    def holdings(self, who: str) -> tuple[Decimal, ...]:
        with self.ledger() as ledger:
            held = ledger.holdings(who)
        return held.get(f"{BOND}@CCDC", 0), held.get("CNY@ICBC", 0)

    def affirm(self, who: str = BO) -> None:
        """Agree to every side that waits for a party, and settle those that are due."""
        with self.ledger() as ledger:
            for line in ledger.client.instructions(ledger.names().accounts[who]).statement.lines:
                if (line.processing, line.matching) == ("accepted", "unmatched"):
                    digest = ledger.client.instruction(line.id).statement.digest
                    ledger.market.affirm(instruction=line.id.hex(), account=who, legs=digest).check()
                    if day_text(line.settle_day) <= str(TODAY):
                        ledger.market.settle(instruction=line.id.hex(), by=who).check()

    def next_morning(self) -> None:
        """No settlement time of ``open_market`` passes during the test."""
        self.cluster.advance(datetime.fromisoformat(f"{TODAY + timedelta(1)}T01:00Z") - datetime.now(UTC))

    def wait_for(self, who: str, bonds: int) -> None:
        wait_until(lambda: self.holdings(who)[0], lambda held: held == bonds, interval_s=0.01)

    def transactions(self) -> int:
        with self.ledger() as ledger:
            return ledger.portal.call(ledger.inner.client.status).transactions_final


def started(folder: Path, **options) -> sync.Cluster:
    return sync.Cluster(1, seed=7, directory=folder / "cluster", brokers=2, processes=False, **options)


@pytest.fixture
def desk(tmp_path: Path) -> Iterator[Desk]:
    with started(tmp_path) as cluster:
        yield Desk(cluster, tmp_path)


def places(report: Report) -> list[tuple[str, int, str]]:
    return [(Path(each.file).stem, each.row, each.column) for each in report.problems]
