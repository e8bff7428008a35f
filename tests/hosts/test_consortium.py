"""The life of a consortium on nine hosts in four regions, by the commands that its members would type.

With ``-s`` it prints its figures. P2PLEDGER_HOSTS_RATE sets the trades a second, P2PLEDGER_HOSTS_SECONDS how long each
phase of the load lasts.
"""

import faulthandler
import os
import shutil
import subprocess
import sys
import time
from datetime import UTC, datetime
from pathlib import Path

import pytest

from p2pledger.lab.load.generator import percentile
from tests.hosts.institutions import P2PLEDGER, Institution, decide, each, found, issue
from tests.hosts.namespaces import TIMEOUT_S, Network, hosts_of
from tests.polling import wait_until
from tests.sizes import sized

HERE = Path(__file__).parent
RATE = int(os.environ.get("P2PLEDGER_HOSTS_RATE", sized("10", full="25")))
SECONDS = int(os.environ.get("P2PLEDGER_HOSTS_SECONDS", sized("2", full="5")))
BOND, CASH = "DE0001102580@CSD", "EUR@BANK"
UNITS = 10**6
FOUNDERS = "Alpha Bravo Charlie Delta Echo Foxtrot Golf"
SEATED_AT_LAST = "Alpha Bravo Charlie Echo Foxtrot Golf Hotel"


@pytest.mark.slow
@pytest.mark.full_size  # Nine hosts. cluster/institutions has its steps, and the other tests here have real hosts.
def test_a_consortium_grows_expels_a_founder_and_outlives_its_regions(tmp_path: Path) -> None:
    faulthandler.cancel_dump_traceback_later()  # It may take minutes, and each wait has a limit of its own.
    with hosts_of((HERE / "network.toml").read_text(), tmp_path) as network:
        story = Story(network)
        for step in (
            story.seven_found_a_network,
            story.an_eighth_is_voted_in,
            story.a_regulator_starts_from_a_snapshot,
            story.a_founder_is_expelled,
            story.the_trades_of_the_day_are_instructed,
            story.one_region_is_lost_under_load,
            story.two_regions_are_lost_and_come_back,
            story.all_have_the_same_books,
        ):
            begun_s = time.monotonic()
            step()
            print(f"{step.__name__.replace('_', ' ')}: {time.monotonic() - begun_s:.0f} s")


class Story:
    """Alpha keeps the bonds and runs the market, Bravo keeps the money. Both stand in frankfurt."""

    def __init__(self, network: Network) -> None:
        self.network = network
        self.all = {name: Institution(network, name) for name in network.hosts}
        self.alpha, self.bravo = self.named("Alpha Bravo")
        self.trades = 0

    def named(self, names: str) -> list[Institution]:
        return [self.all[name] for name in names.split()]

    def regions(self) -> dict:
        [check] = [one for one in self.alpha("node doctor", check=False)["checks"] if one["name"] == "regions"]
        return check

    def join(self, newcomer: Institution, *options: str) -> None:
        """Its node runs before the vote, and waits."""
        file = self.alpha.host.folder / f"for-{newcomer.name}.json"
        invitation = self.alpha("node invite", file.name)
        newcomer("node join", newcomer.receive(file), *options, genesis_hash=invitation["genesis_hash"])
        newcomer.start()

    def seven_found_a_network(self) -> None:
        founders = self.named(FOUNDERS)
        keepers = {self.alpha: ("--role=depository", "--register=CSD"), self.bravo: ("--role=bank", "--register=BANK")}
        found(dict.fromkeys(founders, ("--role=broker",)) | keepers, "epoch_blocks=10")
        for one in founders:
            one.start(snapshot_every=10)
        assert {status["state"] for status in each(founders, Institution.wait_healthy)} == {"voting"}
        assets = {
            self.alpha: (BOND, "security", 0, {"Golf": UNITS, "Charlie": 10}),
            self.bravo: (CASH, "money", 2, {"Bravo": UNITS, "Echo": 910}),
        }
        each(assets, lambda one: issue(one, *assets[one]))
        regions = self.regions()
        assert regions["weights"] == {"frankfurt": 2, "london": 2, "stockholm": 2, "virginia": 1}
        assert regions["critical"] == []

    def an_eighth_is_voted_in(self) -> None:
        hotel = self.all["Hotel"]
        hotel.init("--role=broker")
        self.join(hotel)
        decide(hotel.directory / "admission.toml", self.named("Alpha Bravo Charlie Delta Golf"))
        assert hotel.wait_healthy()["state"] == "voting"
        # It has three of eight seats, and a quorum is six.
        wait_until(lambda: self.regions()["critical"], lambda found: found == ["london"], interval_s=0.05)

    def a_regulator_starts_from_a_snapshot(self) -> None:
        regulator = self.all["Regulator"]
        regulator("node init Regulator", kind="regulator", region=regulator.region)
        self.join(regulator, "--from-snapshot")
        decide(regulator.directory / "admission.toml", self.named("Alpha Bravo Charlie Delta Echo Hotel"))
        status = regulator.wait_healthy()
        assert (status["state"], status["takes_submissions"]) == ("following", False)
        [synced] = regulator.logged("state_synced")
        assert synced["height"] >= 10
        assert regulator.holds("Golf") == {BOND: UNITS}

    def a_founder_is_expelled(self) -> None:
        file = self.alpha.host.folder / "expulsion.toml"
        file.write_text('title = "Expel Delta"\n[[change]]\ndo = "expel_member"\nmember = "Delta"\n')
        decide(file, self.named("Alpha Bravo Charlie Echo Foxtrot Hotel"))
        [seats] = self.alpha("network validators show")["sets"]
        assert sorted(seat["name"] for seat in seats["members"]) == SEATED_AT_LAST.split()
        assert self.regions()["critical"] == []
        refused = self.all["Delta"]("network proposal make --set due_per_block=2048", by="Delta", check=False)
        assert refused["reason"] == "expelled", refused

    def the_trades_of_the_day_are_instructed(self) -> None:
        """Charlie sells 100 bonds to Echo and buys 90 back. Both have only what they owe net."""
        now = datetime.now(UTC)
        # It is noon in this market, so that no day ends during the test.
        hours = {"opening_time": "08:00", "settlement_time": "16:00", "cut_off_time": "18:00", "late": "move"}
        offset = f"{12 - now.hour:+03}:00"
        self.alpha("market calendar set", by="Alpha", name="XNET", utc_offset=offset, weekend="", **hours)
        self.alpha("netting set", by="Alpha", market="XNET", mode="both")
        terms = {
            "calendar": "XNET",
            "trade_date": now.date(),
            "settlement_date": now.date(),
            "tolerance": 0,
            "leg_count": 2,
        }
        trades = {
            "T-1": f"Charlie,Echo,{BOND},100; Echo,Charlie,{CASH},10000",
            "T-2": f"Echo,Charlie,{BOND},90; Charlie,Echo,{CASH},9090",
        }

        def instruct(one: Institution) -> None:
            sides = {"by": one.name, "counterparty": "Echo" if one.name == "Charlie" else "Charlie", "origin": "party"}
            for reference, legs in trades.items():
                one("instruction enter", reference=reference, legs=legs, **sides, **terms)

        each(self.named("Charlie Echo"), instruct)

    def one_region_is_lost_under_load(self) -> None:
        """The five that are left are just a quorum, so nothing becomes final without the newcomer's vote."""
        lot = {"gives": BOND, "gives_amount": 1, "takes": CASH, "takes_amount": 1}
        expires_ms = int(time.time() + 86_400) * 1_000
        offer = self.all["Golf"]("market offer place", by="Golf", lots=UNITS, expires=expires_ms, **lot)["object"]
        log = self.bravo.host.folder / "trades.txt"
        with log.open("w") as out:
            trader = self.bravo.host.start(sys.executable, HERE / "trader.py", "Bravo", offer, RATE, stdout=out)

        def final() -> list[tuple[float, ...]]:
            assert not trader.poll()
            return [tuple(map(float, line.split())) for line in log.read_text().split("\n")[:-1]]

        wait_until(lambda: len(final()), lambda count: count >= RATE * SECONDS, interval_s=0.5)
        self.network.cut("stockholm")
        cut_s = time.monotonic()
        wait_until(
            lambda: sum(due_s > cut_s for due_s, _ in final()), lambda count: count >= RATE * SECONDS, interval_s=0.5
        )
        trader.stdin.close()
        assert trader.wait(TIMEOUT_S) == 0
        self.trades = len(final())
        for phase, is_after in ("all regions", False), ("stockholm lost", True):
            # A trade that the cut caught on its way counts as after it.
            times_ms = sorted(1_000 * took_s for due_s, took_s in final() if (due_s + took_s > cut_s) == is_after)
            figures = f"p50 {percentile(times_ms, 0.5):,.0f} ms, p99 {percentile(times_ms, 0.99):,.0f} ms"
            print(f"  {phase}: {len(times_ms):,} trades at {RATE} a second, {figures}, max {times_ms[-1]:,.0f} ms")
        assert self.bravo.holds("Bravo")[BOND] == self.trades
        assert self.all["Echo"].holds("Bravo").get(BOND, 0) < self.trades

    def two_regions_are_lost_and_come_back(self) -> None:
        self.network.cut("london")
        close = "netting close-cycle --market XNET --cycle 1 --timeout 600 --json"
        closing = self.alpha.host.start(*P2PLEDGER, *close.split(), stdout=subprocess.DEVNULL)

        def has_noticed() -> bool:
            status = self.alpha("node status --no-compare", check=False)
            return not status["ok"] and {"Echo", "Foxtrot"} <= set(status["unheard"])

        # The sessions with stockholm have ended by then, and have to be opened again.
        wait_until(has_noticed, interval_s=2)
        assert self.alpha.holds("Charlie") == {BOND: 10}
        assert self.alpha("holdings Charlie", check=False, node="Alpha")["code"] == "stale"
        assert closing.poll() is None
        self.network.heal()
        healed_s = time.monotonic()
        assert closing.wait(TIMEOUT_S) == 0
        [cycle] = wait_until(
            lambda: [one for one in self.alpha("netting show XNET")["cycles"] if one["phase"] == "closed"],
            interval_s=0.05,
        )
        print(f"  the day is settled {time.monotonic() - healed_s:.1f} s after the regions are back")
        assert (cycle["entered"], cycle["settled"], cycle["removed"]) == (2, 2, 0)

    def all_have_the_same_books(self) -> None:
        regulator = self.all["Regulator"]
        wait_until(lambda: regulator.holds("Echo"), lambda found: found == {BOND: 10}, interval_s=1)
        assert regulator.holds("Charlie") == {CASH: 91_000}
        assert regulator.holds("Golf") == {BOND: UNITS - self.trades, CASH: 100 * self.trades}

        def agreeing() -> list[str]:
            status = regulator("node status", check=False)
            return [
                one["name"] for one in status["peers"] if (one["height"], one["root"]) == (status["height"], "same")
            ]

        wait_until(agreeing, lambda found: found == SEATED_AT_LAST.split(), interval_s=1)
        assert regulator("network fork evidence")["lines"] == []
        stopped = self.named("Echo Regulator")
        assert each(stopped, lambda one: one.host.stop(one.node)) == [0, 0]
        assert all(each(stopped, lambda one: one("verify")["ok"]))
        shutil.copytree(self.all["Echo"].store, regulator.host.folder / "Echo", ignore=lambda *_: ["node.key"])
        compared = regulator("network fork compare", regulator.store.relative_to(regulator.host.folder), "Echo")
        assert compared["common_height"] > regulator.logged("state_synced")[0]["height"]
