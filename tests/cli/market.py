"""Enters business by commands, and reads their lists."""

import csv
import io
from datetime import UTC, datetime, timedelta

from p2pledger import sync
from p2pledger.client.access.control import running_state
from tests.cli.commands import Command

Place = tuple[str, str]
BOND, CASH = "CND100000017@CSDC", "CNY@ICBC"


def after(days: int) -> str:
    return (datetime.now(UTC) + timedelta(days=days)).date().isoformat()


def instruct(
    p2pledger: Command, place: Place, by: str, other: str, reference: str, price: str, day: str, calendar: str = ""
) -> str:
    """``by`` sells 100 bonds to ``other``, or buys them where it is broker-6."""
    seller, buyer = sorted((by, other))
    entered = p2pledger(
        "instruction", "enter", "--by", by, "--counterparty", other, "--origin", "party", "--reference", reference,
        "--trade-date", "2026-01-05", "--settlement-date", day, "--calendar", calendar, "--tolerance", 0,
        "--leg-count", 2,
        "--legs", f"{seller},{buyer},{BOND},100; {buyer},{seller},{CASH},{price}", "--json", *place,
    )  # fmt: skip
    assert entered.code == 0, entered.talk
    return str(entered.values["object"])


def alone(cluster: sync.Cluster, name: str) -> sync.Ledger:
    """A member with nothing but its own key."""
    folder = cluster.directory
    port = running_state(folder).nodes[0].port
    return sync.connect(host="127.0.0.1", port=port, genesis=folder, keys=[folder / "keys" / f"{name}.json"])


def rows_of(p2pledger: Command, *words: object) -> list[dict[str, str]]:
    done = p2pledger(*words, "--csv")
    assert (done.code, done.data[0]) == (0, "\ufeff"), done.talk
    titles, *rows = csv.reader(io.StringIO(done.data[1:]))
    assert len(set(titles) - {""}) == len(titles)
    return [dict(zip(titles, row, strict=True)) for row in rows]
