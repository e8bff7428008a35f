"""Executes a dry run's transactions on a copy of the ledger's state, so that the ledger's own rules judge each row.

The query ``rehearse`` keeps nothing, so each query first repeats the earlier transactions that succeeded. Once these no
longer fit, or take the node too long, a query repeats only those that its rows depend on: their parties, accounts,
instruments and holdings.
The transactions have expired before they are signed, so no node can submit them.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from itertools import permutations
from typing import Final, NamedTuple

from p2pledger.client.api.client import Client
from p2pledger.client.api.outcomes import Outcome
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.primitives.chain.transactions import Define, Issue, Open
from p2pledger.primitives.market.instructions import Instruct
from p2pledger.primitives.market.instruments import Accredit, Describe
from p2pledger.primitives.market.parties import OpenSubAccount, RegisterAccount, RegisterParty
from p2pledger.primitives.names import opened_account_id
from p2pledger.primitives.reasons import WHOLE_TRANSACTION, Reason
from p2pledger.primitives.responses.queries import MAX_REHEARSED, MAX_REHEARSED_BYTES
from p2pledger.primitives.schema.schemas import Operation

ACCEPTED: Final = Outcome(b"", 0, 0, Reason.OK, WHOLE_TRANSACTION)
_IN_PARTS: Final = (
    "the ledger has checked this large import in parts. The import may still refuse rows that exceed a limit only "
    "together, such as the number of holders"
)
_NOT_CHECKED: Final = "this node cannot rehearse the import, so permissions, limits and holder rules are not checked"


class Step(NamedTuple):
    """A signed transaction of a row. ``subjects`` are the accounts and assets that it needs."""

    row_id: int
    operations: tuple[Operation, ...]
    subjects: tuple[bytes, ...]
    signed: bytes


class Rehearsal:
    """The transactions of one dry run. ``warning`` says how its answers may differ from the import's."""

    def __init__(self, client: Client, now_ms: int) -> None:
        self._client, self._now_ms = client, now_ms
        self._accepted: list[Step] = []
        self._providers: defaultdict[bytes | int, list[int]] = defaultdict(list)
        """For each account, asset, holding and row, the positions of the accepted steps that made or changed it."""
        self.warning = ""

    async def run(self, steps: Sequence[Step]) -> list[Outcome]:
        """Return the outcomes that these steps would have after those of the earlier calls."""
        if not self.warning and not _fits([*self._accepted, *steps]):
            self.warning = _IN_PARTS
        outcomes: list[Outcome] = []
        max_steps = len(steps)
        while steps and self.warning != _NOT_CHECKED:
            earlier, part = self._next_part(steps[:max_steps]) if self.warning else (self._accepted, steps)
            try:
                answer = await self._client.rehearse([each.signed for each in (*earlier, *part)], self._now_ms)
            except RequestFailed as error:
                if error.code != "not_entitled":
                    raise
                self.warning = _NOT_CHECKED
                break
            lines = answer.lines[len(earlier) :]
            for step, line in zip(part, lines, strict=False):
                # A part lacks the deliveries of the other parts. The import has checked the balances of all rows.
                is_accepted = line.code == Reason.OK or (self.warning and line.code == Reason.INSUFFICIENT_FREE)
                outcomes.append(ACCEPTED if is_accepted else Outcome(b"", 0, 0, line.code, line.operation, line.rule))
                if is_accepted:
                    self._remember(step)
            steps = steps[len(lines) :]
            if len(lines) < len(part):  # The query has used its budget. A smaller part depends on fewer steps.
                self.warning = _NOT_CHECKED if self.warning and len(part) == 1 else _IN_PARTS
                max_steps = len(lines) or max(1, len(part) // 2)
        return outcomes + [ACCEPTED] * len(steps)

    def _remember(self, step: Step) -> None:
        if self.warning and isinstance(step.operations[0], Instruct):
            return  # Memory must not grow with trades.
        keys: list[bytes | int] = [step.row_id, *_provided(step.operations)]
        for key in keys:
            self._providers[key].append(len(self._accepted))
        self._accepted.append(step)

    def _next_part(self, steps: Sequence[Step]) -> tuple[Sequence[Step], Sequence[Step]]:
        """Return the accepted steps that the first of ``steps`` depend on, and as many of ``steps`` as fit."""
        count = len(steps)
        while True:
            earlier = [self._accepted[at] for at in sorted(self._dependencies(steps[:count]))]
            if count == 1 or _fits([*earlier, *steps[:count]]):
                return earlier, steps[:count]
            count //= 2

    def _dependencies(self, steps: Iterable[Step]) -> set[int]:
        found, unvisited = set[int](), list(steps)
        while unvisited:
            step = unvisited.pop()
            holdings = map(b"".join, permutations(set(step.subjects), 2))
            keys: list[bytes | int] = [step.row_id, *step.subjects, *holdings]
            for key in keys:
                for at in self._providers.get(key, ()):
                    if at not in found:
                        found.add(at)
                        unvisited.append(self._accepted[at])
        return found


def _fits(steps: Collection[Step]) -> bool:
    return len(steps) <= MAX_REHEARSED and sum(len(each.signed) for each in steps) <= MAX_REHEARSED_BYTES


def _provided(operations: Sequence[Operation]) -> Iterator[bytes]:
    """Yield the accounts, assets and holdings that a transaction makes or prepares for later ones."""
    for operation in operations:
        match operation:
            case Open() if len(operations) == 1:  # The others are the markers of a holding.
                yield opened_account_id(operation.opener, operation.salt, operation.policy.values())
            case RegisterParty():
                yield operation.party
            case RegisterAccount():
                yield operation.account
            case OpenSubAccount():
                yield operation.id
            case Accredit():
                yield operation.issuer
            case Define() | Describe():
                yield operation.asset
            case Issue():
                yield operation.target + operation.asset
