"""Shortfalls as response lines and as text."""

from __future__ import annotations

from p2pledger.market.reading.access import Reading
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.notation.quoting import party_label
from p2pledger.primitives.responses.views import ShortLine
from p2pledger.primitives.text.amounts import amount_text


def short_line(read: Reading, account: bytes, asset: bytes, needed: int, free: int) -> ShortLine:
    """Return the response line of an account that has fewer units than it needs."""
    return ShortLine(account, read.owner_or_digits(account), asset, read.decimals(asset), needed, free)


def shortfall_text(read: Reading, account: bytes, asset: bytes, missing: int) -> str:
    """Describe a shortfall for a task, such as ``Alder/Carla lacks 40 Bond 2032 (DE0001102580@CSD)``."""
    return f"{read.called(account)} lacks {amount_text(missing, read.decimals(asset))} {read.labels.asset(asset)}"


def lacks_text(line: ShortLine, asset_label: str = "") -> str:
    """Describe a shortfall for both firms of a trade, such as ``broker-3 lacks 2,000,000.00 CNY@ICBC``."""
    missing = amount_text(line.needed - line.free, line.decimals)
    return f"{party_label(line.name)} lacks {missing} {asset_label or asset_text(line.asset)}"
