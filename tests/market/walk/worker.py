"""Walks one leg.

The worker processes of ``python -m tests.market.walk`` run this. They cannot import a package's ``__main__``.
"""

from __future__ import annotations

import time
import traceback

from tests.market.walk.tally import Tally
from tests.market.walk.walker import command, walk_leg


def run_leg(seed: int, is_fast: bool, leg: tuple[int, int]) -> tuple[Tally, float, str, str]:
    """Return a leg's tally and processor seconds. A finding ends the leg, and adds its summary and its traceback."""
    tally, begun, summary, details = Tally(), time.process_time(), "", ""
    try:
        walk_leg(seed, *leg, tally, is_fast=is_fast)
    except Exception as error:
        first_line = f"{type(error).__name__}: {error}".splitlines()[0]
        summary, details = f"{first_line[:300]}\n  {command(seed, *leg, is_fast=is_fast)}", traceback.format_exc()
    return tally, time.process_time() - begun, summary, details
