"""An opening: a file that proves that a confidential transaction settled, and who traded how much in it.

Anybody checks it offline, from the genesis alone (simplex; docs/reference/protocol/proofs.md). Each claim hangs on a
hash that a quorum has signed:

    certificate -> header -> receipts root -> transaction -> output -> amount, by its blinder or a zero proof
                                                          |         -> ticket -> the receiver's account
                                                          -> input's identifier -> earlier transaction -> ticket

A ticket's signatures count if they satisfy a policy that the account has or had: in the genesis, in a proved row, or
in a settled transaction. A file may disclose any of the notes, or none.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final

from p2pledger import core
from p2pledger.client.confidential.messages import read_body
from p2pledger.client.confidential.notes import SignedTicket, commitment_of, zero_statement
from p2pledger.engine.ledger import proofs
from p2pledger.engine.ledger.finality import (
    MAX_FINALITY_BYTES,
    Finality,
    FinalityProof,
    TrustedGenesis,
    ValidatorSetProof,
    check_finality,
    decode_header,
)
from p2pledger.engine.ledger.receipts import Receipt
from p2pledger.engine.ledger.tables import Account, Asset, Party, Table
from p2pledger.market.conditions.parties import Owner
from p2pledger.market.features.confidential.verification import commit, verify_legs
from p2pledger.primitives.chain.blocks import Header
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.transactions import Open, SetPolicy, Transaction
from p2pledger.primitives.codec import Fields, Value, decode, encode
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.market.confidential import LegOperation, NewNote, NoteLeg, net_units, note_id
from p2pledger.primitives.market.governance import PortAccount
from p2pledger.primitives.names import asset_text, opened_account_id
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.reasons import Reason

_FILE_KIND: Final = "opening"
_MAX_PARTS: Final = 256
_MAX_ITEMS: Final = 100_000


@dataclass(frozen=True, slots=True)
class OpenedNote:
    """A note of a leg. ``account`` is empty and ``amount`` None where the file does not disclose them."""

    id: bytes
    amount: int | None = None
    account: bytes = b""
    party: str = ""
    """The name of the account's party, if it has one."""
    is_signed: bool = False
    """Whether the file proves that the account's keys signed the ticket."""


@dataclass(frozen=True, slots=True)
class OpenedLeg:
    """A leg. ``net`` is the public units entering minus leaving. Amounts are in smallest units."""

    asset: bytes
    decimals: int
    net: int
    inputs: tuple[OpenedNote, ...]
    outputs: tuple[OpenedNote, ...]


@dataclass(frozen=True, slots=True)
class Opening:
    """A transaction that settled in the block of ``height``, with its legs."""

    transaction: bytes
    height: int
    time_ms: int
    legs: tuple[OpenedLeg, ...]
    finality: Finality
    headers: tuple[Header, ...] = ()
    """All blocks on which the proof rests. The file does not tie them to each other."""


@dataclass(frozen=True, slots=True)
class Settlement:
    """The proof that a transaction settled.

    It has the transaction's body, its block's header, and the Merkle path of its receipt under the next header, which
    is final.
    """

    body: bytes
    header: bytes
    headers: tuple[bytes, ...]
    certificate: bytes
    index: int
    count: int
    path: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class StateRows:
    """Row proofs under one certified header."""

    header: bytes
    certificate: bytes
    proofs: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class Disclosure:
    """A note's encoded ticket, its amount, or both.

    The amount's ``evidence`` is the blinder (32 bytes), or a viewing key and its zero proof (128), or empty.
    """

    note: bytes
    ticket: bytes = b""
    amount: int = 0
    evidence: bytes = b""


@dataclass(frozen=True, slots=True)
class OpeningFile:
    """The file with its parts still encoded. ``check_opening`` verifies it."""

    genesis: bytes
    turns: tuple[ValidatorSetProof, ...]
    settlements: tuple[Settlement, ...]
    """The settlement proofs: first of the opened transaction, then of transactions that set former signing policies."""
    states: tuple[StateRows, ...]
    origins: tuple[bytes, ...]
    """The bodies of the earlier transactions that created the input notes.

    They need no proof of their own, because a note's identifier commits to the transaction that created it.
    """
    disclosures: tuple[Disclosure, ...]

    def encode(self) -> bytes:
        settlements = [(s.body, s.header, s.headers, s.certificate, s.index, s.count, s.path) for s in self.settlements]
        states = [(state.header, state.certificate, state.proofs) for state in self.states]
        disclosures = [(each.note, each.ticket, each.amount, each.evidence) for each in self.disclosures]
        turns = [turn.values() for turn in self.turns]
        return encode((1, _FILE_KIND, self.genesis, turns, settlements, states, self.origins, disclosures))

    @classmethod
    def decode(cls, data: bytes) -> OpeningFile:
        """Decode an opening file. Raises PeerFault ``malformed``, ``too_large`` or ``unknown_version``."""
        fields = Fields(
            decode(data, limit_bytes=MAX_FINALITY_BYTES, what=_FILE_KIND), what=_FILE_KIND, count=8, version=1
        )
        if fields.text("kind", most=16) != _FILE_KIND:
            raise PeerFault("the file is not an opening (a disclosure of a confidential transaction)", code="malformed")
        return cls(
            fields.binary("genesis"),
            tuple(map(ValidatorSetProof.of, fields.array("turns", most=_MAX_ITEMS))),
            tuple(map(_decode_settlement, fields.array("settlements", most=_MAX_PARTS))),
            tuple(map(_decode_state_rows, fields.array("states", most=_MAX_PARTS))),
            fields.binaries("origins", most=_MAX_PARTS),
            tuple(map(_decode_disclosure, fields.array("disclosures", most=_MAX_ITEMS))),
        )


def _decode_settlement(values: Value) -> Settlement:
    fields = Fields(values, what="settlement", count=7)
    return Settlement(
        fields.binary("body"),
        fields.binary("header"),
        fields.binaries("headers", most=_MAX_ITEMS),
        fields.binary("certificate"),
        fields.integer("index", most=1 << 32),
        fields.integer("count", most=1 << 32),
        fields.binaries("path", 32, most=32),
    )


def _decode_state_rows(values: Value) -> StateRows:
    fields = Fields(values, what="state", count=3)
    return StateRows(fields.binary("header"), fields.binary("certificate"), fields.binaries("proofs", most=64))


def _decode_disclosure(values: Value) -> Disclosure:
    fields = Fields(values, what="disclosure", count=4)
    note, ticket = fields.binary("note", 32), fields.binary("ticket")
    return Disclosure(note, ticket, fields.integer("amount", most=2**64 - 1), fields.binary("evidence", most=128))


def legs_in(transaction: Transaction) -> list[tuple[bytes, NoteLeg, int]]:
    """Return (asset, leg, net public units) of all legs of a transaction."""
    return [
        (each.asset, each.leg, net_units(each)) for each in transaction.operations if isinstance(each, LegOperation)
    ]


def notes_of(transaction: Transaction) -> dict[bytes, tuple[NewNote, NoteLeg]]:
    """Return the notes that a transaction makes, each with its leg, by identifier and in their order."""
    made = [(note, leg) for _, leg, _ in legs_in(transaction) for note in leg.outputs]
    identifier = transaction.id if made else b""
    return {note_id(identifier, number): each for number, each in enumerate(made)}


def policies_set_by(transaction: Transaction) -> Iterator[tuple[bytes, Policy]]:
    """Yield each account with the policy that a transaction gives it as it settles."""
    for operation in transaction.operations:
        if isinstance(operation, Open):
            yield opened_account_id(operation.opener, operation.salt, operation.policy.values()), operation.policy
        elif isinstance(operation, SetPolicy | PortAccount):
            yield operation.account, operation.policy


def check_opening(data: bytes, genesis_hash: TrustedGenesis) -> Opening:
    """Return what a file proves. With ``genesis_hash`` None, the file's own genesis is trusted.

    Raises PeerFault with a code of ``check_finality``, or ``not_settled``, ``wrong_subject``, ``invalid_proof``,
    ``bad_ticket`` or ``bad_amount``.
    """
    file = OpeningFile.decode(data)
    settled = [_verify_settlement(file, settlement, genesis_hash) for settlement in file.settlements]
    if not settled or not (legs := legs_in(settled[0][0])):
        raise PeerFault("the file holds no confidential transaction", code="wrong_subject")
    transaction, header, finality = settled[0]
    if any(verdict is not Reason.OK for verdict in verify_legs([(leg, net) for _, leg, net in legs])):
        raise PeerFault("the proofs of a leg are not valid", code="invalid_proof")

    facts = _ProvenState(file, genesis_hash, [each for each, _, _ in settled])
    made = notes_of(transaction)
    known = {note: found for body in file.origins for note, found in notes_of(read_body(body)).items()}
    notes = {spent.note: known[spent.note] for _, leg, _ in legs for spent in leg.inputs if spent.note in known} | made
    opened: dict[bytes, OpenedNote] = {}
    for disclosure in file.disclosures:
        if disclosure.note not in notes or disclosure.note in opened:
            raise PeerFault("a disclosed note is repeated, or is not part of the transaction", code="wrong_subject")
        opened[disclosure.note] = _verify_disclosure(disclosure, *notes[disclosure.note], facts)

    def opened_notes(identifiers: Sequence[bytes]) -> tuple[OpenedNote, ...]:
        return tuple(opened.get(note, OpenedNote(note)) for note in identifiers)

    outputs = list(made)
    lines = tuple(
        OpenedLeg(
            asset,
            facts.decimals_of(asset),
            net,
            opened_notes([spent.note for spent in leg.inputs]),
            opened_notes(outputs[2 * number : 2 * number + 2]),
        )
        for number, (asset, leg, net) in enumerate(legs)
    )
    headers = [each.header for _, _, each in settled] + [decode_header(state.header) for state in file.states]
    return Opening(transaction.id, header.height, header.time_ms, lines, finality, tuple(dict.fromkeys(headers)))


def _verify_finality(
    file: OpeningFile, headers: tuple[bytes, ...], certificate: bytes, trusted: TrustedGenesis
) -> Finality:
    return check_finality(FinalityProof(file.genesis, file.turns, headers, certificate).encode(), trusted)


def _verify_settlement(
    file: OpeningFile, part: Settlement, trusted: TrustedGenesis
) -> tuple[Transaction, Header, Finality]:
    finality = _verify_finality(file, part.headers, part.certificate, trusted)
    transaction = read_body(part.body)
    header = Header.of(decode(part.header, limit_bytes=len(part.header), what="header"))
    if header.id != finality.header.parent:
        raise PeerFault(
            "the transaction's block is not the parent of the block that is proved final", code="broken_chain"
        )
    root, receipt = finality.header.parent_receipts_root, Receipt(transaction.id, Reason.OK.value).encode()
    if part.index >= part.count or not core.merkle_verify(root, receipt, part.index, part.count, part.path):
        raise PeerFault(f"no receipt shows that the transaction settled at height {header.height}", code="not_settled")
    return transaction, header, finality


class _ProvenState:
    """The decimals, names and policies that a file proves."""

    def __init__(self, file: OpeningFile, trusted: TrustedGenesis, settled: Sequence[Transaction]) -> None:
        genesis = Genesis.decode(file.genesis)
        self.network_id = genesis.network_id
        self._decimals: dict[bytes, int] = {}
        self._owners: dict[bytes, bytes] = {}
        self._names: dict[bytes, str] = {}
        self._policies = [(member.account, member.policy) for member in genesis.members]
        self._policies += [each for transaction in settled for each in policies_set_by(transaction)]
        for state in file.states:
            root = _verify_finality(file, (state.header,), state.certificate, trusted).header.parent_state_root
            for table, key, row in (proofs.verify(root, proof) for proof in state.proofs):
                try:
                    if row is not None:
                        self._add_row(table, key, row)
                except AssertionError, TypeError, ValueError:  # The row of an unknown network may be anything.
                    raise PeerFault(f"a row of {Table(table).name} cannot be read", code="malformed") from None

    def _add_row(self, table: int, key: bytes, row: bytes) -> None:
        if table == Table.ASSETS:
            self._decimals[key] = range(19).index(Asset.decode(row).decimals)
        elif table == Table.ACCOUNTS:
            self._policies.append((key, Policy.decode(Account.decode(row).policy.values())))
        elif table == Table.OWNERS:
            self._owners[key] = bytes(memoryview(Owner.decode(row).owner))
        elif table == Table.PARTIES:
            self._names[key] = str(Party.decode(row).name)

    def decimals_of(self, asset: bytes) -> int:
        if asset not in self._decimals:
            raise PeerFault(
                f"the file lacks the ledger's record of the asset {asset_text(asset)}", code="wrong_subject"
            )
        return self._decimals[asset]

    def party_of(self, account: bytes) -> str:
        return self._names.get(self._owners.get(account, account), "")

    def is_signed(self, account: bytes, signers: Sequence[bytes]) -> bool:
        return any(policy.satisfied_by(signers) for holder, policy in self._policies if holder == account)


def _verify_disclosure(disclosure: Disclosure, note: NewNote, leg: NoteLeg, facts: _ProvenState) -> OpenedNote:
    name, amount = disclosure.note.hex()[:8], disclosure.amount if disclosure.evidence else None
    if (disclosure.evidence or disclosure.amount) and not _proves_amount(disclosure, note, leg):
        raise PeerFault(f"note {name} is not proved to hold {disclosure.amount} units", code="bad_amount")
    if not disclosure.ticket:
        return OpenedNote(disclosure.note, amount)
    ticket = SignedTicket.decode(disclosure.ticket)
    signers = ticket.signers(facts.network_id)
    if (ticket.key, ticket.digest) != (note.key, note.ticket) or len(signers) < len(ticket.approvals):
        raise PeerFault(f"the ticket does not belong to note {name}, or has a wrong signature", code="bad_ticket")
    account = ticket.account
    return OpenedNote(disclosure.note, amount, account, facts.party_of(account), facts.is_signed(account, signers))


def _proves_amount(disclosure: Disclosure, note: NewNote, leg: NoteLeg) -> bool:
    evidence = disclosure.evidence
    if len(evidence) == 32:
        return commit(disclosure.amount, evidence) == commitment_of(note)
    key, proof = evidence[:32], evidence[32:]
    if key not in (leg.regulator_key, leg.keeper_key):
        return False
    statement = zero_statement(note, disclosure.amount, key, leg)
    return core.verify_proofs([(core.ProofKind.ZERO, statement + proof)]) == b"\1"
