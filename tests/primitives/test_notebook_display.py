"""Answers in a notebook: tables, in which nothing that others wrote is more than text."""

from dataclasses import dataclass

from IPython.core.formatters import HTMLFormatter

from p2pledger.client.api.ledger_base import Holdings
from p2pledger.client.api.outcomes import Outcome
from p2pledger.client.api.views.base import Viewed
from p2pledger.primitives.names import asset_id
from p2pledger.primitives.responses.queries import BlockAnswer
from p2pledger.primitives.responses.views import (
    ActionLine,
    Actions,
    BucketLine,
    Income,
    IncomeLine,
    PositionLine,
    Positions,
)
from p2pledger.primitives.text.display import html_of

SHOW = HTMLFormatter()
"""Asks an answer for what a notebook shows."""


@dataclass(frozen=True)
class Letter:
    author: str
    written_ms: int
    day: int


def test_untrusted_text_is_escaped_and_kept_on_one_line() -> None:
    told = html_of((Letter("<script>alert('x')</script>\n\u202egnp.exe", 1_700_000_000_000, 20_000),))
    assert "<script>" not in told
    assert r"&lt;script&gt;alert(&#x27;x&#x27;)&lt;/script&gt;\n\u202egnp.exe" in told
    assert "<td>2023-11-14T22:13:20Z</td><td>2024-10-04</td>" in told


def test_amounts_are_in_units_of_their_asset() -> None:
    line = PositionLine(b"a" * 32, asset_id("CNY@ICBC"), 2, 501_250, (BucketLine("free", b"", "", 501_250),), (), ())
    told = SHOW(Viewed(7, bytes(32), Positions(b"a" * 32, "alice", (line,))))
    assert told.count("<td>5,012.50</td>") == 2
    assert "decimals" not in told


def test_bond_payments_are_shown_in_units_of_their_currency() -> None:
    """The bond has no decimals, its money has two, and its holders are counted."""
    bond, cash = asset_id("DE0005140008@CSDC"), asset_id("CNY@ICBC")
    action = ActionLine(b"a" * 32, "interest", "recorded", 0, 10, cash, 2, 150, "", 20_000, 0, 30_000, 0, 0, 2, "")
    told = SHOW(Viewed(7, bytes(32), Actions(bond, (action,))))
    assert "<td>10</td><td>CNY@ICBC</td><td>1.50</td>" in told
    assert "<td>300.00</td><td>0.00</td><td>0.00</td><td>2</td>" in told
    due = IncomeLine(b"a" * 32, b"i" * 32, bond, 0, 1_000, cash, 2, 15_000, 0, True, "")
    assert "<td>1,000</td><td>CNY@ICBC</td><td>150.00</td>" in SHOW(Viewed(7, bytes(32), Income(b"a" * 32, "", (due,))))
    assert "decimals" not in told


def test_outcomes_and_holdings_have_tables() -> None:
    refused = Outcome(b"i" * 32, 7, 0, 8, 0, "<b>order 0011</b>")
    assert "<th>rule</th><td>&lt;b&gt;order 0011&lt;/b&gt;</td>" in SHOW(refused)
    assert SHOW(Holdings()) == "<table></table>"


def test_block_result_codes_are_shown_in_hexadecimal() -> None:
    """Its one transaction was refused as a whole: reason 8, and no operation (65535)."""
    told = html_of(BlockAnswer(b"block", b"", b"\x00\x08\xff\xff"))
    assert "<th>codes</th><td>0008ffff</td>" in told
