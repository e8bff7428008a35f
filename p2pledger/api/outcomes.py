"""What became of a transaction."""

from __future__ import annotations

from p2pledger.primitives.chain.messages import Progress, ProgressStatus, Settled
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.reasons import WHOLE_TRANSACTION, Reason, sentence_of
from p2pledger.primitives.text.display import html_table

__all__ = ["News", "Outcome", "Refused", "outcomes_of"]


class Refused(P2PLedgerError):
    """The ledger, or the node, has refused a transaction. ``code`` is the title of the reason; ``outcome`` has all."""

    code = "refused"

    def __init__(self, outcome: Outcome) -> None:
        reason = outcome.reason
        hint = f"The same bytes may still settle until height {outcome.open_until}" if outcome.open_until else ""
        super().__init__(
            sentence_of(outcome.code).rstrip("."),
            where="" if outcome.operation == WHOLE_TRANSACTION else f"operation {outcome.operation + 1}",
            why=outcome.rule,
            hint=hint,
            code=f"reason_{outcome.code}" if reason is None else reason.title,
        )
        self.outcome = outcome


@dataclass(frozen=True, slots=True)
class Outcome:
    """What became of a transaction: final at this height and block time, with this code at this operation.

    ``rule`` names what refused it, where a rule of the market did: a permission, an order, a calendar. Height 0: the
    node itself has refused it. ``open_until``: a refusal for missing authority or a missing fee is not remembered by
    the ledger, so the same bytes may still settle up to this height; 0: nothing will come of them any more.
    """

    id: bytes
    height: int
    time_ms: int
    code: int
    operation: int
    rule: str = ""
    open_until: int = 0

    @property
    def ok(self) -> bool:
        """Whether it did what it says."""
        return self.code == Reason.OK

    @property
    def reason(self) -> Reason | None:
        """The code by name; None for one that only newer programs know."""
        try:
            return Reason(self.code)
        except ValueError:
            return None

    def _repr_html_(self) -> str:
        rows = [("outcome", sentence_of(self.code)), ("rule", self.rule), ("height", f"{self.height:,}")]
        return html_table([row for row in (*rows, ("transaction", self.id.hex())) if row[1]])

    def check(self) -> Outcome:
        """Itself, if all went well; else raises Refused."""
        if not self.ok:
            raise Refused(self)
        return self


@dataclass(frozen=True, slots=True)
class News:
    """What became of a transaction so far. ``status`` None: it is settled, once and for all.

    Until then the newest word counts: a block can be left for another one (docs/reference/protocol/queries.md).
    """

    status: ProgressStatus | None
    outcome: Outcome


def outcomes_of(message: Settled | Progress) -> tuple[Outcome, ...]:
    """What a node tells in columns, an item for each transaction."""
    rules = dict(message.rules)
    return tuple(
        Outcome(
            message.ids[32 * i : 32 * i + 32],
            message.height,
            message.time_ms,
            int.from_bytes(message.codes[4 * i : 4 * i + 2], "big"),
            int.from_bytes(message.codes[4 * i + 2 : 4 * i + 4], "big"),
            rules.get(i, ""),
        )
        for i in range(len(message.ids) // 32)
    )
