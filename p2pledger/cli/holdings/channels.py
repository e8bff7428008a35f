"""p2pledger party channel list and entries: a party's channels, and the verified entries of one."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

import typer

from p2pledger.cli.output import counted, echo, emit, list_command, print_list, short_id
from p2pledger.cli.shared.names import account_named_by
from p2pledger.cli.shared.views import CurrentQuery, Query, WhoArgument, emit_response, plain_of, time_text, who_text

if TYPE_CHECKING:
    from p2pledger.client.api.reading.queries import Queries
    from p2pledger.client.replica.entries import Entry
    from p2pledger.primitives.notation.values import Names


@list_command
def channels(owner: WhoArgument, query: Query) -> None:
    """List the channels of a party, with their members and the number of their entries.

    \b
    Example: p2pledger party channel list broker-1
    """
    answer, names = query.read(lambda client, names: client.channels(account_named_by(names, owner)))
    if query.as_json:
        emit_response("channels", answer)
        return
    lines = answer.statement.lines
    print_list(
        lines,
        ("channel", lambda line: line.channel),
        (">entries", lambda line: f"{line.entries:,}"),
        ("running hash", lambda line: short_id(line.running_hash)),
        ("writers", lambda line: ", ".join(who_text(names, each) for each in line.writers)),
        ("readers", lambda line: ", ".join(who_text(names, each) for each in line.readers)),
        is_quiet=True,
    )
    echo(f"{counted(len(lines), 'channel')} at height {answer.height}")


@list_command
def entries(
    owner: WhoArgument,
    channel: Annotated[str, typer.Argument(metavar="CHANNEL", help="The channel's name.")],
    last: Annotated[int, typer.Option(min=1, help="How many of the newest entries to list.")] = 100,
    *,
    query: CurrentQuery,
) -> None:
    """List the newest entries of a channel, after verifying all of them against the validators' certificates.

    If the nodes have pruned the first entries, the others are listed unverified, with a warning.

    \b
    Example: p2pledger party channel entries broker-1 store
    """
    from collections import deque
    from contextlib import closing

    from p2pledger.client.api.client import Client
    from p2pledger.client.light.client import LightClient
    from p2pledger.client.replica.entries import Cursor, EntriesPruned
    from p2pledger.client.replica.feed import Feed

    async def read(client: Queries, names: Names) -> tuple[list[Entry], bool]:
        assert isinstance(client, Client)
        found: deque[Entry] = deque(maxlen=last)
        light, account = LightClient(client.genesis), account_named_by(names, owner)
        with closing(Feed(client, light, account, channel, Cursor())) as feed:
            while True:
                try:
                    page = await feed.read()
                except EntriesPruned:
                    return await feed.read_unverified(last), False
                found.extend(entry for entry, _ in page.entries)
                if page.is_last:
                    return list(found), True

    (lines, is_verified), names = query.read(read)
    if query.as_json:
        # ``plain_of`` would take 16 bytes for the name of an asset.
        plain = [plain_of(line) | {"data": line.data.hex(), "header": line.header.hex()} for line in lines]
        emit("p2pledger.channel_entries/1", {"entries": plain, "verified": is_verified})
    else:
        _print_entries(lines, names)
    if not is_verified:
        echo("NOT VERIFIED: earlier entries have been pruned, so these are only the node's word")
        raise SystemExit(1)
    if not query.as_json:
        echo(f"{len(lines):,} of {counted(lines[-1].position if lines else 0, 'entry', 'entries')}, verified")


def _print_entries(lines: list[Entry], names: Names) -> None:
    print_list(
        lines,
        (">position", lambda line: line.position),
        ("time", lambda line: time_text(line.time_ms)),
        ("author", lambda line: who_text(names, line.author)),
        (">transfers", lambda line: len(line.transfers)),
        ("transaction", lambda line: short_id(line.transaction)),
        ("data", lambda line: line.data.decode(errors="backslashreplace")),
        is_quiet=True,
    )
