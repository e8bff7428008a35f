"""Tickets, the secret contents of notes, and the boxes that carry them.

A *ticket* is an account's signed statement that a one-time key is its own. The receiver makes it, and the sender builds
a note for it. The key is derived from the wallet's seed, the account and the ticket's salt, so a wallet stores nothing.

A note's *box* has the same size for every account and amount:

    box  = sealed(secret, owner) || sealed(secret, regulator) || sealed(secret, keeper) || secretbox(body)
    body = account || salt || owner's X25519 key || amount (8) || count (1) || 4 x (key || signature), padded with zeros

``sealed`` is libsodium's sealed box, which does not show its recipient. The note's ``secret`` gives the
blinders, the body's key and the ephemeral keys of the sealed boxes. So whoever reads a note can build it again and
compare every byte: a keeper knows that the owner and the regulator will read the same.
"""

from __future__ import annotations

import secrets
from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from hashlib import blake2b
from typing import Final

from nacl import bindings
from nacl.exceptions import CryptoError

from p2pledger import core
from p2pledger.client.confidential import group
from p2pledger.client.confidential.keys import ViewingKey
from p2pledger.client.confidential.proofs import HALF_BITS, HalfAmountWitness, encrypt
from p2pledger.primitives.codec import Fields, decode, encode
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.hashing import TICKET_SIGN_TAG
from p2pledger.primitives.keys import Keypair, verify
from p2pledger.primitives.market.confidential import NewNote, NoteLeg, ticket_hash
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.responses.confidential import PoolKeys

MAX_APPROVALS: Final = 4
"""The maximum number of ticket signatures that fit in a note's encrypted box."""

_SEALED_BYTES: Final = 80
_BODY_OFFSET: Final = 3 * _SEALED_BYTES
_APPROVAL_BYTES: Final = 96
_NONCE: Final = bytes(24)  # Each body has a key of its own: see ``_body_key``.
_HIGH_HALF_FACTOR: Final = group.scalar(1 << HALF_BITS)
_MAX_ENCODED_BYTES: Final = 1_024


@dataclass(frozen=True, slots=True)
class SignedTicket:
    """An account's signed statement that the one-time ``key`` is its own.

    ``reader`` is the X25519 key of the owning wallet.
    """

    account: bytes
    key: bytes
    salt: bytes = field(repr=False)
    reader: bytes
    approvals: tuple[tuple[bytes, bytes], ...] = ()
    """Keys of the account with their signatures over ``message``, in ascending order."""

    @property
    def digest(self) -> bytes:
        """The hash of the ticket, which is public in the note."""
        return ticket_hash(self.account, self.key, self.salt)

    def message(self, network_id: bytes) -> bytes:
        """Return the message that the account's keys sign."""
        return TICKET_SIGN_TAG + network_id + self.digest + self.reader

    def with_signatures(self, network_id: bytes, keypairs: Iterable[Keypair]) -> SignedTicket:
        """Return the ticket with these keys' signatures added. Raises InvalidInput ``too_many_signers``."""
        message = self.message(network_id)
        approvals = dict(self.approvals) | {keypair.public_key: keypair.sign(message) for keypair in keypairs}
        if len(approvals) > MAX_APPROVALS:
            what = f"a ticket holds at most {MAX_APPROVALS} signatures, not {len(approvals)}"
            hint = "Hold notes in an account whose policy needs no more"
            raise InvalidInput(what, hint=hint, code="too_many_signers")
        return replace(self, approvals=tuple(sorted(approvals.items())))

    def signers(self, network_id: bytes) -> tuple[bytes, ...]:
        """Return the keys whose signatures are valid."""
        message = self.message(network_id)
        return tuple(key for key, signature in self.approvals if verify(key, signature, message))

    def check(self, network_id: bytes, policy: Policy) -> None:
        """Raise InvalidInput ``bad_ticket`` unless the signatures satisfy the account's policy."""
        if not policy.satisfied_by(self.signers(network_id)):
            raise InvalidInput(f"account {self.account.hex()} has not signed the ticket", code="bad_ticket")

    def encode(self) -> bytes:
        return encode((1, self.account, self.key, self.salt, self.reader, self.approvals))

    @classmethod
    def decode(cls, data: bytes) -> SignedTicket:
        """Decode a ticket. Raises PeerFault ``malformed``, ``too_large`` or ``unknown_version``."""
        fields = Fields(decode(data, limit_bytes=_MAX_ENCODED_BYTES, what="ticket"), what="ticket", count=6, version=1)
        account, key, salt, reader = (fields.binary(name, 32) for name in ("account", "key", "salt", "reader"))
        pairs = [Fields(row, what="approval", count=2) for row in fields.array("approvals", most=MAX_APPROVALS)]
        approvals = tuple((pair.binary("key", 32), pair.binary("signature", 64)) for pair in pairs)
        return cls(account, key, salt, reader, approvals)


def new_ticket(seed: bytes, account: bytes, salt: bytes = b"") -> SignedTicket:
    """Return an unsigned ticket of a wallet. A chosen ``salt`` has 32 bytes and must be as secret as a random one."""
    salt = salt or secrets.token_bytes(32)
    if len(salt) != 32:
        raise ValueError(f"the salt of a ticket must have 32 bytes, not {len(salt)}")
    reader = bindings.crypto_scalarmult_base(_reader_secret(seed))
    return SignedTicket(account, _derive_one_time_key(seed, account, salt).public_key, salt, reader)


def note_keypair(seed: bytes, ticket: SignedTicket) -> Keypair:
    """Return the one-time key of a wallet's ticket. Raises InvalidInput ``bad_ticket`` for another wallet's."""
    keypair = _derive_one_time_key(seed, ticket.account, ticket.salt)
    if keypair.public_key != ticket.key:
        raise InvalidInput("the ticket belongs to another wallet", code="bad_ticket")
    return keypair


def _derive_one_time_key(seed: bytes, account: bytes, salt: bytes) -> Keypair:
    # The account counts too: else a payer could name the payee's key beside its own account, and withdraw the note.
    return Keypair.from_seed(group.derive(seed, b"note key", account + salt))


def _payers_secret(seed: bytes, ticket: bytes, inputs: Iterable[bytes]) -> bytes:
    return group.derive(seed, b"paid note", ticket + b"".join(sorted(inputs)))


def _reader_secret(seed: bytes) -> bytes:
    return group.derive(seed, b"owner box key")


@dataclass(frozen=True, slots=True)
class NoteContents:
    """Everything that is secret about a note. Knowing it reveals the note, but gives no power to spend it."""

    ticket: SignedTicket
    amount: int = field(repr=False)
    secret: bytes = field(repr=False)

    @classmethod
    def new(cls, ticket: SignedTicket, amount: int) -> NoteContents:
        """Return the contents of a new note. Raises InvalidInput ``bad_amount`` outside 0 to 2^64 - 1."""
        if not 0 <= amount < 1 << 2 * HALF_BITS:
            raise InvalidInput(f"a note must hold 0 to 2^64 - 1 units, not {amount}", code="bad_amount")
        return cls(ticket, amount, secrets.token_bytes(32))

    @classmethod
    def for_payment(cls, ticket: SignedTicket, amount: int, seed: bytes, inputs: Iterable[bytes]) -> NoteContents:
        """Like ``new``, for a note that the wallet of ``seed`` pays to another from the notes with these identifiers.

        The payer can derive the secret again, and so prove the payment later without having stored anything.
        """
        contents, spent = cls.new(ticket, amount), tuple(inputs)
        return replace(contents, secret=_payers_secret(seed, ticket.digest, spent)) if spent else contents

    @property
    def halves(self) -> tuple[HalfAmountWitness, HalfAmountWitness]:
        """The low and the high half of the amount, with their blinders."""
        high, low = divmod(self.amount, 1 << HALF_BITS)
        context = self.amount.to_bytes(8, "big") + _approval_bytes(self.ticket)
        return (
            HalfAmountWitness(low, group.derive_scalar(self.secret, b"low blinder", context)),
            HalfAmountWitness(high, group.derive_scalar(self.secret, b"high blinder", context)),
        )

    @property
    def blinder(self) -> bytes:
        """The blinder of the note's commitment."""
        low, high = self.halves
        return group.scalar_add(low.blinder, group.scalar_multiply(_HIGH_HALF_FACTOR, high.blinder))

    @property
    def commitment(self) -> bytes:
        return group.encode(group.commit(group.scalar(self.amount), self.blinder))

    def encode(self) -> bytes:
        return encode((1, self.ticket.encode(), self.amount, self.secret))

    @classmethod
    def decode(cls, data: bytes) -> NoteContents:
        """Decode a note's contents. Raises PeerFault ``malformed``, ``too_large`` or ``unknown_version``."""
        fields = Fields(decode(data, limit_bytes=_MAX_ENCODED_BYTES, what="note"), what="note", count=4, version=1)
        ticket = SignedTicket.decode(fields.binary("ticket"))
        return cls(ticket, fields.integer("amount", most=2**64 - 1), fields.binary("secret", 32))


def seal(contents: NoteContents, keys: PoolKeys) -> NewNote:
    """Return the note with these contents. Raises InvalidInput ``bad_key`` if a reader's key is no public key."""
    ticket, secret = contents.ticket, contents.secret
    body = ticket.account + ticket.salt + ticket.reader + contents.amount.to_bytes(8, "big")
    body += bytes([len(ticket.approvals)]) + _approval_bytes(ticket).ljust(MAX_APPROVALS * _APPROVAL_BYTES, b"\0")
    try:
        low, high = (encrypt(half, (keys.regulator_key, keys.keeper_key)) for half in contents.halves)
        readers = (ticket.reader, keys.regulator_box_key, keys.keeper_box_key)
        box = b"".join(_seal_secret(secret, place, reader) for place, reader in enumerate(readers))
    except CryptoError, ValueError:
        raise InvalidInput("a key of the note's owner, keeper or regulator is not valid", code="bad_key") from None
    box += bindings.crypto_secretbox(body, _NONCE, _body_key(secret, ticket.digest, low, box))
    return NewNote(ticket.key, ticket.digest, low, high, box)


def _approval_bytes(ticket: SignedTicket) -> bytes:
    return b"".join(key + signature for key, signature in ticket.approvals)


def _body_key(secret: bytes, ticket: bytes, low: bytes, box: bytes) -> bytes:
    """Return a key that depends on every byte of the body, because a payer's attempts may share one secret.

    The ticket's hash covers account and salt, the commitment covers amount and signatures, and the first ephemeral key
    covers the owner's X25519 key.
    """
    return group.derive(secret, b"body", ticket + low[:32] + box[:32])


def _seal_secret(secret: bytes, place: int, reader: bytes) -> bytes:
    """Encrypt a secret as ``crypto_box_seal`` does, but with an ephemeral key that is derived instead of random."""
    ephemeral = group.derive(secret, b"ephemeral", bytes([place]) + reader)
    public = bindings.crypto_scalarmult_base(ephemeral)
    return public + bindings.crypto_box(secret, blake2b(public + reader, digest_size=24).digest(), reader, ephemeral)


def check_note(note: NewNote, contents: NoteContents, keys: PoolKeys) -> None:
    """Raise InvalidInput ``bad_note`` unless the key, ticket, ciphertexts and all three boxes match the contents.

    Receiver and keeper call this before they sign.
    """
    expected = seal(contents, keys)
    for name, matches in (
        ("ticket", (note.key, note.ticket) == (expected.key, expected.ticket)),
        ("encrypted amount", (note.low, note.high) == (expected.low, expected.high)),
        ("box", note.box == expected.box),
    ):
        if not matches:
            raise InvalidInput(f"the note's {name} does not match its contents", code="bad_note")


def read_as_owner(note: NewNote, seed: bytes) -> NoteContents | None:
    """Return the contents of a note that a wallet can spend, or None. The other readers' boxes do not matter."""
    secret = _reader_secret(seed)
    contents = _decrypt_note(note, 0, bindings.crypto_scalarmult_base(secret), secret)
    if (
        contents is None
        or _derive_one_time_key(seed, contents.ticket.account, contents.ticket.salt).public_key != note.key
    ):
        return None
    return contents


def read_as_payer(note: NewNote, seed: bytes, inputs: Iterable[bytes]) -> NoteContents | None:
    """Return the contents of a note that a wallet made by ``NoteContents.for_payment``, or None."""
    return _read_body(note, _payers_secret(seed, note.ticket, inputs))


def read_as_viewer(note: NewNote, key: ViewingKey) -> NoteContents | None:
    """Decrypt a note as its regulator or keeper. Return None if the box is inconsistent, or sealed to other keys."""
    return _decrypt_note(note, 1, key.box_key, key.box_secret) or _decrypt_note(note, 2, key.box_key, key.box_secret)


def _decrypt_note(note: NewNote, place: int, public: bytes, private: bytes) -> NoteContents | None:
    try:
        sealed = note.box[place * _SEALED_BYTES : (place + 1) * _SEALED_BYTES]
        return _read_body(note, bindings.crypto_box_seal_open(sealed, public, private))
    except CryptoError:
        return None


def _read_body(note: NewNote, secret: bytes) -> NoteContents | None:
    """Open the body of a box, and compare it with the note's ticket hash and commitment."""
    try:
        key = _body_key(secret, note.ticket, note.low, note.box)
        body = bindings.crypto_secretbox_open(note.box[_BODY_OFFSET:], _NONCE, key)
    except CryptoError:
        return None
    account, salt, reader, amount, count, rest = (
        body[:32],
        body[32:64],
        body[64:96],
        body[96:104],
        body[104],
        body[105:],
    )
    starts = range(0, min(count, MAX_APPROVALS) * _APPROVAL_BYTES, _APPROVAL_BYTES)
    approvals = tuple((rest[at : at + 32], rest[at + 32 : at + _APPROVAL_BYTES]) for at in starts)
    contents = NoteContents(
        SignedTicket(account, note.key, salt, reader, approvals), int.from_bytes(amount, "big"), secret
    )
    if contents.ticket.digest != note.ticket or 0 in core.ristretto_valid(note.low[:32] + note.high[:32]):
        return None
    return contents if contents.commitment == commitment_of(note) else None


def commitment_of(note: NewNote) -> bytes:
    """Return the commitment to a note's whole amount."""
    return _combine_halves(note, 0)


def _combine_halves(note: NewNote, at: int) -> bytes:
    return core.ristretto_multiply(
        group.scalar(1) + _HIGH_HALF_FACTOR, note.low[at : at + 32] + note.high[at : at + 32]
    )


def _handle_offset(key: bytes, keys: PoolKeys | NoteLeg) -> int:
    if key not in (keys.regulator_key, keys.keeper_key):
        raise InvalidInput("the note is not encrypted under this viewing key", code="wrong_key")
    return 32 if key == keys.regulator_key else 64


def decrypt_amount(note: NewNote, key: ViewingKey, keys: PoolKeys | NoteLeg) -> int:
    """Return the amount of a settled note from its ciphertexts alone, which works even if its box is inconsistent.

    Raises InvalidInput ``wrong_key``, or ``bad_note`` for a note that the ledger would refuse.
    """
    at = _handle_offset(key.public, keys)
    low, high = (key.decrypt(half[:32] + half[at : at + 32]) for half in (note.low, note.high))
    if low is None or high is None:
        raise InvalidInput("the note does not decrypt to a valid amount", code="bad_note")
    return high << HALF_BITS | low


def zero_statement(note: NewNote, amount: int, key: bytes, keys: PoolKeys | NoteLeg) -> bytes:
    """Return the statement that a note minus an amount encrypts zero: key, commitment and handle."""
    rest = core.ristretto_sum(commitment_of(note), core.ristretto_multiply(b"", b"", group.scalar(amount)))
    return key + rest + _combine_halves(note, _handle_offset(key, keys))


def prove_amount(note: NewNote, amount: int, key: ViewingKey, keys: PoolKeys | NoteLeg) -> bytes:
    """Prove a note's amount with a viewing key (96 bytes). Raises InvalidInput ``wrong_key`` or ``bad_amount``."""
    statement = zero_statement(note, amount, key.public, keys)
    if statement[64:] == bytes(32):
        raise InvalidInput(
            "the note's blinding factor is zero, so its amount is public and has no proof", code="bad_note"
        )
    proof = key.prove_zero(statement[32:])
    if core.verify_proofs([(core.ProofKind.ZERO, statement + proof)]) != b"\1":
        raise InvalidInput(f"the note does not hold {amount} units", code="bad_amount")
    return proof
