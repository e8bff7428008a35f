"""Seeded programs in both interpreters: equal results, and the same questions to the host in the same order.

    python -m tests.core.evm.fuzz [--programs 100000] [--first 0]

A case is one to four programs that call each other. They are built from statements and expressions, so that most of
them keep a valid stack, run for a while and publish what they have computed. A few are then damaged at random.
`make sanitize-programs` runs this under the sanitizers.
"""

import argparse
import random
from collections import Counter
from typing import NamedTuple

from p2pledger import core
from p2pledger.core import evm
from p2pledger.lab.bench.assembler import assemble
from tests.core.evm.hosts import SYSTEM, RecordingHost, address, word

SENDER, FIRST, NOBODY = 0xCA11E4, 0xC0DE00, 0xDEAD
LIMBS = (0, 0, 1, 2, 2**32, 2**63 - 1, 2**63, 2**63 + 1, 2**64 - 2, 2**64 - 1, 2**64 - 1)
"""Words made of these reach the corrections of long division, which random words almost never do."""
DIVISIONS = ["DIV", "SDIV", "MOD", "SMOD"]
BINARY = ["ADD", "MUL", "SUB", "EXP", "LT", "GT", "SLT", "SGT", "EQ", "AND", "OR", "XOR"] + 2 * DIVISIONS
INDEXED = ["SIGNEXTEND", "BYTE", "SHL", "SHR", "SAR"]
CONSTANTS = [
    "ADDRESS", "ORIGIN", "CALLER", "CALLVALUE", "CALLDATASIZE", "CODESIZE", "GASPRICE", "RETURNDATASIZE", "COINBASE",
    "TIMESTAMP", "NUMBER", "PREVRANDAO", "GASLIMIT", "CHAINID", "SELFBALANCE", "BASEFEE", "BLOBBASEFEE", "PC", "MSIZE",
    "GAS",
]  # fmt: skip


class Case(NamedTuple):
    accounts: dict
    storage: dict
    environment: evm.Environment
    message: evm.Message

    def host(self):
        return RecordingHost(self.accounts, self.storage)


class Writer:
    """Writes assembly. With ``is_ethereum`` it leaves out everything in which this machine differs from Ethereum."""

    def __init__(self, seed, is_ethereum):
        self.random, self.is_ethereum, self.labels = random.Random(seed), is_ethereum, 0
        self.pick, self.below = self.random.choice, self.random.randrange
        self.programs = [FIRST + number for number in range(self.pick((1, 2, 3, 4)))]

    def chance(self, share):
        return self.random.random() < share

    def number(self):
        match self.below(6):
            case 0:
                return self.below(-3, 40)
            case 1:
                return self.pick((1, -1)) * (1 << self.pick((self.below(257), 64, 128, 255))) + self.below(-1, 2)
            case 2:
                return self.random.getrandbits(8 * self.below(1, 33))
            case _:
                limbs = (self.pick(LIMBS) if self.chance(0.8) else self.random.getrandbits(64) for _ in range(4))
                return sum(limb << 64 * at for at, limb in enumerate(limbs)) >> self.pick((0, 0, 0, 64, 128, 192))

    def offset(self):
        if self.chance(0.004):
            return self.pick((self.number(), 2**41 - 32, 2**64 - 1, 2**64, 40_000))
        return self.pick((0, 0, 32, 64, self.below(300), self.below(1_500)))

    def size(self):
        return self.number() if self.chance(0.003) else self.pick((0, 1, 32, 32, 64, 136, self.below(200)))

    def range(self):
        size = self.size()
        return f"{size} {self.offset() if size else self.number()}"

    def key(self):
        return self.pick((0, 1, 2, 3, 2**255, -1)) if self.chance(0.9) else self.number()

    def target(self, own):
        if self.chance(0.6):
            later = [each for each in self.programs if each > own]
            target = self.pick(self.programs if self.chance(0.1) else later or [4 if self.is_ethereum else SYSTEM])
        else:
            target = self.pick((2, 4, NOBODY, SENDER, 0, *(() if self.is_ethereum else (1, 10, 11, *[SYSTEM] * 5))))
        return target + (self.number() << 160 if self.chance(0.1) else 0)

    def expression(self, depth=2):
        """Leaves one word."""
        kind = self.below(20) if depth else 19
        inner = lambda: self.expression(depth - 1)  # noqa: E731
        if kind < 7:
            return f"{inner()} {inner()} {self.pick(BINARY)}"
        if kind < 9:
            return f"{inner()} {inner()} {inner()} {self.pick(('ADDMOD', 'MULMOD', 'MULMOD'))}"
        if kind < 11:
            return f"{inner()} {self.pick((self.below(34), self.below(260), self.number()))} {self.pick(INDEXED)}"
        if kind == 11:
            return f"{inner()} {self.pick(('NOT', 'ISZERO', 'BLOBHASH', 'NOT' if self.is_ethereum else 'BLOCKHASH'))}"
        if kind == 12:
            return f"{self.key()} {self.pick(('SLOAD', 'TLOAD'))}"
        if kind == 13:
            return self.pick((f"{self.offset()} MLOAD", f"{self.pick((self.below(80), self.number()))} CALLDATALOAD"))
        if kind == 14:
            return self.pick(CONSTANTS)
        if kind == 15 and self.chance(0.5):
            return f"{self.target(0)} {self.pick(('BALANCE', 'EXTCODESIZE') * 4 + ('EXTCODEHASH',))}"
        if kind == 16 and self.chance(0.2):
            return f"{self.range()} KECCAK256"
        return str(self.number())

    def publish(self):
        """Takes one word, and puts it where the result shows it."""
        return self.pick(("MSIZE MSTORE", "MSIZE MSTORE", f"{self.offset()} MSTORE", f"{self.key()} TSTORE"))

    def call(self, own):
        name = self.pick(("CALL", "CALL", "CALL", "STATICCALL", "DELEGATECALL", "CALLCODE"))
        value = self.pick((0, 0, 0, 0, 1, 700, self.number())) if name in ("CALL", "CALLCODE") else ""
        gas = self.pick(("GAS", "GAS 1 SHR", "GAS 1 SHR", "GAS 2 SHR", 50_000, self.below(4_000), self.number()))
        first = f"{self.pick((0, 2, 20, self.below(256)))} 0 MSTORE8"
        data = self.range() if self.chance(0.5) else "36 0"
        call = f"{first} {self.range()} {data} {value} {self.target(own)} {gas} {name} {self.publish()}"
        if self.chance(0.5):
            size = "RETURNDATASIZE 0" if self.chance(0.9) else f"{self.size()} {self.pick((0, 1, 32, self.number()))}"
            call += f" {size} MSIZE RETURNDATACOPY"
        return call

    def block(self, own, depth, most=3):
        return " ".join(self.statement(own, depth) for _ in range(self.below(1, most + 1)))

    def statement(self, own, depth):
        """Leaves the stack as it was."""
        kind = self.below(20 if depth else 17)
        self.labels += 1
        label = f"label{self.labels}"
        if kind < 5:
            return f"{self.expression()} {self.publish()}"
        if kind < 8:
            return f"{self.pick((0, 0, 1, 2, self.expression(1)))} {self.key()} SSTORE"
        if kind < 12:
            return self.call(own)
        if kind == 12:
            topics = self.below(5)
            return f"{' '.join(self.expression(1) for _ in range(topics))} {self.range()} LOG{topics}"
        if kind == 13:
            name = self.pick(("CALLDATACOPY", "CODECOPY", f"{self.target(0)} EXTCODECOPY"))
            return f"{self.size()} {self.pick((0, self.below(100), self.number()))} {self.offset()} {name}"
        if kind == 14:
            return f"{self.range()} {self.offset()} MCOPY {self.expression(1)} {self.offset()} MSTORE8"
        if kind == 15:
            count = self.below(1, 17)
            pushes = " ".join(map(str, range(count + 1)))
            return f"{pushes} SWAP{count} DUP{count} MSIZE MSTORE {'SUB ' * count} {self.publish()}"
        if kind == 16:
            return f"@{label} JUMP {self.pick(('INVALID', '#605b', '0x5b5b5b', ''))} {label}:"
        if kind == 17:
            loop = f"{label}: {self.block(own, depth - 1)} 1 SWAP1 SUB DUP1 @{label} JUMPI POP"
            return f"{self.below(1, 4)} {loop}"
        body = self.ending() if self.chance(0.2) else self.block(own, depth - 1)
        return f"{self.expression(1)} 1 AND @{label} JUMPI {body} {label}:"

    def ending(self):
        if self.chance(0.9):
            return self.pick(("MSIZE 0 RETURN",) * 7 + ("MSIZE 0 REVERT", f"{self.range()} REVERT", "STOP"))
        self.labels += 1
        return self.pick((
            "INVALID", "#0c", "#ef", f"{self.pick(BINARY)} INVALID", f"1 2 SWAP{self.below(2, 17)} INVALID",
            f"{self.pick((self.number(), 2**64))} JUMP", "PC 6 ADD JUMP #61005b", f"{self.range()} RETURN",
            f"full{self.labels}: {'PC ' * 40} @full{self.labels} JUMP" if self.chance(0.3) else "STOP",
        ))  # fmt: skip

    def code(self, own):
        code = bytearray(assemble(f"{self.block(own, 2, 7)} {self.ending()}"))
        if self.chance(0.04):
            del code[self.below(len(code)) :]
        elif self.chance(0.06) and not self.is_ethereum:
            code[self.below(len(code))] = self.below(256)
        return bytes(code)


def make_case(seed, is_ethereum=False):
    writer = Writer(seed, is_ethereum)
    pick, chance = writer.pick, writer.chance
    accounts = {address(own): evm.AccountState(writer.code(own), pick((0, 1_000))) for own in writer.programs}
    storage = {(own, word(key)): word(pick((1, 2))) for own in accounts for key in range(3) if chance(0.5)}
    accounts[address(SENDER)] = evm.AccountState(balance=10**6, has_nonce=True)
    gas = writer.below(30_000) if chance(0.1) else pick((200_000, 400_000))
    data = writer.random.randbytes(pick((0, 4, 36, 70)))
    message = evm.Message(address(SENDER), address(FIRST), data, gas, pick((0, 0, 5)))
    if is_ethereum:
        environment = evm.Environment(1_700_000_000, 77, 1, False, gas_limit=10**9, blob_base_fee=1)
    else:
        numbers = [writer.number() % 2**256 for _ in range(8)]
        environment = evm.Environment(*numbers[:3], chance(0.95), address(pick((0, NOBODY))), *numbers[3:])
        message = message._replace(is_static=chance(0.04), code=writer.code(FIRST) if chance(0.03) else None)
        if chance(0.02):
            message = message._replace(target=address(writer.target(0) % 2**160))
    return Case(accounts, storage, environment, message)


def outcome(run, case):
    """Everything that a ledger can see of a run, including the order of the changes."""
    host = case.host()
    result = run(host, case.environment, case.message)
    return result, list(result.storage), list(result.balances), host.asked


class Coverage:
    def __init__(self):
        self.instructions, self.statuses, self.questions, self.depth = Counter(), Counter(), Counter(), 0

    def observe(self, step):
        self.instructions[step.name] += 1
        self.depth = max(self.depth, step.depth)

    def trace(self, host, environment, message):
        result = core.trace_program(host, environment, message, self.observe)
        self.statuses[result.status] += 1
        self.questions.update(each[0] for each in host.asked)
        return result

    def missing(self):
        return sorted(core.opcodes().keys() - self.instructions.keys()) + [
            status.name for status in evm.Status if status not in self.statuses
        ]

    def __str__(self):
        rarest, count = self.instructions.most_common()[-1]
        return (
            f"{self.instructions.total():,} steps of {len(self.instructions)} of {len(core.opcodes())} instructions "
            f"(rarest: {rarest}, {count:,} times), to depth {self.depth}\n"
            f"outermost frames: {', '.join(f'{each.name} {self.statuses[each]:,}' for each in evm.Status)}\n"
            f"host: {', '.join(f'{name} {count:,}' for name, count in sorted(self.questions.items()))}\n"
            f"not reached: {', '.join(self.missing()) or 'nothing'}"
        )


def compare(compiled, seeds):
    coverage = Coverage()
    for seed in seeds:
        case = make_case(seed)
        found, expected = outcome(compiled.run_program, case), outcome(coverage.trace, case)
        assert found == expected, f"seed {seed}: {found} != {expected}"
    return coverage


def main():
    from p2pledger import _core

    parser = argparse.ArgumentParser(description="Runs seeded programs in both interpreters.")
    parser.add_argument("--programs", type=int, default=100_000, help="how many cases")
    parser.add_argument("--first", type=int, default=0, help="the first seed")
    arguments = parser.parse_args()
    coverage = compare(_core, range(arguments.first, arguments.first + arguments.programs))
    print(f"{arguments.programs:,} cases from seed {arguments.first} agree\n{coverage}")


if __name__ == "__main__":
    main()
