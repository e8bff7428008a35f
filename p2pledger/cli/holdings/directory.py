"""List the parties and the assets of a ledger."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from p2pledger.cli.options import DEFAULT_DIRECTORY, DirectoryOption, JsonOption, NodeOption
from p2pledger.cli.output import counted, emit, list_command, print_list, say, short_id
from p2pledger.cli.shared.views import AtOption, LookOption, plain_of, read_view, time_of, who_text

if TYPE_CHECKING:
    from p2pledger.api.queries import Questions
    from p2pledger.primitives.notation.operations import Names
    from p2pledger.primitives.responses.queries import AssetLine
    from p2pledger.primitives.responses.views import DirectoryLine

_PAGE: Final = 1_000


@list_command
def parties(
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    node: NodeOption = "",
    as_json: JsonOption = False,
    reader: LookOption = "",
    at: AtOption = "",
) -> None:
    """List all parties by name, with their roles, countries and LEIs."""

    async def ask(client: Questions, names: Names) -> tuple[list[DirectoryLine], dict[str, object]]:
        lines, after = [], b""
        while True:
            page = await client.directory(after=after)
            lines += [line for line in page.statement.lines if line.name]
            if not (after := page.statement.next):
                return sorted(lines, key=lambda line: line.name.casefold()), {"height": page.height, **time_of(client)}

    (lines, state), _ = read_view(directory, node, ask, reader, at=at)
    if as_json:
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
    say(f"{len(lines):,} {'party' if len(lines) == 1 else 'parties'}")


@list_command
def assets(
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    node: NodeOption = "",
    as_json: JsonOption = False,
    reader: LookOption = "",
    at: AtOption = "",
) -> None:
    """List all securities and kinds of money, with their issuers and outstanding amounts."""
    from p2pledger.primitives.names import AssetKind, asset_text
    from p2pledger.primitives.text.amounts import amount_text

    async def ask(client: Questions, names: Names) -> tuple[list[AssetLine], dict[str, object]]:
        lines: list[AssetLine] = []
        while True:
            page = await client.assets(after=lines[-1].asset if lines else b"", limit=_PAGE)
            lines += page.lines
            if len(page.lines) < _PAGE:
                return lines, {"height": page.height, **time_of(client)}

    (lines, state), names = read_view(directory, node, ask, reader, at=at)
    if as_json:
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
    say(counted(len(lines), "asset"))
