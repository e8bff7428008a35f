"""p2pledger contract text and check, and the options with which a contract's text is written and signed."""

from __future__ import annotations

from dataclasses import asdict, replace
from functools import partial
from hashlib import file_digest
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final

import typer

from p2pledger.cli.output import ExitCode, command, echo, emit
from p2pledger.cli.shared.views import Query
from p2pledger.cli.trading.contract_files import FileArgument, read_terms
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.text.display import escape_invisible

if TYPE_CHECKING:
    from collections.abc import Sequence

    from p2pledger.client.api.reading.queries import Queries
    from p2pledger.oversight.contract_texts import TextCheck
    from p2pledger.primitives.notation.values import Names
    from p2pledger.primitives.schema.schemas import Operation


_MAX_TEXT_BYTES: Final = 2**20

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


async def with_text[Agreeing: Operation](
    client: Queries, operation: Agreeing, path: Path | None, document: Path | None
) -> Agreeing:
    """Write the text of an ``agree_contract`` or ``agree_margin``, and return the operation with its hash."""
    from p2pledger.engine.storage.files import read_input, write_new_outputs
    from p2pledger.oversight.contract_texts import build_text
    from p2pledger.primitives.market.contracts import AgreeContract, AgreeMargin

    assert isinstance(operation, AgreeContract | AgreeMargin)
    if path is None:
        raise InvalidInput("--document needs --write-text, since the text names the document", code="usage")
    if operation.text_hash:
        raise InvalidInput("--write-text and --text-hash exclude each other", hint="Leave one out", code="usage")
    built = await build_text(client, operation, _hash_document(document))
    try:
        write_new_outputs({path: built.text.encode()})
    except FileExistsError:
        if read_input(path) != built.text.encode():  # It may be the only copy of a signed text.
            raise InvalidInput(f"{path} exists, with another text", hint="Name a new file", code="usage") from None
    except OSError as error:
        raise InvalidInput(f"{path} cannot be written", why=error.strerror or "", code="no_file") from None
    echo(f"text {built.hash.hex()} is in {path}. Both sides must keep it: the ledger has only its hash")
    return replace(operation, text_hash=built.hash)


async def require_text_if_needed[Agreeing: Operation](client: Queries, operation: Agreeing) -> Agreeing:
    """Refuse an ``agree_margin`` without a text now, if the ledger would refuse it only at its last signature."""
    from p2pledger.engine.rpc.connection import RequestFailed
    from p2pledger.oversight.contract_texts import fetch_agreements
    from p2pledger.primitives.market.contracts import AgreeMargin

    assert isinstance(operation, AgreeMargin)
    try:
        signed = [] if operation.text_hash else await fetch_agreements(client, operation.contract)
    except RequestFailed:  # The ledger will report the contract itself.
        return operation
    if any(each.text_hash for each in signed):
        what = "the contract has a text, so its margin agreement needs one"
        raise InvalidInput(what, hint="Add --write-text FILE", code="bad_contract")
    return operation


@command
def text(file: FileArgument) -> None:
    """Print a contract's terms as numbered clauses, in English and Chinese. They are no legal advice.

    'contract agree --write-text' adds the parties and the ledger's own terms, and signs the text.

    \b
    Example: p2pledger contract text loan.json
    """
    from p2pledger.market.contracts.clauses import render_terms

    print(render_terms(read_terms(file, "Print one at a time")), end="")


@command
def check(
    file: Annotated[Path, typer.Argument(metavar="TEXT", help="The file that --write-text has written.")],
    contract: Annotated[
        str, typer.Option("--contract", metavar="ID", help="Its contractID, identifier or a unique prefix.")
    ] = "",
    draft: Annotated[
        str,
        typer.Option(
            "--draft", metavar="FILE|ID", help="Check against a draft's file, a posted draft or a request for approval."
        ),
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
    from p2pledger.oversight.contract_texts import check_draft_text, check_text, fetch_agreements

    if bool(contract) == bool(draft):
        raise InvalidInput("give either --contract or --draft", code="usage")
    data, document_hash = read_input(file, _MAX_TEXT_BYTES), _hash_document(document)

    async def fetch(client: Queries, names: Names) -> TextCheck:
        if contract:
            return await check_text(client, await fetch_agreements(client, contract), data, document_hash)
        return await check_draft_text(client, await _read_draft(client, names, draft), data, document_hash)

    found, _ = query.read(fetch)
    if query.as_json:
        emit("p2pledger.contract.check/1", {"ok": found.ok, **asdict(found)})
    else:
        _print_check(found, file, is_draft=bool(draft))
    if not found.ok:
        raise SystemExit(ExitCode.FAILED)


async def _read_draft(client: Queries, names: Names, draft: str) -> Sequence[Operation]:
    """Return the operations of a draft's file, a posted draft or a request for approval."""
    from p2pledger.client.api.drafting.drafts import Draft
    from p2pledger.client.api.preparing.prefixes import is_full_id, is_prefix

    if not (is_prefix(draft) or is_full_id(draft)):
        loaded = Draft.load(draft).check(client.genesis.network_id)
        return [*loaded.posted, *loaded.shown_operations]
    found = []
    for read in (partial(_read_posted, client), partial(_read_request, client, names)):
        try:
            found.append(await read(draft))
        except InvalidInput as error:
            if error.code not in ("unknown_draft", "unknown_approval"):
                raise
    if not found:
        raise InvalidInput(f"there is no posted draft or request for approval {draft}", code="unknown_draft")
    if len(found) > 1:
        raise InvalidInput(f"{draft} matches a draft and a request", hint="Give more digits", code="ambiguous")
    [(state, operations)] = found
    if not operations:
        raise InvalidInput(state, hint="Check against the ledger with --contract", code="usage")
    return operations


async def _read_posted(client: Queries, name: str) -> tuple[str, Sequence[Operation]]:
    """Return a posted draft's status in words, and its operations unless it has ended."""
    from p2pledger.client.api.drafting.posted import verified_operations
    from p2pledger.client.api.preparing.references import resolve_identifier

    identifier = await resolve_identifier(client, "draft", name)
    line = (await client.posted_draft(identifier)).statement
    return f"the draft is {line.status}", verified_operations(line, identifier) if line.operations else ()


async def _read_request(client: Queries, names: Names, name: str) -> tuple[str, Sequence[Operation]]:
    """Like ``_read_posted``, for a request for approval."""
    from p2pledger.client.api.client import Client
    from p2pledger.client.api.drafting.approvals import ApprovalQueue
    from p2pledger.client.api.preparing.references import resolve_identifier

    if not isinstance(client, Client):
        raise InvalidInput("an index does not show requests for approval", code="unknown_approval")
    request = await ApprovalQueue(client, (), names).get(await resolve_identifier(client, "approval", name))
    return f"the request is {request.status}", request.operations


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
