"""Writes a contract's legal text, and checks a file against the ledger or a draft."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import replace
from difflib import unified_diff
from hashlib import sha256
from itertools import islice

from p2pledger.client.api.ledger import Ledger
from p2pledger.client.api.preparing.names import all_decimals
from p2pledger.client.api.preparing.references import resolve_identifier
from p2pledger.client.api.reading.queries import Queries
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.market.contracts.clauses import Agreement, hash_text, normalise_text, read_head, render_text, strip_names
from p2pledger.market.contracts.reading import contracts_in, read_contract
from p2pledger.market.contracts.wording import WORDING
from p2pledger.primitives.chain.transactions import decode_operation
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput, PeerFault
from p2pledger.primitives.market.contracts import AgreeContract, AgreeMargin
from p2pledger.primitives.market.drafts import ExecuteDraft, PostDraft, SignDraft
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.contract_texts import ContractTexts
from p2pledger.primitives.schema.schemas import Operation, operation_name

__all__ = ["ContractText", "TextCheck", "check_contract_text", "encode_terms", "write_contract_text"]


@dataclass(frozen=True, slots=True)
class ContractText:
    """A contract's clauses, and their ``hash`` for the field ``text_hash``. Keep the text: the ledger has no copy."""

    text: str
    hash: bytes


@dataclass(frozen=True, slots=True)
class TextCheck:
    """The result of checking a text. ``fault`` says why it fails, and is empty if it passes.

    ``covers`` is contract or margin. ``document_hash`` is the SHA-256 of the document that the text names, or empty.
    ``notes`` say what was not checked, has changed since, or is in a draft besides. ``differences`` has the lines that
    are only in the text (``+``), or only in the standard clauses (``-``).
    """

    fault: str
    text_hash: str
    covers: str = ""
    document_hash: str = ""
    notes: tuple[str, ...] = ()
    differences: tuple[str, ...] = ()

    @property
    def ok(self) -> bool:
        """Whether the text passes."""
        return not self.fault


async def build_text(client: Queries, operation: Operation, document_hash: bytes = b"") -> ContractText:
    """Return the text of an ``agree_contract`` or ``agree_margin``. Raises InvalidInput for any other operation."""
    if not (agreements := await find_agreements(client, [operation])):
        raise InvalidInput("only agree_contract and agree_margin have a text", code="usage")
    text = await _render(client, agreements[0], document_hash)
    return ContractText(text, hash_text(text))


async def fetch_agreements(client: Queries, contract: str | bytes) -> list[Agreement]:
    """Return a contract as it was agreed, and then with its latest margin agreement if that has a text."""
    identifier = await resolve_identifier(client, "contract", contract)
    found = (await client.view(ContractTexts, "contract_texts", identifier)).statement
    agreed, margin = decode_operation(found.agreement), decode_operation(found.margin) if found.margin else None
    if not isinstance(agreed, AgreeContract) or agreed.id != identifier or not isinstance(margin, AgreeMargin | None):
        raise PeerFault("the node returned the terms of something else", code="malformed")
    plain = Agreement(client.genesis.network_id, agreed)
    return [plain, replace(plain, margin=margin)] if margin else [plain]


async def find_agreements(client: Queries, operations: Sequence[Operation]) -> list[Agreement]:
    """Return the contracts and margin agreements that these operations would make."""
    network_id = client.genesis.network_id
    found = [Agreement(network_id, each) for each in operations if isinstance(each, AgreeContract)]
    new = {each.contract.id: each for each in found}
    for each in operations:
        if isinstance(each, AgreeMargin):
            plain = new.get(each.contract) or (await fetch_agreements(client, each.contract))[0]
            found.append(replace(plain, margin=each))
    return found


async def check_text(
    client: Queries,
    agreements: Sequence[Agreement],
    data: bytes,
    document_hash: bytes = b"",
    *,
    draft: Sequence[Operation] = (),
) -> TextCheck:
    """Check a saved text, and the hash of its document if given.

    A signed text outlives its wording and its parties' names. A draft's text fails unless it can be checked in full.
    ``draft`` has all operations of the draft that would make the agreements.
    """
    try:
        text = normalise_text(data)
    except UnicodeDecodeError:
        text = ""
    if (head := read_head(text)) is None:
        hint = "Give the text that was written at signing, in UTF-8. The parties' own document is checked beside it"
        raise InvalidInput("the file is not a contract's text", hint=hint, code="bad_contract")
    (terms_hash, named, wording), digest = head, hash_text(text)
    signed = [each for each in agreements if each.text_hash == digest]
    if not signed:
        hashes = ", ".join(each.text_hash.hex() for each in agreements if each.text_hash)
        fault = f"its hash is not the signed {hashes}" if hashes else "no text is signed with these terms"
        return TextCheck(fault, digest.hex())
    if any(each.terms_hash != terms_hash for each in signed):
        return TextCheck("its hash is signed, but it was written for other terms", digest.hex())
    agreement, faults, notes = signed[0], list[str](), list[str]()
    doubts, differences = faults if draft else notes, tuple[str, ...]()
    if wording > WORDING:
        doubts.append(f"this release lacks wording {wording}, so only the hashes were checked, not the clauses")
    elif draft and wording < WORDING:
        faults.append(f"wording {wording} is out of date, so the text must be written again")
    elif (standard := await _render(client, agreement, named, wording)) != text:
        lines = unified_diff(standard.split("\n"), text.split("\n"), lineterm="", n=0)
        differences = tuple(line for line in islice(lines, 2, None) if not line.startswith("@@"))
        if strip_names(standard, agreement) == strip_names(text, agreement):
            doubts.append("an account has another name on the ledger")
        else:
            faults.append("its clauses are not those of the terms")
    if document_hash and document_hash != named:
        faults.append("it names another document" if named else "it names no document")
    elif named and not document_hash:
        notes.append("the document that it names was not given, and so not checked")
    if draft:
        others = [each for each in agreements if each is not agreement]
        faults += _find_uncovered(agreement, others)
        notes += _list_further_operations(agreement, draft)
    elif agreement.margin is None and any(each.margin and each.contract == agreement.contract for each in agreements):
        notes.append("a later margin agreement has its own text")
    covers = "contract" if agreement.margin is None else "margin"
    return TextCheck("; ".join(faults), digest.hex(), covers, named.hex(), tuple(notes), differences)


async def check_draft_text(
    client: Queries, operations: Sequence[Operation], data: bytes, document_hash: bytes = b""
) -> TextCheck:
    """Check a saved text against all operations that a signer is asked to agree to."""
    return await check_text(client, await find_agreements(client, operations), data, document_hash, draft=operations)


def _find_uncovered(checked: Agreement, others: Sequence[Agreement]) -> list[str]:
    """Return the faults of a draft whose other agreements repeat or replace the checked one, or have no text."""
    faults = []
    for other in others:
        is_same_contract = other.contract.id == checked.contract.id
        if other.margin and checked.margin and is_same_contract:
            faults.append("the draft has a second margin agreement for this contract")
        elif other.terms_hash == checked.terms_hash or (is_same_contract and other.contract != checked.contract):
            faults.append("the draft agrees on this contract more than once")
        elif not other.text_hash and not (is_same_contract and checked.margin):  # A margin's text restates it.
            faults.append("the draft has another agreement, without a text")
    return list(dict.fromkeys(faults))


def _list_further_operations(checked: Agreement, draft: Sequence[Operation]) -> list[str]:
    """Return a note on the operations that the text does not cover, except those that only carry the others."""
    posted = {each.id for each in draft if isinstance(each, PostDraft)}
    covered = [checked.margin] if checked.margin and checked.contract.text_hash else [checked.margin, checked.contract]
    counts = Counter(
        operation_name(type(each))
        for each in draft
        if each not in covered
        and not isinstance(each, PostDraft | ExecuteDraft)
        and not (isinstance(each, SignDraft) and each.draft in posted)
    )
    listed = ", ".join(f"{count:,} {name}" for name, count in counts.items())
    return [f"the draft also has operations that this text does not cover: {listed}"] if counts else []


async def _render(client: Queries, agreement: Agreement, document_hash: bytes, wording: int = WORDING) -> str:
    """Render with the parties' public names. Labels differ by reader, and can reveal a broker's customer."""
    names, decimals = {}, {}
    for account in agreement.accounts:
        try:
            names[account] = (await client.party(account)).name
        except RequestFailed as error:
            if error.code != "unknown_account":
                raise
    if margin := agreement.margin:
        decimals = await all_decimals(client)
        if margin.money not in decimals:
            raise InvalidInput(f"there is no asset {asset_text(margin.money)}", code="unknown_asset")
    try:
        return render_text(replace(agreement, names=names, decimals=decimals), document_hash, wording)
    except PeerFault as error:  # Only the ledger validates the bytes of terms.
        raise InvalidInput(error.what, why=error.why, hint="Make them with encode_terms", code="bad_terms") from None


def _hash_document(document: bytes | None) -> bytes:
    return b"" if document is None else sha256(document).digest()


def encode_terms(data: bytes) -> bytes:
    """Return the field ``terms`` of ``agree_contract``, given the content of a JSON file with one contract.

    Raises InvalidInput if the file has several, or an invalid term.
    """
    found = contracts_in(data, "the terms")
    if len(found) != 1:
        raise InvalidInput(f"the file holds {len(found):,} contracts", hint="Give one at a time", code="usage")
    [(name, given)] = found.items()
    return read_contract(name, given, "the terms").terms.encode()


async def write_contract_text(ledger: Ledger, operation: Operation, *, document: bytes | None = None) -> ContractText:
    """Return the clauses of an ``agree_contract`` or ``agree_margin``, as ``ledger.operation`` builds it.

    ``document`` is the content of the parties' own document. Send the result's ``hash`` as ``text_hash``.
    """
    return await build_text(ledger.client, operation, _hash_document(document))


async def check_contract_text(
    ledger: Ledger, contract: str | bytes | Sequence[Operation], text: bytes, *, document: bytes | None = None
) -> TextCheck:
    """Check a file's content against a contract, ended or retired too, or against the operations of a draft.

    Raises InvalidInput ``bad_contract`` if it is no contract's text at all.
    """
    client, digest = ledger.client, _hash_document(document)
    if isinstance(contract, str | bytes):
        return await check_text(client, await fetch_agreements(client, contract), text, digest)
    return await check_draft_text(client, contract, text, digest)
