"""Shared code of the commands that query one view of the market and print the response.

The node responds from one consistent state and reports its height. With ``--at``, the index responds from an earlier
state.
"""

from __future__ import annotations

import re
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING, Annotated, Any

import typer

from p2pledger.cli.options import Common, Only
from p2pledger.cli.output import counted, echo, emit, short_id, wants_csv
from p2pledger.cli.shared.names import known_names
from p2pledger.primitives.deferred import dataclass

if TYPE_CHECKING:
    from pathlib import Path

    from p2pledger.client.api.client import Client
    from p2pledger.client.api.reading.queries import Queries
    from p2pledger.client.api.views.base import Viewed
    from p2pledger.primitives.notation.values import Names
    from p2pledger.primitives.responses.history import Moment
    from p2pledger.primitives.responses.identifiers import IdentifierLine


WhoArgument = Annotated[
    str, typer.Argument(metavar="WHO", help="A party's name, or 12 to 64 hexadecimal digits of an account.")
]
ReaderOption = Annotated[
    str, typer.Option("--as", metavar="NAME", help="Read as this member, whose key must be in the directory.")
]
LookOption = Annotated[
    str, typer.Option("--as", metavar="NAME", help="Read as this member; a closed network shows only its own data.")
]


AtOption = Annotated[
    str,
    typer.Option(
        "--at",
        metavar="HEIGHT|TIME",
        help="Read the state at a height, at a time, or at the end of a date such as 2026-03-02.",
    ),
]


@dataclass(frozen=True, slots=True)
class Query(Common):
    """The options of a command that reads the market, as any member and in any state."""

    reader: LookOption = ""
    at: AtOption = ""

    def read[T](
        self, query: Callable[[Queries, Names], Awaitable[T]], *, asset: bytes = b"", lists: str = ""
    ) -> tuple[T, Names]:
        """Call ``read_view`` with these options."""
        return read_view(self.directory, self.node, query, self.reader, self.at, asset, lists)


CurrentQuery = Annotated[Query, Only("directory", "node", "as_json", "reader")]
"""The options of a query that can read only the newest state."""
PublicQuery = Annotated[Query, Only("directory", "node", "as_json", "at")]
"""The options of a query that needs no reader, or that declares its own option for the reader."""


@asynccontextmanager
async def source_at(client: Client, at: str, asset: bytes = b"") -> AsyncIterator[Queries]:
    """Choose the source for a query: the node for the newest state, or an index for a height, time or day.

    A day ends by the calendar of the register of ``asset``, where the question is about one.
    """
    if not at:
        yield client
        return
    from p2pledger.client.api.reading.index import open_historical

    async with open_historical(client, at, register=asset[12:]) as past:
        found = past.of
        if at.strip().isdecimal() and int(at) > found.height:
            echo(f"height {at} is not final yet; showing the newest final height")
        if 0 < found.asked_ms < found.time_ms:
            echo(f"{at} is before the first block; that one answers")
        day = f"; the day ended at {time_text(found.asked_ms)}, by calendar {found.calendar}" if found.calendar else ""
        echo(f"as it was after the block of height {found.height}, {time_text(found.time_ms)}{day}")
        yield past


def time_of(queries: Queries) -> dict[str, str]:
    """Return the JSON field ``time`` for a query about an earlier state; no field for the newest state."""
    from p2pledger.primitives.text.dates import time_text

    return {"time": time_text(moment.time_ms)} if (moment := _moment_of(queries)) else {}


def _moment_of(queries: Queries) -> Moment | None:
    """Return the earlier moment that a query is about, or None.

    A query of the node avoids importing the index's client.
    """
    from p2pledger.client.api.client import Client

    if isinstance(queries, Client):
        return None
    from p2pledger.client.api.reading.index import Earlier

    return queries.of if isinstance(queries, Earlier) else None


def read_view[T](
    directory: Path,
    node: str,
    query: Callable[[Queries, Names], Awaitable[T]],
    reader: str = "",
    at: str = "",
    asset: bytes = b"",
    lists: str = "",
) -> tuple[T, Names]:
    """Run the query ``query`` on a node, or on its index ``at`` a height, time or day. Return the answer and the names.

    ``lists`` names the kind of records that the answer lists, if finished ones retire from the state. The user is then
    told so, and is also told if the answer is about a retired record.
    """
    import trio

    from p2pledger.client.access.on_demand_names import prefetch
    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.client.api.reading.labels import names_with_labels
    from p2pledger.client.api.views.base import Viewed

    remote = RemoteNetwork(directory)

    async def run() -> tuple[T, Names]:
        async with remote.connect(reader, node) as client:
            names = await known_names(client, remote)
            async with source_at(client, at, asset) as requested:
                answer = await query(requested, names)
                # Only an index gives a time, and it goes back from the requested state only for a retired record.
                if (
                    isinstance(answer, Viewed)
                    and answer.time_ms
                    and not ((moment := _moment_of(requested)) and answer.height == moment.height)
                ):
                    echo(
                        f"This record has retired. The index shows it as it was at height {answer.height}, "
                        f"{time_text(answer.time_ms)}."
                    )
                if lists:
                    await _print_retirement(requested, lists)
                await prefetch(client, names, answer)
                return answer, names if wants_csv() else await names_with_labels(client, names, answer)

    return trio.run(run)


async def _print_retirement(queries: Queries, lists: str) -> None:
    from p2pledger.client.api.reading.retired import fetch_retention_status

    if (last := await fetch_retention_status(queries)).height:
        echo(
            f"Finished {lists} retire after {counted(last.days, 'business day')}, and are then not listed. "
            "An index still has them: give --at with an earlier day, or ask for one by its identifier."
            if last.days
            else f"Finished {lists} have retired up to height {last.height}. An index lists them with --at."
        )


def line_of(directory: Path, node: str, kind: str, text: str, reader: str = "") -> IdentifierLine:
    """Look up the record, transaction or block of this ``kind`` by a prefix of its identifier, over a new session."""
    import trio

    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.client.api.preparing.references import find_unique_match

    async def run() -> IdentifierLine:
        async with RemoteNetwork(directory).connect(reader, node) as client:
            return await find_unique_match(client, kind, text)

    line = trio.run(run)
    if line.id.hex() != text.lower():
        echo(f"{text} is {kind} {line.id.hex()}")
    return line


def number_named(directory: Path, node: str, kind: str, text: str | int, reader: str = "") -> int:
    """Return the height of a block or the number of a proposal, given as such or by a prefix of its identifier.

    Up to 11 decimal digits are a number; tables print longer prefixes.
    """
    from p2pledger.primitives.errors import InvalidInput

    text, least = str(text).strip(), int(kind == "proposal")
    if re.fullmatch("[0-9]{1,11}", text):
        if int(text) >= least:
            return int(text)
    elif re.fullmatch("[0-9a-fA-F]{4,64}", text):
        return line_of(directory, node, kind, text, reader).number
    hint = f"Give a number of {least} or more, or the first digits of its identifier"
    raise InvalidInput(f"{text!r} does not identify a {kind}", hint=hint, code="usage")


def reference_of(field: str, text: str) -> bytes:
    from p2pledger.primitives.notation.parser import parse_field
    from p2pledger.primitives.notation.values import Names
    from p2pledger.primitives.schema.fields import Reference

    identifier: bytes = parse_field(Reference(field), text, Names())
    return identifier


def who_text(names: Names, account: bytes) -> str:
    """Name an account in a table or a sentence. CSV has no labels, so that programs can match its values."""
    return "" if not account else names.account_label(account) or short_id(account)


def time_text(time_ms: int) -> str:
    from datetime import UTC, datetime

    from p2pledger.primitives.text import dates

    if not time_ms:
        return ""
    if wants_csv():
        return dates.time_text(time_ms)
    try:
        return datetime.fromtimestamp(time_ms / 1_000, UTC).strftime("%Y-%m-%d %H:%M:%S") + " UTC"
    except OverflowError, ValueError, OSError:
        return str(time_ms)


def day_text(day: int) -> str:
    from datetime import date, timedelta

    try:
        return str(date(1970, 1, 1) + timedelta(days=day))
    except OverflowError:
        return str(day)


def plain_of(item: Any) -> Any:
    """Convert a response to JSON values: fields by name, bytes in hexadecimal, and assets by their names."""
    from p2pledger.primitives.text import display as shown

    return shown.to_json_value(item)


def emit_response(what: str, answer: Viewed[Any], part: object = None, **more: Any) -> None:
    """Print a response, or a ``part`` of it, as one JSON object with any additional fields."""
    emit(f"p2pledger.{what}/1", {**state_of(answer), **plain_of(part or answer.statement), **more})


def state_of(answer: Viewed[Any]) -> dict[str, Any]:
    """Return the JSON fields that identify an answer's state, including the time of an earlier state."""
    from p2pledger.primitives.text.dates import time_text

    values = {"height": answer.height, "state_root": answer.state_root.hex()}
    return {**values, "time": time_text(answer.time_ms)} if answer.time_ms else values
