"""List the parties and the assets of a ledger, and show one asset."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from p2pledger.cli.options import SecurityArgument
from p2pledger.cli.output import command, counted, echo, emit, list_command, print_list, short_id
from p2pledger.cli.shared.views import Query, plain_of, time_of, who_text
from p2pledger.client.api.reading.paging import fetch_all_pages

if TYPE_CHECKING:
    from p2pledger.client.api.reading.queries import Queries
    from p2pledger.market.conditions.instruments import InstrumentRow
    from p2pledger.primitives.notation.values import Names
    from p2pledger.primitives.responses.directory import DirectoryLine
    from p2pledger.primitives.responses.queries import AssetLine

_PAGE: Final = 1_000


@list_command
def parties(query: Query) -> None:
    """List all parties by name, with their roles, countries and LEIs."""

    async def fetch(client: Queries, names: Names) -> tuple[list[DirectoryLine], dict[str, object]]:
        found = await fetch_all_pages(client.directory, key=lambda line: line.name.casefold())
        return [line for line in found.statement.lines if line.name], {"height": found.height, **time_of(client)}

    (lines, state), _ = query.read(fetch)
    if query.as_json:
        emit("p2pledger.parties/1", {**state, "lines": plain_of(tuple(lines))})
        return
    print_list(
        lines,
        ("name", lambda line: line.name),
        ("roles", lambda line: ", ".join(line.roles)),
        ("country", lambda line: line.country),
        ("lei", lambda line: line.lei),
        ("account", lambda line: short_id(line.account)),
    )
    echo(f"{len(lines):,} {'party' if len(lines) == 1 else 'parties'}")


@list_command
def assets(query: Query) -> None:
    """List all securities and kinds of money, with their issuers and outstanding amounts."""
    from p2pledger.primitives.names import AssetKind, asset_text
    from p2pledger.primitives.text.amounts import amount_text

    async def fetch(client: Queries, names: Names) -> tuple[list[AssetLine], dict[str, object]]:
        lines: list[AssetLine] = []
        while True:
            page = await client.assets(after=lines[-1].asset if lines else b"", limit=_PAGE)
            lines += page.lines
            if len(page.lines) < _PAGE:
                return lines, {"height": page.height, **time_of(client)}

    (lines, state), names = query.read(fetch)
    if query.as_json:
        emit("p2pledger.assets/1", {**state, "lines": plain_of(tuple(lines))})
        return
    print_list(
        lines,
        ("asset", lambda line: asset_text(line.asset)),
        ("name", lambda line: line.name),
        ("kind", lambda line: AssetKind(line.kind).name.lower()),
        ("issuer", lambda line: who_text(names, line.issuer)),
        (">outstanding", lambda line: amount_text(line.issued - line.redeemed, line.decimals)),
    )
    echo(counted(len(lines), "asset"))


@command
def show_asset(asset: SecurityArgument, query: Query) -> None:
    """Show an asset with its reference data: status, governing law and the hashes of its legal documents.

    \b
    Example: p2pledger asset show CND100000017@CSDC
    """
    from p2pledger.client.access.remote import require_asset
    from p2pledger.market.conditions.instruments import InstrumentRow
    from p2pledger.primitives.errors import InvalidInput
    from p2pledger.primitives.names import AssetKind, asset_id, asset_text
    from p2pledger.primitives.text.amounts import amount_text
    from p2pledger.primitives.text.dates import day_text
    from p2pledger.primitives.text.display import escape_invisible
    from p2pledger.services.face_values import fetch_face_values

    wanted = asset_id(asset)
    before = (int.from_bytes(wanted, "big") - 1).to_bytes(len(wanted), "big")

    async def fetch(client: Queries, names: Names) -> tuple[AssetLine, InstrumentRow | None, str, dict[str, object]]:
        require_asset(names.decimals, wanted)
        page = await client.assets(after=before, limit=1)
        if not page.lines or page.lines[0].asset != wanted:
            raise InvalidInput(f"there is no asset {asset_text(wanted)} at height {page.height}", code="unknown_asset")
        row = dict((await client.rows(InstrumentRow.table, after=before, limit=1)).lines).get(wanted)
        face = (await fetch_face_values(client, wanted)).get(asset_text(wanted))
        state = {"height": page.height, **time_of(client)}
        return page.lines[0], InstrumentRow.decode(row) if row else None, f"{face:f}" if face else "", state

    (line, row, face_value, state), names = query.read(fetch, asset=wanted)
    facts = {
        "asset": asset_text(wanted),
        "name": line.name,
        "kind": AssetKind(line.kind).name.lower(),
        "issuer": who_text(names, line.issuer),
        "outstanding": amount_text(line.issued - line.redeemed, line.decimals),
        "face_value": face_value,
    }
    described = {}
    if row is not None:
        described = {
            "status": row.status.name.lower(),
            "nature": row.nature.name.lower(),
            "cfi": row.cfi,
            "mic": row.mic,
            "ticker": row.ticker,
            "currency": row.currency,
            "issue_size": amount_text(row.issue_size, line.decimals) if row.issue_size else "",
            "issue_date": day_text(row.issue_day),
            "maturity_date": day_text(row.maturity_day) if row.maturity_day else "",
            "governing_law": row.governing_law,
        }
    documents = [each.hex() for each in row.documents] if row else []
    if query.as_json:
        description = {**described, "documents": documents} if row else None
        emit("p2pledger.asset.show/1", {**state, **facts, "description": description})
        return
    for name, value in (*facts.items(), *described.items(), *(("document", each) for each in documents)):
        if value:
            print(f"{name.replace('_', ' '):<14} {escape_invisible(value)}")
    if row is None:
        echo("it has no reference data; 'p2pledger asset describe' enters them")
