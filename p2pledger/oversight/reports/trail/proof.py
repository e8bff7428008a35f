"""A trail as a file that anybody checks offline, knowing only the hash of the genesis (docs/integrating/history.md).

The file is a sequence of records, each preceded by its length in 4 bytes, so neither side holds it in memory:

    ["trail", 1, kind, name, [mark, ...], [holding, ...]]
    ["header", header]             of every block from the first of the period on, each the child of the one before
    ["step", due, [[table, key], ...], count, [[index, signed, receipt, path], ...], [row proof], [row proof]]
                                   about the last header but one: rows before and after it, and its transactions
    ["close", [row proof, ...]]    the period ends below the last header; the rows that say who the subject is
    ["ends", row proof, row proof] a followed row at the beginning and at the end of the period
    ["trade_ends", table, key, [row proof, ...], [row proof, ...]]       the same for a row that a record may hold
    ["header", header]             on to a block that has a certificate
    ["final", finality proof]      of the last header, and so of all
    ["sum", SHA-256]               of all bytes before this record

Proved: each block is final; each value stood in the state; each transaction is in its block, with this outcome and
valid signatures. A row whose key names the subject is *followed*: each value before must be the last value after, from
the beginning of the period to its end. So no change of such a row can be left out, unless others cancel it.

From rules version 9 on, a row of an instruction is proved by its pointer and its trade's record (``read_through``).

Not proved: that no row or transaction is left out altogether, and which transaction or task caused which change inside
a block. Proving that takes all blocks. The checksum detects damage, but not forgery.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from hashlib import sha256
from itertools import islice
from typing import IO, Final

from p2pledger import core
from p2pledger.engine.ledger import proofs
from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.engine.ledger.finality import (
    Finality,
    FinalityProof,
    TrustedGenesis,
    ValidatorSetProof,
    build_validator_proof,
    check_finality,
)
from p2pledger.engine.ledger.receipts import Receipt
from p2pledger.engine.ledger.tables import KEY_WIDTHS, Table
from p2pledger.engine.ledger.trade_records import TRADE_TABLES, read_through
from p2pledger.market.features.parties.indexes import SHARES
from p2pledger.market.history.marks import BOOKKEEPING
from p2pledger.market.index.past import Past
from p2pledger.market.index.retired import retirement_of
from p2pledger.market.reading.access import Reading
from p2pledger.market.reading.indexes import IndexPage
from p2pledger.market.reading.readers import NODES, Reader
from p2pledger.market.rule import Refused
from p2pledger.oversight.reports.period import reading_at
from p2pledger.oversight.reports.trail.indexed import indexed_evidence, is_indexed, marked_heights
from p2pledger.oversight.reports.trail.replay import Replayed, evidence_of, replay
from p2pledger.oversight.reports.trail.steps import Evidence, Executed, Step, Witness, step_of
from p2pledger.oversight.reports.trail.subject import KINDS, Subject, subject_of
from p2pledger.oversight.reports.trail.trees import NotRebuilt, Trees
from p2pledger.primitives.chain.blocks import Header
from p2pledger.primitives.chain.transactions import SignedTransaction
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.chain.votes import Certificate, VoteKind
from p2pledger.primitives.codec import Fields, Value, decode, encode
from p2pledger.primitives.errors import InvalidInput, PeerFault
from p2pledger.primitives.kernels import MerkleTree

_FORMAT: Final = 1
_MAX_RECORD_BYTES: Final = 256 * 1024 * 1024
_MAX_ITEMS: Final = 1 << 22
_SHARE_PAGES: Final = IndexPage.prefix(bytes((SHARES.number,)))
"""The key prefix of the pages of the index of shares, each of which may name the customers of several brokers."""
_Record = tuple[Value, ...]
_Place = tuple[int, bytes]
_Prover = Callable[[int, bytes], bytes]
"""Returns the proof of a row of one state, by its table and key."""


@dataclass(frozen=True, slots=True)
class ProvedTrail:
    """A verified audit trail, which covers the blocks above the height ``after`` up to ``height``.

    ``digest`` is the SHA-256 of its file.
    """

    subject: Subject
    after: int
    height: int
    steps: int
    finality: Finality
    digest: bytes


# --- records ----------------------------------------------------------------------------------------------------------


def _framed(record: _Record) -> bytes:
    data = encode(record)
    return len(data).to_bytes(4, "big") + data


def write_records(file: IO[bytes], records: Iterable[_Record]) -> None:
    """Write the records, followed by their checksum."""
    digest = sha256()
    for data in map(_framed, records):
        digest.update(data)
        file.write(data)
    file.write(_framed(("sum", digest.digest())))


def read_records(file: IO[bytes]) -> Iterator[_Record]:
    """Read a file's records, without the checksum. Raises PeerFault ``malformed`` or ``damaged``."""
    digest, left = sha256(), file.seek(0, 2)
    file.seek(0)
    while True:
        head = file.read(4)
        size = int.from_bytes(head, "big")
        left -= 4 + size
        if left < 0 or size > _MAX_RECORD_BYTES:
            raise PeerFault("the file is cut off, or is not an audit trail", code="malformed")
        data = file.read(size)
        record = decode(data, limit_bytes=_MAX_RECORD_BYTES, what="record of a trail")
        if type(record) is not tuple or not record:
            raise PeerFault("a record is not an array", code="malformed")
        if record[0] == "sum":
            if left or record != ("sum", digest.digest()):
                raise PeerFault("the file was changed after it was written", code="damaged")
            return
        digest.update(head + data)
        yield record


# --- making -----------------------------------------------------------------------------------------------------------


def _certificate(past: Past, height: int) -> bytes | None:
    return past.finals.certificate(VoteKind.FINALISE, past.finals.block_id(height) or b"")


def provable_height(past: Past) -> int:
    """Return the newest height whose state can be proved, because a later block has a finality certificate.

    Raises InvalidInput ``wrong_engine`` if the engine makes no certificates.
    """
    if past.genesis.engine != "simplex":
        what = f"under {past.genesis.engine} blocks have no finality certificates"
        raise InvalidInput(what, hint="The trail can be shown without a proof", code="wrong_engine")
    return next((height - 1 for height in range(past.finals.newest_height(), 0, -1) if _certificate(past, height)), 0)


def proved_period(past: Past, read: Reading, subject: Subject, after: int = 0) -> tuple[Reading, int]:
    """Narrow the period of a trail's proof, and return the arguments ``read`` and ``after`` for ``records_of``.

    The proof contains every header of its period. For an instruction or a contract, the period therefore begins with
    its first step and ends before its retirement.
    """
    if subject.last_height:
        read = reading_at(past, subject.last_height, read.scope)
    after = min(after, read.block.height)
    for mark in subject.marks if subject.kind == "instruction" else ():  # An earlier trade may have had its identifier.
        after = max([after, *retirement_of(past.index, (Table.INSTRUCTIONS, mark), read.block.height)])
    if subject.kind == "contract":
        after = max(after, subject.entry_height - 1)
    elif subject.kind == "instruction" and is_indexed(past, subject, after):
        after = min(marked_heights(past.index, subject, after, read.block.height), default=after + 1) - 1
    return read, after


def records_of(past: Past, read: Reading, subject: Subject, after: int = 0) -> Iterator[_Record]:
    """Yield the records of the proof of an audit trail, above the height ``after`` up to the height of ``read``.

    That height must be at most ``provable_height``. Raises InvalidInput ``not_entitled`` unless the reader may read
    everything, and may know each customer that the proof would reveal. Raises InvalidInput ``no_certificate``.
    """
    if not read.scope.reads_all:
        raise _not_entitled("this proof is available only to those who may read the whole ledger")
    for record in _all_records(past, read, subject, after):
        if read.scope.all_because != NODES and not all(_may_see(read.scope, *row) for row in _revealed(record)):
            raise _not_entitled("this proof would reveal a broker's customer whom you may not know")
        yield record


def _may_see(scope: Reader, table: int, key: bytes) -> bool:
    if table == IndexPage.table and key.startswith(_SHARE_PAGES):
        return scope.knows_all_customers
    return scope.may_know_customer_in(table, key)


def _not_entitled(what: str) -> InvalidInput:
    why = "a proof that a record did not exist reveals the neighbouring record, which may be somebody else's"
    hint = "Ask an auditor or a node's operator, or prove a holding: p2pledger proof holdings"
    return InvalidInput(what, why=why, hint=hint, code="not_entitled")


def _revealed(record: _Record) -> Iterator[_Place]:
    """Yield the rows that a record's proofs show, including the neighbours that prove an absence."""
    match record:
        case ("step" | "trade_ends", *_, tuple(before), tuple(after)):
            row_proofs = before + after
        case ("close", tuple(rows)):
            row_proofs = rows
        case ("ends", *ends):
            row_proofs = tuple(ends)
        case _:
            return
    for data in row_proofs:
        assert isinstance(data, bytes)
        table, _, proof = proofs.parse(data)
        if proof.leaf is not None:
            yield table, proof.leaf[0]


def _all_records(past: Past, read: Reading, subject: Subject, after: int) -> Iterator[_Record]:
    yield "trail", _FORMAT, subject.kind, subject.name, subject.marks, tuple(sorted(subject.holdings))
    done = 0
    if is_indexed(past, subject, after):
        with suppress(NotRebuilt):
            for record in _indexed_records(past, read, subject, after):
                yield record
                done += 1
            return
    yield from islice(_replayed_records(past, read, subject, after), done, None)  # Both give the same records.


def _indexed_records(past: Past, read: Reading, subject: Subject, after: int) -> Iterator[_Record]:
    last, index, turns, followed = read.block.height, past.index, past.turns(), set[_Place]()
    steps, trees = indexed_evidence(past, read, subject, after), Trees(index, after, last)
    evidence = next(steps, None)
    for height in range(after + 1, past.finals.newest_height() + 1):
        header = past.header(height)
        yield "header", header.values()
        if evidence and evidence.header.height == height - 1:
            followed.update(place for place in evidence.changed if subject.is_in(place[1]))
            leaves = core.receipts(*index.receipts(height - 1)[:2]) if evidence.transactions else []
            provers = (partial(trees.prove, height - back) for back in (2, 1))
            yield _step_record(evidence, header, subject, leaves, *provers)
            evidence = next(steps, None)
        if height == last + 1:
            ends = partial(trees.prove, after), partial(trees.prove, last)
            yield from _closing_records(subject, header, index.at(last), followed, *ends)
        if height > last and (certificate := _certificate(past, height)):
            if len(turns) < header.epoch - 1:
                break
            yield _final_record(past, header, turns, certificate)
            return
    raise NotRebuilt  # Executing the blocks gives the missing proofs of validators.


def _closing_records(
    subject: Subject, header: Header, state: Readable, followed: set[_Place], opening: _Prover, closing: _Prover
) -> Iterator[_Record]:
    witness = Witness(state.get)
    subject_of(Books(witness), subject.kind, subject.marks)
    yield "close", _prove(closing, header, witness.seen)
    for table, key in sorted(followed):
        if _may_be_in_record(header, table):
            yield "trade_ends", int(table), key, *(_prove(at, header, [(table, key)]) for at in (opening, closing))
        else:
            yield "ends", opening(table, key), closing(table, key)


def _final_record(past: Past, header: Header, turns: Sequence[ValidatorSetProof], certificate: bytes) -> _Record:
    needed = tuple(turns[: max(0, header.epoch - 1)])
    return "final", FinalityProof(past.genesis.encode(), needed, (header.encode(),), certificate).encode()


def _replayed_records(past: Past, read: Reading, subject: Subject, after: int) -> Iterator[_Record]:
    last, turns, followed = read.block.height, past.turns(), set[_Place]()
    opening: core.Version | None = None
    below: Replayed | None = None
    for block in replay(past, past.finals.newest_height(), after):
        header = block.header
        if header.epoch == len(turns) + 1 and (certificate := _certificate(past, header.height)):
            turns.append(build_validator_proof(block.before, [header], Certificate.decode(certificate)))
        if header.height <= after:
            continue
        yield "header", header.values()
        opening = block.before if opening is None else opening
        if below is not None and (evidence := evidence_of(below, subject, read)):
            followed.update(place for place in evidence.changed if subject.is_in(place[1]))
            leaves = [receipt.encode() for receipt in below.outcome.receipts()] if evidence.transactions else []
            yield _step_record(evidence, header, subject, leaves, *map(_prover, (below.before, block.before)))
        below = block if header.height <= last else None
        if header.height == last + 1:
            yield from _closing_records(
                subject, header, block.before, followed, _prover(opening), _prover(block.before)
            )
        needed = max(0, header.epoch - 1)
        if header.height > last and len(turns) >= needed and (certificate := _certificate(past, header.height)):
            yield _final_record(past, header, turns, certificate)
            return
    what = f"this node lacks the certificates that prove height {last}"
    raise InvalidInput(what, hint="Choose another node with --node", code="no_certificate")


def _prover(version: core.Version) -> _Prover:
    return partial(proofs.prove, version)


def _may_be_in_record(header: Header, table: int) -> bool:
    """Return whether the state before a block may have rows of this table in the records of trades."""
    return table in TRADE_TABLES and Gate.TRADE_RECORDS.applies(header.protocol_version)


def _prove(prover: _Prover, header: Header, places: Iterable[_Place]) -> tuple[bytes, ...]:
    """Return the proofs of the stored rows that a checker needs for these rows, in the state before a block."""
    found: dict[_Place, bytes] = {}

    def get_stored(table: int, key: bytes) -> bytes | None:
        if (table, key) not in found:
            found[table, key] = prover(table, key)
        leaf = proofs.parse(found[table, key])[2].leaf
        return leaf[1] if leaf is not None and leaf[0] == key else None

    for table, key in places:
        if _may_be_in_record(header, table):
            read_through(get_stored, table, key)
        else:
            found[table, key] = prover(table, key)
    return tuple(found[place] for place in sorted(found))


def _step_record(
    evidence: Evidence, child: Header, subject: Subject, leaves: Sequence[bytes], before: _Prover, after: _Prover
) -> _Record:
    _checked_step(evidence, subject)  # The witnesses learn which rows a checker will read.
    tree = MerkleTree(leaves)
    transactions = tuple(
        (each.index, each.signed, leaves[each.index], tree.proof(each.index).path) for each in evidence.transactions
    )
    changed = tuple((int(table), key) for table, key in evidence.changed)
    rows = _prove(before, evidence.header, evidence.before.seen), _prove(after, child, evidence.after.seen)
    return "step", int(evidence.has_scheduled_tasks), changed, len(leaves), transactions, *rows


# --- checking ---------------------------------------------------------------------------------------------------------


def check_trail(file: IO[bytes], genesis_hash: TrustedGenesis) -> ProvedTrail:
    """Verify a file against a trusted genesis hash. With None, the file's own genesis is accepted.

    Raises PeerFault with a code of ``check_finality``, or ``damaged``, ``bad_proof``, ``bad_signature``,
    ``missing_row``, ``wrong_subject`` or ``gap``.
    """
    # Headers first: no row is decoded before a quorum has vouched for the root above it.
    header: Header | None = None
    finality: Finality | None = None
    for record in read_records(file):
        if record[0] == "header":
            below, header = header, _header(record)
            if below is not None and header.parent != below.id:
                raise PeerFault(f"header {header.height} is not a child of the one before it", code="broken_chain")
        elif record[0] == "final":
            finality = check_finality(Fields(record[1:], what="final", count=1).binary("proof"), genesis_hash)
    if finality is None or finality.header != header:
        raise PeerFault("no certificate proves that the last header is final", code="not_final")
    checker = _Checker(file)
    try:
        steps = sum(1 for _ in checker.steps())
    except (AssertionError, ValueError, TypeError, Refused) as error:
        # Rows are decoded as the node's own. Those of an unknown network, or of a later version, may be anything.
        raise PeerFault("the file has a record that cannot be read here", why=str(error), code="malformed") from None
    file.seek(0)
    digest = sha256()
    while data := file.read(1 << 20):
        digest.update(data)
    return ProvedTrail(checker.subject, checker.after, checker.height, steps, finality, digest.digest())


def proved_steps(file: IO[bytes]) -> Iterator[Step]:
    """Yield the steps of an audit trail from a proof file that has passed ``check_trail``."""
    return _Checker(file).steps()


def _header(record: _Record) -> Header:
    return Header.of(Fields(record[1:], what="header", count=1).array("header", most=14))


class _Checker:
    """Verifies rows and transactions against the headers. ``after`` and ``height`` are set after the last step."""

    def __init__(self, file: IO[bytes]) -> None:
        self._records = read_records(file)
        head = next(self._records, ("",))
        fields = Fields(head[1:], what="trail", count=5, version=_FORMAT)
        kind, name = fields.text("kind", most=16), fields.text("name", most=256)
        marks = fields.binaries("marks", most=_MAX_ITEMS)
        widths = (12, 16) if kind == "instrument" else (32,)
        if head[0] != "trail" or kind not in KINDS or not marks or any(len(mark) not in widths for mark in marks):
            raise PeerFault("the file does not name the subject of the audit trail", code="malformed")
        self.subject = Subject(kind, name, marks, frozenset(fields.binaries("holdings", 48, most=_MAX_ITEMS)))
        self.after = self.height = 0
        self._followed: dict[_Place, tuple[bytes | None, bytes | None]] = {}
        """For each row whose key names the subject: its value before its first change, and after its latest one."""

    def steps(self) -> Iterator[Step]:
        first: Header | None = None
        below: Header | None = None
        header: Header | None = None
        closing: Header | None = None
        for record in self._records:
            if record[0] == "header":
                below, header = header, _header(record)
                first = first or header
            elif record[0] == "step" and below and header and not closing:
                yield self._step(_evidence(record, below, header))
                below = None
            elif record[0] == "close" and first and header and not closing:
                closing, self.after, self.height = header, first.height - 1, header.height - 1
                rows = Fields(record[1:], what="close", count=1).binaries("rows", most=_MAX_ITEMS)
                if subject_of(Books(_state(header, rows)), self.subject.kind, self.subject.marks) != self.subject:
                    raise PeerFault(
                        "the subject that the audit trail names does not match its records", code="wrong_subject"
                    )
            elif record[0] == "ends" and first and closing:
                fields = Fields(record[1:], what="ends", count=2)
                begun, ended = (proofs.verify(at.parent_state_root, fields.binary("row")) for at in (first, closing))
                if begun[:2] != ended[:2] or _may_be_in_record(closing, begun[0]):
                    raise PeerFault("the audit trail omits the first or last change of a record", code="gap")
                self._check_ends(begun[:2], begun[2], ended[2])
            elif record[0] == "trade_ends" and first and closing:
                fields = Fields(record[1:], what="ends", count=4)
                place = fields.integer("table", most=63), fields.binary("key", most=64)
                if place not in self._followed:
                    raise PeerFault("the audit trail proves the ends of a record that it does not follow", code="gap")
                states = [_state(at, fields.binaries("rows", most=2)) for at in (first, closing)]
                self._check_ends(place, *(state.get(*place) for state in states))
            elif record[0] != "final":
                raise PeerFault("the audit trail has a record that is unknown or out of order", code="malformed")
        if not closing or self._followed:
            raise PeerFault("the audit trail omits the state at the end of the period", code="gap")

    def _check_ends(self, place: _Place, first: bytes | None, last: bytes | None) -> None:
        if self._followed.pop(place, None) != (first, last):
            raise PeerFault("the audit trail omits the first or last change of a record", code="gap")

    def _step(self, evidence: Evidence) -> Step:
        for place in evidence.changed:
            if self.subject.is_in(place[1]):
                before = evidence.before.get(*place)
                earliest, latest = self._followed.get(place, (before, before))
                if latest != before:
                    raise PeerFault(f"the audit trail omits a change below height {evidence.header.height}", code="gap")
                self._followed[place] = earliest, evidence.after.get(*place)
        return _checked_step(evidence, self.subject)


def _checked_step(evidence: Evidence, subject: Subject) -> Step:
    before, after = Books(evidence.before), Books(evidence.after)
    for place in evidence.changed:
        if before.read(*place) == after.read(*place) or not subject.covers(*place, before, after):
            raise PeerFault(
                f"a record at height {evidence.header.height} does not change the audit trail's subject",
                code="wrong_subject",
            )
    return step_of(evidence, subject=subject)


def _state(header: Header, rows: Sequence[bytes]) -> Witness:
    """Return the state before a block, limited to the rows that these proofs show. Reading any other row raises."""
    proved = {(table, key): row for table, key, row in (proofs.verify(header.parent_state_root, each) for each in rows)}

    def get_stored(table: int, key: bytes) -> bytes | None:
        if (table, key) not in proved:
            what = f"a row of {Table(table).name} at height {header.height - 1} has no proof"
            raise PeerFault(what, code="missing_row")
        return proved[table, key]

    def get(table: int, key: bytes) -> bytes | None:
        return read_through(get_stored, table, key) if _may_be_in_record(header, table) else get_stored(table, key)

    return Witness(get)


def _evidence(record: _Record, header: Header, child: Header) -> Evidence:
    fields = Fields(record[1:], what="step", count=6)
    has_scheduled_tasks, changed = bool(fields.integer("due", most=1)), set()
    for item in fields.array("changed", most=_MAX_ITEMS):
        place = Fields(item, what="changed row", count=2)
        table = place.integer("table")
        if table not in KEY_WIDTHS or table in BOOKKEEPING:
            raise PeerFault(f"table {table} cannot be part of an audit trail", code="malformed")
        changed.add((Table(table), place.binary("key", KEY_WIDTHS[table])))
    count = fields.integer("count", most=1 << 24)
    found = [_executed(item, count, child) for item in fields.array("transactions", most=_MAX_ITEMS)]
    transactions = tuple(each for _, each in sorted({each.index: each for each in found}.items()))
    before, after = (_state(at, fields.binaries("rows", most=_MAX_ITEMS)) for at in (header, child))
    return Evidence(header, before, after, tuple(sorted(changed)), transactions, has_scheduled_tasks)


def _executed(item: Value, count: int, child: Header) -> Executed:
    fields = Fields(item, what="transaction of a step", count=4)
    index, data, leaf = fields.integer("index", most=count), fields.binary("signed"), fields.binary("receipt")
    signed, receipt = SignedTransaction.decode(data, limit_bytes=len(data)), Receipt.decode(leaf)
    path = fields.binaries("path", 32, most=32)
    if receipt.id != signed.id or not core.merkle_verify(child.parent_receipts_root, leaf, index, count, path):
        raise PeerFault(
            f"transaction {signed.id.hex()[:16]} does not match the contents of block {child.height - 1}",
            code="bad_proof",
        )
    signatures, messages = b"".join(each for _, each in signed.signatures), [signed.message]
    if set(core.verify_batch(b"".join(signed.signers), signatures, messages * len(signed.signers))) != {1}:
        raise PeerFault(f"a signature of transaction {signed.id.hex()[:16]} is not valid", code="bad_signature")
    return Executed(index, data, receipt)
