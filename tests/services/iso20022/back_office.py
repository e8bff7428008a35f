"""A back office that exchanges ISO 20022 messages with a cluster."""

import re
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest

from p2pledger.client.access.consortium import MemberPlan
from p2pledger.services.face_values import SETTINGS_FILE
from p2pledger.services.iso20022.example import example
from p2pledger.services.iso20022.schemas import write
from p2pledger.services.iso20022.versions import CANCELLATION
from p2pledger.sync import Cluster
from tests.oversight.reports.conftest import CASH, Market, at_noon
from tests.services.iso20022.official import validated

LOAN = ">TRAD<", ">SECL<"
"""The edit that makes the example a securities loan."""


class Office(Market):
    def file(self, name: str, *edits: str, delivers: bool = True) -> Path:
        """The example with TxId ``name``-S or -B and reference ``name``; ``edits``: old, new, old, new ..."""
        text = example(self.day(0), delivers=delivers).decode()
        text = text.replace("SELL-1", f"{name}-S").replace("BUY-1", f"{name}-B").replace("TRADE-1", name)
        for old, new in zip(edits[::2], edits[1::2], strict=True):
            assert old in text
            text = text.replace(old, new)
        path = self.directory / "message.xml"
        path.write_text(text, encoding="utf-8")
        return path

    def send(self, path: Path, *options: str) -> dict[str, Any]:
        done = self.run("message", "in", path, *(options or ("--as", sender_of(path))), "--json")
        assert "lines" in done.values, done.talk
        [line] = done.values["lines"]
        assert done.code == (line["outcome"] == "queued")
        return line

    def enter(self, name: str, *edits: str, delivers: bool = True) -> str:
        line = self.send(self.file(name, *edits, delivers=delivers))
        assert line["outcome"] == "entered", line
        return line["instruction"]

    def out(self, kind: str, *arguments: object) -> Any:
        done = self.run("message", "out", kind, *arguments)
        assert done.code == 0, done.talk
        return validated(done.data.encode())

    def cancel(
        self, tx_id: str, account: str, *options: str, movement: str = "DELI", ledger_id: str = ""
    ) -> dict[str, Any]:
        target = {"TxId": tx_id, "SctiesMvmntTp": movement, "Pmt": "APMT"}
        content = {"AcctOwnrTxId/SctiesSttlmTxId": target, "MktInfrstrctrTxId": ledger_id, "SfkpgAcct/Id": account}
        (path := self.directory / "cancel.xml").write_bytes(write(CANCELLATION, {"SctiesTxCxlReq": content}))
        validated(path.read_bytes())
        return self.send(path, *options)

    def answer_to(self, line: dict[str, Any], kind: str = "cancellation") -> tuple[str, str]:
        [status] = self.out(kind, line["number"]).PrcgSts.iterchildren()
        return status.tag.rpartition("}")[2], code(status)

    @contextmanager
    def settings(self, text: str) -> Iterator[None]:
        (path := self.directory / SETTINGS_FILE).parent.mkdir(exist_ok=True)
        path.write_text(text)
        try:
            yield
        finally:
            path.unlink()


def sender_of(path: Path) -> str:
    """Return the broker whose account a message names, or else the example's sender."""
    text = path.read_text(encoding="utf-8", errors="replace")
    named = re.search(r"<SfkpgAcct>\s*<Id>(broker-\d)<", text)
    return named[1] if named else "broker-2" if ">RECE<" in text else "broker-1"


def code(status: Any) -> str:
    return status.Rsn.Cd.Cd.text


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    regulators = [MemberPlan(name, ("regulator",)) for name in ("CSRC", "CBIRC")]
    with Cluster(1, seed=7, index=True, processes=False, members=regulators) as made:
        yield made


@pytest.fixture(scope="module")
def office(cluster: Cluster) -> Office:
    return Office(cluster.directory, at_noon(cluster))


def enter_both(office: Office, name: str, seller: int, buyer: int, *edits: str) -> None:
    sides = "broker-1", "SELLER", "broker-2", f"broker-{buyer}", "SELLER", f"broker-{seller}"
    for delivers in (True, False):
        office.enter(name, *sides, *edits, delivers=delivers)


def advance(cluster: Cluster, days: int = 0) -> None:
    """Move the clocks, and let the scheduled tasks run."""
    ledger = cluster.ledger()
    goal_ms = ledger.transfer("broker-8", "CSDC", CASH, 1).time_ms + days * 86_000_000
    if days:
        cluster.advance(timedelta(days=days))
    while ledger.transfer("broker-8", "CSDC", CASH, 1).time_ms < goal_ms:
        pass
    ledger.transfer("broker-8", "CSDC", CASH, 1).check()
