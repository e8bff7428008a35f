"""Beside its customers' keys, an import reads what its files name, and still finds earlier versions of its rows."""

import pytest

from p2pledger.client.access.keyfiles import KeyFile
from p2pledger.market.conditions.parties import Party
from p2pledger.services.importing import import_market_sync
from tests.oversight.reports.conftest import Market
from tests.round_trips import counted_queries
from tests.services.importing.imports import ANN, BO, BOND, MARKET, TODAY, Desk, desk, started, trade

pytestmark = pytest.mark.slow

__all__ = ["desk"]
NAMES = [f"Investor {number}" for number in range(100)]
CUSTOMERS = {
    "parties": [*MARKET["parties"], *(f"{name};investor;GB;" for name in NAMES)],
    "holdings": [*MARKET["holdings"], *(f"{name};{asset};100" for name in NAMES for asset in (BOND, "CNY"))],
}
NO_STANDING_DATA = {"parties": [], "instruments": [], "holdings": []}


@pytest.fixture(autouse=True)
def indexes_few_keys(monkeypatch):
    monkeypatch.setattr("p2pledger.client.access.key_folders.MAX_UNINDEXED", 3)


def test_the_files_decide_the_round_trips_and_the_keys_that_are_read(desk: Desk, monkeypatch) -> None:
    def check_one_trade() -> int:
        with counted_queries() as queries:
            assert desk.run(dry_run=True, trades=[trade("T-1")], **NO_STANDING_DATA).tables["trades"].new == 1
        return queries.total()

    desk.run()
    without_customers = check_one_trade()
    assert not desk.run(**CUSTOMERS).problems
    check_one_trade()  # It indexes the new keys.
    read, load = [], KeyFile.load
    monkeypatch.setattr(KeyFile, "load", lambda path: read.append(path.name) or load(path))
    assert check_one_trade() <= without_customers + 2
    assert read
    assert not [name for name in read if name.startswith("Investor")]
    with counted_queries() as queries:
        assert desk.run(dry_run=True, **CUSTOMERS).tables["holdings"].present == len(CUSTOMERS["holdings"])
    assert queries.total() - queries["holdings"] < len(NAMES), queries


def test_the_library_and_the_commands_read_only_the_keys_that_sign(desk: Desk, monkeypatch) -> None:
    desk.run(**CUSTOMERS)
    commands = Market(desk.cluster.directory, TODAY)
    assert commands.run("holdings", NAMES[0]).code == 0  # It indexes the new keys.
    read, load = [], KeyFile.load
    monkeypatch.setattr(KeyFile, "load", lambda path: read.append(path.stem) or load(path))
    with desk.ledger() as ledger:
        ledger.transfer(NAMES[0], NAMES[1], "CNY@ICBC", 1).check()
    done = commands.run("tx", "transfer", NAMES[1], NAMES[0], "CNY@ICBC", 1)
    assert done.code == 0, done.talk
    assert {name for name in read if name.startswith("Investor")} == set(NAMES[:2])


def test_drafts_approvals_and_notes_read_no_key_of_other_parties(desk: Desk, monkeypatch, tmp_path) -> None:
    desk.run(**CUSTOMERS)
    commands, draft = Market(desk.cluster.directory, TODAY), tmp_path / "payment.draft"
    assert commands.run("holdings", NAMES[0]).code == 0  # It indexes the new keys.
    read, load = [], KeyFile.load
    monkeypatch.setattr(KeyFile, "load", lambda path: read.append(path.stem) or load(path))
    for command in (
        ("tx", "transfer", NAMES[1], NAMES[0], "CNY@ICBC", 1, "--draft", draft),
        ("draft", "post", draft, "--by", NAMES[1]),
        ("draft", "list", NAMES[0]),
        ("account", "approval", "list", NAMES[0]),
    ):
        done = commands.run(*command)
        assert done.code == 0, done.talk
    assert "no RSCoin period" in commands.run("money", "rscoin", "balance", NAMES[0], "CNY@ICBC").talk
    with desk.ledger() as ledger:
        payment = ledger.draft("transfer", source=NAMES[0], target=NAMES[1], asset="CNY@ICBC", amount=2)
        ledger.submit(ledger.sign(payment)).check()
        assert not ledger.approvals(NAMES[0])
    assert {name for name in read if name.startswith("Investor")} == set(NAMES[:2])


def test_a_trade_of_local_parties_that_the_file_no_longer_names_is_found(desk: Desk) -> None:
    desk.run(**CUSTOMERS, trades=[trade("T-1", *NAMES[:2], days=2)])
    [problem] = desk.run(trades=[trade("T-1", days=2)], **NO_STANDING_DATA).problems
    assert "trade T-1 is on the ledger with the seller Investor 0" in problem.cause


def test_the_draft_of_a_local_party_that_the_file_no_longer_names_is_withdrawn(desk: Desk) -> None:
    desk.run(**CUSTOMERS)
    (desk.cluster.directory / "keys" / f"{NAMES[1]}.json").unlink()

    def drafts() -> list[str]:
        with desk.ledger() as ledger:
            return [x.status for x in ledger.client.posted_drafts(ledger.names().accounts[NAMES[0]]).statement.lines]

    desk.run(trades=[trade("T-1", *NAMES[:2], days=2)], **NO_STANDING_DATA)
    assert drafts() == ["open"]
    assert not desk.run(trades=[trade("T-1", ANN, BO, days=2)], **NO_STANDING_DATA).problems
    assert drafts() == ["declined"]


@pytest.mark.parametrize("removed", [(), ("Operator",)])
def test_the_default_sponsor_does_not_depend_on_the_number_of_keys(tmp_path, monkeypatch, removed) -> None:
    """The only local depository is no founder and keeps no register. It still comes before a founding operator."""

    def register(row: str) -> None:
        (file := tmp_path / "parties.csv").write_text(f"name;roles;country;lei;sponsor\n{row}", encoding="utf-8")
        assert import_market_sync([file], cluster.directory).check().tables["parties"].new == 1

    with started(tmp_path, members={"Operator": ["operator"]}) as cluster:
        register("New depository;depository;GB;529900T8BM49AURSDO55;Operator")
        for name in "CCDC", "CSDC", *removed:
            (cluster.directory / "keys" / f"{name}.json").unlink()
        register("Ann;investor;GB;;")
        monkeypatch.setattr("p2pledger.client.access.key_folders.MAX_UNINDEXED", 256)
        register("Bo;investor;GB;;")
        with Desk(cluster, tmp_path).ledger() as ledger:
            accounts = ledger.names().accounts
            final = dict(ledger.client.rows(Party.table).lines)  # `row` reads the certified state, which may lag.
            rows = (final[accounts[name]] for name in ("Ann", "Bo"))
            assert [Party.decode(row).sponsor for row in rows] == [accounts["New depository"]] * 2
