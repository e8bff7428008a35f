"""Executes an application's workload in memory, in blocks of a chosen size."""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace
from itertools import accumulate, count, takewhile

from p2pledger import core
from p2pledger.client.access.consortium import Consortium, MemberPlan
from p2pledger.client.api.code.application_results import refusal_of
from p2pledger.client.api.outcomes import Outcome
from p2pledger.cluster.opening import AssetPlan, define_transactions, issue_transactions, plain_assets
from p2pledger.engine.directory.applications import genesis_entry
from p2pledger.engine.ledger.outcome import Outcome as BlockOutcome
from p2pledger.engine.ledger.parameters_in_force import KEYS
from p2pledger.engine.ledger.tables import ParameterRow, Table
from p2pledger.lab.application_calls import DrawnCall, Workload, read_call_value
from p2pledger.oversight.verification.offline_chain import Chain
from p2pledger.primitives.applications.usage import Usage
from p2pledger.primitives.chain.parameters import Parameters, limits_of
from p2pledger.primitives.chain.transactions import Transaction
from p2pledger.primitives.chain.work import cost_tables
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.reasons import Reason


def member_plans(workload: Workload, kept: Collection[str] = ()) -> list[MemberPlan]:
    """Return the workload's members, and a keeper for each register of its assets that is not ``kept`` already."""
    plans = {name: MemberPlan(name, roles) for name, roles in workload.members.items()}
    for code in sorted({asset.partition("@")[2] for asset in workload.assets} - set(kept)):
        roles = dict.fromkeys((*workload.members.get(code, ()), "bank", "depository", "issuer"))
        plans[code] = MemberPlan(code, tuple(roles), code)
    return list(plans.values())


def opening_of(workload: Workload) -> tuple[list[AssetPlan], dict[tuple[str, str], int]]:
    """Return the workload's assets, and the units of each by (asset, member)."""
    plans = [replace(plan, decimals=workload.assets[plan.asset]) for plan in plain_assets(workload.assets)]
    return plans, {(asset, name): workload.funds for asset in workload.assets for name in workload.members}


def result_in_block(outcome: BlockOutcome, height: int, index: int) -> object:
    """Return the plain value of a block's call, or its ``Refused``."""
    if (receipt := outcome.receipt(index)).succeeded:
        return read_call_value(outcome.version, height, receipt.id)
    return refusal_of(Outcome(receipt.id, height, 0, receipt.code, receipt.operation, outcome.rules.get(index, "")))


@dataclass(frozen=True, slots=True)
class BlockCost:
    """The cost of a block of ``calls``, of which the budget of steps has ``deferred`` some.

    ``cpu_s`` covers its checks, its signatures and its execution. ``is_limited_by_work`` means that ``block_work``
    has kept calls out of it. The times in ``usage`` are scaled down by the share that other programs have taken.
    """

    size_bytes: int
    calls: int
    deferred: int
    work: int
    is_limited_by_work: bool
    cpu_s: float
    usage: Usage


class WorkloadChain(Chain):
    """A chain with the workload's funded members, on which its set-up has run, in ``setup_rounds`` rounds.

    Raises InvalidInput ``bad_workload`` whenever the workload fails.
    """

    def __init__(self, workload: Workload, parameters: Parameters, block_work: int = 0) -> None:
        self._workload, self._salts, self._block_work = workload, count(), 0
        self._consortium = consortium = Consortium.make(
            1,
            seed=1,
            members=member_plans(workload),
            parameters=parameters,
            application=genesis_entry(workload.code),
            has_market=False,
        )
        super().__init__(consortium.genesis, *consortium.node_keys.values(), application=workload.code)
        self._waiting = deque[tuple[DrawnCall, bytes]]()
        (plans, holdings), until = opening_of(workload), parameters.replay_window
        self._open(define_transactions(consortium, plans, valid_until=until))
        self._open(issue_transactions(consortium, holdings, valid_until=until))
        self.setup_rounds = 0
        workload.begin_setup()
        while calls := workload.take_ready():
            self._waiting += map(self._sign, calls)
            self.setup_rounds += 1
            while self._waiting:
                self._execute_waiting(parameters.max_batch_bytes // 2)
        if block_work:
            self._limit_work(block_work)

    def execute_full_block(self, size_bytes: int) -> BlockCost:
        """Execute a block with this many bytes of calls, or at least one call. Deferred calls come first."""
        lacking = size_bytes - sum(len(data) for _, data in self._waiting)
        while lacking > 0:
            self._waiting.append(self._sign(self._workload.take()))
            lacking -= len(self._waiting[-1][1])
        return self._execute_waiting(size_bytes)

    def _open(self, transactions: Sequence[bytes]) -> None:
        for reason in self.execute(self.build(transactions)).refused().values():
            raise InvalidInput("the workload's assets cannot be issued", why=reason.sentence, code="bad_workload")

    def _limit_work(self, block_work: int) -> None:
        """Write the parameter's row, as a vote would."""
        with self.state.branch() as branch:
            branch.put(Table.PARAMETERS, KEYS["block_work"], ParameterRow(block_work).encode())
            state = branch.commit()
        self._outcome, self._block_work = replace(self._outcome, version=state, state_root=state.root()), block_work

    def _sign(self, call: DrawnCall) -> tuple[DrawnCall, bytes]:
        genesis, salt, operation = self.genesis, next(self._salts).to_bytes(16), call.operation
        until = self.height + genesis.parameters.replay_window
        transaction = Transaction(genesis.network_id, until, salt, operation.by, (operation,))
        return call, transaction.sign([self._consortium.keypair(call.signer)])

    def _execute_waiting(self, size_bytes: int) -> BlockCost:
        genesis, signed = self.genesis, [data for _, data in self._waiting]
        signed = signed[: _count_within(list(map(len, signed)), size_bytes)]
        columns, _ = core.scan_transactions(signed, genesis.network_id, limits_of(genesis.parameters))
        works = columns.work(cost_tables(genesis.rules))
        fitting = _count_within(works, self._block_work) if self._block_work else len(signed)
        block = self.build(signed[:fitting])
        began_s = time.process_time()
        result = self.execute(block)
        cpu_s, refused = time.process_time() - began_s, result.refused()
        taken = [self._waiting.popleft() for _ in range(fitting)]
        deferred = [each for index, each in enumerate(taken) if refused.get(index) == Reason.BLOCK_FULL]
        self._waiting.extendleft(reversed(deferred))
        for index, (call, _) in enumerate(taken):
            if call.flow is not None and refused.get(index) != Reason.BLOCK_FULL:
                self._workload.answer(call, result_in_block(self._outcome, self.height, index))
        usage = self._outcome.application_usage
        assert usage is not None
        share = min(1.0, cpu_s / result.timings.total_s)
        for method, elapsed_ns in usage.elapsed_ns.items():
            usage.elapsed_ns[method] = round(share * elapsed_ns)
        content = sum(map(len, block.batches)), fitting, len(deferred), sum(works[:fitting])
        return BlockCost(*content, fitting < len(signed), cpu_s, usage)


def _count_within(sizes: Sequence[int], limit: int) -> int:
    """Return how many of the first items fit a limit together, and at least 1."""
    return max(1, sum(1 for _ in takewhile(lambda total: total <= limit, accumulate(sizes))))
