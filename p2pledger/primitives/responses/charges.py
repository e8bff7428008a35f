"""The response about a trade's charges: its fees, taxes, commissions and rebates."""

from __future__ import annotations

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.responses.views import LegLine


@dataclass(frozen=True, slots=True)
class InstructionCharges:
    """The charges of an instruction and its trade, as far as the reader may see them.

    ``positions`` says which of the instruction's ``legs``, as the view ``instruction`` lists them, are charges. ``own``
    are the charges among the legs of its trade. ``added`` are those that the trade's other instructions have stated,
    which cannot stop it. Trades that were matched before rules version 9 have no charges.
    """

    positions: tuple[int, ...] = ()
    own: tuple[LegLine, ...] = ()
    added: tuple[LegLine, ...] = ()
