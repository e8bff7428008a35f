"""Small programs, well-behaved and hostile, and their deployment."""

from p2pledger.primitives.chain.transactions import SignedTransaction
from p2pledger.primitives.market.programs import Allowance
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.programs import ProgramReceipt
from tests.market.features.programs import assembly as asm
from tests.market.features.programs.assembly import COUNT, SYSTEM, argument, call, deploy, functions, pay, take, wake_at
from tests.market.features.programs.reading import ask, runs_of
from tests.market.market_world import CASH, SHARE, account

ALICE, BOB, BROKER = map(account, ("alice", "bob", "broker"))
PURSE = functions(
    deposit=f"{take(CASH, argument(0))} {COUNT} {argument(0)} 0 MSTORE CALLER 32 0 LOG1",
    send=f"{COUNT} {pay(CASH, argument(0), argument(1))}",
    store=f"{argument(1)} {argument(0)} SSTORE",
    count=f"0 SLOAD 0 MSTORE {asm.RETURN_WORDS}",
    close=asm.finish(argument(0)),
)
HOSTILE = {
    "endless loop": ("again: @again JUMP", "out_of_gas", "out_of_gas"),
    "huge memory": (f"1 {2**60} MSTORE", "out_of_gas", "out_of_gas"),
    "huge output": ("20000 0 RETURN", "program_limit", "over_limit"),
    "depth": (asm.invoke("ADDRESS", "go()"), "program_reverted", "reverted"),
    "stack of 1,025": ("again: 1 @again JUMP", "program_fault", "stack_overflow"),
    "re-entry that pays": (f"{pay(CASH, BOB, 400)} {asm.invoke('ADDRESS', 'go()')}", "program_reverted", "reverted"),
    "invalid instruction": ("INVALID", "program_fault", "invalid_opcode"),
    "many events": ("0 0 LOG0 " * 65, "program_limit", "over_limit"),
    "static payment": (
        asm.invoke(SYSTEM, "pay(bytes16,address,uint256)", CASH, BOB, 1, how="STATICCALL"),
        "program_reverted",
        "reverted",
    ),
    "amount of 2^64": (pay(CASH, BOB, 2**64), "program_reverted", "reverted"),
    "unknown payee": (pay(CASH, 7, 1), "program_reverted", "reverted"),
    "payment to itself": (pay(CASH, "ADDRESS", 1), "program_reverted", "reverted"),
}
"""Name -> the body of ``go()``, the reason of the receipt, and the status."""
DESK = functions(
    deposit=asm.take(argument(0), argument(1)),
    send=asm.pay(argument(0), argument(1), argument(2)),
    share=f"{asm.price(BOB, asset_text(SHARE), argument(0))} {asm.RETURN_WORDS}",
    rate=f"{asm.price(BOB, 'RATE', argument(0))} {asm.RETURN_WORDS}",
    decimals=f"{asm.invoke(SYSTEM, 'decimals(bytes16)', argument(0))} {asm.RETURN_WORDS}",
    holding=f"{asm.invoke(SYSTEM, 'holding(bytes16)', argument(0))} {asm.RETURN_WORDS}",
    outturn=f"{asm.invoke(SYSTEM, 'outturn(bytes16,uint256,uint256,bytes16)', *map(argument, range(4)))} 32 0 RETURN",
)
OUTAGE = f"{asm.invoke(SYSTEM, 'outage()')} 0 MLOAD 1 ADD 0 SSTORE"
"""Stores one more than the outage."""


def allow(amount, asset=CASH):
    return (Allowance(asset, amount),)


def purse(world, **more):
    program = deploy(world, PURSE, **more)
    world.do(call(program, "deposit", 1_000, allowances=allow(1_000)), "alice")
    return program


def receipt_of(world, operations, signer="alice"):
    """Execute a transaction, and return its receipt as the state has it, with the reported runs."""
    data = world.signed(operations, signer)
    runs = runs_of(world, world.outcome([data]))
    signed = SignedTransaction.decode(data, limit_bytes=len(data))
    return ask(world, ProgramReceipt, "program_receipt", signed.transaction.valid_until, signed.id), runs


def raising(error):
    def fail(*_):
        raise error

    return fail


def alarm(world, body, by="broker"):
    return deploy(world, functions(set=wake_at(argument(0)), wake=body), by=by)
