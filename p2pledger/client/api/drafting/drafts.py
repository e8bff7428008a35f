"""A transaction that still lacks signatures, and the file in which it passes between signers.

    draft = await ledger.draft("trade", seller="broker-1", buyer="broker-2", security="CND100000017@CSDC", quantity=50,
                               price="5012.50 CNY@ICBC")
    draft.save("trade.draft")

    draft = Draft.load("trade.draft", await ledger.names())  # the counterparty, on its own machine
    print(draft.text())
    draft.sign(keypair)
    outcome = await ledger.submit(draft)

The text that signers read is derived from the signed bytes; the file holds no other description. Names and decimals
come from a ledger that the reader trusts. Without one, the text shows identifiers and smallest units. The file lists
the signers as its author found them, but the ledger decides. The format is in docs/reference/protocol/drafts.md.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from hashlib import sha256
from pathlib import Path
from typing import Any, Final

from p2pledger.engine.storage.files import write_output
from p2pledger.primitives.applications.notation import call_text
from p2pledger.primitives.chain.transactions import Transaction, decode_operation
from p2pledger.primitives.chain.validity import has_expired, is_deadline, validity_text
from p2pledger.primitives.codec import Fields, decode, encode
from p2pledger.primitives.errors import InvalidInput, PeerFault
from p2pledger.primitives.hashing import DRAFT_TAG, tagged_hash
from p2pledger.primitives.keys import Keypair, verify
from p2pledger.primitives.market.applications import CallApplication
from p2pledger.primitives.market.drafts import PostDraft, SignDraft, StampDraft, encode_operations
from p2pledger.primitives.market.programs import CallProgram, DeployProgram, PublishProgramFile
from p2pledger.primitives.market.trading import EnterTradingOrder
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.notation.operations import format_operation_fields, format_value
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.schema.fields import Amount, Reference
from p2pledger.primitives.schema.schemas import Operation, operation_name
from p2pledger.primitives.text.dates import time_text
from p2pledger.primitives.text.display import escape_invisible, html_table

MAX_DRAFT_BYTES: Final = 262_144
_FILE_MAGIC: Final = b"p2pledger draft\n"
_HASH_BYTES: Final = 32
_VERSION: Final = 1
_VERSION_WITH_POSTED: Final = 2
_MAX_ROWS: Final = 4_096
"""The maximum length of each list in a draft file, such as its signers or signatures."""


class Draft:
    """A transaction that collects signatures, in a file that passes between signers.

    ``asked`` has the accounts that must sign, with their policies. ``names`` is the resolver for ``text``. ``posted``
    has the drafts on the ledger that this one signs by identifier. ``sign`` and ``merge`` modify and return the draft.
    """

    def __init__(
        self,
        transaction: Transaction,
        asked: Mapping[bytes, Policy],
        signatures: Mapping[bytes, bytes] | None = None,
        names: Names | None = None,
        *,
        posted: Iterable[PostDraft] = (),
    ) -> None:
        self.transaction = transaction
        self.asked = dict(asked)
        self.names = names or Names()
        self.posted = tuple(posted)
        self._signatures: dict[bytes, bytes] = {}
        self._add_signatures(signatures or {})

    @property
    def id(self) -> bytes:
        """The id of the transaction. Signatures cover only this id."""
        return self.transaction.id

    @property
    def shown_operations(self) -> list[Operation]:
        """The operations that signers are shown: the draft's own, and those of the posted drafts that it signs."""
        return [*self.transaction.operations, *(one for _, _, each in posted_drafts_signed_by(self) for one in each)]

    @property
    def signatures(self) -> Mapping[bytes, bytes]:
        """The signatures so far, by public key."""
        return dict(self._signatures)

    @property
    def missing(self) -> tuple[str, ...]:
        """The accounts that still have to sign, by name or else in hexadecimal."""
        return tuple(
            self._account_name(account) for account, policy in self.asked.items() if not self._satisfies(policy)
        )

    @property
    def signed(self) -> bytes:
        """The signed transaction. Raises InvalidInput ``unsigned``, naming the missing signers."""
        if self.missing:
            hint = "Send them the draft file, and merge the signed copies"
            raise InvalidInput(f"signatures are missing: {', '.join(self.missing)}", hint=hint, code="unsigned")
        return self.transaction.signed(self._signatures)

    def check(self, network_id: bytes, height: int = 0, time_ms: int = 0) -> Draft:
        """Return the draft if it can still settle. Raises InvalidInput ``wrong_network`` or ``expired``."""
        body = self.transaction
        if body.network_id != network_id:
            why = f"it is for network {body.network_id.hex()}, but this network is {network_id.hex()}"
            raise InvalidInput("the draft belongs to another network", why=why, code="wrong_network")
        if has_expired(body.valid_until, height, time_ms):
            now = f"time is {time_text(time_ms)}" if is_deadline(body.valid_until) else f"height is {height:,}"
            why = f"it was valid until {validity_text(body.valid_until)}, and the current {now}"
            hint = (
                "A copy or a posting of it may have settled. Before you make a new draft, check with "
                f"'p2pledger tx show {self.id.hex()} --valid-until {body.valid_until}' and "
                "'p2pledger draft list --all'. A draft that is posted on the ledger can stay valid for days"
            )
            raise InvalidInput("the draft has expired", why=why, hint=hint, code="expired")
        return self

    def sign(self, *keypairs: Keypair) -> Draft:
        """Add signatures. Raises InvalidInput ``stranger`` for a key that is not required."""
        message, body = self.transaction.message, self.transaction.encode()
        self._add_signatures({keypair.public_key: keypair.sign_transaction(message, body) for keypair in keypairs})
        return self

    def merge(self, other: Draft) -> Draft:
        """Add the signatures of another copy. Raises InvalidInput ``other_draft`` if it is a different transaction."""
        if other.id != self.id:
            hint = "Merge copies of one draft only"
            raise InvalidInput("these are drafts of different transactions", hint=hint, code="other_draft")
        self._add_signatures(other.signatures)
        return self

    def _add_signatures(self, signatures: Mapping[bytes, bytes]) -> None:
        known = {key for policy in self.asked.values() for key, _ in policy.keys}
        message = self.transaction.message
        for key, signature in signatures.items():
            if key not in known:
                hint = "The draft's text lists the required signers"
                raise InvalidInput(f"the draft does not need the key {key.hex()}", hint=hint, code="stranger")
            if not verify(key, signature, message):
                raise InvalidInput(f"the signature of the key {key.hex()} is wrong", code="bad_signature")
        self._signatures.update(signatures)

    def _satisfies(self, policy: Policy) -> bool:
        return policy.satisfied_by(self._signatures)

    # --- in words -----------------------------------------------------------------------------------------------------

    def text(self) -> str:
        """Describe the operations, the signers and the expiry."""
        return format_columns(self.rows())

    def __str__(self) -> str:
        return self.text()

    def _repr_html_(self) -> str:
        return html_table(self.rows())

    def rows(self) -> list[tuple[str, str]]:
        """Return ``text`` as pairs of label and value."""
        body = self.transaction
        rows = [("transaction", self.id.hex()), ("valid until", validity_text(body.valid_until))]
        rows.append(
            ("fee", f"at most {body.max_fee:,}, paid by {escape_invisible(self.names.display_name(body.fee_payer))}")
        )
        if body.once:
            rows.append(("once", f"uses up the fee payer's idempotency key {body.once.key.hex()}"))
        rows += operation_rows(body.operations, self.names)
        for identifier, post, operations in posted_drafts_signed_by(self):
            if post is None:
                rows.append(("WARNING", f"this agrees to draft {identifier.hex()}, whose content is not shown"))
            else:
                rows.append(("agrees to", f"draft {identifier.hex()}, until {time_text(post.expires_ms)}"))
                rows += [(f"   {what}", stated) for what, stated in operation_rows(operations, self.names)]
        signed = [text for account in self.asked if (text := self._signers_text(account))]
        return [*rows, ("signed by", ", ".join(signed) or "nobody"), ("missing", ", ".join(self.missing) or "nobody")]

    def _signers_text(self, account: bytes) -> str:
        """Describe an account's signatures, with its signers if it has several keys; empty if it has none."""
        policy, names = self.asked[account], self.names.key_names.get(account, {})
        signed = {key: weight for key, weight in policy.keys if key in self._signatures}
        if not signed or len(policy.keys) == 1:
            return self._account_name(account) if signed else ""
        signers = " and ".join(names.get(key, f"key {key.hex()[:8]}") for key in signed)
        return f"{self._account_name(account)} ({signers}: {sum(signed.values())} of {policy.threshold} needed)"

    def _account_name(self, account: bytes) -> str:
        return escape_invisible(self.names.name_of(account) or account.hex())

    # --- as bytes -----------------------------------------------------------------------------------------------------

    def encode(self) -> bytes:
        """Return the bytes of the draft's file."""
        requested = [(account, policy.values()) for account, policy in self.asked.items()]
        values = self.transaction.encode(), requested, sorted(self._signatures.items())
        content = encode(
            (_VERSION_WITH_POSTED, *values, encode_operations(self.posted)) if self.posted else (_VERSION, *values)
        )
        return _check_size(_FILE_MAGIC + tagged_hash(DRAFT_TAG, content) + content)

    @classmethod
    def decode(cls, data: bytes, names: Names | None = None) -> Draft:
        """Parse a file. Raises InvalidInput ``too_large``, ``not_a_draft``, ``damaged_draft``, or as ``sign``."""
        _check_size(data)
        content = data[len(_FILE_MAGIC) + _HASH_BYTES :]
        if data[: len(_FILE_MAGIC) + _HASH_BYTES] != _FILE_MAGIC + tagged_hash(DRAFT_TAG, content):
            if b"p2pledger" not in data[: 2 * len(_FILE_MAGIC)].replace(b"\0", b""):
                raise InvalidInput("this is not a draft", code="not_a_draft")
            hint = "Ask for it again, and open it only with p2pledger: an editor damages it"
            raise InvalidInput("this draft is damaged", hint=hint, code="damaged_draft")
        try:
            values = decode(content, limit_bytes=len(content), what="draft")
            has_posted = isinstance(values, tuple) and len(values) == 5
            count, version = (5, _VERSION_WITH_POSTED) if has_posted else (4, _VERSION)
            fields = Fields(values, what="draft", count=count, version=version)
            body = fields.binary("transaction")
            transaction = Transaction.read(decode(body, limit_bytes=len(body), what="transaction"))
            requested = {key: Policy.decode(row.value()) for key, row in _read_keyed_rows(fields, "asked")}
            signatures = {key: row.binary("signature", 64) for key, row in _read_keyed_rows(fields, "signatures")}
            if list(signatures) != sorted(signatures) or next(iter(requested), b"") != transaction.fee_payer:
                what = "the draft's signatures are not sorted, or its first account is not the fee payer"
                raise PeerFault(what, code="malformed")
            posted = _read_posted_drafts(fields) if has_posted else []
        except PeerFault as fault:
            raise InvalidInput("this draft cannot be read", why=str(fault), code=fault.code) from None
        return cls(transaction, requested, signatures, names, posted=posted)

    def save(self, path: str | Path) -> None:
        """Write the file atomically, replacing an existing one. Only its owner can read it."""
        try:
            write_output(Path(path), self.encode())
        except OSError as error:
            why = error.strerror or str(error)
            raise InvalidInput("the draft cannot be written", where=str(path), why=why, code="file_system") from None

    @classmethod
    def load(cls, path: str | Path, names: Names | None = None) -> Draft:
        """Read a saved draft. Raises InvalidInput if there is no file, or as ``decode``."""
        try:
            with Path(path).open("rb") as file:
                data = file.read(MAX_DRAFT_BYTES + 1)
            return cls.decode(data, names)
        except OSError as error:
            why = error.strerror or str(error)
            raise InvalidInput("the draft cannot be read", where=str(path), why=why, code="file_system") from None
        except InvalidInput as error:
            error.where = str(path)
            raise


def posted_drafts_signed_by(draft: Draft) -> Iterator[tuple[bytes, PostDraft | None, list[Operation]]]:
    """Yield the id, posting and operations of each posted draft that ``draft`` signs.

    If the file lacks a posting, it is None and has no operations.
    """
    own = draft.transaction.operations
    known = {one.id: one for one in (*draft.posted, *own) if isinstance(one, PostDraft)}
    for identifier in dict.fromkeys(one.draft for one in own if isinstance(one, SignDraft)):
        try:
            operations = list(map(decode_operation, known[identifier].operations))
        except KeyError, PeerFault:
            yield identifier, None, []
        else:
            yield identifier, known[identifier], operations


def require_posted_contents(draft: Draft) -> None:
    """Raise InvalidInput ``unseen_draft`` if signers could not read everything that they would agree to."""
    for identifier, post, _ in posted_drafts_signed_by(draft):
        if post is None:
            what = "this draft approves a posted draft, but does not include that draft's content"
            hint = f"Ask for the file of: p2pledger draft sign {identifier.hex()} WHO --draft FILE"
            raise InvalidInput(what, hint=hint, code="unseen_draft")


def operation_rows(operations: Iterable[Operation], names: Names) -> list[tuple[str, str]]:
    """Return a label and a value for each operation and each of its fields."""
    rows = []
    for number, operation in enumerate(operations, start=1):
        if isinstance(operation, StampDraft):
            rows.append(("drafted", time_text(operation.made_ms)))
            if operation.by:
                owner = escape_invisible(names.display_name(operation.by))
                rows.append(("once", f"uses up the idempotency key {operation.idempotency_key.hex()} of {owner}"))
            if owners := [escape_invisible(names.display_name(each)) for each in operation.joint_owners]:
                alone = f"uses up the idempotency key {operation.idempotency_key.hex()} for this deal of"
                rows.append(("once", f"{'and for all drafts of' if operation.by else alone} {' and '.join(owners)}"))
            if operation.has_chosen_key:
                rows.append(("settle before", time_text(min(operation.key_ends_ms, operation.expires_ms))))
            continue
        rows.append((f"{number}. {operation_name(type(operation))}", ""))
        rows += [(f"   {field}", stated) for field, stated in field_rows(_display_fields(operation, names))]
    return rows


def _display_fields(operation: Operation, names: Names) -> dict[str, Any]:
    """Return the fields of an operation, with the known terms of the records and the order book that it names."""
    plain = format_operation_fields(operation, names.for_display())
    for item in operation.form:
        if isinstance(item, Reference) and (summary := names.records.get(getattr(operation, item.name))):
            plain[item.name] = f"{summary} ({plain[item.name]})"
    if book := names.order_books.get(getattr(operation, "book", b"")):
        plain["book"] = f"{book.name}: {asset_text(book.security)} for {asset_text(book.money)}"
        if isinstance(operation, EnterTradingOrder):
            plain["quantity"] = format_value(Amount("quantity"), operation.quantity, names, asset=book.security)
            if not operation.price:
                plain["price"] = "any, within the book's price limit"
            elif book.quoted_per > 1:
                plain["price"] = f"{plain['price']} per {book.quoted_per:,}"
    if isinstance(operation, CallApplication):
        call = call_text(operation.method, operation.arguments, lambda account: names.name_of(account) or account.hex())
        plain = {"by": plain["by"], "call": call, "payments": plain.get("payments", "")}
    if isinstance(operation, CallProgram | DeployProgram):
        code = (
            (operation.id, operation.bytecode)
            if isinstance(operation, DeployProgram)
            else (operation.program, operation.data)
        )
        first = {"runs": names.program_calls.get(code, ""), "may take": allowances_text(operation, names)}
        plain = {"warning": names.program_warnings.get(code[0], ""), **first, **plain, "allowances": []}
    for field in ("bytecode", "content") if isinstance(operation, DeployProgram | PublishProgramFile) else ():
        if data := getattr(operation, field, b""):
            plain[field] = f"{len(data):,} bytes with SHA-256 {sha256(data).hexdigest()}"
    return plain


def allowances_text(operation: CallProgram | DeployProgram, names: Names) -> str:
    """Describe the most that a program can take from the signer of an operation."""
    amounts = [
        f"{format_value(Amount('amount'), each.amount, names, asset=each.asset)} {asset_text(each.asset)}"
        for each in operation.allowances
    ]
    who = escape_invisible(names.display_name(operation.by))
    return f"at most {' and '.join(amounts)} from {who}" if amounts else f"nothing from {who}"


def format_columns(rows: list[tuple[str, str]]) -> str:
    """Format pairs of label and value in two columns."""
    width = max(len(what) for what, _ in rows)
    return "\n".join([f"{what:<{width}}  {stated}".rstrip() for what, stated in rows])


def _check_size(data: bytes) -> bytes:
    if len(data) > MAX_DRAFT_BYTES:
        why = f"it would have more than {MAX_DRAFT_BYTES:,} bytes"
        raise InvalidInput("this is not a draft", why=why, code="too_large")
    return data


def _read_posted_drafts(fields: Fields) -> list[PostDraft]:
    found = fields.binaries("posted", most=_MAX_ROWS)
    posted = [one for one in map(decode_operation, found) if isinstance(one, PostDraft)]
    if not 0 < len(posted) == len(found):
        raise PeerFault("field 'posted' is not a list of post_draft operations", code="malformed")
    return posted


def _read_keyed_rows(fields: Fields, name: str) -> list[tuple[bytes, Fields]]:
    """Read a list of rows, and return each with its leading 32-byte key. Raises PeerFault for a repeated key."""
    rows = [Fields(row, what=name, count=2) for row in fields.array(name, most=_MAX_ROWS)]
    keys = [row.binary("key", 32) for row in rows]
    if len(set(keys)) != len(keys):
        raise PeerFault(f"field {name} lists the same key twice", code="malformed")
    return list(zip(keys, rows, strict=True))


def field_rows(plain: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    """Yield a label and a text for each field, and for each item of a list."""
    for field, value in plain.items():
        if isinstance(value, list):
            yield from ((f"{field} {number}", _format_value(item)) for number, item in enumerate(value, start=1))
        elif value != "":
            yield field, _format_value(value)


def _format_value(plain: Any) -> str:
    if isinstance(plain, Mapping):
        return ", ".join(f"{field} {_format_value(value)}" for field, value in plain.items() if value != "")
    if isinstance(plain, Iterable) and not isinstance(plain, str):
        return "; ".join(map(_format_value, plain))
    return escape_invisible(str(plain))
