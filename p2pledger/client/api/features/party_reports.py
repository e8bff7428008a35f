"""A party's tasks and statements of account, by name."""

from __future__ import annotations

from typing import TYPE_CHECKING

from p2pledger.client.api.ledger_base import LedgerBase
from p2pledger.engine.rpc.arguments import checks_arguments
from p2pledger.primitives.deferred import dataclass

if TYPE_CHECKING:
    from p2pledger.client.api.reading.account_statement import Balance, Line
    from p2pledger.primitives.responses.obligations import ObligationLine
    from p2pledger.primitives.responses.views import TaskLine


@dataclass(frozen=True, slots=True)
class Statement:
    """A statement of account. ``adds_up`` says whether its lines lead from each opening balance to the closing one."""

    adds_up: bool
    balances: tuple[Balance, ...]
    lines: tuple[Line, ...]
    obligations: tuple[ObligationLine, ...]


class PartyReportCalls(LedgerBase):
    """The methods of ``Ledger`` for tasks and statements."""

    @checks_arguments
    async def tasks(self, who: str) -> list[TaskLine]:
        """Return a party's pending actions and restrictions, the earliest deadline first.

        Each has its kind (``what``), the ``reference`` of its record, ``deadline_ms`` (or 0) and a ``sentence``.
        """
        party = await self._resolve_party(who)
        return list((await self._read_with_retry(lambda: self.client.tasks(party))).statement.lines)

    @checks_arguments
    async def statement(self, who: str, first: str, last: str = "", *, asset: str = "") -> Statement:
        """Return a statement of account from day ``first``, such as ``2026-03-01``, to day ``last`` or to now.

        It has ``balances``, the movements as ``lines``, open ``obligations``, and ``adds_up``. It needs an index.
        All lines are held in memory; ``p2pledger statement`` writes any number.
        """
        from p2pledger.client.api.reading.account_statement import account_statement

        async with account_statement(self.client, await self._resolve_party(who), first, last, asset=asset) as found:
            return Statement(not found.unreconciled_balances, found.balances, tuple(found.lines()), found.obligations)
