"""p2pledger contract text and check, and the options with which a contract's text is written and signed."""

from __future__ import annotations

from dataclasses import asdict, replace
from hashlib import file_digest
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final, TypeVar

import typer

from p2pledger.cli.output import ExitCode, command, emit, say
from p2pledger.cli.shared.views import Query
from p2pledger.cli.trading.contract_files import FileArgument, read_terms
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.text.display import escape_invisible

if TYPE_CHECKING:
    from collections.abc import Sequence

    from p2pledger.client.api.queries import Queries
    from p2pledger.oversight.contract_texts import TextCheck
    from p2pledger.primitives.notation.operations import Names
    from p2pledger.primitives.schema.forms import Operation


_MAX_TEXT_BYTES: Final = 2**20
_Agreeing = TypeVar("_Agreeing", bound="Operation")

WriteTextOption = Annotated[
    Path | None,
    typer.Option("--write-text", metavar="FILE", help="Write the clauses to this new file, and sign its hash too."),
]
DocumentOption = Annotated[
    Path | None, typer.Option("--document", metavar="FILE", help="The parties' own document, which the text names.")
]


def _hash_document(document: Path | None) -> bytes:
    if document is None:
        return b""
    try:
        with document.open("rb") as file:
            return file_digest(file, "sha256").digest()
    except OSError as error:
        raise InvalidInput(f"{document} cannot be read", why=error.strerror or "", code="no_file") from None


async def with_text(client: Queries, operation: _Agreeing, path: Path | None, document: Path | None) -> _Agreeing:
    """Write the text of an ``agree_contract`` or ``agree_margin``, and return the operation with its hash."""
    from p2pledger.engine.storage.files import read_input, write_durably
    from p2pledger.oversight.contract_texts import build_text
    from p2pledger.primitives.market.contracts import AgreeContract, AgreeMargin

    assert isinstance(operation, AgreeContract | AgreeMargin)
    if path is None:
        raise InvalidInput("--document needs --write-text, since the text names the document", code="usage")
    if operation.text_hash:
        raise InvalidInput("--write-text and --text-hash exclude each other", hint="Leave one out", code="usage")
    built = await build_text(client, operation, _hash_document(document))
    try:
        write_durably(path, built.text.encode(), fresh=True)
    except FileExistsError:
        if read_input(path) != built.text.encode():  # It may be the only copy of a signed text.
            raise InvalidInput(f"{path} exists, with another text", hint="Name a new file", code="usage") from None
    except OSError as error:
        raise InvalidInput(f"{path} cannot be written", why=error.strerror or "", code="no_file") from None
    say(f"text {built.hash.hex()} is in {path}. Both sides must keep it: the ledger has only its hash")
    return replace(operation, text_hash=built.hash)


@command
def text(file: FileArgument) -> None:
    """Print a contract's terms as numbered clauses, in English and Chinese. They are no legal advice.

    'contract agree --write-text' adds the parties and the ledger's own terms, and signs the text.

    \b
    Example: p2pledger contract text loan.json
    """
    from p2pledger.market.contracts.clauses import render_terms

    print(render_terms(read_terms(file)), end="")


@command
def check(
    file: Annotated[Path, typer.Argument(metavar="TEXT", help="The file that --write-text has written.")],
    contract: Annotated[
        str, typer.Option("--contract", metavar="ID", help="Its contractID, identifier or a unique prefix.")
    ] = "",
    draft: Annotated[
        str, typer.Option("--draft", metavar="FILE|ID", help="Check against a draft's file or a posted draft instead.")
    ] = "",
    document: DocumentOption = None,
    *,
    query: Query,
) -> None:
    """Check that a file is the text that both sides have signed, or are asked to sign. Exit code 1 if it is not.

    \b
    Example: p2pledger contract check loan.txt --contract LOAN-1 --document master.pdf
    """
    from p2pledger.engine.storage.files import read_input
    from p2pledger.oversight.contract_texts import check_text, fetch_agreements, find_agreements

    if bool(contract) == bool(draft):
        raise InvalidInput("give either --contract or --draft", code="usage")
    data, document_hash = read_input(file, _MAX_TEXT_BYTES), _hash_document(document)

    async def ask(client: Queries, names: Names) -> TextCheck:
        if contract:
            return await check_text(client, await fetch_agreements(client, contract), data, document_hash)
        agreements = await find_agreements(client, await _read_draft(client, draft))
        return await check_text(client, agreements, data, document_hash, is_draft=True)

    found, _ = query.read(ask)
    if query.as_json:
        emit("p2pledger.contract.check/1", {"ok": found.ok, **asdict(found)})
    else:
        _print_check(found, file, is_draft=bool(draft))
    if not found.ok:
        raise SystemExit(ExitCode.FAILED)


async def _read_draft(client: Queries, draft: str) -> Sequence[Operation]:
    from p2pledger.client.api.drafts import Draft
    from p2pledger.client.api.posted import verified_operations
    from p2pledger.client.api.prefixes import is_full_id, is_prefix
    from p2pledger.client.api.references import resolve_identifier

    if not (is_prefix(draft) or is_full_id(draft)):
        return Draft.load(draft).check(client.genesis.network_id).shown_operations
    identifier = await resolve_identifier(client, "draft", draft)
    line = (await client.posted_draft(identifier)).statement
    if not line.operations:
        raise InvalidInput(f"the draft is {line.status}", hint="Check against the ledger with --contract", code="usage")
    return verified_operations(line, identifier)


def _print_check(found: TextCheck, file: Path, *, is_draft: bool) -> None:
    if found.ok:
        subject = "contract" if found.covers == "contract" else "contract with its margin agreement"
        signs = "the draft asks you to sign" if is_draft else "both sides have signed"
        print(f"ok: {file} is the text of the {subject} that {signs}")
    else:
        print(f"failed: {file}: {found.fault}")
    print(f"text      {found.text_hash}")
    if found.document_hash:
        print(f"document  {found.document_hash}")
    for note in found.notes:
        print(f"note: {note}")
    if found.differences:
        print("The standard clauses (-) and the file (+) differ:", *map(escape_invisible, found.differences), sep="\n")
