"""Shared options of export, sql and audit check. They read the local index, even while its node is stopped."""

from __future__ import annotations

import json
import sys
from collections.abc import Iterable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

from p2pledger.cli.marks import note, stale_field
from p2pledger.cli.output import echo
from p2pledger.cli.shared.local_node import check_current, ends_earlier, reader_key
from p2pledger.primitives.errors import InvalidInput

if TYPE_CHECKING:
    from p2pledger.engine.ledger.books import Books
    from p2pledger.market.index.past import Past
    from p2pledger.oversight.data.source import Source
    from p2pledger.primitives.responses.history import Moment


FromOption = Annotated[
    str, typer.Option("--from", metavar="HEIGHT|TIME", help="The first block: a height, a time, or the start of a day.")
]
ToOption = Annotated[
    str,
    typer.Option("--to", "--at", metavar="HEIGHT|TIME", help="The last block: a height, a time, or the end of a day."),
]
AssetOption = Annotated[str, typer.Option("--asset", help="Only rows about this asset, such as CND100000017@CSDC.")]
PartyOption = Annotated[str, typer.Option("--party", help="Only rows about this party, or about one account.")]
IndexOption = Annotated[str, typer.Option("--node", help="The node whose index to read; by default the first.")]
SecondsOption = Annotated[int, typer.Option("--seconds", min=1, max=86_400, help="The time limit of a query.")]
MemoryOption = Annotated[
    int, typer.Option("--memory", metavar="MIB", min=256, max=2**20, help="The memory limit of a query.")
]

_CATCH_UP: Final = "Let its node run, and ask again"
_TIMEOUT_S: Final = 10.0
"""How long to wait for an index that is starting or lagging, so that a user sees a trade that was just made."""


@contextmanager
def selected(
    directory: Path,
    node: str,
    reader: str,
    first: str = "",
    last: str = "",
    asset: str = "",
    party: str = "",
    *,
    must_be_current: bool = False,
    is_followed: bool = False,
) -> Iterator[tuple[Path, Source]]:
    """Open a node's index, and yield the node's folder and the part of the index that the options select.

    With ``is_followed`` the caller keeps reading new blocks, so the node need not be current now.
    """
    from p2pledger.client.access.consortium import load_genesis
    from p2pledger.cluster.index_folder import folder_of
    from p2pledger.engine.ledger.books import Books
    from p2pledger.market.index.past import Past
    from p2pledger.oversight.data.source import Selection, Source
    from p2pledger.oversight.reports.names import find_party
    from p2pledger.primitives.responses.freshness import Staleness

    load_genesis(directory)  # It says best that there is no cluster.
    folder = folder_of(directory, node)
    with closing(Past.wait_beside(folder, _TIMEOUT_S)) as past:
        is_of_the_present = not is_followed and not ends_earlier(past, last)
        if is_of_the_present:
            check_current(folder, past)
        final = past.catch_up(_TIMEOUT_S)
        newest = past.index.height
        if newest < final:
            behind = f"the index has only reached height {newest} of {final}"
            if must_be_current:
                raise InvalidInput(behind, hint=_CATCH_UP, code="index_behind")
            echo(f"{behind}; it catches up while its node runs")
            if is_of_the_present:
                note(Staleness(folder.name, "index_behind", newest))
        books, key = Books(past.index.at(newest)), reader_key(directory, past, reader) if reader else b""
        named = _asset(books, asset) if asset else b""
        account = find_party(books, party) if party else b""
        end = _last(past, last, named[12:], final) if last else newest
        start = _first(past, first, named[12:], final) if first else 0
        if start > end + 1 and last:
            raise InvalidInput(
                f"--from {first} is after --to {last}", why=f"these are heights {start} and {end}", code="usage"
            )
        if start > end:
            echo(f"there is no block from {first} on; the last one has height {end}")
        yield folder, Source(past, Selection(start, end, named, account, key, reader))


def _asset(books: Books, text: str) -> bytes:
    """Resolve an asset's name. An ISIN or a currency alone suffices if only one register has it."""
    from p2pledger.engine.ledger.tables import Asset
    from p2pledger.primitives.names import asset_text, suggest_name

    known, typed = {asset_text(key): key for key, _ in books.rows(Asset)}, text.strip().upper()
    found = [name for name in known if typed in (name, name.partition("@")[0])]
    if len(found) > 1:
        raise InvalidInput(f"{text} is in several registers", hint=f"Give {' or '.join(found)}", code="bad_asset_name")
    if not found:
        raise InvalidInput(f"there is no asset {text}", hint=suggest_name(typed, list(known)), code="unknown_asset")
    return known[found[0]]


def _last(past: Past, text: str, register: bytes, final: int) -> int:
    from p2pledger.client.api.reading.index import parse_moment

    kind, number = parse_moment(text)
    found = _moment(past, kind, number, register, final)
    if kind == "height" and number > found.height:
        echo(f"height {number} is not final yet; showing the newest final height, {found.height}")
    elif kind != "height" and found.asked_ms < found.time_ms:
        echo(f"{text} is before the first block; that one answers")
    return found.height


def _first(past: Past, text: str, register: bytes, final: int) -> int:
    from p2pledger.client.api.reading.index import parse_moment

    kind, number = parse_moment(text)
    if kind == "height":
        return number
    before = _moment(past, kind, number - 1, register, final)
    return 0 if before.asked_ms < before.time_ms else before.height + 1


def _moment(past: Past, kind: str, number: int, register: bytes, final: int) -> Moment:
    from p2pledger.market.index.past import NotKept

    try:
        return past.moment(kind, number, register, final=final)
    except NotKept as error:
        raise InvalidInput(str(error), hint=_CATCH_UP, code="index_behind") from None


def emit_many(schema: str, values: dict[str, Any], name: str, items: Iterable[Any]) -> None:
    """Print one JSON object, streaming ``items`` as its last field so that they need not fit in memory."""
    sys.stdout.write(
        json.dumps({"schema": schema, **values, **stale_field(), name: []}, ensure_ascii=False).removesuffix("]}")
    )
    for number, item in enumerate(items):
        sys.stdout.write((", " if number else "") + json.dumps(item, ensure_ascii=False))
    print("]}", flush=True)
