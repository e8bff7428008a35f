"""A user's workload imports its neighbours, in this process and in those of its runs."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

from p2pledger import InvalidInput
from p2pledger.lab.bench.user_modules import load_module
from p2pledger.lab.bench.workloads import workload

NEIGHBOUR = "lot_sizes"
DESK = f"""
from p2pledger.lab.load.trades import Trade

def sales(world, rng):
    from {NEIGHBOUR} import LOT
    while True:
        yield Trade.plain("broker-1", "broker-2", "CND100000017@CSDC", LOT, "CNY@ICBC", price=5)
"""
STUDY = f"""
import json, multiprocessing, subprocess
from pathlib import Path
from p2pledger.lab.bench.sweep import sweep
from p2pledger.lab.load.trades import Trade
from {NEIGHBOUR} import LOT

def lots(count):
    return count * LOT

def sales(world, rng):
    subprocess.run(["echo", "no report"])
    with multiprocessing.get_context("spawn").Pool(1) as pool:
        quantity = pool.apply(lots, (2,))
    return [Trade.plain("broker-1", "broker-2", "CND100000017@CSDC", quantity, "CNY@ICBC", price=5)] * 10

if __name__ == "__main__":
    print(json.dumps(sweep(workload=sales, arrivals="fixed:10", validators=1, seconds=1, warmup_s=0, runs=1)))
"""


@pytest.fixture
def folder(tmp_path, monkeypatch):
    monkeypatch.setattr("sys.path", [*sys.path])
    (tmp_path / f"{NEIGHBOUR}.py").write_text("LOT = 300\n")
    yield tmp_path
    for name in NEIGHBOUR, "sales_desk":
        sys.modules.pop(name, None)


@pytest.mark.parametrize("file", ["sales_desk.py", "sales-desk.py", "colorsys.py"])
def test_a_file_imports_its_neighbour_and_hides_no_standard_module(folder, file):
    (folder / file).write_text(DESK)
    [trade] = workload(f"{folder / file}:sales", 1, 1, money_register="ICBC").trades
    assert trade.quantity == 300
    assert hasattr(__import__("colorsys"), "rgb_to_hls")


def test_a_link_finds_the_neighbours_of_its_target(folder):
    (folder / "sales_desk.py").write_text(f"from {NEIGHBOUR} import LOT\n")
    (folder / "elsewhere").mkdir()
    (link := folder / "elsewhere/linked.py").symlink_to(folder / "sales_desk.py")
    assert load_module(str(link)).LOT == 300


@pytest.mark.parametrize(
    ("code", "message"),
    [("raise SystemExit(3)", "SystemExit: 3"), ("from p2pledger.lab.bench.sweep import sweep; sweep()", "__main__")],
)
def test_a_file_that_runs_as_a_program_is_refused(folder, code, message):
    (folder / "sales_desk.py").write_text(code)
    with pytest.raises(InvalidInput, match=message):
        workload(f"{folder}/sales_desk.py:sales", 1, 1, money_register="ICBC")


@pytest.mark.slow
def test_a_script_sweeps_its_own_function_which_starts_processes(folder):
    (folder / "study.py").write_text(STUDY)
    done = subprocess.run([sys.executable, folder / "study.py"], cwd=Path("/"), capture_output=True, check=True)
    [row] = json.loads(done.stdout.splitlines()[-1])
    assert (row["workload"], row["faults"], row["committed"]) == ("sales", "", 10)
