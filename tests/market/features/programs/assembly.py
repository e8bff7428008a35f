"""A tiny assembler, and pieces of programs for the ledger's tests. Each piece is text, so pieces can be joined."""

from itertools import count

from p2pledger import core
from p2pledger.primitives.market.programs import CallProgram, DeployProgram, address_of
from tests.market.market_world import account

SYSTEM = 0x10000
_OPCODES = core.opcodes()
_LABELS = count()


def assemble(text):
    """Words are instructions, numbers to push, ``label:`` and ``@label``."""
    code, labels, uses = bytearray(), {}, {}
    for each in text.split():
        if each.endswith(":"):
            labels[each[:-1]] = len(code)
            code.append(_OPCODES["JUMPDEST"])
        elif each.startswith("@"):
            uses[len(code) + 1] = each[1:]
            code += b"\x61\0\0"
        elif each[0].isdigit():
            size = (int(each, 0).bit_length() + 7) // 8
            code += bytes([0x5F + size]) + int(each, 0).to_bytes(size, "big")
        else:
            code.append(_OPCODES[each])
    for at, label in uses.items():
        code[at : at + 2] = labels[label].to_bytes(2, "big")
    return bytes(code)


def creation(runtime, constructor=""):
    """Creation code that runs the constructor, and returns the runtime code."""
    code = assemble(runtime)
    return assemble(f"{constructor} {len(code)} DUP1 @end 1 ADD 0 CODECOPY 0 RETURN end:") + code


def selector(signature):
    return core.keccak256(signature.encode())[:4]


def word(value):
    """An ABI word of a number, an asset, or an account as its address."""
    if isinstance(value, int):
        return value.to_bytes(32, "big")
    return value.ljust(32, b"\0") if len(value) == 16 else address_of(value).rjust(32, b"\0")


def push(value):
    """Text stays as it is: it must leave one word on the stack."""
    return value if isinstance(value, str) else str(int.from_bytes(word(value), "big"))


def functions(**bodies):
    """A dispatcher. A function is called by the selector of ``name()``, which any words may follow."""
    jumps = [f"0 CALLDATALOAD 224 SHR 0x{selector(f'{name}()').hex()} EQ @{name} JUMPI" for name in bodies]
    return " ".join([*jumps, "0 0 REVERT", *(f"{name}: {body} STOP" for name, body in bodies.items())])


def argument(index):
    return f"{4 + 32 * index} CALLDATALOAD"


def attempt(target, signature, *arguments, how="CALL"):
    """Call, and leave whether that succeeded on the stack. Two words of output are at 0 and 32 of the memory."""
    stores = [f"{push(each)} {96 + 32 * at} MSTORE" for at, each in enumerate(arguments)]
    call = f"64 0 {4 + 32 * len(arguments)} 92 {'0' * (how == 'CALL')} {push(target)} GAS {how}"
    return " ".join([f"0x{selector(signature).hex()} 64 MSTORE", *stores, call])


def invoke(target, signature, *arguments, how="CALL"):
    """Call, and pass a revert on."""
    label, revert = f"ok{next(_LABELS)}", "RETURNDATASIZE 0 0 RETURNDATACOPY RETURNDATASIZE 0 REVERT"
    return f"{attempt(target, signature, *arguments, how=how)} @{label} JUMPI {revert} {label}:"


def take(asset, amount, by=invoke):
    return by(SYSTEM, "take(bytes16,uint256)", asset, amount)


def pay(asset, to, amount, by=invoke):
    return by(SYSTEM, "pay(bytes16,address,uint256)", asset, to, amount)


def wake_at(time):
    return invoke(SYSTEM, "wake_at(uint256)", time)


def finish(heir):
    return invoke(SYSTEM, "finish(address)", heir)


def price(publisher, name, time):
    text = int.from_bytes(name.encode().ljust(32, b"\0"), "big")
    return invoke(SYSTEM, "price(address,string,uint256)", publisher, 96, time, len(name), text)


def revert(reason):
    text = int.from_bytes(reason.ljust(32, b"\0"), "big")
    return f"0x08c379a0 0 MSTORE 32 32 MSTORE {len(reason)} 64 MSTORE {text} 96 MSTORE 100 28 REVERT"


COUNT = "0 SLOAD 1 ADD 0 SSTORE"
RETURN_WORDS = "64 0 RETURN"


def deployment(world, runtime, constructor="", by="broker", **more):
    salt = world.salt.to_bytes(16, "big")
    return DeployProgram(account(by), salt, "Test", creation(runtime, constructor), **more)


def deploy(world, runtime, constructor="", by="broker", **more):
    """Deploy a program, and return its account."""
    operation = deployment(world, runtime, constructor, by, **more)
    world.do(operation, by)
    return operation.id


def data_of(name, *arguments):
    return selector(f"{name}()") + b"".join(map(word, arguments))


def call(program, name, *arguments, by="alice", **more):
    return CallProgram(account(by), program, data_of(name, *arguments), **more)
