"""Cap tables in the Open Cap Table Format 1.2, and at past dates.

    report = ocf.import_package_sync("acme.zip", "p2pledger-cluster")
    table = await ocf.cap_table_at(client, company, "2023-01-15")
    await ocf.export_package(client, company, "acme-export")

A package is translated into the events of a company's journal, and an export is the journal translated back. Both run
the ledger's own functions in memory (``replay.py``). See docs/market/cap-table.md.
"""

from p2pledger.services.ocf.export import Exported, export_package
from p2pledger.services.ocf.importer import Report, import_package, import_package_sync
from p2pledger.services.ocf.replay import cap_table_at

__all__ = ["Exported", "Report", "cap_table_at", "export_package", "import_package", "import_package_sync"]
