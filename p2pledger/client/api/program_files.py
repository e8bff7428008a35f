"""Finds a program by name, and reads its files and its state. docs/reference/programs.md describes the names."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from hashlib import sha256
from typing import Any, Final

from p2pledger.client.api.book_names import account_of, with_books
from p2pledger.client.api.paging import all_pages
from p2pledger.client.api.prefixes import ambiguous, is_whole
from p2pledger.client.api.queries import Questions, Viewed
from p2pledger.client.api.retired import NO_ANSWER, history_of
from p2pledger.client.programs.compiler import known_templates
from p2pledger.client.programs.interface import Entry, Interface
from p2pledger.client.programs.values import Coder, call_text
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.primitives.chain.transactions import Operation
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.programs import CallProgram, DeployProgram
from p2pledger.primitives.names import suggestion
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.responses.programs import ProgramFile, ProgramLine, ProgramRun, Programs

EXPELLED_WARNING: Final = "the program's deployer has been expelled from the network"
MAX_GETTERS: Final = 64
"""The maximum number of getters that are called to show a program's state."""


@dataclass(frozen=True, slots=True)
class OpenedProgram:
    """A program with its published files. A file that is not published is empty."""

    line: ProgramLine
    source: bytes
    coder: Coder

    @property
    def interface(self) -> Interface:
        return self.coder.interface


def program_name(line: ProgramLine, names: Names) -> str:
    """Return a program's full name, such as ``note@broker-1``."""
    return f"{line.name}@{names.name_of(line.party) or line.party.hex()}"


def warning_of(line: ProgramLine) -> str:
    """Return the warning to show before signing if the program's deployer is expelled, or else ""."""
    return EXPELLED_WARNING if line.is_deployer_expelled else ""


async def programs_of(client: Questions, names: Names, who: str = "") -> Viewed[Programs]:
    """Return a party's programs, or all that the client may read, the newest first."""
    party = account_of(names, who) if who else b""

    async def page(after: bytes) -> Viewed[Programs]:
        return await client.view(Programs, "programs", party, after)

    found = await all_pages(page)
    lines = sorted(found.statement.lines, key=lambda line: -line.deployed_height)
    return replace(found, statement=Programs(tuple(lines), b""))


async def program_named(client: Questions, names: Names, name: str | bytes) -> ProgramLine:
    """Return a program by its identifier, 12 digits or more of it, ``NAME@DEPLOYER``, or a name of only one deployer.

    Raises InvalidInput ``unknown_program`` or ``ambiguous``.
    """
    if isinstance(name, bytes) or is_whole(name):
        identifier = name if isinstance(name, bytes) else bytes.fromhex(name)
        if len(identifier) != 32:
            raise InvalidInput("a program's identifier has 32 bytes", code="bad_field")
        return (await client.view(ProgramLine, "program", identifier)).statement
    # Only the form of the text decides how it is read, so nobody can capture it by choosing a program's name.
    title, at, deployer = name.partition("@")
    lines = (await programs_of(client, names, deployer)).statement.lines
    if not at and re.fullmatch("[0-9a-fA-F]{12,63}", name):
        found = [line for line in lines if line.program.hex().startswith(name.lower())]
    else:
        found = [line for line in lines if line.name == title]
        if len({line.party for line in found}) == 1:
            found = [line for line in found if not line.heir] or found[:1]
    if len(found) > 1:
        raise ambiguous(name, "programs", [(line.program, ascii(program_name(line, names))) for line in found])
    if not found:
        hint = suggestion(name, list(dict.fromkeys(program_name(line, names) for line in lines)))
        raise InvalidInput(f"there is no program {name!r}", hint=hint, code="unknown_program")
    return found[0]


async def file_of(client: Questions, program: bytes, file: str) -> bytes:
    """Return a program's code, bytecode, source or ABI file; empty bytes if it is not published."""
    try:
        return (await client.view(ProgramFile, "program_file", program, file)).statement.content
    except RequestFailed as refusal:
        if refusal.code != "unknown_file":
            raise
    return b""


async def open_program(
    client: Questions, names: Names, line: ProgramLine, now_ms: int = 0, caller: bytes = b""
) -> OpenedProgram:
    """Read a program's files and the assets of its amounts. For a finished program, an index has them."""
    if line.heir:
        return await _open_finished(client, names, line, caller)
    source, abi = await file_of(client, line.program, "source"), await file_of(client, line.program, "abi")
    interface, assets = interface_of(abi), {}
    for getter in interface.asset_getters[:MAX_GETTERS]:
        with suppress(RequestFailed):
            run = await read_data(client, line.program, caller, getter.selector)
            assets[getter.name] = asset_in(run)
    return OpenedProgram(line, source, Coder(interface, names, assets, now_ms))


def asset_in(run: ProgramRun) -> bytes:
    """Return the asset name in a getter's output, or empty bytes if the run returned none."""
    return run.output[:16] if run.status == "returned" and len(run.output) == 32 else b""


def interface_of(abi: bytes) -> Interface:
    """Parse a published ABI file. An invalid file gives an empty interface."""
    with suppress(InvalidInput):
        return Interface.decode(abi)
    return Interface()


async def _open_finished(client: Questions, names: Names, line: ProgramLine, caller: bytes) -> OpenedProgram:
    try:
        async with history_of(client, (await client.status()).final_height) as past:
            active, finished = line.deployed_height, past.of.height
            while finished - active > 1:
                past.of = await past.moment((active + finished) // 2)
                if (await past.view(ProgramLine, "program", line.program)).statement.heir:
                    finished = past.of.height
                else:
                    active = past.of.height
            past.of = await past.moment(active)
            return replace(await open_program(past, names, replace(line, heir=b""), 0, caller), line=line)
    except RequestFailed as refusal:
        if refusal.code not in (*NO_ANSWER, "pruned", "unknown_program"):
            raise
    known = next((each for each in known_templates() for abi in each.abis if sha256(abi).digest() == line.abi), None)
    return OpenedProgram(line, b"", Coder(known.interface if known else Interface(), names))


async def read_data(client: Questions, program: bytes, caller: bytes, data: bytes, time_ms: int = 0) -> ProgramRun:
    return (await viewed_read(client, program, caller, data, time_ms)).statement


async def viewed_read(
    client: Questions, program: bytes, caller: bytes, data: bytes, time_ms: int
) -> Viewed[ProgramRun]:
    """Call a program read-only at ``time_ms``, or at the newest block's time if the reader may not choose a time."""
    ask = partial(client.view, ProgramRun, "program_read", program, caller, data)
    try:
        return await ask(time_ms)
    except RequestFailed as refusal:
        if refusal.code != "not_entitled" or not time_ms:
            raise
    return await ask(0)


async def state_of(client: Questions, opened: OpenedProgram, caller: bytes = b"") -> dict[str, Any]:
    """Return the results of a program's getters, except those that fail or that the reader may not call."""
    state, coder = {}, opened.coder
    getters: Iterable[Entry] = () if opened.line.heir else opened.interface.getters[:MAX_GETTERS]
    for getter in getters:
        with suppress(RequestFailed):
            run = await read_data(client, opened.line.program, caller, getter.selector, coder.now_ms)
            if run.status == "returned":
                state[getter.name] = coder.result(getter, run.data, run.output)
    return state


async def with_terms(client: Questions, names: Names, operations: Sequence[Operation]) -> Names:
    """Return ``names`` extended with descriptions of the order books, calls and templates in these operations."""
    names, calls = await with_books(client, names, operations), dict(names.program_calls)
    warnings = dict(names.program_warnings)
    for one in operations:
        if isinstance(one, CallProgram):
            with suppress(InvalidInput):
                line = await program_named(client, names, one.program)
                warnings[one.program] = warning_of(line)
                opened = await open_program(client, names, line, caller=one.by)
                calls[one.program, one.data] = f"{opened.coder.call_text(one.data)} of {program_name(line, names)}"
        elif isinstance(one, DeployProgram):
            for known in (each for each in known_templates() if one.bytecode.startswith(each.bytecode)):
                coder = Coder(known.interface, names)
                if arguments := coder.arguments(coder.interface.constructor, one.bytecode[len(known.bytecode) :]):
                    calls[one.id, one.bytecode] = f"template {call_text(known.name, arguments)}"
    return replace(names, program_calls=calls, program_warnings=warnings)
