"""The message versions that the gateway reads and writes."""

from __future__ import annotations

from typing import Final

INSTRUCTION: Final = "sese.023.001.11"
CANCELLATION: Final = "sese.020.001.08"
ADVICE: Final = "sese.024.001.12"
CONFIRMATION: Final = "sese.025.001.11"
CANCELLATION_ADVICE: Final = "sese.027.001.08"
HOLDINGS: Final = "semt.002.001.11"
POSTINGS: Final = "semt.017.001.13"

READ: Final = (
    *(f"sese.023.001.{version:02}" for version in range(7, 14)),
    *(f"sese.020.001.{version:02}" for version in range(5, 10)),
)
WRITTEN: Final = (
    ADVICE, "sese.024.001.13", CONFIRMATION, "sese.025.001.12", CANCELLATION_ADVICE, HOLDINGS, "semt.002.001.12",
    POSTINGS,
)  # fmt: skip
"""The message versions that can be written. The first version of each message is the default."""


def family(message: str) -> str:
    """Return a message identifier without its variant and version, such as ``sese.023``."""
    return message[:8]
