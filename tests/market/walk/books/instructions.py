"""Independent books of unwanted instructions: who may reject or replace one, and how long one stays unmatched."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from p2pledger.market.conditions.parties import holder_of
from p2pledger.market.features.settlement.rows import InstructionRow, Matched, Processing
from p2pledger.primitives.market.instructions import Affirm, Cancel, CorrectInstruction, Instruct, Origin
from p2pledger.primitives.responses.matching import SUPERSEDED
from tests.market.market_world import DAY_MS
from tests.market.walk.books.records import Block, name

_MAX_WAIT_MS = 90 * DAY_MS


def _may_be_withdrawn(block: Block, row: InstructionRow) -> bool:
    """From version 8 on, a firm can leave a trade that a deliverer has not affirmed, and a side ends with its trade."""
    if block.rules_version < 8:
        return False
    if row.matched is Matched.MATCHED:
        return row.affirmed < row.participants
    ended = (block.after.row(InstructionRow, x.instruction) for x in block.operations if isinstance(x, Cancel))
    return row.is_side and any(each.matched and each.reference == row.reference != "" for each in ended)


class Instructions:
    """Follows the open instructions that parties have entered from rules version 7 on."""

    def __init__(self, counts: Counter[str]) -> None:
        self._counts = counts
        self._open: dict[bytes, tuple[int, set[bytes]]] = {}
        """The time of entry, and the accounts that have agreed."""

    def block(self, block: Block) -> Iterator[str]:
        cancelled: dict[bytes, list[bool]] = {}
        corrected = {each.instruction for each in block.operations if isinstance(each, CorrectInstruction)}
        for each in block.operations if block.rules_version >= 7 else ():
            if isinstance(each, Instruct) and each.origin is Origin.PARTY:
                self._open[each.id] = block.time_ms, {each.by}
            elif isinstance(each, CorrectInstruction) and each.instruction in self._open:
                del self._open[each.instruction]  # It has new dates, and needs new affirmations.
            elif isinstance(each, Affirm) and each.instruction in self._open:
                self._open[each.instruction][1].add(each.account)
            elif isinstance(each, Cancel) and each.instruction in self._open:
                cancelled.setdefault(each.instruction, []).append(each.by in self._open[each.instruction][1])
                if holder_of(block.after, each.by) not in [
                    holder_of(block.after, x) for x in self._open[each.instruction][1]
                ]:
                    row = block.after.row(InstructionRow, each.instruction)
                    self._counts["instructions: rejected"] += not row.pair
                    if row.is_open and not row.pair and not row.conflict and each.instruction not in corrected:
                        yield f"{name(each.by)} has rejected an instruction, which stays open"
        for identifier, (entered_ms, _) in list(self._open.items()):
            row, is_overdue = block.after.row(InstructionRow, identifier), block.time_ms >= entered_ms + _MAX_WAIT_MS
            if row is None or row.pair or not row.is_open:
                del self._open[identifier]
            if row is None or row.pair:  # A pair carries affirmations over, which these books do not follow.
                continue
            # A nearer date has the ordinary expiry of 20 business days, which outages extend.
            is_distant = (row.settle_day + 20) * DAY_MS >= entered_ms + _MAX_WAIT_MS
            if row.is_open and row.matched is Matched.UNMATCHED and is_overdue and is_distant and not block.has_backlog:
                yield f"an instruction of {name(row.by)} is still unmatched after 90 days"
            elif row.rule == "rejected by a participant" and all(cancelled.get(identifier, ())):
                if not _may_be_withdrawn(block, row):
                    yield f"an instruction of {name(row.by)} was rejected by an account that had agreed, or by nobody"
            elif row.rule == SUPERSEDED:
                self._counts["instructions: replaced"] += 1
                steps = [x for x in block.operations if isinstance(x, Affirm) and x.account == row.by]
                others = [block.after.row(InstructionRow, x.instruction) for x in steps if not x.separate]
                if not row.reference or (row.counterparty, row.reference) not in [(x.by, x.reference) for x in others]:
                    yield f"an instruction of {name(row.by)} was replaced by another trade"
            elif row.processing is Processing.CANCELLED and row.rule == "not matched in time":
                self._counts["instructions: timed out"] += is_overdue
                if not is_overdue and block.time_ms < row.settle_day * DAY_MS:
                    yield f"an instruction of {name(row.by)} expired before its settlement date and its 90 days"
