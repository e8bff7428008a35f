"""A short run of benchmarks/bench_faults.py."""

import runpy
from pathlib import Path

import pytest

SCRIPT = Path(__file__).parents[3] / "benchmarks/bench_faults.py"


@pytest.fixture(scope="module")
def main():
    return runpy.run_path(str(SCRIPT), run_name="bench_faults")["main"]


@pytest.mark.slow
def test_two_faulty_validators_of_seven_are_both_skipped(main, capsys):
    main(["--validators", "7", "--rows", "line:400+observing", "--rate", "3", "--seconds", "2"])
    _, *rows = map(str.split, capsys.readouterr().out.splitlines())
    assert [(row[0], int(row[2]) < 200) for row in rows] == [("healthy", True), ("line:400+observing", True)]


@pytest.mark.parametrize("row", ["disk", "flood:3", "dead+hung"])
def test_an_impossible_row_is_refused(main, row, capsys):
    with pytest.raises(SystemExit):
        main(["--rows", row])
    assert repr(row) in capsys.readouterr().err
