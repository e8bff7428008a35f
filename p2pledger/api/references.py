"""Instructions by what people call them: a reference, or the first digits of the identifier."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, Final

from p2pledger.primitives.errors import InvalidInput

if TYPE_CHECKING:  # The command line loads a client only when it needs one.
    from p2pledger.api.queries import Questions
    from p2pledger.primitives.notation.values import Names
    from p2pledger.primitives.responses.views import InstructionLine

__all__ = ["INSTRUCTION", "instruction_meant", "instruction_named"]

INSTRUCTION: Final = "instruction"
"""The field by which operations name an instruction."""
_MOST_PAGES: Final = 10
"""Pages of instructions among which a mistyped reference is looked for."""
_MOST_NAMED: Final = 5
"""Instructions that an error names."""
_MAY_HAVE_RETIRED: Final = ". It may have retired: ask a node with an index that reaches back to that day"


async def instruction_named(
    client: Questions,
    names: Names,
    text: str,
    *,
    by: bytes = b"",
    party: bytes = b"",
    rather: Callable[[InstructionLine], bool] = lambda line: True,
) -> bytes:
    """The identifier of the instruction that somebody means: by its reference, or by the first digits of that itself.

    Only those that ``by`` made, and in which ``party`` takes part, where these are given. Of several with one reference
    those are meant that one would ``rather`` have, and of these the one that is still open. InvalidInput where it is
    none, or cannot be said.
    """
    from p2pledger.api.retired import retired_instructions

    if re.fullmatch(r"[0-9a-fA-F]{64}", text):
        return bytes.fromhex(text)
    lines = []
    if 0 < len(text.encode()) <= 35:
        after = b""
        for _ in range(_MOST_PAGES):  # Without the indexes, a page may end at the row budget.
            page = (await client.instruction_list(party, by=by, reference=text, after=after, limit=100)).statement
            lines += [each.line for each in page.lines]
            if not (after := page.next):
                break
    if re.fullmatch(r"[0-9a-fA-F]{4,63}", text):
        least = int(text.ljust(64, "0"), 16)
        behind = (least - 1).to_bytes(32, "big") if least else b""
        begin = (await client.instructions(after=behind, limit=2)).statement.lines
        lines += [line for line in begin if line.id.hex().startswith(text.lower()) and line not in lines]
    retired = [] if lines or len(text.encode()) > 63 else await retired_instructions(client, text, party, by)
    lines += retired or ()
    for is_meant in (rather, _is_open):
        lines = list(filter(is_meant, lines)) or lines
    if len(lines) == 1:
        return await _retired_id(client, lines[0]) if retired else lines[0].id
    if not lines:
        near = await _nearest(client, text, party, by)
        raise InvalidInput(
            f"there is no instruction {text or repr(text)}",
            why="none has this reference, or an identifier with these first digits"
            + ("" if retired is not None else _MAY_HAVE_RETIRED),
            hint=f"{near} 'p2pledger instruction list' shows references and identifiers".lstrip(),
            code="unknown_instruction",
        )
    found = [f"{line.id.hex()[:16]} by {names.name_of(line.by) or line.by.hex()[:16]}" for line in lines]
    raise InvalidInput(
        f"{text} names {len(lines)} instructions",
        why=", ".join(found[:_MOST_NAMED]) + (", ..." if len(found) > _MOST_NAMED else ""),
        hint="Give the first digits of one identifier. 'instruction show' and 'simulate' also take the sender, as --by",
        code="unknown_instruction",
    )


async def _retired_id(client: Questions, line: InstructionLine) -> bytes:
    """Return the identifier of a retired instruction, unless it names a later one by now."""
    from p2pledger.api.connection import RequestFailed
    from p2pledger.primitives.text.dates import day_text

    try:
        newest = (await client.instruction(line.id)).statement.line
    except RequestFailed as refusal:
        if refusal.code != "not_entitled":
            raise
        newest = None
    if newest is None or (newest.reference, newest.settle_day) != (line.reference, line.settle_day):
        raise InvalidInput(
            f"instruction {line.reference} has retired, and a later one has its identifier",
            hint=f"Read the ledger as it was then: --at {day_text(line.settle_day)}",
            code="identifier_used",
        )
    return line.id


async def _nearest(client: Questions, text: str, party: bytes, by: bytes) -> str:
    """Which reference was meant, as a question; empty where none is near."""
    from p2pledger.primitives.notation.descriptions import meant

    known, after = set[str](), b""
    for _ in range(_MOST_PAGES):
        page = (await client.instruction_list(party, by=by, after=after, limit=500)).statement
        known.update(each.line.reference for each in page.lines)
        if not (after := page.next):
            break
    return meant(text, sorted(known - {""}))


def _is_open(line: InstructionLine) -> bool:
    return line.processing in ("pending", "accepted") and line.settlement != "settled"


async def instruction_meant(client: Questions, names: Names, operation: str, fields: Mapping[str, Any]) -> bytes:
    """The instruction that an operation names, among those of the account that acts. By one reference he calls his own
    instruction; but he affirms that of another."""
    from p2pledger.primitives.notation.values import field_value
    from p2pledger.primitives.schema.fields import Account

    who = next((fields[field] for field in ("by", "account", "party") if field in fields), "")
    acting = field_value(Account("account"), who, names) if who else b""
    affirms = operation.replace("-", "_") == "affirm"
    return await instruction_named(
        client, names, fields[INSTRUCTION], party=acting, rather=lambda line: (line.by == acting) != affirms
    )


async def record_named(client: Questions, names: Names, name: str | bytes, *, by: bytes = b"") -> bytes:
    """Return the identifier of a record: as given, or that of an instruction. Either side stands for a matched pair."""
    from p2pledger.api.retired import retired_instructions

    if isinstance(name, bytes):
        return name
    if re.fullmatch(r"([0-9a-fA-F]{2}){32,80}", name):
        return bytes.fromhex(name)
    lines = await retired_instructions(client, name, b"", by) if len(name.encode()) <= 63 else None
    if (
        lines
        and len(lines) <= 2
        and lines[-1].id in (lines[0].id, (await client.instruction(lines[0].id)).statement.pair)
    ):
        return await _retired_id(client, lines[0])
    try:
        return await instruction_named(client, names, name, by=by)
    except InvalidInput as error:
        if re.fullmatch(r"[0-9a-fA-F]{4,63}", name):
            error.hint = f"{error.hint}. Any other record needs all digits of its identifier"
        raise
