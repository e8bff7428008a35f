"""Imports a market from CSV files or workbooks: parties, instruments, opening holdings and trades.

    report = importing.import_market_sync("market.xlsx", "p2pledger-cluster").check()

An import keeps no journal. Each row has an identifier on the ledger that follows from its key (a name, an instrument, a
reference), and the ledger refuses an identifier twice. So every run starts afresh: it reads the files, asks the ledger
what is there, sends the rest, and reconciles. See docs/integrating/import.md.

``compare_positions`` reads a file of holdings in the same way, and only lists where it differs from the ledger.
"""

from p2pledger.services.importing.comparing import Comparison, PositionBreak, compare_positions, compare_positions_sync
from p2pledger.services.importing.drafting import draft_mapping
from p2pledger.services.importing.mapping import Format
from p2pledger.services.importing.reading import read_rows
from p2pledger.services.importing.report import (
    Break,
    Correction,
    Counts,
    Discrepancy,
    PairedRow,
    Problem,
    ProblemGroup,
    Report,
    Sheet,
)
from p2pledger.services.importing.run import import_market, import_market_sync
from p2pledger.services.importing.samples import write_sample, write_template

__all__ = [
    "Break",
    "Comparison",
    "Correction",
    "Counts",
    "Discrepancy",
    "Format",
    "PairedRow",
    "PositionBreak",
    "Problem",
    "ProblemGroup",
    "Report",
    "Sheet",
    "compare_positions",
    "compare_positions_sync",
    "draft_mapping",
    "import_market",
    "import_market_sync",
    "read_rows",
    "write_sample",
    "write_template",
]
