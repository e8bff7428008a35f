"""The tape: bars become exactly their trades, and what is no bar is named with file and line."""

import random
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from p2pledger.lab.load.tape import Bar, expand, read_bars, tape_source
from p2pledger.primitives.errors import InvalidInput
from tests.lab.load.tapes import ROW, write

BROKERS = ("broker-1", "broker-2", "broker-3", "broker-4")


def source(folder: Path, *, seed: int = 1, limit: int = 1_000):  # type: ignore[no-untyped-def]
    return tape_source(folder, brokers=BROKERS, money_register="ICBC", register="CSDC", seed=seed, limit=limit)


def test_a_bar_is_read_exactly(tmp_path: Path) -> None:
    [bar] = read_bars(write(tmp_path, ROW))
    assert bar == Bar("DE000A0D6554", "NORDEX SE O.N.", "EUR", "2017-07-28 07:00", 11_850, 11_885, 3_777, 6)


@given(
    volume=st.integers(1, 10**9),
    trades=st.integers(1, 300),
    lowest=st.integers(1, 10**6),
    spread=st.integers(0, 10**4),
    seed=st.integers(0, 99),
)
def test_quantities_add_up_and_prices_lie_within(volume: int, trades: int, lowest: int, spread: int, seed: int) -> None:
    parts = expand(Bar("X", "", "EUR", "", lowest, lowest + spread, volume, trades), random.Random(seed))
    assert len(parts) == min(trades, volume)
    assert sum(quantity for quantity, _ in parts) == volume
    assert all(quantity > 0 for quantity, _ in parts)
    assert all(lowest <= price <= lowest + spread for _, price in parts)


def test_a_bar_with_fewer_units_than_trades_gives_one_trade_a_unit(tmp_path: Path) -> None:
    folder = write(tmp_path, ROW.replace("3777,6", "2,6"))
    tape = source(folder)
    assert [trade.quantity for trade in tape.trades] == [1, 1]
    assert "4 trades without a unit left out" in tape.description


def test_every_trade_is_covered_by_what_is_issued(tmp_path: Path) -> None:
    tape = source(write(tmp_path, ROW))
    trades = list(tape.trades)
    assert len(trades) == tape.count == 6
    assert sum(trade.quantity for trade in trades) == 3_777 == tape.world.opening["DE000A0D6554@CSDC"]
    assert sum(trade.price for trade in trades) == tape.world.opening["EUR@ICBC"]
    assert all(trade.seller != trade.buyer and not trade.is_cross for trade in trades)


def test_equal_seeds_give_equal_trades_and_the_limit_cuts(tmp_path: Path) -> None:
    folder = write(tmp_path, ROW, ROW)
    assert list(source(folder).trades) == list(source(folder).trades)
    assert list(source(folder).trades) != list(source(folder, seed=2).trades)
    assert len(list(source(folder, limit=7).trades)) == 7


@pytest.mark.parametrize(
    ("row", "why"),
    [
        (ROW.replace("DE000A0D6554", "DE000A0D6555"), "is not an ISIN"),
        (ROW.replace(",6\n", ",six\n"), "six"),
        (ROW.replace("EUR", "EUR."), "not a currency"),
        (ROW.replace("11.885", "1.885"), "at most the highest"),
        (ROW.replace("11.85,", "11.85011,"), "decimals"),
        (ROW.replace("3777", "-1"), "must not be negative"),
        (ROW.split(",", 1)[0] + "\n", "too few cells"),
    ],
)
def test_what_is_no_bar_is_named(tmp_path: Path, row: str, why: str) -> None:
    with pytest.raises(InvalidInput) as caught:
        list(read_bars(write(tmp_path, ROW, row)))
    assert caught.value.code == "bad_tape"
    assert caught.value.where.endswith("a.csv.gz, line 3")
    assert why in caught.value.why


def test_a_security_is_the_same_however_its_codes_are_typed(tmp_path: Path) -> None:
    typed = ROW.replace("DE000A0D6554", "de000a0d6554").replace("EUR", "ＥＵＲ").replace("NORDEX SE", "NORDEX\xa0SE")
    one, other = read_bars(write(tmp_path, ROW, typed))
    assert one == other


def test_a_security_without_a_name_is_called_by_its_isin(tmp_path: Path) -> None:
    [bar] = read_bars(write(tmp_path, ROW.replace("NORDEX SE O.N.", " ")))
    assert bar.name == "DE000A0D6554"


def test_prices_have_up_to_four_decimals(tmp_path: Path) -> None:
    penny = ROW.replace("11.885,11.85,11.875,3777,6", "0.0125,0.0121,0.0122,100,1")
    folder = write(tmp_path, ROW, penny)
    bars = [(bar.lowest, bar.highest, bar.decimals) for bar in read_bars(folder)]
    assert bars == [(11_850, 11_885, 3), (121, 125, 4)]
    tape = source(folder)
    assert tape.world.moneys == (("EUR@ICBC", 4, "EUR"),)
    *whole, last = tape.trades
    assert all(118_500 <= trade.price / trade.quantity <= 118_850 for trade in whole)
    assert 121 <= last.price / last.quantity <= 125


@pytest.mark.parametrize(("rows", "why"), [((), "no rows"), ((ROW.replace("3777,6", "0,6"),) * 2, "it has 2 bars")])
def test_a_tape_on_which_nothing_was_traded_is_refused(tmp_path: Path, rows: tuple[str, ...], why: str) -> None:
    with pytest.raises(InvalidInput, match="nothing was traded") as caught:
        source(write(tmp_path, *rows))
    assert why in caught.value.why


def test_a_cut_file_is_named(tmp_path: Path) -> None:
    path = write(tmp_path, ROW) / "a.csv.gz"
    path.write_bytes(path.read_bytes()[:-12])
    with pytest.raises(InvalidInput, match=r"a\.csv\.gz"):
        list(read_bars(tmp_path))


def test_a_file_whose_bytes_were_changed_is_named(tmp_path: Path) -> None:
    path = write(tmp_path, ROW * 50) / "a.csv.gz"
    data = bytearray(path.read_bytes())
    data[len(data) // 2 :] = bytes(byte ^ 0x5A for byte in data[len(data) // 2 :])
    path.write_bytes(data)
    with pytest.raises(InvalidInput, match=r"a\.csv\.gz"):
        list(read_bars(tmp_path))


def test_a_field_without_end_is_named(tmp_path: Path) -> None:
    with pytest.raises(InvalidInput, match="a row has more than 262,144 characters"):
        list(read_bars(write(tmp_path, "x" * 300_000)))


def test_a_file_that_cannot_be_read_is_not_called_a_bad_bar(tmp_path: Path) -> None:
    (tmp_path / "tape.csv").mkdir()
    with pytest.raises(InvalidInput, match="the tape cannot be read") as caught:
        list(read_bars(tmp_path))
    assert (caught.value.code, caught.value.why) == ("unreadable", "Is a directory")


def test_a_folder_without_a_tape_is_named(tmp_path: Path) -> None:
    with pytest.raises(InvalidInput, match="no tape"):
        list(read_bars(tmp_path))
    with pytest.raises(InvalidInput, match="no folder"):
        list(read_bars(tmp_path / "nowhere"))


@pytest.mark.slow
def test_the_real_tape(shared_data) -> None:
    folder = shared_data / "xetra_20170728"
    tape = source(folder, limit=5_000)
    trades = list(tape.trades)
    assert len(trades) == 5_000
    assert len({trade.source for trade in trades}) == len(tape.world.instruments)
