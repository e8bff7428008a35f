"""The interface through which a measurement reports its progress."""

from __future__ import annotations

from typing import Protocol


class Progress(Protocol):
    """Receives a measurement's progress."""

    def echo(self, sentence: str, /) -> None:
        """Report the current step."""

    def show(self, elapsed_s: float, expected_s: float, done: int, /) -> None:
        """Report the window's progress. It is called several times a second."""
