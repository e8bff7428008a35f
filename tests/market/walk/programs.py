"""Programs in the walks: a vault, the calls that are drawn for it, and the ways that they open."""

from hashlib import sha256

from p2pledger.market.conditions.programs import ProgramRow
from p2pledger.market.features.programs.rows import Slot, Waiting, WakeUp
from p2pledger.market.holdings.due import DueKind
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.market.buckets import Bucket
from p2pledger.primitives.market.programs import (
    Allowance,
    CallProgram,
    DeployProgram,
    GrowProgram,
    PublishProgramFile,
    SweepProgram,
    WakeProgram,
)
from p2pledger.primitives.market.recovery import OrderRecovery
from p2pledger.primitives.policies import Policy
from tests.market.features.programs import assembly as asm
from tests.market.features.programs.assembly import argument, word
from tests.market.market_world import BOND, CASH, DAY_MS, ROLES, SHARE, account

_BALANCE = f"{argument(0)} CALLER XOR"
_ASSET, _AMOUNT = argument(0), argument(1)
VAULT = asm.creation(
    asm.functions(
        deposit=f"{asm.take(_ASSET, _AMOUNT)} {_BALANCE} SLOAD {_AMOUNT} ADD {_BALANCE} SSTORE",
        withdraw=f"{_AMOUNT} {_BALANCE} SLOAD LT @short JUMPI {_AMOUNT} {_BALANCE} SLOAD SUB {_BALANCE} SSTORE "
        f"{asm.pay(_ASSET, 'CALLER', _AMOUNT)} STOP short: {asm.revert(b'short')}",
        plan=f"{_ASSET} 1 SSTORE {_AMOUNT} 2 SSTORE CALLER 3 SSTORE {asm.wake_at(argument(2))}",
        wake=f"CALLER {asm.SYSTEM} XOR @short JUMPI {asm.pay('1 SLOAD', '3 SLOAD', '2 SLOAD')}",
        close=asm.finish("CALLER"),
        spin="again: @again JUMP",
        fault="INVALID",
    )
)
"""It keeps each caller's deposits by asset. ``plan`` has it pay any amount to the caller later, so it can run short."""
_NAMES = {asm.selector(f"{name}()"): name for name in ("deposit", "withdraw", "plan", "close")}
_SOURCE = b"the vault's source"
_GAS = 400_000


def read_call(operation):
    """Return the function, asset, amount and time of a call; an empty name for any other function."""
    data = operation.data.ljust(100, b"\0")
    return _NAMES.get(data[:4], ""), data[4:20], *(int.from_bytes(data[at : at + 32], "big") for at in (36, 68))


def deployment(room):
    by, slots = account(room.pick(("broker", "broker", "icbc", "issuer"))), room.pick((4, 64, 64))
    return DeployProgram(by, room.salt(), "Vault", VAULT, _GAS, slots=slots, source=sha256(_SOURCE).digest())


def call(by, program, name, *arguments, gas=_GAS, **more):
    return CallProgram(by, program, asm.data_of(name, *arguments), gas, **more)


def draw(room, kind):
    """An operation of this kind, after the operations that it needs."""
    rows = {key[1:33]: row for key, row in room.books.rows(ProgramRow)}
    fitting = [program for program, row in rows.items() if bool(row.heir) is (kind is SweepProgram)]
    if kind is DeployProgram or not fitting:
        drawn = [deployment(room)]
        if kind is not DeployProgram:
            drawn += _act(room, kind, drawn[0].id, ProgramRow(drawn[0].by, 5, drawn[0].slots))
    else:
        program = room.pick(list(rows) if room.one_in(12) else fitting[:3])
        drawn = _act(room, kind, program, rows[program])
    if room.one_in(10):
        drawn[-1] = room.spoilt(drawn[-1])
    return drawn


def _act(room, kind, program, row):
    asset, by, free = room.holding((BOND, SHARE, CASH))
    amount = room.amount(free // 4)
    if kind is PublishProgramFile:
        return [PublishProgramFile(by, program, _SOURCE)]
    if kind is GrowProgram:
        return [GrowProgram(row.party, program, min(row.slots + room.pick((2, 2, 262_144)), 262_144))]
    if kind is SweepProgram:
        closing = [] if row.heir else [call(by, program, "close")]
        return [*closing, Transfer(by, program, asset, 1), SweepProgram(row.heir or by, program, asset)]
    if kind is WakeProgram:
        failed = [key[1:33] for key, each in room.books.rows(WakeUp) if each.failures]
        if not failed:
            return [call(by, program, "plan", asset, room.books.holding(asset, program).free + 1, 1)]
        asset, amount, _ = plan_in(room.books, program := room.pick(failed))
        return [Transfer(room.holding((asset,))[1], program, asset, amount or 1), WakeProgram(by, program, 10**6)]
    deposit = call(by, program, "deposit", asset, amount, allowances=(Allowance(asset, amount - room.one_in(8)),))
    withdrawal = call(by, program, "withdraw", asset, room.amount(amount))
    plan = call(by, program, "plan", asset, amount, (room.moment() or room.now_ms + DAY_MS) // 1_000)
    failure = call(by, program, room.pick(("spin", "fault")), gas=12_000)
    return room.pick(([deposit], [deposit], [withdrawal], [deposit, withdrawal], [deposit, plan], [plan], [failure]))


def recovery(room):
    """An order of new keys for a program's account."""
    made, keys = deployment(room), Policy.of(bytes(range(32)))
    return [made, OrderRecovery(account("regulator"), account("court"), made.id, keys, bytes(range(32)), 72)]


def plan_in(books, program):
    """Return the asset, amount and payee of a vault's plan."""
    rows = [books.row(Slot, Slot.key(program, word(number))) for number in (1, 2, 3)]
    asset, amount, payee = (bytes(32) if row is None else row.value for row in rows)
    return asset[:16], int.from_bytes(amount, "big"), payee


def add_ways(ways, before, operations, due):
    woken = [item.reference for item in due if item.kind is DueKind.WAKE_UP]
    if any(item.kind is DueKind.RESUME_WAKE_UPS for item in due):  # They have waited for gas, and run in this block.
        woken += [key[41:73] for key, _ in before.rows(Waiting)]
    for each in operations:
        if isinstance(each, WakeProgram):
            woken.append(each.program)
        elif isinstance(each, SweepProgram):
            _pass(ways, each.asset, each.program, each.by, 2**64)
        elif isinstance(each, CallProgram) and (read := read_call(each))[0] in ("deposit", "withdraw"):
            _pass(ways, read[1], *(each.by, each.program)[:: 1 if read[0] == "deposit" else -1], read[2])
    for program in woken:
        asset, amount, payee = plan_in(before, program)
        for each in (each for each in map(account, ROLES) if word(each) == payee):
            _pass(ways, asset, program, each, amount)


def _pass(ways, asset, source, target, amount):
    ways.leave(asset, source, Bucket.FREE, amount)
    ways.gains.add((asset, target))
