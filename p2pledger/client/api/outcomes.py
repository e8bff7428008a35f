"""The outcome of a transaction."""

from __future__ import annotations

from dataclasses import field
from struct import Struct
from typing import Final, Self

from p2pledger.primitives.chain.messages import Progress, ProgressStatus, Settled
from p2pledger.primitives.chain.transactions import Open
from p2pledger.primitives.chain.validity import validity_text
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.names import opened_account_id
from p2pledger.primitives.reasons import (
    ALREADY_BOOKED_HINT,
    MAY_BE_NEEDED_EARLIER,
    NEEDED_EARLIER,
    NEEDED_EARLIER_HINT,
    WHOLE_TRANSACTION,
    Reason,
    reason_message,
)
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.display import escape_invisible, html_table

_RECEIPT: Final = Struct(">HH")
"""A reason code, and the index of the refused operation."""


class Refused(P2PLedgerError):
    """The ledger or the node refused a transaction. ``code`` names the reason, and ``outcome`` has the details."""

    code = "refused"

    def __init__(self, outcome: Outcome) -> None:
        reason = outcome.reason
        hint = (
            f"The same signed transaction may still settle until {validity_text(outcome.open_until)}"
            if outcome.open_until
            else ""
        )
        if reason is Reason.ALREADY_BOOKED:
            hint = ". ".join(filter(None, (ALREADY_BOOKED_HINT, hint)))
        elif outcome.rule in (MAY_BE_NEEDED_EARLIER, NEEDED_EARLIER):
            hint = ". ".join(filter(None, (NEEDED_EARLIER_HINT, hint)))
        super().__init__(
            reason_message(outcome.code).rstrip("."),
            where="" if outcome.operation == WHOLE_TRANSACTION else f"operation {outcome.operation + 1}",
            why=escape_invisible(outcome.rule),  # Other users' text may be part of it.
            hint=hint,
            code=f"reason_{outcome.code}" if reason is None else reason.title,
        )
        self.outcome = outcome


@dataclass(frozen=True, slots=True)
class Outcome:
    """The final result of a transaction: its block's height and time, its reason code, and the refused operation.

    ``rule`` names the permission, regulatory order or calendar that refused it. Height 0 means that the node refused
    it. The ledger does not record a refusal for missing authority or a missing fee, so the same bytes may still settle
    up to ``open_until``, which is the transaction's ``valid_until``: a Unix time in milliseconds if it is at least
    2^40, and else a height. 0 means that they cannot.

    ``objects`` has, for each operation of a successful transaction, the hexadecimal identifier of the record that it
    created, or "". ``Client.wait_settled`` and the streams know only transaction ids, and leave it empty.

    ``is_repeat`` means that this is the outcome of an earlier call with the same idempotency key.
    """

    id: bytes
    height: int
    time_ms: int
    code: int
    operation: int
    rule: str = ""
    open_until: int = 0
    objects: tuple[str, ...] = field(default=(), compare=False)
    is_repeat: bool = field(default=False, compare=False, kw_only=True)

    @property
    def made(self) -> str:
        """The identifier of the first account, instruction, repo or other record that was created, or ""."""
        return next(filter(None, self.objects), "")

    @property
    def ok(self) -> bool:
        """Whether the transaction succeeded."""
        return not self.code

    @property
    def reason(self) -> Reason | None:
        """The code as a ``Reason``, or None if this version does not know it."""
        try:
            return Reason(self.code)
        except ValueError:
            return None

    def _repr_html_(self) -> str:
        rows = [("outcome", reason_message(self.code)), ("rule", self.rule), ("height", f"{self.height:,}")]
        return html_table([row for row in (*rows, ("made", self.made), ("transaction", self.id.hex())) if row[1]])

    def check(self) -> Self:
        """Return this outcome if the transaction succeeded, else raise ``Refused``."""
        if not self.ok:
            raise Refused(self)
        return self


@dataclass(frozen=True, slots=True)
class ProgressUpdate:
    """The progress of a transaction. ``status`` is None once it is final.

    Until then only the latest report counts, since a block can be replaced (docs/reference/protocol/queries.md).
    """

    status: ProgressStatus | None
    outcome: Outcome


def created_record_id(operation: Operation) -> str:
    """Return the hexadecimal identifier of the record that an operation creates, or "" if it creates none."""
    if isinstance(operation, Open):
        return opened_account_id(operation.opener, operation.salt, operation.policy.values()).hex()
    made = getattr(operation, "id", b"")
    return made.hex() if isinstance(made, bytes) else ""


def outcomes_of(message: Settled | Progress) -> tuple[Outcome, ...]:
    """Return one outcome for each transaction of a node's message."""
    rules, ids, height, time_ms = dict(message.rules), message.ids, message.height, message.time_ms
    return tuple(
        [
            Outcome(ids[32 * at : 32 * at + 32], height, time_ms, code, operation, rules.get(at, ""))
            for at, (code, operation) in enumerate(_RECEIPT.iter_unpack(message.codes))
        ]
    )
