"""Drafts a mapping for a file, without a ledger."""

from types import SimpleNamespace

from p2pledger.services.importing import Format, Problem, read_rows
from p2pledger.services.importing.drafting import try_draft
from p2pledger.services.importing.reading import stage
from p2pledger.services.importing.report import group_problems
from p2pledger.services.importing.staging import Staging

NOTE = "XS9900000027"
GIVEN = {"party": "Ann", "counterparty": "Bo", "settlement_date": "T+2"}


def draft(folder, text, encoding="utf-8", defaults=GIVEN):
    """Return the draft for a file, and the rows that it reads."""
    (path := folder / "t.csv").write_text(text, encoding)

    def run(format):
        with Staging() as staging:
            stage(staging, path, format, lambda *_: None)
            groups = group_problems(each for each in read_rows(path, format) if isinstance(each, Problem))
            return SimpleNamespace(sheets=staging.sheets, unknown=staging.unknown, problem_groups=groups)

    drafted, _ = try_draft(run, Format(defaults=defaults))
    (mapping := folder / "t.toml").write_text(drafted, "utf-8")
    return drafted, list(read_rows(path, Format.load(mapping)))


def terms(rows):
    names = ("trade_date", "buyer", "instrument", "quantity", "amount", "currency")
    return [row if isinstance(row, Problem) else " ".join(row[1][name] for name in names) for row in rows]
