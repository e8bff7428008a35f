"""The option ``--set NAME=VALUE``, which overrides parameters of a new network."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Annotated

import typer

SetOption = Annotated[
    list[str] | None,
    typer.Option("--set", metavar="NAME=VALUE", help="A network parameter, such as block_interval_ms=40; repeatable."),
]


def read_overrides(settings: Sequence[str] | None) -> dict[str, int]:
    """Return the values by name; a later one wins. Names and limits are validated where they apply."""
    from p2pledger.primitives.errors import InvalidInput

    overrides = {}
    for text in settings or ():
        found = re.fullmatch(r"(\w+) *= *([0-9]{1,19})", text.strip())
        if found is None:
            raise InvalidInput(f"{text!r} is not NAME=NUMBER", hint="For example epoch_blocks=100", code="usage")
        overrides[found[1]] = int(found[2])
    return overrides
