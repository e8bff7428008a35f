"""p2pledger account follow and cluster index: stream the events of an account as JSON lines, and manage the index."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, Any

import typer

from p2pledger.cli.options import DEFAULT_DIRECTORY, Common, CsvOption, DirectoryOption, NodeOption
from p2pledger.cli.output import command, emit, print_csv
from p2pledger.cli.shared.views import ReaderOption, WhoArgument

if TYPE_CHECKING:
    from p2pledger.client.api.features.events import Event, Events
    from p2pledger.primitives.responses.history import IndexStatus


@command
def follow(
    who: WhoArgument,
    after: Annotated[
        str,
        typer.Option(
            "--after",
            metavar="PLACE",
            help="Start after an event's cursor, a height, or 'now'; by default at the beginning.",
        ),
    ] = "",
    until: Annotated[
        str, typer.Option("--until", metavar="HEIGHT", help="Stop at a height, or at 'now'; by default never.")
    ] = "",
    asset: Annotated[str, typer.Option("--asset", help="Only movements of this asset, such as CNY@ICBC.")] = "",
    reader: ReaderOption = "",
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    node: NodeOption = "",
    as_csv: CsvOption = False,
) -> None:
    """Print an account's past and new events, one JSON object a line.

    Each event arrives once and in order. To resume after any restart, give the "cursor" of the last event to
    --after. Needs a cluster with an index: p2pledger cluster up --index.

    \b
    Examples: p2pledger account follow broker-1
              p2pledger account follow broker-1 --until now
              p2pledger account follow broker-1 --asset CNY@ICBC --after now
    """
    import json

    import trio

    from p2pledger.client.access.remote import RemoteNetwork, decimals_of
    from p2pledger.client.api.ledger import Ledger
    from p2pledger.primitives.names import asset_id

    remote = RemoteNetwork(directory)
    member = reader or remote.member_if_local(who)

    async def run() -> None:
        async with remote.connect(member, node) as client:
            if asset:  # Of one that does not exist nothing would ever be told.
                await decimals_of(client, [asset_id(asset)])
            end = int(until) if until.isdecimal() else until or None
            events = Ledger(client, ()).events(who, asset=asset, after=after, until=end)
            if as_csv:
                await _print_csv(events)
                return
            async for event in events:
                print(json.dumps(plain_event(event), ensure_ascii=False), flush=True)

    trio.run(run)


async def _print_csv(events: Events) -> None:
    """Print each page as it arrives. Movements and status changes share the columns of both."""
    from dataclasses import fields
    from decimal import Decimal

    from p2pledger.client.api.features.events import Changed, Moved

    names = ["event", "time", *dict.fromkeys(each.name for kind in (Moved, Changed) for each in fields(kind))]

    def row(event: Event) -> list[str | Decimal]:
        texts = plain_event(event) | {"time": f"{event.time:%Y-%m-%d %H:%M:%S}"}
        values = ((name, getattr(event, name, None)) for name in names)
        return [Decimal(value) if isinstance(value, int | Decimal) else texts.get(name) or "" for name, value in values]

    print_csv(names, ())
    while page := await events.page():
        print_csv((), map(row, page))


def plain_event(event: Event) -> dict[str, Any]:
    from dataclasses import asdict
    from decimal import Decimal
    from enum import Enum

    def plain(value: object) -> object:
        if isinstance(value, Enum):
            return value.name.lower()
        if isinstance(value, bytes):
            return value.hex()
        return f"{value:f}" if isinstance(value, Decimal) else value

    stated = {name: plain(value) for name, value in asdict(event).items()}
    return {"event": type(event).__name__.lower(), "time": event.time.isoformat(timespec="milliseconds"), **stated}


@command
def index(common: Common) -> None:
    """Show which node has an index, its height, and its size on disk."""
    import trio

    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.client.api.reading.index import IndexClient, find_index

    async def run() -> tuple[str, IndexStatus]:
        async with RemoteNetwork(common.directory).connect(node=common.node) as client:
            found = await find_index(client, IndexClient)
            return found.node.name, await found.index_status()

    name, status = trio.run(run)
    if common.as_json:
        values = {"node": name, "height": status.height, "final_height": status.final_height}
        emit("p2pledger.cluster.index/1", {**values, "size_bytes": status.size_bytes})
        return
    behind = status.final_height - status.height
    print(f"{name}: height {status.height}, {behind or 'nothing'} behind, {status.size_bytes / 2**20:,.1f} MiB")
