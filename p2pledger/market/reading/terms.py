"""Short descriptions of amounts and operations, for the sentences of tasks."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import fields
from typing import Final

from p2pledger.market.contracts.terms import Terms
from p2pledger.market.reading.access import Reading
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.market.actions import ServiceBond
from p2pledger.primitives.market.contracts import AgreeContract
from p2pledger.primitives.notation.operations import format_operation_fields
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.amounts import amount_text
from p2pledger.primitives.text.display import escape_invisible

_MAX_CHARACTERS: Final = 400
_MAX_NAMED: Final = 16
_CONTRACT_TERMS: Final = ("contractType", "notionalPrincipal", "currency", "nominalInterestRate", "maturityDate")
_IDENTIFIER: Final = re.compile(r"\b([0-9a-f]{8})[0-9a-f]{56,}\b")


def units_text(read: Reading, amount: int, asset: bytes) -> str:
    """Describe an amount, such as ``1,050.25 CNY@ICBC`` or ``40 Bond 2032 (DE0001102580@CSD)``."""
    return f"{amount_text(amount, read.decimals(asset))} {read.labels.asset(asset)}"


def terms_text(read: Reading, operation: Operation) -> str:
    """Describe the fields of an operation that differ from their defaults. A long text ends with an ellipsis."""
    named = list(dict.fromkeys(_identifiers(operation.values())))
    accounts = [each for each in named if len(each) == 32][:_MAX_NAMED]
    decimals = {each: read.decimals(each) for each in named if len(each) == 16}
    labels = {each: read.labels.account(each) for each in accounts}
    labels |= {each: read.labels.asset(each) for each in decimals if read.books.asset(each)}
    defaults = {each.name for each in fields(operation) if getattr(operation, each.name) == each.default}
    plain = format_operation_fields(operation, Names(decimals=decimals, labels=labels).for_display())
    if isinstance(operation, AgreeContract | ServiceBond):
        with suppress(PeerFault):  # Posting a draft does not validate them.
            written = dict(Terms.decode(operation.terms).written)
            plain["terms"] = {name: written[name] for name in _CONTRACT_TERMS if name in written}
    text = _flatten({name: value for name, value in plain.items() if name != "salt" and name not in defaults})
    text = escape_invisible(_IDENTIFIER.sub(r"\1", text))
    if len(text) > _MAX_CHARACTERS:
        return text[:_MAX_CHARACTERS].rpartition(" ")[0] + " ..."  # A number is never cut.
    return text


def _identifiers(value: object) -> Iterator[bytes]:
    if isinstance(value, bytes):
        yield value
    elif isinstance(value, tuple | list):
        for each in value:
            yield from _identifiers(each)


def _flatten(value: object) -> str:
    if isinstance(value, Mapping):
        labels = {name: name.removesuffix("_ms").replace("_", " ") for name in value}
        return ", ".join(f"{labels[name]} {_flatten(each)}" for name, each in value.items() if each not in ("", []))
    return " and ".join(map(_flatten, value)) if isinstance(value, list) else str(value)
