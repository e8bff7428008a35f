"""Makes SIGTERM end a benchmark as Ctrl-C does, so that it keeps its results and stops its clusters."""

from __future__ import annotations

import sys
from collections.abc import Callable
from typing import NoReturn

from p2pledger.engine.interruption import discard_stalled_output, interrupt_on_sigterm


def run_script(main: Callable[[], int | None]) -> NoReturn:
    """Run a benchmark script, and exit with its code, or with 130 after an interruption."""
    code: int | None = 130
    try:
        with interrupt_on_sigterm(discard_stalled_output):
            code = main()
    except* KeyboardInterrupt:
        print("interrupted", file=sys.stderr)
    sys.exit(code)
