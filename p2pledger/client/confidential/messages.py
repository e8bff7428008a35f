"""The messages between a wallet and a keeper's service.

A wallet connects as one account: the session's name is that account in hexadecimal, and its key is in the account's
policy. It sends one request at a time.

    request   = [name, [field, ...]]
    response  = [0, [field, ...]]  or  [1, [code, what, why]]

    request     response       purpose
    Blind       Blinded        the first half of a payment's marker
    Begin       Position       the account's notes, and the fate of earlier attempts at the same payment
    Lodge       Nothing        tickets by which others pay the account while it is offline
    TicketFor   Ticket         one of a receiver's tickets
    Income      WaitingIncome  the account's unpaid coupons; it can ask to have them paid in public
    Settle      Result         the keeper signs, pays for and submits a transaction of one leg
    Meet        Ticket         at the security's keeper: the counterparty's ticket, or none yet
    Offer       Body           a party's leg; the response has both
    Cosign      Signatures     the signatures of a keeper that does not submit
    Sign        Result         a party's signatures; the keeper submits when it has both

A payment's *marker* is the salt of its change ticket. The first half stands for the payment's reference and the second
for its terms. It is stored in the change note, so a keeper recognises a repeated payment from the ledger alone.

All keys of an account must arrive at the same first half, so no wallet's secret can be part of it. But a withdrawn note
publishes its marker, against which anybody could try references. The keeper therefore *blinds* that half with a secret.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated, Final

from p2pledger.client.api.outcomes import Outcome
from p2pledger.primitives.chain.transactions import Transaction
from p2pledger.primitives.codec import Fields, Value, decode, encode
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError, PeerFault
from p2pledger.primitives.hashing import CONSENT_TAG
from p2pledger.primitives.market.confidential import MAX_INPUTS
from p2pledger.primitives.responses.queries import Reply
from p2pledger.primitives.schema.field_types import Account, Approval, AssetName, Digest, Reference
from p2pledger.primitives.schema.schemas import within

MAX_REQUEST_BYTES: Final = 65_536
MAX_RESPONSE_BYTES: Final = 262_144
MAX_TICKETS: Final = 32
"""The most tickets that a keeper holds for one account."""
MAX_LISTED_NOTES: Final = 128
MAX_EARLIER_MARKERS: Final = 32
MAX_INCOME_LINES: Final = 1_024
REFERENCE_BYTES: Final = 16
"""The length of the first part of a payment's marker, which is derived from the payment's reference."""
_Reference = Annotated[bytes, within(REFERENCE_BYTES, REFERENCE_BYTES)]
VALIDITY_MS: Final = 60_000
"""How long a signed leg stays valid."""

_Ticket = Annotated[bytes, within(0, 1_024)]
_Body = Annotated[bytes, within(1, 16_384)]
_Signatures = Annotated[tuple[Approval, ...], within(0, 16)]


class KeeperRefused(InvalidInput):
    """A keeper refused a request. ``code`` is its reason."""

    code = "keeper_refused"
    exit_code = 1


@dataclass(frozen=True, slots=True)
class Nothing(Reply):
    """A response without content."""


@dataclass(frozen=True, slots=True)
class Result(Reply):
    """The outcome of a transaction."""

    id: Digest
    height: int
    time_ms: int
    code: int
    operation: int
    rule: Annotated[str, within(0, 256)]

    @classmethod
    def of(cls, outcome: Outcome) -> Result:
        return cls(outcome.id, outcome.height, outcome.time_ms, int(outcome.code), outcome.operation, outcome.rule)

    @property
    def outcome(self) -> Outcome:
        return Outcome(self.id, self.height, self.time_ms, self.code, self.operation, self.rule)


@dataclass(frozen=True, slots=True)
class Blind(Reply):
    asset: AssetName
    reference: _Reference


@dataclass(frozen=True, slots=True)
class Blinded(Reply):
    reference: _Reference


@dataclass(frozen=True, slots=True)
class Begin(Reply):
    """The request that starts an attempt at a payment.

    ``former`` are the markers that the payment had, or would have had, under any of the wallet's keys. They are not
    blinded.
    """

    asset: AssetName
    marker: Digest
    former: Annotated[tuple[Digest, ...], within(0, MAX_EARLIER_MARKERS)]


@dataclass(frozen=True, slots=True)
class OwnNote:
    id: Reference
    contents: Annotated[bytes, within(1, 2_048)]
    is_frozen: bool


@dataclass(frozen=True, slots=True)
class Position(Reply):
    """An account's largest and smallest notes, and the terms of a transaction that the keeper would accept now.

    ``settled`` is the outcome of the payment if it has been made. Otherwise it must spend the notes in ``required``,
    which an earlier attempt spends too: then at most one of the two settles.
    """

    notes: Annotated[tuple[OwnNote, ...], within(0, MAX_LISTED_NOTES + MAX_INPUTS)]
    unlisted_units: int
    settled: Result | None
    required: Annotated[tuple[Reference, ...], within(0, MAX_INPUTS)]
    tickets_wanted: Annotated[int, within(0, MAX_TICKETS)]
    time_ms: int
    valid_until: int
    fee: int


@dataclass(frozen=True, slots=True)
class Lodge(Reply):
    tickets: Annotated[tuple[_Ticket, ...], within(1, MAX_TICKETS)]


@dataclass(frozen=True, slots=True)
class TicketFor(Reply):
    receiver: Account


@dataclass(frozen=True, slots=True)
class Ticket(Reply):
    ticket: _Ticket


@dataclass(frozen=True, slots=True)
class Income(Reply):
    asset: AssetName
    in_public: bool


@dataclass(frozen=True, slots=True)
class WaitingShare:
    """A holder's unpaid share of one income. If it is paid ``in_notes``, it only waits for the holder's tickets."""

    money: AssetName
    amount: int
    in_notes: bool


@dataclass(frozen=True, slots=True)
class WaitingIncome(Reply):
    shares: Annotated[tuple[WaitingShare, ...], within(0, MAX_INCOME_LINES)]


@dataclass(frozen=True, slots=True)
class Consent:
    """An account's private consent to a transaction: its keys' signatures over ``consent_message``."""

    marker: Digest
    approvals: _Signatures


@dataclass(frozen=True, slots=True)
class Settle(Reply):
    body: _Body
    signatures: _Signatures
    consent: Consent


@dataclass(frozen=True, slots=True)
class Meet(Reply):
    """A request that pairs the two parties of a trade at the keeper.

    ``terms`` is a hash of both assets and amounts. ``ticket`` is the ticket that the counterparty must pay to.
    """

    seller: Account
    buyer: Account
    security: AssetName
    terms: Digest
    ticket: _Ticket


@dataclass(frozen=True, slots=True)
class Offer(Reply):
    operation: _Body


@dataclass(frozen=True, slots=True)
class Body(Reply):
    body: _Body


@dataclass(frozen=True, slots=True)
class Cosign(Reply):
    body: _Body
    consent: Consent


@dataclass(frozen=True, slots=True)
class Signatures(Reply):
    signatures: _Signatures


@dataclass(frozen=True, slots=True)
class Sign(Reply):
    """The request that carries a party's signatures for a trade.

    ``consent`` is for a leg that this keeper keeps. Another keeper's signatures are among ``signatures``.
    """

    signatures: _Signatures
    consent: Consent | None


@dataclass(frozen=True, slots=True)
class _Refusal(Reply):
    code: Annotated[str, within(1, 64)]
    what: Annotated[str, within(0, 1_024)]
    why: Annotated[str, within(0, 1_024)]


Request = Blind | Begin | Lodge | TicketFor | Income | Settle | Meet | Offer | Cosign | Sign
_REQUEST_TYPES: Final[dict[str, type[Request]]] = {
    kind.__name__: kind for kind in (Blind, Begin, Lodge, TicketFor, Income, Settle, Meet, Offer, Cosign, Sign)
}


def consent_message(transaction: Transaction, account: bytes) -> bytes:
    """Return the message that an account signs to consent to a transaction.

    Its tag makes the signature invalid for the transaction itself.
    """
    return CONSENT_TAG + transaction.id + account


def read_body(body: bytes) -> Transaction:
    """Decode the body of a transaction. Raises PeerFault."""
    return Transaction.read(decode(body, limit_bytes=len(body), what="transaction"))


def encode_request(request: Request) -> bytes:
    return encode((type(request).__name__, request.values()))


def decode_request(payload: bytes) -> Request:
    """Decode a wallet's request. Raises PeerFault."""
    fields = Fields(decode(payload, limit_bytes=MAX_REQUEST_BYTES, what="request"), what="request", count=2)
    if (kind := _REQUEST_TYPES.get(fields.text("name", most=32))) is None:
        raise PeerFault("the keeper does not know this request", code="unknown_request")
    return _read(kind, fields.value())


def encode_response(response: Reply | P2PLedgerError) -> bytes:
    if isinstance(response, P2PLedgerError):
        return encode((1, _Refusal(response.code, response.what[:256], response.why[:256]).values()))
    return encode((0, response.values()))


def decode_response[ReplyT: Reply](payload: bytes, kind: type[ReplyT]) -> ReplyT:
    """Decode a keeper's response. Raises KeeperRefused or PeerFault."""
    fields = Fields(decode(payload, limit_bytes=MAX_RESPONSE_BYTES, what="response"), what="response", count=2)
    if not fields.integer("status", most=1):
        return _read(kind, fields.value())
    refusal = _read(_Refusal, fields.value())
    raise KeeperRefused(refusal.what, why=refusal.why, code=refusal.code)


def _read[ReplyT: Reply](kind: type[ReplyT], values: Value) -> ReplyT:
    return kind.read(Fields(values, what=kind.__name__, count=len(kind.form)))
