"""Reads and alters audit trails."""

import io
from typing import Any

from p2pledger.oversight.reports.trail.proof import write_records


def changes(step: dict[str, Any], record: str) -> dict[tuple[str, str], tuple[str, str]]:
    return {
        (change["of"], each["field"]): (each["before"], each["after"])
        for change in step["changes"]
        for each in change["fields"]
        if change["record"] == record
    }


def rewritten(records: list[Any]) -> io.BytesIO:
    """With a new sum, as a forger would write it."""
    file = io.BytesIO()
    write_records(file, records)
    return file
