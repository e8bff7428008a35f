"""Shortfalls as response lines and as text."""

from __future__ import annotations

from p2pledger.market.reading.access import Reading
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.views import ShortLine
from p2pledger.primitives.text.amounts import amount_text


def short_line(read: Reading, account: bytes, asset: bytes, needed: int, free: int) -> ShortLine:
    """Return the response line of an account that has fewer units than it needs."""
    return ShortLine(account, read.called(account), asset, read.decimals(asset), needed, free)


def lacks_text(line: ShortLine) -> str:
    """Describe a shortfall, such as ``broker-3 lacks 2,000,000.00 CNY@ICBC``."""
    return f"{line.name} lacks {amount_text(line.needed - line.free, line.decimals)} {asset_text(line.asset)}"
