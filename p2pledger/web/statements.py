"""Statements of account, as ``p2pledger statement`` makes them."""

from __future__ import annotations

from dataclasses import dataclass
from itertools import islice
from typing import Annotated, Final

import trio

from p2pledger.api.account_statement import Balance, Line, account_statement
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.obligations import ObligationLine
from p2pledger.primitives.schema.field_types import Account, AssetName
from p2pledger.primitives.schema.forms import OPTIONAL, within
from p2pledger.web.read_context import ANSWER_S, Look, TooLong
from p2pledger.web.resources import Resource, do
from p2pledger.web.services import Errand

__all__ = ["RESOURCES"]

MOST_LINES: Final = 10_000


@dataclass(frozen=True, slots=True)
class StatementAnswer:
    """``adds_up``: the lines lead from each opening balance to its closing balance. ``obligations``: the debts that
    were open at the close."""

    adds_up: bool
    balances: tuple[Balance, ...]
    lines: tuple[Line, ...]
    obligations: tuple[ObligationLine, ...] = ()


async def statement(
    errand: Errand,
    who: Account,
    first: Annotated[str, within(1, 20)],
    last: Annotated[str, within(0, 20)] = "",
    asset: Annotated[AssetName, OPTIONAL] = b"",
) -> StatementAnswer:
    """The statement of account of a party, from the day ``first`` to the end of the day ``last``, or until now."""

    def allow(look: Look) -> None:
        look.read.accounts_for("the statement of", who)
        if asset:
            look.asset(asset)

    await errand.look(allow)
    client = await errand.desk.client()
    with trio.move_on_after(ANSWER_S):
        making = account_statement(client, who, first, last, asset=asset_text(asset) if asset else "")
        async with errand.desk.long_work, making as made:
            lines = tuple(islice(made.lines(), MOST_LINES + 1))
            if len(lines) + len(made.obligations) <= MOST_LINES:
                return StatementAnswer(not made.faults, made.balances, lines, made.obligations)
    hint = "Ask for fewer days or one asset. p2pledger statement writes one of any length"
    raise TooLong(f"the statement has more than {MOST_LINES:,} lines, or takes too long", hint=hint)


RESOURCES: Final[tuple[Resource, ...]] = (do("GET", "/parties/{who}/statement", statement, "Members"),)
