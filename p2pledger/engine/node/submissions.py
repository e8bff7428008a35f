"""Tracks client submissions, and reports their outcomes.

A submission waits until its schema and signatures are checked. Then each of its transactions is admitted to the mempool
or refused with a reason. An admitted transaction gets a second response when it is final, in every session that
submitted the same bytes while it was pending.

A submission is identified by all its bytes, including signatures. The same transaction with fewer signatures is a
different submission, so nobody can block another client's by submitting it first. If a transaction reaches the ledger
twice, clients get the first outcome.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Mapping, Sequence, Set
from contextlib import suppress
from dataclasses import field
from itertools import chain
from types import MappingProxyType
from typing import Final

from p2pledger import core
from p2pledger.engine.application import TrialRefusal
from p2pledger.engine.ledger.tables import ReplayRow, Table, replay_key
from p2pledger.engine.node.archive import Archive, Damaged
from p2pledger.engine.node.batches import ClientSegment, HeldBatch, Sender
from p2pledger.engine.node.chain import Entry
from p2pledger.engine.node.effects import ReportAdmission, ReportFinal
from p2pledger.engine.node.mempool import Candidate, CheckedTransactions, Mempool
from p2pledger.engine.node.retention import retention_of
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.messages import RuleNamesByIndex
from p2pledger.primitives.chain.parameters import Parameters
from p2pledger.primitives.chain.validity import check_validity, is_deadline
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.reasons import WHOLE_TRANSACTION, Reason

NO_RULES: Final[Mapping[int, str]] = MappingProxyType({})
_NO_REFUSALS: Final[Mapping[bytes, TrialRefusal]] = MappingProxyType({})
_SUBMISSION_OVERHEAD_BYTES: Final = 64
"""The bytes charged for each submission and transaction beyond its size, since even empty ones are checked."""
_DUPLICATE_CODES: Final = (Reason.DUPLICATE.to_bytes(2, "big"), Reason.BLOCK_FULL.to_bytes(2, "big"))
"""The receipt codes that a repeated transaction can get.

They include ``block_full`` because execution checks the block's capacity before it checks for duplicates.
"""


@dataclass(frozen=True, slots=True)
class SubmissionGroup:
    """Submissions that are checked together.

    ``submissions`` has (client, request, number of transactions) for each, and ``transactions`` joins their contents.
    """

    submissions: tuple[tuple[int, int, int], ...]
    transactions: tuple[bytes, ...]
    senders: Mapping[int, Sender] = field(default_factory=dict)
    """The sender of each client."""


class SubmissionTracker:
    """Tracks one node's client submissions. In its methods ``root`` is the newest final, executed block.

    ``next_block`` returns the time and the rules version that a block would have now.
    """

    def __init__(self, parameters: Parameters, archive: Archive, next_block: Callable[[], tuple[int, int]]) -> None:
        self._next_block = next_block
        self.mempool = Mempool(parameters)
        self._parameters = parameters
        self._archive = archive
        self._waiting: list[tuple[int, int, tuple[bytes, ...]]] = []
        self._waiting_bytes = self._waiting_count = 0
        self._checking_bytes = 0
        self._waiting_senders: dict[int, Sender] = {}
        self._waiting_by_sender: dict[Sender, int] = {}
        self._checking_by_sender: dict[Sender, int] = {}
        self._waiting_since_ms = 0
        self.is_checking = False
        """Whether a check is running."""
        self._pending: set[bytes] = set()
        """The signed transactions in the mempool, and in batches of this node that are not final."""
        self._watchers: dict[bytes, list[int]] = {}

    # --- what comes in --------------------------------------------------------------------------------------------

    @property
    def waiting_since_ms(self) -> int | None:
        """The arrival time of the oldest unchecked submission; None if there is none, or a check is running."""
        return self._waiting_since_ms if self._waiting and not self.is_checking else None

    @property
    def pending(self) -> Collection[bytes]:
        """The transactions that this node has admitted, and that are not final."""
        return self._pending

    @property
    def waiting_count(self) -> int:
        """How many transactions wait to be checked."""
        return self._waiting_count

    @property
    def has_full_batch(self) -> bool:
        """Whether the unchecked submissions would fill a batch."""
        return self._waiting_bytes >= self._parameters.max_batch_bytes

    def submit(
        self, client: int, request: int, transactions: tuple[bytes, ...], now_ms: int, sender: Sender = b""
    ) -> list[ReportAdmission]:
        """Queue a submission for checking, or refuse it as *busy* at once."""
        size_bytes = _SUBMISSION_OVERHEAD_BYTES * (1 + len(transactions)) + sum(map(len, transactions))
        sender = sender or client
        own_bytes = self._waiting_by_sender.get(sender, 0)
        if not self.mempool.has_room(sender, own_bytes + size_bytes, self._waiting_bytes - own_bytes):
            return [self.refuse(client, request, len(transactions))]
        if not self._waiting:
            self._waiting_since_ms = now_ms
        self._waiting_senders[client], self._waiting_by_sender[sender] = sender, own_bytes + size_bytes
        self._waiting_bytes += size_bytes
        self._waiting_count += len(transactions)
        self._waiting.append((client, request, transactions))
        return []

    def admit_urgent(
        self, client: int, request: int, checked: CheckedTransactions, root: Entry, now_ms: int
    ) -> tuple[list[ReportAdmission | ReportFinal], list[bytes]]:
        """Answer a submission that skips the queues. The caller makes a batch of the returned transactions."""
        queues = self.mempool, self.is_checking, self._checking_bytes
        self.mempool = ahead = Mempool(self._parameters)
        answers = self.admit(
            SubmissionGroup(((client, request, len(checked)),), checked.transactions), checked, root, now_ms
        )
        self.mempool, self.is_checking, self._checking_bytes = queues
        return answers, ahead.take_batch(now_ms)[0]

    def refuse(self, client: int, request: int, count: int, *, retry_after_ms: int = 0) -> ReportAdmission:
        """Refuse a submission as *busy*, without checking it."""
        return ReportAdmission(client, request, (int(Reason.BUSY),) * count, retry_after_ms or self._retry_after_ms)

    @property
    def size_bytes(self) -> int:
        """The bytes of all submitted transactions that are not in a batch yet."""
        return self._waiting_bytes + self._checking_bytes + self.mempool.size_bytes

    def bytes_by_sender(self) -> Counter[Sender]:
        """Return each sender's part of ``size_bytes``."""
        sizes = Counter(self.mempool.bytes_by_sender)
        sizes.update(self._waiting_by_sender)
        if self.is_checking:
            sizes.update(self._checking_by_sender)
        return sizes

    def take_unchecked(self) -> SubmissionGroup | None:
        """Remove and return all submissions that wait for a check, unless one is running."""
        if self.is_checking or not self._waiting:
            return None
        waiting, self._waiting = self._waiting, []
        senders, self._waiting_senders = self._waiting_senders, {}
        self._checking_by_sender, self._waiting_by_sender = self._waiting_by_sender, {}
        self._checking_bytes = self._waiting_bytes
        self._waiting_bytes = self._waiting_count = 0
        self.is_checking = True
        return SubmissionGroup(
            tuple([(client, request, len(transactions)) for client, request, transactions in waiting]),
            tuple(chain.from_iterable([transactions for _, _, transactions in waiting])),
            senders,
        )

    def admit(
        self,
        handed_in: SubmissionGroup,
        results: CheckedTransactions,
        root: Entry,
        now_ms: int,
        refusals: Mapping[bytes, TrialRefusal] = _NO_REFUSALS,
    ) -> list[ReportAdmission | ReportFinal]:
        """Admit the checked transactions to the mempool or refuse them, and answer each submission.

        ``refusals`` are those of a trial. An outcome of height 0 follows each but *busy*, and carries its text.
        """
        self.is_checking = False
        self._checking_bytes = 0
        answers: list[ReportAdmission | ReportFinal] = []
        signatures = results.signature_counts() if self._are_all_new(results, root) else None
        at = 0
        for client, request, count in handed_in.submissions:
            end, sender = at + count, handed_in.senders.get(client, client)
            transactions = results.transactions[at:end]
            is_plain = not refusals or refusals.keys().isdisjoint(transactions)
            if is_plain and signatures is not None and self.mempool.has_room(sender, sum(map(len, transactions))):
                self.mempool.add_all(client, transactions, signatures[at:end], now_ms, sender, results.works[at:end])
                self._pending.update(transactions)
                answers.append(ReportAdmission(client, request, (0,) * count, 0))
            else:
                answers += self._admit_each(client, sender, request, results[at:end], root, now_ms, refusals)
            at = end
        return answers

    def _are_all_new(self, checked: CheckedTransactions, root: Entry) -> bool:
        """Return whether all transactions are admissible and new, so that they can be admitted in bulk."""
        transactions = checked.transactions
        if checked.reasons or not self._pending.isdisjoint(transactions) or len(set(transactions)) < len(transactions):
            return False
        if any(self._check_validity(each, root) is not Reason.OK for each in checked.expiries()):
            return False
        assert root.outcome is not None
        return not root.outcome.version.has_any(Table.REPLAY, checked.replay_keys())

    def _admit_each(
        self,
        client: int,
        sender: Sender,
        request: int,
        results: Sequence[Candidate | Reason],
        root: Entry,
        now_ms: int,
        refusals: Mapping[bytes, TrialRefusal],
    ) -> list[ReportAdmission | ReportFinal]:
        """Admit or refuse the transactions of one submission individually."""
        codes: list[int] = []
        executed: list[ReportFinal] = []
        for result in results:
            reason = (
                result if isinstance(result, Reason) else self._admission_code(client, sender, result, root, executed)
            )
            if reason is Reason.OK:
                assert isinstance(result, Candidate)
                if (refusal := refusals.get(result.data)) and refusal.code == Reason.BUSY:
                    reason = Reason.BUSY
                elif refusal:
                    reason, rules = Reason(refusal.code), ((0, refusal.rule),) if refusal.rule else ()
                    executed.append(ReportFinal(client, 0, 0, result.id, reason.to_bytes(2, "big") + bytes(2), rules))
                else:
                    self.mempool.add(client, result, now_ms, sender)
                    self._pending.add(result.data)
            codes.append(int(reason))
        retry_after_ms = self._retry_after_ms if Reason.BUSY in codes else 0
        return [ReportAdmission(client, request, tuple(codes), retry_after_ms), *executed]

    def _admission_code(
        self, client: int, sender: Sender, candidate: Candidate, root: Entry, executed: list[ReportFinal]
    ) -> Reason:
        """Return the admission code of a checked transaction."""
        if candidate.data in self._pending:
            watchers = self._watchers.setdefault(candidate.data, [])
            if client not in watchers:
                watchers.append(client)
            return Reason.ALREADY_PENDING
        if (validity := self._check_validity(candidate.valid_until, root)) is not Reason.OK:
            return validity
        row = _read_replay_row(root, candidate.valid_until, candidate.id)
        if row is not None:
            executed.append(self._report_earlier_outcome(client, candidate.id, row, root))
            return Reason.DUPLICATE
        return Reason.OK if self.mempool.has_room(sender, len(candidate.data)) else Reason.BUSY

    def _check_validity(self, valid_until: int, root: Entry) -> Reason:
        """Return ``EXPIRED`` if a final block proves it, ``TOO_FAR_AHEAD`` if the next block would say so, or ``OK``.

        A deadline that has passed only by the clock is admitted. Its block is the proof that an idle network lacks.
        """
        header, window = root.block.header, self._parameters.replay_window
        if not is_deadline(valid_until):
            return check_validity(valid_until, header.height + 1, header.time_ms, window, header.protocol_version)
        time_ms, rules_version = self._next_block()
        if Gate.DEADLINES.applies(rules_version) and valid_until <= header.time_ms:
            return Reason.EXPIRED
        verdict = check_validity(valid_until, header.height + 1, time_ms, window, rules_version)
        return Reason.OK if verdict is Reason.EXPIRED else verdict

    @property
    def _retry_after_ms(self) -> int:
        return max(100, 4 * self._parameters.block_interval_ms)

    # --- what goes out --------------------------------------------------------------------------------------------

    def report_final(
        self, held: HeldBatch, codes: bytes, root: Entry, rules: Mapping[int, str] = NO_RULES
    ) -> list[ReportFinal]:
        """Report the outcomes of one of this node's batches to its clients.

        ``codes`` are the batch's receipt codes in the block ``root``. ``rules`` names the refusing rules, by index in
        the batch.
        """
        ids, earlier = held.columns.ids, find_earlier_outcomes(held.columns, codes, root)
        height, time_ms = root.block.height, root.block.header.time_ms
        reported: list[ReportFinal] = []
        for client, segments in _group_by_client(held.segments):
            if earlier or rules:
                indexes = [index for segment in segments for index in range(segment.start, segment.end)]
                fresh = [index for index in indexes if index not in earlier]
                cut_ids = b"".join([ids[32 * index : 32 * index + 32] for index in fresh])
                cut_codes = b"".join([codes[4 * index : 4 * index + 4] for index in fresh])
                cut_rules = select_refusing_rules(rules, fresh)
                for index in sorted(earlier.keys() & set(indexes)):
                    reported.append(self._report_earlier_outcome(client, ids[32 * index :][:32], earlier[index], root))
            else:
                cut_ids = b"".join([ids[32 * segment.start : 32 * segment.end] for segment in segments])
                cut_codes = b"".join([codes[4 * segment.start : 4 * segment.end] for segment in segments])
                cut_rules = ()
            if cut_codes:
                reported.append(ReportFinal(client, height, time_ms, cut_ids, cut_codes, cut_rules))
        transactions = _transactions_in(held.columns)
        self._pending.difference_update(transactions)
        if self._watchers:
            for index, data in enumerate(transactions):
                identifier = ids[32 * index : 32 * index + 32]
                for client in self._watchers.pop(data, ()):
                    if index in earlier:
                        reported.append(self._report_earlier_outcome(client, identifier, earlier[index], root))
                    else:
                        code = codes[4 * index : 4 * index + 4]
                        named = select_refusing_rules(rules, (index,))
                        reported.append(ReportFinal(client, height, time_ms, identifier, code, named))
        return reported

    def report_expired(self, held: HeldBatch, root: Entry) -> list[ReportFinal]:
        """Report ``expired`` to the clients of one of this node's batches that was never ordered."""
        expired = Reason.EXPIRED.to_bytes(2, "big") + WHOLE_TRANSACTION.to_bytes(2, "big")
        return self.report_final(held, expired * held.columns.count, root)

    def watched_transactions(self, held: HeldBatch, clients: Set[int]) -> list[tuple[int, int]]:
        """Return (client, index) for each transaction of a batch that one of these clients waits for."""
        found = [
            (segment.client, index)
            for segment in held.segments
            if segment.client in clients
            for index in range(segment.start, segment.end)
        ]
        if self._watchers:
            for index, data in enumerate(_transactions_in(held.columns)):
                found += [(client, index) for client in self._watchers.get(data, ()) if client in clients]
        return found

    def close_client(self, client: int) -> None:
        """Stop reporting to a client whose session has ended."""
        for watchers in self._watchers.values():
            if client in watchers:
                watchers.remove(client)

    def _report_earlier_outcome(self, client: int, identifier: bytes, row: ReplayRow, root: Entry) -> ReportFinal:
        """Return a transaction's outcome and the height at which it was executed, which may be long ago."""
        time_ms = 0  # The block is pruned or damaged.
        with suppress(Damaged):
            if row.height >= retention_of(self._archive).first_height:
                data = self._archive.final_block(row.height)
                time_ms = (root.block if data is None else Block.decode(data)).header.time_ms
        code = row.code.to_bytes(2, "big") + row.operation.to_bytes(2, "big")
        return ReportFinal(client, row.height, time_ms, identifier, code, ((0, row.rule),) if row.rule else ())


def select_refusing_rules(rules: Mapping[int, str], indexes: Sequence[int]) -> RuleNamesByIndex:
    """Return the names of the refusing rules, indexed by position among the reported transactions."""
    if not rules:
        return ()
    return tuple((at, rules[index]) for at, index in enumerate(indexes) if index in rules)


def find_earlier_outcomes(columns: core.Columns, codes: bytes, root: Entry) -> dict[int, ReplayRow]:
    """Return the first outcome of each transaction in a batch that was executed before, by index."""
    rows: dict[int, ReplayRow] = {}
    if any(code[1] in codes[1::4] for code in _DUPLICATE_CODES):
        for index in range(columns.count):
            if codes[4 * index : 4 * index + 2] in _DUPLICATE_CODES:
                row = _read_replay_row(root, columns.valid_until(index), columns.ids[32 * index : 32 * index + 32])
                if row is not None:
                    rows[index] = row
    return rows


def _read_replay_row(root: Entry, valid_until: int, identifier: bytes) -> ReplayRow | None:
    assert root.outcome is not None
    row = root.outcome.version.get(Table.REPLAY, replay_key(valid_until, identifier))
    return None if row is None else ReplayRow.decode(row)


def _group_by_client(segments: Sequence[ClientSegment]) -> list[tuple[int, list[ClientSegment]]]:
    """Group a batch's transactions by client, in order."""
    found: dict[int, list[ClientSegment]] = {}
    for segment in segments:
        found.setdefault(segment.client, []).append(segment)
    return list(found.items())


def _transactions_in(columns: core.Columns) -> list[bytes]:
    return list(map(columns.transaction, range(columns.count)))
