"""Times an earlier release's export of trades, which is the yardstick of two rows of ``reading_targets.py``.

That release cannot read the market of ``reading_market.py``, so it imports a smaller one of the same kind. Its time for
each trade grows with the market, so the small one gives the stricter target.
"""

from __future__ import annotations

import subprocess
import sys
import time
from collections.abc import Iterable
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory
from typing import Final

from against_release import python_in
from reading_market import BROKERS, CASH, SHARE, TRADES_EACH

_INVESTORS: Final = 2_000


def export_s_per_trade(source: Path, folder: Path) -> float:
    """Return the time for each trade, without the command's start. The release's market is kept in ``folder``."""
    directory = folder.resolve() / f"release-{source.name[:12]}"

    def run(*arguments: object) -> float:
        command, began_s = python_in(source, "-m", "p2pledger", *map(str, arguments)), time.perf_counter()
        done = subprocess.run([*command, "-d", str(directory)], capture_output=True, text=True, check=False)
        if done.returncode:
            sys.exit(f"{source}: {done.stderr[-1_000:]}{done.stdout[-1_000:]}")
        return time.perf_counter() - began_s

    with TemporaryDirectory() as scratch:
        is_built = directory / "built"
        run("cluster", "up", "--detach", "--no-explorer", *(() if is_built.exists() else ("--index", "-n", 1)))
        try:
            if not is_built.exists():
                run("import", *_write_market(Path(scratch)), "--timeout", 600)
                run("statement", BROKERS[0], "--from", _day(1))  # It waits for the index.
                is_built.touch()
            start_s = run("report", "export", "trades", "--to", 1, "--out", f"{scratch}/none")
            whole_s = run("report", "export", "trades", "--out", f"{scratch}/all")
        finally:
            run("cluster", "down")
    return (whole_s - start_s) / (_INVESTORS * TRADES_EACH)


def _day(days_ahead: int) -> str:
    return time.strftime("%F", time.gmtime(time.time() + days_ahead * 86_400))


def _write_market(folder: Path) -> list[Path]:
    def write(name: str, header: str, rows: Iterable[str]) -> Path:
        (path := folder / f"{name}.csv").write_text("\n".join([header, *rows]), encoding="utf-8")
        return path

    def trade(number: int) -> str:
        lap, investor = divmod(number, _INVESTORS)
        seller, buyer = random.sample([firms[number % len(firms)], investors[investor]], 2)
        quantity, due = random.randint(1, 20), _day(-1 if (lap + investor) % TRADES_EACH else 300)
        return (
            f"T-{number},{_day(-3)},{due},{seller},{buyer},{SHARE},{quantity},{36 * quantity}.{number % 97:02},{CASH}"
        )

    random, names = Random(1), [f"Investor {number:06}" for number in range(len(BROKERS) + _INVESTORS)]
    firms, investors = names[: len(BROKERS)], names[len(BROKERS) :]
    holdings = (f"{name},{asset},1000000" for name in names for asset in (SHARE, CASH))
    columns = "reference,trade_date,settlement_date,seller,buyer,instrument,quantity,amount,currency"
    return [
        write("parties", "name,roles,country", (f"{name},investor,GB" for name in names)),
        write("holdings", "party,instrument,quantity", holdings),
        write("trades", columns, map(trade, range(_INVESTORS * TRADES_EACH))),
    ]
