"""Finds a program by name, and reads its files and its state. docs/reference/programs.md describes the names."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from hashlib import sha256
from typing import Any, Final

from p2pledger.client.api.preparing.book_names import names_with_books, resolve_account
from p2pledger.client.api.preparing.prefixes import ambiguous_prefix_error, is_full_id
from p2pledger.client.api.reading.labels import names_with_labels
from p2pledger.client.api.reading.paging import fetch_all_pages
from p2pledger.client.api.reading.queries import Queries
from p2pledger.client.api.reading.retired import INDEX_UNAVAILABLE_CODES, open_history
from p2pledger.client.api.reading.signer_context import fetch_summaries
from p2pledger.client.api.views.base import Viewed
from p2pledger.client.programs.compiler import known_templates
from p2pledger.client.programs.interface import AbiEntry, Interface
from p2pledger.client.programs.values import AbiCoder, call_text
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.programs import CallProgram, DeployProgram
from p2pledger.primitives.names import suggest_name
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.responses.programs import ProgramFile, ProgramLine, ProgramRun, Programs
from p2pledger.primitives.schema.schemas import Operation

EXPELLED_WARNING: Final = "the program's deployer has been expelled from the network"
MAX_GETTERS: Final = 64
"""The maximum number of getters that are called to show a program's state."""


@dataclass(frozen=True, slots=True)
class OpenedProgram:
    """A program with its published files. A file that is not published is empty."""

    line: ProgramLine
    source: bytes
    coder: AbiCoder

    @property
    def interface(self) -> Interface:
        return self.coder.interface


def program_name(line: ProgramLine, names: Names) -> str:
    """Return a program's full name, such as ``note@broker-1``."""
    return f"{line.name}@{names.name_of(line.party) or line.party.hex()}"


def expelled_deployer_warning(line: ProgramLine) -> str:
    """Return the warning to show before signing if the program's deployer is expelled, or else ""."""
    return EXPELLED_WARNING if line.is_deployer_expelled else ""


async def fetch_programs(client: Queries, names: Names, who: str = "") -> Viewed[Programs]:
    """Return a party's programs, or all that the client may read, the newest first."""
    party = resolve_account(names, who) if who else b""

    async def fetch_page(after: bytes) -> Viewed[Programs]:
        return await client.view(Programs, "programs", party, after)

    found = await fetch_all_pages(fetch_page)
    lines = sorted(found.statement.lines, key=lambda line: -line.deployed_height)
    return replace(found, statement=Programs(tuple(lines), b""))


async def resolve_program(client: Queries, names: Names, name: str | bytes) -> ProgramLine:
    """Return a program by its identifier, 12 digits or more of it, ``NAME@DEPLOYER``, or a name of only one deployer.

    Raises InvalidInput ``unknown_program`` or ``ambiguous``.
    """
    if isinstance(name, bytes) or is_full_id(name):
        identifier = name if isinstance(name, bytes) else bytes.fromhex(name)
        if len(identifier) != 32:
            raise InvalidInput("a program's identifier has 32 bytes", code="bad_field")
        return (await client.view(ProgramLine, "program", identifier)).statement
    # Only the form of the text decides how it is read, so nobody can capture it by choosing a program's name.
    title, at, deployer = name.partition("@")
    lines = (await fetch_programs(client, names, deployer)).statement.lines
    if not at and re.fullmatch("[0-9a-fA-F]{12,63}", name):
        found = [line for line in lines if line.program.hex().startswith(name.lower())]
    else:
        found = [line for line in lines if line.name == title]
        if len({line.party for line in found}) == 1:
            found = [line for line in found if not line.heir] or found[:1]
    if len(found) > 1:
        raise ambiguous_prefix_error(
            name, "programs", [(line.program, ascii(program_name(line, names))) for line in found]
        )
    if not found:
        hint = suggest_name(name, list(dict.fromkeys(program_name(line, names) for line in lines)))
        raise InvalidInput(f"there is no program {name!r}", hint=hint, code="unknown_program")
    return found[0]


async def fetch_program_file(client: Queries, program: bytes, file: str) -> bytes:
    """Return a program's code, bytecode, source or ABI file; empty bytes if it is not published."""
    try:
        return (await client.view(ProgramFile, "program_file", program, file)).statement.content
    except RequestFailed as refusal:
        if refusal.code != "unknown_file":
            raise
    return b""


async def open_program(
    client: Queries, names: Names, line: ProgramLine, now_ms: int = 0, caller: bytes = b""
) -> OpenedProgram:
    """Read a program's files and the assets of its amounts. For a finished program, an index has them."""
    if line.heir:
        return await _open_finished(client, names, line, caller)
    source, abi = (
        await fetch_program_file(client, line.program, "source"),
        await fetch_program_file(client, line.program, "abi"),
    )
    interface, assets = parse_interface(abi), {}
    for getter in interface.asset_getters[:MAX_GETTERS]:
        with suppress(RequestFailed):
            run = await call_read_only(client, line.program, caller, getter.selector)
            assets[getter.name] = asset_from_output(run)
    return OpenedProgram(line, source, AbiCoder(interface, names, assets, now_ms))


def asset_from_output(run: ProgramRun) -> bytes:
    """Return the asset name in a getter's output, or empty bytes if the run returned none."""
    return run.output[:16] if run.status == "returned" and len(run.output) == 32 else b""


def parse_interface(abi: bytes) -> Interface:
    """Parse a published ABI file. An invalid file gives an empty interface."""
    with suppress(InvalidInput):
        return Interface.decode(abi)
    return Interface()


async def _open_finished(client: Queries, names: Names, line: ProgramLine, caller: bytes) -> OpenedProgram:
    try:
        async with open_history(client, await client.final_height()) as past:
            active, finished = line.deployed_height, past.of.height
            while finished - active > 1:
                past.of = await past.resolve_moment((active + finished) // 2)
                if (await past.view(ProgramLine, "program", line.program)).statement.heir:
                    finished = past.of.height
                else:
                    active = past.of.height
            past.of = await past.resolve_moment(active)
            return replace(await open_program(past, names, replace(line, heir=b""), 0, caller), line=line)
    except RequestFailed as refusal:
        if refusal.code not in (*INDEX_UNAVAILABLE_CODES, "pruned", "unknown_program"):
            raise
    known = next(
        (each for each in known_templates() for abi in each.abi_versions if sha256(abi).digest() == line.abi), None
    )
    return OpenedProgram(line, b"", AbiCoder(known.interface if known else Interface(), names))


async def call_read_only(client: Queries, program: bytes, caller: bytes, data: bytes, time_ms: int = 0) -> ProgramRun:
    return (await call_read_only_with_height(client, program, caller, data, time_ms)).statement


async def call_read_only_with_height(
    client: Queries, program: bytes, caller: bytes, data: bytes, time_ms: int
) -> Viewed[ProgramRun]:
    """Call a program read-only at ``time_ms``, or at the newest block's time if the reader may not choose a time."""
    ask = partial(client.view, ProgramRun, "program_read", program, caller, data)
    try:
        return await ask(time_ms)
    except RequestFailed as refusal:
        if refusal.code != "not_entitled" or not time_ms:
            raise
    return await ask(0)


async def read_getters(client: Queries, opened: OpenedProgram, caller: bytes = b"") -> dict[str, Any]:
    """Return the results of a program's getters, except those that fail or that the reader may not call."""
    state, coder = {}, opened.coder
    getters: Iterable[AbiEntry] = () if opened.line.heir else opened.interface.getters[:MAX_GETTERS]
    for getter in getters:
        with suppress(RequestFailed):
            run = await call_read_only(client, opened.line.program, caller, getter.selector, coder.now_ms)
            if run.status == "returned":
                state[getter.name] = coder.decode_result(getter, run.data, run.output)
    return state


async def names_with_descriptions(client: Queries, names: Names, operations: Sequence[Operation]) -> Names:
    """Return ``names`` extended with descriptions of the records, books, calls and templates in these operations."""
    names, calls = await names_with_books(client, names, operations), dict(names.program_calls)
    warnings = dict(names.program_warnings)
    for one in operations:
        if isinstance(one, CallProgram):
            with suppress(InvalidInput):
                line = await resolve_program(client, names, one.program)
                warnings[one.program] = expelled_deployer_warning(line)
                opened = await open_program(client, names, line, caller=one.by)
                calls[one.program, one.data] = f"{opened.coder.call_text(one.data)} of {program_name(line, names)}"
        elif isinstance(one, DeployProgram):
            for known in (each for each in known_templates() if one.bytecode.startswith(each.bytecode)):
                coder = AbiCoder(known.interface, names)
                if arguments := coder.decode_arguments(
                    coder.interface.constructor, one.bytecode[len(known.bytecode) :]
                ):
                    calls[one.id, one.bytecode] = f"template {call_text(known.name, arguments)}"
    records = {**names.records, **await fetch_summaries(client, operations)}
    names = await names_with_labels(client, names, list(operations))
    return replace(names, program_calls=calls, program_warnings=warnings, records=records)
