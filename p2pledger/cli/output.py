"""Output of commands: data on stdout as tables, JSON or CSV; messages and errors on stderr; exit codes."""

from __future__ import annotations

import codecs
import errno
import inspect
import io
import json
import math
import os
import re
import signal
import sys
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import redirect_stdout
from contextvars import ContextVar
from decimal import Decimal
from functools import wraps
from operator import itemgetter
from typing import TYPE_CHECKING, Any, NoReturn, TextIO

from p2pledger.cli.layout import AFTER_OLD_PRICE, AFTER_REFUSAL, AFTER_USED_IDENTIFIER
from p2pledger.cli.marks import marking, stale_field
from p2pledger.cli.options import CsvOption, with_groups_expanded, with_signature
from p2pledger.cli.unfinished import current_command, running
from p2pledger.client.api.preparing.references import TYPED_ARGUMENTS
from p2pledger.primitives.chain.idempotency import require_key
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError, leaf_exceptions

if TYPE_CHECKING:
    from p2pledger.primitives.responses.views import ShortLine


type Column[Line] = tuple[str, Callable[[Line], object]]
"""A title, and the function that gives the cell of a line. The title begins with ``+`` if only CSV has the column, or
with ``-`` if only the table has it, and then with ``>`` for numbers. A table leaves a title in parentheses blank."""
_NUMBER = re.compile(r"[+-]?[0-9][0-9,]*(\.[0-9]+)?")
_CONTROLS = re.compile(r"[\x00-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069]")
_csv_stream: ContextVar[TextIO | None] = ContextVar("csv_stream", default=None)


class ExitCode:
    """The exit codes; the package's docstring explains them."""

    OK = 0
    FAILED = 1
    USAGE = 2
    CONFIGURATION = 3
    UNREACHABLE = 4
    TIMEOUT = 5
    STALE = 6
    INTERNAL = 70
    INTERRUPTED = 130


_CODES = {
    "safety_stop": ExitCode.CONFIGURATION,
    "cannot_connect": ExitCode.UNREACHABLE,
    "not_running": ExitCode.UNREACHABLE,
    "refused": ExitCode.UNREACHABLE,
    "connection_lost": ExitCode.UNREACHABLE,
    "timeout": ExitCode.TIMEOUT,
    "timed_out": ExitCode.TIMEOUT,
}
"""Exit codes that follow from an error's code rather than from its class."""


_UNBOUNDED = frozenset({"seed", "timeout", "wait", "max_fee", "amount"})
"""Arguments that may be huge: a seed is hashed, ``inf`` waits without a limit, and money has its own limit."""
_DISK_ERRORS = (errno.ENOSPC, errno.EDQUOT, errno.EFBIG, errno.EIO, errno.EROFS)


def show_all_letters(stream: TextIO) -> None:
    """Make a stream escape the characters that its encoding lacks, as JSON does: 北 as ``\\u5317``."""
    if isinstance(stream, io.TextIOWrapper):
        codecs.register_error("p2pledger.escape", _escaped)
        stream.reconfigure(errors="p2pledger.escape")


def _escaped(error: UnicodeError) -> tuple[str, int]:
    if not isinstance(error, UnicodeEncodeError):
        raise error
    return json.dumps(error.object[error.start : error.end])[1:-1], error.end


def echo(sentence: str = "") -> None:
    """Print a message for people on stderr. It may have several lines, but no other control characters."""
    print("\n".join(map(in_one_line, sentence.split("\n"))), file=sys.stderr, flush=True)


def missing_text(line: ShortLine, asset_label: str = "") -> str:
    """Format a shortfall, such as ``lacks 2,000,000.00 CNY@ICBC``."""
    from p2pledger.primitives.names import asset_text
    from p2pledger.primitives.text.amounts import amount_text

    return f"lacks {amount_text(line.needed - line.free, line.decimals)} {asset_label or asset_text(line.asset)}"


def lacks_text(line: ShortLine, labels: Mapping[bytes, str] | None = None) -> str:
    """Format a shortfall with its party, such as ``broker-3 lacks 2,000,000.00 CNY@ICBC``."""
    from p2pledger.primitives.notation.quoting import party_label

    labels = labels or {}
    return f"{labels.get(line.account) or party_label(line.name)} {missing_text(line, labels.get(line.asset, ''))}"


def print_refusal(code: int, rule: str, operation: str = "", lacks: Iterable[str] = ()) -> None:
    """Explain a refusal: its reason, the shortfalls in ``lacks``, the rule, and the next step."""
    from p2pledger.primitives.notation.values import OPERATIONS_BY_NAME
    from p2pledger.primitives.reasons import (
        MAY_BE_NEEDED_EARLIER,
        NEEDED_EARLIER,
        NEEDED_EARLIER_HINT,
        Reason,
        reason_message,
    )

    echo(reason_message(code))
    for each in lacks:
        echo(f"  who:   {each}")
        rule = re.sub(r"^leg \d+$", "", rule)  # the number of a leg says nothing beside that
    if rule:
        echo(f"  rule:  {in_one_line(rule)}")
    if code in (Reason.PROGRAM_REVERTED, Reason.OUT_OF_GAS, Reason.PROGRAM_FAULT, Reason.PROGRAM_LIMIT):
        return  # The program's source explains it, and the reference does not.
    page = f"operations {operation}" if operation.replace("-", "_") in OPERATIONS_BY_NAME else "operations"
    otherwise = f"'p2pledger docs {page}' lists the preconditions and refusals"
    hint = AFTER_REFUSAL.get(Reason(code).title, otherwise)
    if code == Reason.IDENTIFIER_USED:
        hint = AFTER_USED_IDENTIFIER.get(operation.replace("-", "_"), hint)
    elif code == Reason.LATE and rule.startswith("priced before the ex-date"):
        hint = AFTER_OLD_PRICE
    elif rule in (MAY_BE_NEEDED_EARLIER, NEEDED_EARLIER):
        hint = NEEDED_EARLIER_HINT
    echo(f"  next:  {hint}")


def emit(schema: str, values: dict[str, Any]) -> None:
    """Print one JSON object on one line of stdout."""
    line = json.dumps({"schema": schema, **values, **stale_field()}, ensure_ascii=False)
    print(_CONTROLS.sub(lambda found: f"\\u{ord(found[0]):04x}", line), flush=True)


def emit_error(code: str, what: str, where: str = "", why: str = "", hint: str = "", **more: object) -> None:
    """Print an error as JSON."""
    emit("p2pledger.error/1", {"code": code, "what": what, "where": where, "why": why, "hint": hint, **more})


def counted(count: int, one: str, many: str = "") -> str:
    """Format a count with its noun, such as ``1 batch`` or ``2 batches``. The default plural adds an s."""
    return f"{count:,} {one if count == 1 else many or one + 's'}"


def table(titles: Sequence[str], rows: Iterable[Sequence[object]], right: Sequence[str] = ()) -> str:
    """Format a plain-text table. Columns named in ``right`` are right-aligned. A title may have several lines.

    rich lays out only the tables that must wrap (``shared/fitting.py``), since it is a hundred times slower.
    """
    heads = [str(title).split("\n") for title in titles]
    height = max(map(len, heads), default=1)
    # A short title stands on its column, not above the others.
    cells = [[([""] * (height - len(head)) + head)[at] for head in heads] for at in range(height)]
    cells += [[in_one_line(str(cell)) for cell in row] for row in rows]
    widths = [max(text_width(row[i]) for row in cells) for i in range(len(titles))]
    lines = []
    for row in cells:
        padded = []
        for cell, width, title in zip(row, widths, titles, strict=True):
            space = " " * (width - text_width(cell))
            padded.append(space + cell if title in right else cell + space)
        lines.append("  ".join(padded).rstrip())
    return "\n".join(lines)


def in_one_line(text: str) -> str:
    """Escape line breaks and control characters, because names are untrusted."""
    return text if text.isprintable() else _CONTROLS.sub(lambda found: repr(found[0])[1:-1], text)


def text_width(text: str) -> int:
    """Return the width of a text in columns: two for a wide character, none for a combining one."""
    if text.isascii():
        return len(text)
    from rich.cells import cell_len

    return cell_len(text)


def listing[Line](lines: Iterable[Line], *columns: Column[Line], format_table: Callable[..., str] = table) -> str:
    """Return a plain table of ``lines``."""
    columns = tuple((re.sub(r"^-|\(.*\)$", "", title), cell) for title, cell in columns if title[:1] != "+")
    titles = [title.removeprefix(">") for title, _ in columns]
    rows = [[shown(line) for _, shown in columns] for line in lines]
    return format_table(titles, rows, right=[title[1:] for title, _ in columns if title.startswith(">")])


def print_list[Line](lines: Iterable[Line], *columns: Column[Line], is_quiet: bool = False) -> None:
    """Print the list of a ``list_command``: as a table, or with ``--csv`` as CSV. ``is_quiet`` omits an empty table."""
    if not wants_csv():
        if (lines := list(lines)) or not is_quiet:
            print(listing(lines, *columns))
        return
    chosen = [(title.removeprefix("+"), cell) for title, cell in columns if title[:1] != "-"]
    rows = ([_csv_value(title, cell(line)) for title, cell in chosen] for line in lines)
    with redirect_stdout(_csv_stream.get()):
        print_csv([re.sub(r"\W+", "_", title).strip("_").lower() for title, _ in chosen], rows)


def print_rows(titles: Sequence[str], rows: Iterable[Sequence[object]], *, is_quiet: bool = False) -> None:
    """Print rows of cells as a table, or with ``--csv`` as CSV, as ``print_list`` does."""
    print_list(rows, *((title, itemgetter(at)) for at, title in enumerate(titles)), is_quiet=is_quiet)


def _csv_value(title: str, value: object) -> str | Decimal:
    text = str(value)
    return Decimal(text.replace(",", "")) if title.startswith(">") and _NUMBER.fullmatch(text) else text


def print_csv(titles: Sequence[str], rows: Iterable[Sequence[object]]) -> None:
    """Print CSV in UTF-8. A stream continues without ``titles``."""
    from p2pledger.primitives.text.csv_writer import csv_lines

    if isinstance(sys.stdout, io.TextIOWrapper):
        sys.stdout.reconfigure(encoding="utf-8")
    sys.stdout.writelines(csv_lines(titles, rows))
    sys.stdout.flush()


def one_format(as_json: bool, as_csv: bool) -> str:
    """Return the chosen output format: json, csv or table. Raises InvalidInput if both flags are set."""
    if as_json and as_csv:
        raise InvalidInput("--json and --csv exclude each other", hint="Give one of them", code="usage")
    return "json" if as_json else "csv" if as_csv else "table"


def wants_csv() -> bool:
    """Return whether a ``list_command`` runs with ``--csv``. It then fetches all pages."""
    return _csv_stream.get() is not None


def short_id(identifier: bytes, digits: int = 16) -> str:
    """Return the prefix of an identifier that a table shows, or all digits for CSV."""
    return identifier.hex() if wants_csv() else identifier.hex()[:digits]


def list_command(function: Callable[..., None]) -> Callable[..., None]:
    """Wrap a command as ``command`` does, and add ``--csv``. With that option, only ``print_list`` writes to stdout."""
    function = with_groups_expanded(function)

    @wraps(function)
    def run(*args: Any, as_csv: bool = False, **kwargs: Any) -> None:
        if one_format(bool(kwargs.get("as_json")), as_csv) != "csv":
            function(*args, **kwargs)
            return
        token = _csv_stream.set(sys.stdout)
        try:
            with redirect_stdout(sys.stderr):
                function(*args, **kwargs)
        finally:
            _csv_stream.reset(token)

    signature = inspect.signature(function, eval_str=True)
    option = inspect.Parameter("as_csv", inspect.Parameter.KEYWORD_ONLY, default=False, annotation=CsvOption)
    return command(with_signature(run, signature.replace(parameters=[*signature.parameters.values(), option])))


def command[Result](function: Callable[..., Result]) -> Callable[..., Result]:
    """Wrap a command: its groups of options are expanded, and an error becomes a message and an exit code."""
    function = with_groups_expanded(function)

    @wraps(function)
    def run(*args: Any, **kwargs: Any) -> Result:
        token = TYPED_ARGUMENTS.set(kwargs)
        cause: BaseException | None = None
        with marking(kwargs), running(f"{function.__module__}.{function.__qualname__}", kwargs) as this_run:
            try:
                for name, value in kwargs.items():
                    for item in value if isinstance(value, list) else (value,):
                        _check_number(name, item)
                require_key(kwargs.get("once"))
                return function(*args, **kwargs)
            except BaseException as error:
                cause = root_cause(error)
                _leave(error, as_json=bool(kwargs.get("as_json")))
            finally:
                this_run.close(cause)
                TYPED_ARGUMENTS.reset(token)

    return run


def _check_number(name: str, value: object) -> None:
    """Refuse NaN, which passes every range check of the parser, and numbers that no message or database can hold."""
    if not isinstance(value, int | float):
        return
    words = name.replace("_", " ")
    if isinstance(value, float) and math.isnan(value):
        raise InvalidInput(f"{words} must be a number, not nan", code="usage")
    if abs(value) >= 2**63 and name not in _UNBOUNDED:
        raise InvalidInput(f"{words} is out of range", why="it must fit a signed integer of 64 bits", code="usage")


def root_cause(error: BaseException) -> BaseException:
    """Return the error to report from a group: an interruption, else the first of our own, else the first."""
    causes = leaf_exceptions(error)
    for kind in (KeyboardInterrupt, P2PLedgerError):
        for leaf in causes:
            if isinstance(leaf, kind):
                return leaf
    return causes[0]


def _rejection_fields(error: P2PLedgerError) -> dict[str, object]:
    """Return the field for an application's ``Reject``, if the error is one."""
    if error.code != "application_rejected":
        return {}
    from p2pledger.client.api.code.application_results import Rejected

    return {"rejection": {"reason": error.reason, "detail": error.detail}} if isinstance(error, Rejected) else {}


def _leave(error: BaseException, *, as_json: bool) -> NoReturn:
    cause = root_cause(error)
    if isinstance(cause, KeyboardInterrupt):
        # It has been heard. Whoever presses it again must not break what is left to say.
        signal.signal(signal.SIGINT, signal.SIG_IGN)
    if os.environ.get("P2PLEDGER_DEBUG") and not isinstance(cause, SystemExit | KeyboardInterrupt):
        raise error
    if isinstance(cause, KeyboardInterrupt):
        where, hint = current_command().describe_unfinished()
        if as_json:
            emit_error("interrupted", "interrupted by Ctrl-C or SIGTERM", where, "", hint)
        echo(f"interrupted\n  where: {where}\n  next:  {hint}" if where else "interrupted")
        raise SystemExit(ExitCode.INTERRUPTED) from None
    if isinstance(cause, OSError) and (cause.filename is not None or cause.errno in _DISK_ERRORS):
        # The machine refused, and the user can do something about it.
        why = cause.strerror or str(cause)
        cause = P2PLedgerError(
            "a file or directory cannot be used", where=str(cause.filename or ""), why=why, code="file_system"
        )
    if isinstance(cause, UnicodeEncodeError) and re.search("[\ud800-\udfff]", cause.object):
        # Python keeps bytes of the command line that it cannot read as halves of letters, which nothing can store.
        cause = InvalidInput(
            f"{cause.object[:80]!r} is not valid text in this terminal's encoding",
            hint="Set the terminal, and LANG, to UTF-8",
            code="not_text",
        )
    if isinstance(cause, P2PLedgerError):
        if cause.exit_code in (ExitCode.UNREACHABLE, ExitCode.TIMEOUT):
            where, hint = current_command().describe_unfinished()
            cause.where, cause.hint = cause.where or where, cause.hint or hint
        if as_json:
            emit_error(cause.code, cause.what, cause.where, cause.why, cause.hint, **_rejection_fields(cause))
        echo(f"error: {cause.what}")
        for label, text in (("where", cause.where), ("why", cause.why), ("next", cause.hint)):
            if text:
                echo(f"  {label + ':':<7}{text}")
        if note := current_command().describe_interrupted():
            echo(note)
        raise SystemExit(_CODES.get(cause.code, cause.exit_code)) from None
    if isinstance(cause, BrokenPipeError):
        # Whoever read our output has had enough. The interpreter must not try to write it again when it ends.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        raise SystemExit(ExitCode.FAILED) from None
    if isinstance(cause, Exception):
        if as_json:
            emit_error("internal_error", f"{type(cause).__name__}: {cause}")
        echo(f"internal error: {type(cause).__name__}: {cause}")
        echo("  next:  run it again with P2PLEDGER_DEBUG=1 for the traceback, and report it")
        raise SystemExit(ExitCode.INTERNAL) from None
    raise cause  # SystemExit and typer's own ways of ending
