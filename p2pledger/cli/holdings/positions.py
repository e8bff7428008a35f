"""Show holdings by account, by investor and by asset."""

from __future__ import annotations

import re
from dataclasses import replace
from typing import TYPE_CHECKING, Annotated, Final

import typer

from p2pledger.cli.holdings.balances import Balance, balance_columns
from p2pledger.cli.options import LimitOption, SecurityArgument
from p2pledger.cli.output import counted, echo, emit, list_command, print_list, print_rows, short_id, wants_csv
from p2pledger.cli.shared.names import account_named_by, known_names
from p2pledger.cli.shared.views import (
    PublicQuery,
    Query,
    ReaderOption,
    WhoArgument,
    emit_response,
    source_at,
    time_of,
    who_text,
)
from p2pledger.primitives.errors import P2PLedgerError

if TYPE_CHECKING:
    from p2pledger.primitives.responses.queries import HoldersAnswer

_CSV_PAGE: Final = 1_000


@list_command
def positions(who: WhoArgument, query: Query) -> None:
    """Show a party's or an account's holdings by bucket, with their encumbrances and regulatory orders.

    \b
    Example: p2pledger account positions broker-1
    """
    from p2pledger.primitives.text.amounts import amount_text

    answer, names = query.read(lambda client, names: client.positions(account_named_by(names, who)))
    if query.as_json:
        emit_response("positions", answer)
        return
    rows = []
    for line in answer.statement.lines:
        for bucket in line.buckets:
            reason = f"{bucket.what} {who_text(names, bucket.reference)}".strip()
            held = [each for each in line.held if (each.bucket, each.reference) == (bucket.bucket, bucket.reference)]
            if bucket.what and not bucket.reference:
                reason, held = "other trading orders", []
            for each in held:
                reason += f"; {amount_text(each.amount, line.decimals)} under order {short_id(each.order, 8)}"
            rows.append(
                (
                    who_text(names, line.account),
                    names.asset_label(line.asset),
                    bucket.bucket,
                    amount_text(bucket.amount, line.decimals),
                    reason.removeprefix("; "),
                )
            )
        holding = who_text(names, line.account), names.asset_label(line.asset)
        for each in line.held:
            if each.bucket != "free" and not each.reference:
                reason = f"{amount_text(each.amount, line.decimals)} of the above under order {short_id(each.order, 8)}"
                rows.append((*holding, each.bucket, "", reason))
    print_rows(("account", "asset", "bucket", ">amount", "for"), rows)
    echo(f"{who} at height {answer.height}")


@list_command
def holders(
    asset: SecurityArgument,
    after: Annotated[str, typer.Option("--after", metavar="ACCOUNT", help="Start the page after this account.")] = "",
    limit: LimitOption = 100,
    *,
    query: Query,
) -> None:
    """List the holders of an asset, sorted by account. With --at, list them as of a record date, for example.

    \b
    Examples: p2pledger asset holders CND100000017@CSDC
              p2pledger asset holders CND100000017@CSDC --at 2026-03-02
    """
    import trio

    from p2pledger.client.access.remote import RemoteNetwork, decimals_of
    from p2pledger.client.api.reading.frozen import fetch_frozen
    from p2pledger.client.api.reading.labels import fetch_labels
    from p2pledger.client.api.reading.party_names import fetch_party_names
    from p2pledger.primitives.names import asset_id

    named = asset_id(asset)

    remote = RemoteNetwork(query.directory)
    balances: dict[bytes, Balance] = {}
    labels: dict[bytes, str] = {}

    async def fetch() -> tuple[HoldersAnswer, int, dict[bytes, str], dict[str, str]]:
        """Fetch the holders, and look up only their names, since the ledger may have a million parties."""
        async with remote.connect(query.reader, query.node) as client:
            decimals = (await decimals_of(client, [named]))[named]
            if re.fullmatch("(?:[0-9a-f]{64})?", after):
                behind = bytes.fromhex(after)
            else:
                behind = account_named_by(await known_names(client, remote), after)
            async with source_at(client, query.at, named) as requested:
                size = _CSV_PAGE if wants_csv() else limit
                answer = await requested.holders(named, after=behind, limit=size)
                page, found = answer, list(answer.lines)
                while wants_csv() and len(page.lines) == size:
                    page = await requested.holders(named, after=page.lines[-1].account, limit=size)
                    found += page.lines
                if page.height != answer.height:
                    what = f"the ledger went from height {answer.height} to {page.height} between the list's pages"
                    hint = f"Units may have been counted twice or not at all. Give --at {answer.height}"
                    raise P2PLedgerError(what, hint=hint, code="state_changed")
                answer = replace(answer, lines=tuple(found))
                names = await fetch_party_names(requested, [line.account for line in answer.lines])
                labels.update({} if wants_csv() else await fetch_labels(client, names))
                frozen = await fetch_frozen(requested, list(names), named)
                for line in answer.lines:
                    balances[line.account] = Balance(line.free, line.locked, frozen[line.account, named], decimals)
                return answer, decimals, names, time_of(requested)

    answer, decimals, names, time = trio.run(fetch)
    height, lines = answer.height, answer.lines
    more = lines[-1].account.hex() if len(lines) == limit and not wants_csv() else ""
    if query.as_json:
        reported = [
            {
                "account": line.account.hex(),
                "name": names[line.account] or None,
                "label": labels.get(line.account) or names[line.account] or None,
                "free": line.free,
                "locked": line.locked,
                "frozen": balances[line.account].frozen,
                "available": balances[line.account].available,
            }
            for line in lines
        ]
        values = {"asset": asset, "decimals": decimals, "height": height, **time}
        emit("p2pledger.holders/1", {**values, "holders": reported, "next": more})
        return
    print_list(
        balances,
        ("holder", lambda account: labels.get(account) or names[account] or account.hex()),
        ("+account", bytes.hex),
        *balance_columns(balances),
    )
    echo(f"{counted(len(lines), 'holder')} of {asset} at height {height}")
    if more:
        echo(f"more: --after {more}")


@list_command
def investor(who: WhoArgument, reader: ReaderOption, query: PublicQuery) -> None:
    """Show an investor's holdings across all registers, including omnibus accounts. The reader must be entitled.

    \b
    Example: p2pledger party investor broker-1 --as CCDC
    """
    from p2pledger.primitives.text.amounts import amount_text

    answer, names = replace(query, reader=reader).read(
        lambda client, names: client.investor(account_named_by(names, reader), account_named_by(names, who))
    )
    if query.as_json:
        emit_response("investor", answer)
        return
    print_list(
        answer.statement.lines,
        ("instrument", lambda line: names.labels.get(line.asset) or line.instrument.rstrip(b"\0").decode()),
        ("register", lambda line: line.register.rstrip(b"\0").decode()),
        (">free", lambda line: amount_text(line.free, line.decimals)),
        (">encumbered", lambda line: amount_text(line.encumbered, line.decimals)),
        (">in omnibus accounts", lambda line: amount_text(line.held_for_him, line.decimals)),
        ("(note)", lambda line: "mirror" if line.is_mirror else ""),
    )
    echo(f"{who} at height {answer.height}, seen as {answer.statement.seen_as}")


@list_command
def look_through(
    who: WhoArgument,
    asset: Annotated[str, typer.Argument(metavar="ASSET", help="The asset, such as CNE100000007@CSDC.")],
    reader: ReaderOption,
    query: PublicQuery,
) -> None:
    """List the beneficial owners of an omnibus holding. The reader must be entitled.

    \b
    Example: p2pledger account look-through ACCOUNT CNE100000007@CSDC --as CSDC
    """
    from p2pledger.primitives.names import asset_id
    from p2pledger.primitives.text.amounts import amount_text

    named = asset_id(asset)
    answer, _ = replace(query, reader=reader).read(
        lambda client, names: client.beneficiaries(
            account_named_by(names, reader), account_named_by(names, who), named
        ),
        asset=named,
    )
    if query.as_json:
        emit_response("look_through", answer)
        return
    decimals = answer.statement.decimals
    print_list(
        answer.statement.lines,
        ("beneficiary", lambda line: line.name or line.party.hex()),
        (">amount", lambda line: amount_text(line.amount, decimals)),
    )
    echo(f"of {amount_text(answer.statement.total, decimals)}, seen as {answer.statement.seen_as}")
