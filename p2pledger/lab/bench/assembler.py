"""A tiny assembler of EVM bytecode, for benchmarks and tests."""

from functools import cache

from p2pledger import core

_opcodes = cache(core.opcodes)


def assemble(source: str) -> bytes:
    """Translate words that are separated by white space.

    A word is the name of an instruction, a number to push (negative ones modulo 2^256), ``name:`` for a JUMPDEST,
    ``@name`` to push the position of that JUMPDEST, or ``#`` and hexadecimal bytes to insert as they are.
    """
    opcodes, code, labels, uses = _opcodes(), bytearray(), {}, []
    for word in source.split():
        if word in opcodes:
            code.append(opcodes[word])
        elif word.endswith(":"):
            labels[word[:-1]] = len(code)
            code.append(opcodes["JUMPDEST"])
        elif word.startswith("@"):
            uses.append((len(code) + 1, word[1:]))
            code += bytes([opcodes["PUSH2"], 0, 0])
        elif word.startswith("#"):
            code += bytes.fromhex(word[1:])
        else:
            number = int(word, 0) % 2**256
            size = (number.bit_length() + 7) // 8
            code += bytes([opcodes["PUSH0"] + size]) + number.to_bytes(size, "big")
    for at, name in uses:
        code[at : at + 2] = labels[name].to_bytes(2, "big")
    return bytes(code)
