"""Full blocks of the slowest programs, on the ledger without a node, in processor time with the state root.

The programs take turns, so that a slow minute of the machine does not fall on one of them. Whole calls rarely fill a
budget exactly, so a block's time is scaled from the gas that it has used.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import count
from statistics import median
from typing import Final

from p2pledger.engine.ledger.tables import ReplayRow, Table, replay_key
from p2pledger.lab.bench.chain import START_MS, Chain
from p2pledger.lab.bench.slow_programs import LARGE_CODE, PRICE_NAME, creation_code, slow_deployments, slow_programs
from p2pledger.market.conditions.permissions import MAX_PERMISSIONS
from p2pledger.market.gas import GAS_PER_MS
from p2pledger.primitives.chain.parameters import MAX_GAS, Parameters
from p2pledger.primitives.chain.transactions import Define, Issue, SignedTransaction, Transfer
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.contracts import PublishValue
from p2pledger.primitives.market.parties import Effect, RoleNumber, SetPermission
from p2pledger.primitives.market.programs import MAX_ALLOWANCES, Allowance, CallProgram, DeployProgram
from p2pledger.primitives.names import AssetKind, asset_id, genesis_account_id
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.dates import DAY_MS

BUDGET_GAS: Final = GAS_PER_MS * Parameters().view_timeout_ms
HALF_VIEW_MS: Final = Parameters().view_timeout_ms // 2
_LARGE_PROGRAMS: Final = 100
_UNDER_PERMISSIONS: Final = "empty calls", "calls of one large program", "system: pay"
_BANK, _BROKER = genesis_account_id("icbc"), genesis_account_id("broker")
_MONEYS: Final = [asset_id(f"{code}@ICBC") for code in ("CNY", "AUD", "CAD", "CHF", "EUR", "GBP", "HKD", "USD")]
_CASH: Final = _MONEYS[0]
_ALLOWANCES: Final = tuple(Allowance(money, 1) for money in _MONEYS[:MAX_ALLOWANCES])
"""The longest permitted list of allowances. Every call carries it, because checking each allowance takes time."""


@dataclass(frozen=True, slots=True)
class SlowBlock:
    """A block of ``calls``, or deployments, of one program. The times are for ``BUDGET_GAS``."""

    name: str
    calls: int
    gas_ns: float
    median_ms: float
    longest_ms: float


class _Ledger(Chain):
    def __init__(self) -> None:
        super().__init__({"csdc": ("depository", "operator"), "icbc": ("bank",), "broker": ("broker",)})
        self._program_salts = count()
        for money in _MONEYS:
            self._do(Define(money, AssetKind.MONEY, 2, _BANK, "Money"))
        self._do(PublishValue(_BANK, PRICE_NAME, START_MS // DAY_MS, "1.85"))

    def _do(self, operation: Operation) -> None:
        self.block(START_MS, [self.signed(operation, "icbc")])

    def add_permissions(self) -> None:
        """Add the maximum number of permissions. Each is evaluated for every call and payment, and refuses none."""
        operator, codes = genesis_account_id("csdc"), (Transfer.code, CallProgram.code)
        for number in range(MAX_PERMISSIONS):
            denial = SetPermission(operator, f"p{number}", Effect.DENY, RoleNumber(0), b"", codes, most_amount=10**12)
            self.block(START_MS, [self.signed(denial, "csdc")])

    def deploy(self, code: bytes) -> bytes:
        deployment = DeployProgram(_BANK, next(self._program_salts).to_bytes(16, "big"), "Slow", creation_code(code))
        self._do(deployment)
        self._do(Issue(_CASH, deployment.id, 10**9))
        return deployment.id

    def call(self, program: bytes, limits: list[int]) -> tuple[list[int], float]:
        """Execute one block with a call for each gas limit. Return the gas of each run, and the seconds."""
        calls = [CallProgram(_BROKER, program, b"", limit, _ALLOWANCES) for limit in limits]
        return self._run(calls, ("returned", "reverted"))

    def deploy_all(self, creation: bytes, limits: list[int]) -> tuple[list[int], float]:
        """Execute one block with a deployment for each gas limit.

        Return the gas of each deployment, and the seconds.
        """
        salts = [next(self._program_salts).to_bytes(16, "big") for _ in limits]
        deployments = [
            DeployProgram(_BROKER, salt, "Slow", creation, limit, _ALLOWANCES, slots=1)
            for salt, limit in zip(salts, limits, strict=True)
        ]
        return self._run(deployments, ("returned", "out_of_gas"))

    def _run(self, operations: Sequence[Operation], statuses: tuple[str, ...]) -> tuple[list[int], float]:
        calls = [self.signed(each, "broker") for each in operations]
        outcome, seconds = self.block(START_MS, calls, may_fail=True)
        used = []
        for data in calls:
            signed = SignedTransaction.decode(data, limit_bytes=len(data))
            row = self.version.get(Table.REPLAY, replay_key(signed.transaction.valid_until, signed.id))
            for status, gas, *_ in ReplayRow.decode(row).runs if row else ():  # A call may not have fitted.
                assert status in statuses, outcome.rules
                used.append(gas)
        return used, seconds


def measure(
    only: str, rounds: int, gas: int, keep: Callable[[SlowBlock], None] = lambda block: None
) -> list[SlowBlock]:
    """Run ``rounds`` blocks of about ``gas`` for each program whose name contains ``only``. The slowest comes first.

    ``keep`` gets a program's figures so far after each of its timed blocks.
    """
    if gas > BUDGET_GAS:
        raise InvalidInput(f"a block has at most {BUDGET_GAS:,} gas", code="usage")
    plain, permissioned, blocks = _Ledger(), _Ledger(), {}
    permissioned.add_permissions()
    programs = slow_programs(_CASH, _BANK, [plain.deploy(LARGE_CODE) for _ in range(_LARGE_PROGRAMS)])
    cases = [(plain, *each) for each in programs] + [
        (permissioned, f"{name}, {MAX_PERMISSIONS} permissions", code, loops)
        for name, code, loops in programs
        if name in _UNDER_PERMISSIONS
    ]
    for ledger, name, code, loops in cases:
        if only.lower() in name.lower():
            program = ledger.deploy(code)
            limit = min(gas, MAX_GAS) if loops else ledger.call(program, [MAX_GAS])[0][0]
            blocks[name] = partial(ledger.call, program, [limit] * max(1, gas // limit))
    deployments = list(slow_deployments())
    for name, creation, limit in deployments:
        if only.lower() in name.lower():
            blocks[name] = partial(_Ledger().deploy_all, creation, [min(gas, limit)] * max(1, gas // limit))
    if not blocks:
        names = [case[1] for case in cases] + [name for name, _, _ in deployments]
        hint = f"The programs are: {'; '.join(names)}"
        raise InvalidInput(f"no program's name contains {only!r}", hint=hint, code="usage")
    found, times = {}, {name: list[float]() for name in blocks}
    for number in range(rounds + 1):
        for name, run_block in blocks.items():
            used, seconds = run_block()
            if number:  # The first round fills the storage, whose slots are cheaper to change than to add.
                times[name].append(1e9 * seconds / sum(used))
                ns, longest_ns = median(times[name]), max(times[name])
                found[name] = SlowBlock(name, len(used), ns, ns * BUDGET_GAS / 1e6, longest_ns * BUDGET_GAS / 1e6)
                keep(found[name])
    return sorted(found.values(), key=lambda each: -each.gas_ns)
