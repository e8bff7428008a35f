"""Reports provisional outcomes to the clients that want them before their transactions are final.

Besides the final *settled*, a session that *follows* gets the status of its transactions on the node's current chain:

    pending      executed in a block of that chain, with this outcome
    reverted     the chain with that block is no longer followed; the transaction waits for its next chance
    confirmed    its block has the confirmation depth that the policy of each of its assets requires

The newest status applies. *Pending* may come again, at another height and with another outcome, and replaces any
earlier status, even *confirmed*. A status is sent once each time it becomes true, and none after *settled*.

A policy is a row of table FINALITY in the state after the block. A transaction is never *confirmed* if it touches no
asset, or an asset without a policy. Such a transaction is reliable only when final.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from p2pledger.engine.ledger.tables import FinalityRow, Table
from p2pledger.engine.node.batches import BatchPool, HeldBatch
from p2pledger.engine.node.chain import Chain, Entry
from p2pledger.engine.node.effects import ReportProgress
from p2pledger.engine.node.submissions import SubmissionTracker, find_earlier_outcomes
from p2pledger.primitives.chain.messages import ProgressStatus
from p2pledger.primitives.chain.parameters import Parameters
from p2pledger.primitives.chain.transactions import SignedTransaction
from p2pledger.primitives.errors import PeerFault


@dataclass(frozen=True, slots=True)
class _Outcome:
    """The outcome reported to one client for one transaction. ``needed`` is its confirmation depth."""

    client: int
    id: bytes
    code: bytes
    needed: int | None
    rule: str = ""


class ProgressReporter:
    """The sessions that get provisional outcomes, and the outcomes that they were sent for blocks
    that are not final.
    """

    def __init__(self, parameters: Parameters, desk: SubmissionTracker, pool: BatchPool, chain: Chain) -> None:
        self._limit_bytes = parameters.max_transaction_bytes
        self._submissions = desk
        self._pool = pool
        self._chain = chain
        self._clients: set[int] = set()
        self._reported: dict[bytes, list[_Outcome]] = {}
        """By block, the outcomes that were reported as pending or confirmed, and not reverted."""
        self._unconfirmed: dict[bytes, list[_Outcome]] = {}
        """By block, the reported outcomes that still wait for their confirmation depth."""

    def set_following(self, client: int, *, wanted: bool) -> None:
        """Start or stop reporting provisional outcomes to this client."""
        if wanted:
            self._clients.add(client)
        else:
            self._clients.discard(client)

    def close_client(self, client: int) -> None:
        self._clients.discard(client)

    def on_head_moved(self, left: list[Entry], joined: list[Entry], head: Entry) -> list[ReportProgress]:
        """Return the reports for a change of head.

        ``left`` is newest first and ``joined`` oldest first; all are executed.
        """
        if not self._clients:
            self._reported.clear()
            self._unconfirmed.clear()
            return []
        tells: list[ReportProgress] = []
        again = {(outcome.client, outcome.id) for entry in joined for outcome in self._record_joined_block(entry)}
        for entry in left:
            self._unconfirmed.pop(entry.block.id, None)
            gone = [
                reported
                for reported in self._reported.pop(entry.block.id, [])
                if (reported.client, reported.id) not in again
            ]
            tells += self._build_reports(ProgressStatus.REVERTED, entry, gone)
        for entry in joined:
            tells += self._build_reports(ProgressStatus.PENDING, entry, self._reported.get(entry.block.id, []))
        return tells + self._report_confirmed(head)

    def on_finalised(self, entry: Entry) -> None:
        """Forget a block that has become final."""
        self._reported.pop(entry.block.id, None)
        self._unconfirmed.pop(entry.block.id, None)

    def _record_joined_block(self, entry: Entry) -> list[_Outcome]:
        """Compute and store the outcomes to report for a block that joins the followed chain."""
        outcomes: list[_Outcome] = []
        result = entry.outcome
        assert result is not None
        at = 0
        for digest in entry.block.digests:
            held = self._pool.open[digest]
            count = held.columns.count
            codes = result.codes[4 * at : 4 * (at + count)]
            at += count
            wanted = self._submissions.watched_transactions(held, self._clients)
            if wanted:
                outcomes += self._batch_outcomes(held, codes, wanted, entry, result.refusing_rules(at - count, count))
        if outcomes:
            self._reported[entry.block.id] = outcomes
            waiting = [outcome for outcome in outcomes if outcome.needed is not None]
            if waiting:
                self._unconfirmed[entry.block.id] = waiting
        return outcomes

    def _batch_outcomes(
        self,
        held: HeldBatch,
        codes: bytes,
        wanted: Iterable[tuple[int, int]],
        entry: Entry,
        rules: Mapping[int, str],
    ) -> list[_Outcome]:
        assert entry.outcome is not None
        earlier = find_earlier_outcomes(held.columns, codes, entry)
        has_policies = entry.outcome.version.count(Table.FINALITY) > 0
        needs: dict[int, int | None] = {}
        outcomes = []
        for client, index in wanted:
            row = earlier.get(index)
            code, rule = codes[4 * index : 4 * index + 4], rules.get(index, "")
            if row is not None:  # It reached the ledger twice, and its outcome is the first.
                code, rule = row.code.to_bytes(2, "big") + row.operation.to_bytes(2, "big"), row.rule
            if index not in needs:
                needs[index] = self._required_depth(held.columns.transaction(index), entry) if has_policies else None
            identifier = held.columns.ids[32 * index : 32 * index + 32]
            outcomes.append(_Outcome(client, identifier, code, needs[index], rule))
        return outcomes

    def _required_depth(self, signed: bytes, entry: Entry) -> int | None:
        """Return the greatest confirmation depth among a transaction's assets; None if it needs finality."""
        assert entry.outcome is not None
        try:
            operations = SignedTransaction.decode(signed, limit_bytes=self._limit_bytes).transaction.operations
        except PeerFault:
            return None
        most = 0
        for operation in operations:
            asset = getattr(operation, "asset", b"")  # An optional asset that is left out is empty too.
            row = entry.outcome.version.get(Table.FINALITY, asset) if asset else None
            if row is None:
                return None
            most = max(most, FinalityRow.decode(row).confirmations)
        return most or None

    def _report_confirmed(self, head: Entry) -> list[ReportProgress]:
        """Report the transactions that have reached their confirmation depth at this head."""
        tells: list[ReportProgress] = []
        ancestors: dict[bytes, Entry] | None = None
        for block_id, waiting in list(self._unconfirmed.items()):
            if ancestors is None:
                ancestors = {entry.block.id: entry for entry in self._chain.ancestry(head)}
            entry = ancestors.get(block_id)
            if entry is None:
                continue
            above = head.block.height - entry.block.height
            ready = [outcome for outcome in waiting if outcome.needed is not None and outcome.needed <= above]
            if ready:
                left = [outcome for outcome in waiting if outcome not in ready]
                if left:
                    self._unconfirmed[block_id] = left
                else:
                    del self._unconfirmed[block_id]
                tells += self._build_reports(ProgressStatus.CONFIRMED, entry, ready)
        return tells

    def _build_reports(self, status: ProgressStatus, entry: Entry, outcomes: list[_Outcome]) -> list[ReportProgress]:
        """Return one message for each client that is still following."""
        by_client: dict[int, list[_Outcome]] = {}
        for outcome in outcomes:
            if outcome.client in self._clients:
                by_client.setdefault(outcome.client, []).append(outcome)
        header = entry.block.header
        return [
            ReportProgress(
                client,
                status,
                header.height,
                header.time_ms,
                b"".join([outcome.id for outcome in reported]),
                b"".join([outcome.code for outcome in reported]),
                tuple((at, outcome.rule) for at, outcome in enumerate(reported) if outcome.rule),
            )
            for client, reported in by_client.items()
        ]
