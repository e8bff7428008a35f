"""Drafts: transactions that collect signatures at this node.

The ledger determines the signers, whatever an uploaded file claims. Only a signer may add or decline a draft. Readers
of a signer's account see it. This process never receives a secret key.

Even an open network lists the draft of a regulatory order only to those who could read it in a closed one.
"""

from __future__ import annotations

import json
import re
from collections.abc import Collection
from dataclasses import replace
from functools import partial
from itertools import product
from typing import Annotated, Any, Final

from p2pledger.client.api.checks.booking_warnings import encode_deals, require_new_in_file
from p2pledger.client.api.checks.confirmed_terms import confirm_drafted
from p2pledger.client.api.drafting.draft_stamps import (
    are_calls_of_one,
    require_single_route,
    require_usable,
    stamp_with_key,
)
from p2pledger.client.api.drafting.drafts import Draft, posted_drafts_signed_by, require_posted_contents
from p2pledger.client.api.preparing.references import INSTRUCTION_KIND
from p2pledger.client.api.preparing.signers import no_signers_error
from p2pledger.client.api.sending.disclosures import restrictive_orders
from p2pledger.client.api.sending.idempotency import attach_key
from p2pledger.client.risks import accepting, parse_risks
from p2pledger.market.conditions.custody import entitled_to, is_supervisor
from p2pledger.market.conditions.parties import customer_of, holder_of
from p2pledger.primitives.chain.idempotency import require_key
from p2pledger.primitives.chain.transactions import SetPolicy
from p2pledger.primitives.codec import encode
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.drafts import StampDraft, encode_operations, without_stamp
from p2pledger.primitives.market.recovery import OrderRecovery, StartRecovery
from p2pledger.primitives.notation.values import operation_kind
from p2pledger.primitives.responses.directory import Signers
from p2pledger.primitives.schema.field_types import Account, Digest, PublicKey, Signature
from p2pledger.primitives.schema.salts import digest_of
from p2pledger.primitives.schema.schemas import OPTIONAL, schema_of
from p2pledger.primitives.text.parsers import parse_json, reject_duplicate_keys
from p2pledger.primitives.text.typed_text import normalise_column_name
from p2pledger.services.web.chain import OperationLine, operation_lines
from p2pledger.services.web.draft_store import Waiting
from p2pledger.services.web.guests import guest_party
from p2pledger.services.web.read_context import NO_KEY, ReadContext
from p2pledger.services.web.records import json_of
from p2pledger.services.web.resources import BYTES, JSON, Resource, do
from p2pledger.services.web.services import Errand, File
from p2pledger.services.web.submitting import OutcomeAnswer, RiskNames, Seconds, delivered

_MAX_OPERATIONS: Final = 256
_FILE_TERMS: Final = ("fee_payer", "max_fee", "valid_until", "salt", "signatures", "once")
"""The terms of a draft besides its operations. A JSON body can set only ``once``."""
_KEY_CHANGES: Final = (SetPolicy, StartRecovery, OrderRecovery)
_TOKEN: Final = "a signer's token: p2pledger node web token --as NAME"
_ORDER_WARNING: Final = (
    "this node's operator, regulators and auditors can read this order before it takes effect; in an open network, so "
    "can anybody who is given the draft's identifier"
)


@dataclass(frozen=True, slots=True)
class SignerLine:
    """An account that must sign. ``keys`` lists its keys that have not signed yet."""

    account: bytes
    has_signed: bool
    keys: tuple[bytes, ...]
    signed_keys: tuple[bytes, ...] = ()


@dataclass(frozen=True, slots=True)
class DraftAnswer:
    """A transaction that awaits signatures. Keys sign ``message`` (Ed25519). ``valid_until`` is a Unix time in
    milliseconds if it is at least 2^40, and else a height. ``max_fee`` is in native money.
    ``warnings`` says who else can read a regulatory order. ``encoded`` has the operations in hexadecimal."""

    id: bytes
    proposer: bytes
    valid_until: int
    fee_payer: bytes
    max_fee: str
    operations: tuple[OperationLine, ...]
    signers: tuple[SignerLine, ...]
    is_complete: bool
    message: bytes
    warnings: tuple[str, ...] = ()
    encoded: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Drafts:
    lines: tuple[DraftAnswer, ...]


def _answer(waiting: Waiting) -> DraftAnswer:
    found = waiting.draft
    body, there = found.transaction, found.signatures
    signers = [
        SignerLine(
            account,
            policy.satisfied_by(there),
            tuple([key for key, _ in policy.keys if key not in there]),
            tuple([key for key, _ in policy.keys if key in there]),
        )
        for account, policy in found.asked.items()
    ]
    shown = (*body.operations, *(one for *_, operations in posted_drafts_signed_by(found) for one in operations))
    terms = body.valid_until, body.fee_payer, str(body.max_fee), operation_lines(shown, found.names)
    warnings = (_ORDER_WARNING,) if restrictive_orders(shown) else ()
    state = tuple(signers), not found.missing, body.message, warnings
    encoded = tuple(map(bytes.hex, encode_operations(without_stamp(shown))))
    return DraftAnswer(found.id, waiting.proposer, *terms, *state, encoded)


def _visible(errand: Errand, context: ReadContext, identifier: bytes = b"") -> list[Waiting]:
    return [one for one in errand.tray.waiting(context, identifier) if context.scope.may_read_any(one.draft.asked)]


def _is_listed(context: ReadContext, found: Draft) -> bool:
    return not restrictive_orders(found.transaction.operations) or any(map(context.scope.looks_through, found.asked))


def _one(errand: Errand, context: ReadContext, identifier: bytes) -> Waiting:
    for found in _visible(errand, context, identifier):
        return found
    hint = "It may have been sent or declined, or have expired"
    raise InvalidInput(f"no draft {identifier.hex()} is visible to you here", hint=hint, code="unknown_draft")


def _signer(found: Draft, keys: Collection[bytes]) -> bytes | None:
    """Return the first required signer that has one of these keys."""
    shown = set(keys) - {NO_KEY}
    return next((one for one, policy in found.asked.items() if any(key in shown for key, _ in policy.keys)), None)


async def drafts(errand: Errand, who: Annotated[Account, OPTIONAL] = b"") -> Drafts:
    """The drafts at this node. With ``who``, those that await the signature of that party or account."""

    def listed(context: ReadContext) -> Drafts:
        lines = [_answer(one) for one in _visible(errand, context) if _is_listed(context, one.draft)]
        if who:
            own = context.read.accounts(who)
            lines = [line for line in lines if any(one.account in own and not one.has_signed for one in line.signers)]
        return Drafts(tuple(lines))

    return await errand.answer(listed)


async def draft(errand: Errand, id: Digest) -> DraftAnswer:
    """One draft, with its operations and missing signatures."""
    return await errand.answer(lambda context: _answer(_one(errand, context, id)))


async def draft_file(errand: Errand, id: Digest) -> File:
    """The file of a draft, for p2pledger draft sign."""
    return await errand.read_state(
        lambda context: File(f"{id.hex()[:16]}.draft", _one(errand, context, id).draft.encode())
    )


async def propose(errand: Errand, accept_risk: RiskNames = "") -> DraftAnswer:
    """Add a draft, as a draft file or as JSON operations. It needs the token or signature of a signer. A copy of a
    stored draft adds its signatures. Operations with a risk, such as a list that drops an item, are refused unless
    ``accept_risk`` names the risk."""
    with accepting(parse_risks([accept_risk])):
        return await add_draft(errand)


async def add_draft(errand: Errand, once: str = "", *, is_call: bool = False) -> DraftAnswer:
    """Implement ``propose``. A draft of JSON operations gets ``once``, or else its body's, as its idempotency key.

    ``is_call`` is as for ``Drafter.transaction_of``.
    """
    made = None
    if errand.body.removeprefix(b"\xef\xbb\xbf").lstrip()[:1] in (b"{", b"["):
        if errand.guest:  # The node would resolve its names with the operator's rights.
            raise InvalidInput("only members may add a draft as JSON", hint="Upload a draft file", code="not_entitled")
        operations, once = await _operations(errand), once or _key_in(errand.body)
        made, height = await errand.desk.transaction_of(operations, partial(_may_read, errand), is_call=is_call)
        errand.require_height(height)  # The node may know accounts and assets that the index does not have yet.
        business = without_stamp(made.operations)
        if once and (business == made.operations or are_calls_of_one(business)):  # Else the stamp gets the key.
            times_ms = await (await errand.desk.client()).signing_clock.signing_times()
            digest, max_bytes = digest_of(business), errand.desk.genesis.parameters.max_transaction_bytes
            made = attach_key(made, once, b"", digest, signers=1, max_bytes=max_bytes, times_ms=times_ms)
    else:
        await require_usable(await errand.desk.client(), Draft.decode(errand.body), "file")

    def keep(context: ReadContext) -> DraftAnswer:
        given = Draft.decode(errand.body) if made is None else Draft(made, {})
        found = _as_the_ledger_asks(context, given, has_payer=made is None)
        require_posted_contents(found)
        signer = _signer(found, [context.scope.key]) or _signer(found, found.signatures)
        if signer is None:
            hint = f"Sign the file first, or send {_TOKEN}"
            raise InvalidInput("only its signers may add a draft", hint=hint, code="not_entitled")
        *others, stamp = found.transaction.operations
        if once and isinstance(stamp, StampDraft) and not found.transaction.once:
            keyed = *others, stamp_with_key(errand.desk.genesis, once, stamp.made_ms, signer, found.asked)
            found = Draft(replace(found.transaction, operations=keyed), found.asked, names=found.names)
        proposer = guest_party(context.scope) or holder_of(context.read.books, signer)
        if is_supervisor(context.read.books, proposer):  # Nobody else may learn whose an account is.
            _require_hidden_from_targets(context, found, proposer)
        return _answer(errand.tray.put(context, proposer, found))

    return await errand.answer(keep)


def _require_hidden_from_targets(context: ReadContext, found: Draft, proposer: bytes) -> None:
    """Refuse to store a regulatory order that its target could read here. Raises InvalidInput ``risk_not_accepted``."""
    books = context.read.books
    readers = {party for account in found.asked for party, _ in entitled_to(books, account, None)} | found.asked.keys()
    for order in restrictive_orders(found.transaction.operations):
        named = getattr(order, "party", b"") or getattr(order, "account", b"")
        target = customer_of(books, named) or holder_of(books, named) if named else b""
        if name := context.read.name(target or None):
            is_exposed = name == context.node or target in readers or is_supervisor(books, target)
        else:  # It may affect this node's operator.
            is_exposed = context.read.name(proposer) != context.node
        if is_exposed:
            what = "the target may be able to read an order that waits at this node"
            hint = "Nothing was stored. Collect the signatures in a draft file, or use a regulator's node"
            raise InvalidInput(what, hint=hint, code="risk_not_accepted")


def _as_the_ledger_asks(context: ReadContext, given: Draft, *, has_payer: bool) -> Draft:
    """Return the draft with the signers that the ledger requires.

    If it has no fee payer, the first signer that the reader may know pays.
    """
    body, requested = given.check(context.past.genesis.network_id, context.height, context.time_ms).transaction, {}
    signers: Signers = context.view("signers", tuple([encode(one.values()) for one in body.operations]))
    if not has_payer:
        if not signers.accounts:
            raise no_signers_error(body.operations if context.scope.reads_all else ())
        body = replace(body, fee_payer=signers.accounts[0])
    for account in (body.fee_payer, *signers.accounts):
        row = context.read.books.account(account)
        if row is None:
            raise InvalidInput(f"there is no account {account.hex()} that could sign", code="unknown_account")
        requested[account] = row.policy
    return Draft(body, requested, given.signatures, context.names, posted=given.posted)


def _refuse_ignored(given: Collection[str], terms: Collection[str], hint: str) -> None:
    """Raise InvalidInput if a ``given`` field name is one of ``terms``, which would be silently ignored here.

    Other unknown names are allowed, since they only describe.
    """
    for name in given:
        if normalise_column_name(name) in map(normalise_column_name, terms):
            raise InvalidInput(f"there is no field {name[:80]!a} here", hint=hint, code="unknown_field")


async def _operations(errand: Errand) -> list[tuple[str, dict[str, Any]]]:
    """Parse the operations of ``{"operations": [{"operation": "transfer", "fields": {...}}]}``."""
    try:
        given = parse_json(errand.body, make_object=reject_duplicate_keys)
        found = [(line["operation"], dict(line["fields"].items())) for line in given["operations"]]
        if len(found) > _MAX_OPERATIONS or not all(type(name) is str for name, _ in found):
            raise ValueError(f"a draft may have at most {_MAX_OPERATIONS} operations, each named by a string")
        json.dumps(found, ensure_ascii=False).encode()  # JSON can write half of a character, and UTF-8 cannot.
    except (ValueError, TypeError, KeyError, AttributeError) as error:
        hint = 'Write {"operations": [{"operation": "transfer", "fields": {"source": "broker-1", ...}}]}'
        raise InvalidInput(
            "the body is not a list of operations", why=ascii(error)[:200], hint=hint, code="malformed"
        ) from None
    if not errand.has_token:
        raise InvalidInput("only its signers may add a draft", hint=f"Send {_TOKEN}", code="not_entitled")
    _refuse_ignored(given.keys() - {"once"}, _FILE_TERMS, "Upload a draft file to set it")
    for line, (name, fields) in zip(given["operations"], found, strict=True):
        if beside := line.keys() - {"operation", "fields"}:
            _refuse_ignored(beside, [one.name for one in schema_of(operation_kind(name))], "Move it into fields")
        # The node would look a reference up with its operator's rights, and so tell of the trades of others.
        if INSTRUCTION_KIND in fields and not re.fullmatch("[0-9a-fA-F]{64}", named := str(fields[INSTRUCTION_KIND])):
            if not await errand.read_state(lambda context: context.scope.reads_all):
                hint = "In a closed network give the 64 digits; /api/v1/instructions?reference= finds them"
                raise InvalidInput(f"{named[:80]!r} is not an identifier", hint=hint, code="bad_field")
        # Likewise, it would name the party's other accounts that have a removed key.
        if operation_kind(name) in _KEY_CHANGES and isinstance(account := fields.get("account"), str):
            await errand.read_state(partial(_require_reader_of, account))
    return found


def _key_in(body: bytes) -> str:
    """Return the idempotency key of a body that ``_operations`` has accepted, or ""."""
    if "once" not in (given := parse_json(body)):
        return ""
    if not isinstance(once := given["once"], str):
        raise InvalidInput("once must be a text", code="malformed")
    require_key(once)
    return once


async def _may_read(errand: Errand, account: bytes) -> bool:
    return await errand.read_state(lambda context: bool(context.scope.may_read(account)))


def _require_reader_of(account: str, context: ReadContext) -> None:
    if not context.scope.reads_all and not context.scope.may_read(context.names.find_account(account) or bytes(32)):
        raise context.scope.refusal(f"the keys of {account[:80]!r}")


async def sign(errand: Errand, id: Digest, key: PublicKey, signature: Signature) -> DraftAnswer:
    """Add a signature that this key has made over the draft's message."""

    def add(context: ReadContext) -> DraftAnswer:
        with errand.tray.changing:
            signed = errand.tray.sign(_one(errand, context, id), {key: signature})
        return _answer(signed)

    return await errand.answer(add)


async def decline(errand: Errand, id: Digest) -> DraftAnswer:
    """Remove a draft, as one of its signers. Signatures in copies stay valid until it expires."""

    def remove(context: ReadContext) -> DraftAnswer:
        found = _one(errand, context, id)
        if _signer(found.draft, [context.scope.key]) is None:
            raise InvalidInput("only its signers may decline a draft", hint=f"Send {_TOKEN}", code="not_entitled")
        errand.tray.remove(id)
        return _answer(found)

    return await errand.answer(remove)


async def send(
    errand: Errand, id: Digest, seconds: Seconds = 30, separate: bool = False, accept_risk: RiskNames = ""
) -> OutcomeAnswer:
    """Submit a fully signed draft, and wait up to ``seconds`` for finality.

    A deal whose terms a signer has booked is refused, unless ``separate`` declares a further one. A hash lock's
    claim that may fail is refused, unless ``accept_risk`` names the risk.
    """

    def stored(context: ReadContext) -> Draft:
        found = _one(errand, context, id)
        if errand.body and _is_edited(errand.body, json_of(_answer(found), context)):
            hint = "Create a new draft with POST /drafts"
            raise InvalidInput(
                "the request body differs from the stored draft, which cannot be edited", hint=hint, code="malformed"
            )
        return found.draft

    def require_new(context: ReadContext) -> None:
        for signer, batch in product(draft.asked, batches):
            if warnings := context.visible("booking_warnings", signer, batch):
                require_new_in_file(draft.transaction.operations, warnings.lines)

    draft = await errand.read_state(stored)
    signed, batches = draft.signed, encode_deals(draft.transaction.operations)
    client = await errand.desk.client()
    with accepting(parse_risks([accept_risk])):
        await require_single_route(client, draft, "file")
        await confirm_drafted(client, draft.transaction.operations)
    if batches and not separate:
        errand.require_height(await client.final_height())  # The index may lack the newest booking.
        await errand.read_state(require_new)
    return await delivered(errand, signed, seconds, accept_risk=accept_risk)


def _is_edited(body: bytes, shown: dict[str, Any]) -> bool:
    """Return whether a request body has different operations or terms than the response for its draft."""
    try:
        given = parse_json(body)
    except ValueError:
        return b'"operations"' in body
    names = given.keys() & shown.keys() & {"operations", *_FILE_TERMS} if isinstance(given, dict) else ()
    return any(given[name] != parse_json(json.dumps(shown[name])) for name in names)


_TAG: Final = "Drafts"
RESOURCES: Final[tuple[Resource, ...]] = (
    do("GET", "/drafts", drafts, _TAG),
    do("POST", "/drafts", propose, _TAG, BYTES, JSON),
    do("GET", "/drafts/{id}", draft, _TAG),
    do("DELETE", "/drafts/{id}", decline, _TAG),
    do("GET", "/drafts/{id}/file", draft_file, _TAG),
    do("POST", "/drafts/{id}/signatures", sign, _TAG),
    do("POST", "/drafts/{id}/submission", send, _TAG),
)
