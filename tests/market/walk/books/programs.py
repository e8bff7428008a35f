"""Independent books of the walk's vaults. They run no bytecode: deposits and plans follow from the operations alone."""

from collections import Counter
from dataclasses import dataclass, field

from p2pledger.market.features.programs.rows import Slot, Waiting, WakeUp
from p2pledger.market.holdings.due import Postponed
from p2pledger.market.holdings.movement import Cause
from p2pledger.primitives.market.programs import (
    PROGRAM_OPERATIONS,
    CallProgram,
    DeployProgram,
    SweepProgram,
    WakeProgram,
)
from tests.market.features.programs.assembly import word
from tests.market.walk.programs import read_call

_CODES = {kind.code for kind in PROGRAM_OPERATIONS}


def _number(value):
    return int.from_bytes(word(value), "big")


def _fits(wanted, leg):
    return wanted[:3] == leg[:3] and wanted[3] in (leg[3], "all")


@dataclass
class Vault:
    """``plan`` is the movement that is still to come at ``due_ms``."""

    storage: Counter = field(default_factory=Counter)
    plan: tuple | None = None
    due_ms: int = 0
    heir: bytes = b""


class Programs:
    def __init__(self, counts):
        self._counts, self._vaults = counts, {}

    def block(self, block):
        found, moved = [], []
        for at, each in enumerate(block.movements):
            leg = each.asset, each.source, each.target, each.amount
            if each.operation not in _CODES or each.cause is not Cause.OWNER or each.source == each.target:
                if each.source in self._vaults and each.cause is Cause.OWNER and each.operation:
                    found.append(f"operation {each.operation} took units from a program")
            elif at >= block.task_movements:
                moved.append(leg)
            elif (vault := self._vaults[each.source]).plan != leg or block.time_ms < vault.due_ms:
                found.append("a wake-up paid too early, twice, or not what was planned")
            else:
                vault.plan = None
                self._counts["programs: wake-ups that paid"] += 1
        expected = [leg for operation in block.operations for leg in self._enter(block, operation, found) if leg[3]]
        if len(expected) != len(moved) or any(
            wanted[:3] != leg[:3] or wanted[3] not in (leg[3], "all")
            for wanted, leg in zip(expected, moved, strict=True)
        ):
            found.append(f"programs moved {moved}, and not {expected}")
        self._counts["programs: movements that the books foresaw"] += len(moved)
        return found + [each for program in self._vaults for each in self._compare(block, program)]

    def _enter(self, block, operation, found):
        """Yield the movements of an operation that has succeeded."""
        if isinstance(operation, DeployProgram):
            self._vaults[operation.id] = Vault()
        if not isinstance(operation, CallProgram | WakeProgram | SweepProgram):
            return
        program, by, vault = operation.program, operation.by, self._vaults[operation.program]
        if isinstance(operation, SweepProgram):
            yield operation.asset, program, vault.heir, "all"
        elif isinstance(operation, WakeProgram):
            yield vault.plan
            vault.plan = None
        else:
            name, asset, amount, time = read_call(operation)
            slot = _number(asset) ^ _number(by)
            if name == "deposit":
                vault.storage[slot] += amount
                if amount > sum(each.amount for each in operation.allowances if each.asset == asset):
                    found.append("a program took more than the call allowed")
                yield asset, by, program, amount
            elif name == "withdraw":
                vault.storage[slot] -= amount
                yield asset, program, by, amount
            elif name == "plan":
                vault.storage[1], vault.storage[2], vault.storage[3] = _number(asset), amount, _number(by)
                vault.plan = (asset, program, by, amount) if time else None
                vault.due_ms = max(time, block.time_ms // 1_000 + 1) * 1_000
            elif name == "close":
                vault.heir, vault.plan = by, None

    def _compare(self, block, program):
        vault, rows = self._vaults[program], block.after.rows(Slot, Slot.prefix(program))
        stored = {int.from_bytes(key[33:65], "big"): int.from_bytes(row.value, "big") for key, row in rows}
        if not vault.heir and stored != {slot: value for slot, value in vault.storage.items() if value}:
            yield "a vault's storage differs from its calls"
        row = block.after.row(WakeUp, WakeUp.key(program))
        if (row is None) != (vault.plan is None):
            yield "a wake-up was lost, or stays after it has run"
        elif row is not None and vault.due_ms <= block.time_ms:
            may_wait = block.has_backlog or row.due_ms >= block.time_ms or any(block.after.rows(Postponed))
            lacked_gas = any(key[41:73] == program for key, _ in block.after.rows(Waiting))
            if not row.failures and not may_wait and not lacked_gas:
                yield "a wake-up is overdue, and no failure is recorded"
            self._counts["programs: failed wake-ups that stayed"] += bool(row.failures)
