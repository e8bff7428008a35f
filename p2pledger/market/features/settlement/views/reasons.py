"""Reason codes for an instruction's status, from each reader's perspective.

The ledger stores one code for an instruction, from the perspective of the blocking side. ISO 20022 has a code for each
side, so each side gets its own:

    the blocking side         it reads    its counterparty reads
    lacks securities          LACK        CLAC
    lacks money               MONY        CMON
    holds the instruction     PREA        PRCY

Older rules also write NMAT and NARR, which are not ISO 20022 reason codes. NMAT is reported as IIND if the references
differ; otherwise both are reported as OTHR. Mismatches are found by comparing the two instructions again, so that both
values can be reported. Only the two sides of a break are compared: any other side's counterpart is missing (CMIS).
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence, Set
from dataclasses import dataclass
from functools import cached_property
from types import MappingProxyType
from typing import Final

from p2pledger.market.conditions.calendars import require_calendar
from p2pledger.market.conditions.parties import holder_of, same_party
from p2pledger.market.features.settlement.credit.usage import committed_to
from p2pledger.market.features.settlement.legs.fees import visible_legs
from p2pledger.market.features.settlement.matching.linking import conflicting_trade
from p2pledger.market.features.settlement.queue.views import priority_text
from p2pledger.market.features.settlement.rows import (
    LINK_REFUSED,
    InstructionRow,
    IsoReason,
    LegRow,
    Matched,
    Processing,
    Situation,
    legs_of,
    participants_of,
    require_instruction,
)
from p2pledger.market.features.settlement.search import match_index
from p2pledger.market.features.settlement.search.firms import legs_by_firm
from p2pledger.market.features.settlement.search.statements import statement_of
from p2pledger.market.features.settlement.search.terms import MATCHING_FIELDS, sorted_numbers
from p2pledger.market.features.settlement.trade.obstacles import obstacle_of
from p2pledger.market.features.settlement.trade.parts import Pieces, trade_of
from p2pledger.market.features.settlement.trade.trade_keys import subject_of
from p2pledger.market.features.settlement.upgrades.unordered_index import nearest
from p2pledger.market.features.settlement.views.break_pairing import Counterparts
from p2pledger.market.features.settlement.views.shortfalls import short_of_legs
from p2pledger.market.features.settlement.views.waits import wait_of
from p2pledger.market.reading.access import Reading
from p2pledger.market.reading.shortfalls import lacks_text
from p2pledger.market.rule import require_asset
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.market.instructions import Origin
from p2pledger.primitives.names import AssetKind
from p2pledger.primitives.responses.matching import WITHDRAWN
from p2pledger.primitives.responses.views import ShortLine, SideLine
from p2pledger.primitives.text.amounts import amount_text
from p2pledger.primitives.text.dates import day_text

COUNTERPARTY_CODES: Final[Mapping[str, str]] = MappingProxyType({"LACK": "CLAC", "MONY": "CMON", "PREA": "PRCY"})
"""Maps the reason code that the blocking side sees to the code that its counterparty sees."""

_DIFFERENCES: Final[Mapping[str, str]] = MappingProxyType(
    {
        "securities": "the securities differ",
        "quantities": "the quantities differ",
        "cash": "the cash legs differ",
        "trade_day": "the trade dates differ",
        "settle_day": "the settlement dates differ",
        "calendar": "the calendars differ",
        "amounts": "the amounts differ",
        "reference": "the references differ",
        "accounts": "the sides name different accounts",
        "charges": "a side states a charge that its payer does not state",
    }
)
"""Maps each matching field to the explanation of a mismatch in it."""

MEANINGS: Final[Mapping[str, str]] = MappingProxyType(
    {
        "CMIS": "the counterparty has neither affirmed the trade nor instructed it",
        "DSEC": "the securities differ from those of the counterparty's instruction",
        "DQUA": "the quantities differ",
        "DMON": "the cash legs or their amounts differ",
        "DTRD": "the trade dates differ",
        "DDAT": "the settlement dates or their calendars differ",
        "IIND": "the references differ",
        "SAFE": "the accounts differ",
        "FUTU": "awaiting the settlement date",
        "CYCL": "awaiting the next settlement cycle",
        "PREA": "you have put it on hold",
        "PRCY": "your counterparty has put it on hold",
        "LACK": "you have insufficient securities",
        "CLAC": "your counterparty has insufficient securities",
        "MONY": "you have insufficient cash",
        "CMON": "your counterparty has insufficient cash",
        "LATE": "the cut-off on its settlement date has passed",
        "SBLO": "a regulatory order stops it",
        "CANI": "its instructing parties cancelled it, or one of them has requested cancellation",
        "CANS": "the ledger cancelled it: it was not matched or settled in time, or an order seized its units",
        "OTHR": "another reason: a participant has not affirmed it, or a rule refuses it",
    }
)
"""Each reported code, and its meaning to the reader."""


@dataclass(frozen=True, slots=True)
class _Reason:
    """A reason code with its explanation. ``code`` is the one seen by the accounts that block settlement
    (``because_of``).
    """

    code: str = ""
    sentence: str = ""
    because_of: tuple[bytes, ...] = ()


def moved_text(row: InstructionRow) -> str:
    """Return a sentence saying that an instruction was moved from a day closed at short notice; empty if it was not."""
    if not row.moved:
        return ""
    return f"moved to {day_text(row.effective_day)} without penalty: {row.moved}"


class Standing:
    """Explains one instruction's status. It reads the state once, however many readers ask."""

    def __init__(
        self, read: Reading, identifier: bytes, row: InstructionRow, counterparts: Counterparts | None = None
    ) -> None:
        self._read, self._identifier, self._row = read, identifier, row
        self._counterparts = counterparts or Counterparts(read)
        self._principal = identifier if row.is_principal else row.pair

    @property
    def sentence(self) -> str:
        """The explanation, such as ``the amounts differ, 10,125.50 against 10,152.50``, with its own value first.

        It is empty if there is nothing to say. A move from a closed day is always stated, so that nobody takes it for a
        fail. Gateways pass it on to the other firm, so it never names a customer.
        """
        priority = priority_text(self._read, self._principal) if self._row.is_open else ""
        return "; ".join(filter(None, (self._reason.sentence, self._parts_text(), moved_text(self._row), priority)))

    @cached_property
    def _pieces(self) -> Pieces:
        return self._read.books.row(Pieces, Pieces.key(self._principal)) or Pieces()

    def _parts_text(self) -> str:
        """Describe earlier partial settlements, such as ``400 of 1,000 settled earlier in 1 part``.

        The instruction's legs show only the remainder.
        """
        parts, settled = self._pieces.parts, self._pieces.settled
        if not parts:
            return ""
        count = f"{parts} part{'s' * (parts > 1)}"
        principal = require_instruction(self._read.books, self._principal)
        if principal.transformed_ms:  # It may now deliver several securities, or none.
            return f"{count} settled earlier"
        rest = trade_of(self._read.books, self._principal, principal).delivery
        some, whole = (amount_text(each, self._read.decimals(rest.asset)) for each in (settled, settled + rest.amount))
        return f"{some} of {whole} settled earlier in {count}"

    def code(self, reader: bytes) -> str:
        """Return the reason code as this account's side sees it. An outsider sees the blocking side's code."""
        found = self._reason
        is_own = not found.because_of or any(self._is_same_side(reader, account) for account in found.because_of)
        if is_own or not any(self._is_same_side(reader, account) for account in self._parties):
            return found.code
        return COUNTERPARTY_CODES.get(found.code, found.code)

    def _is_same_side(self, one: bytes, two: bytes) -> bool:
        """In a trade between two firms, each is one side with its customers. Elsewhere a sub-account stands alone."""
        books = self._read.books
        firm = holder_of(books, one)
        return same_party(books, one, two) or (firm in self._firms and firm == holder_of(books, two))

    @cached_property
    def _firms(self) -> Set[bytes]:
        """The two firms that the instruction names, or of a venue's trade; none if it stays within one firm."""
        books, row = self._read.books, self._row
        key = subject_of(books, self._identifier, row) if row.origin is Origin.VENUE else None
        firms = {holder_of(books, each) for each in (key.firms if key else (row.by, row.counterparty)) if each}
        return firms if len(firms) == 2 else frozenset()

    @property
    def at_fault(self) -> tuple[bytes, ...]:
        """The accounts that are short, have put the instruction on hold or have not affirmed it; none if no party is
        the cause.
        """
        if self._row.conflict:
            return (self._row.by,)
        if self._row.reason is IsoReason.NMAT:
            listed = participants_of(self._read.books, self._principal)
            return tuple(account for account, stated in listed if not stated.affirmed)
        obstacle = obstacle_of(self._read.books, self._principal)
        return (obstacle.owner,) if obstacle is not None and obstacle.owner else self._reason.because_of

    def sides(self) -> tuple[SideLine, ...]:
        """Return the reason code as each participant sees it."""
        accounts = [account for account, _ in participants_of(self._read.books, self._principal)]
        return tuple(SideLine(account, self._read.owner_or_digits(account), self.code(account)) for account in accounts)

    @cached_property
    def legs(self) -> list[LegRow]:
        """The legs that settle: of a matched pair, those of the principal, which is the seller's instruction."""
        return legs_of(self._read.books, self._principal)

    @cached_property
    def _parties(self) -> dict[bytes, None]:
        return dict.fromkeys(account for leg in self.legs for account in (leg.giver, leg.taker))

    @cached_property
    def _reason(self) -> _Reason:
        row = self._row
        rule = _without_leg(row.rule)
        if row.is_open and row.processing is Processing.ACCEPTED and row.matched is Matched.UNMATCHED:
            return self._unmatched()
        match row.reason:
            case IsoReason.NONE:
                return _Reason()
            case IsoReason.FUTU | IsoReason.CYCL if row.affirmed < row.participants and (who := self._unaffirmed()):
                return _Reason("OTHR", who)  # A venue's instruction is matched on entry, affirmed or not.
            case IsoReason.FUTU if require_calendar(self._read.books, row.calendar).real_time:
                return _Reason("FUTU", f"{MEANINGS['FUTU']}, on which its market settles in real time")
            case IsoReason.CYCL if require_calendar(self._read.books, row.calendar).real_time:
                return _Reason("CYCL", "awaiting its next attempt; its market settles in real time while it is open")
            case IsoReason.PREA:
                holding = self._who("held")
                return _Reason("PREA", f"put on hold by {self._names(holding)}", holding)
            case IsoReason.LACK | IsoReason.MONY:
                return self._lacking()
            case IsoReason.NMAT:
                return _Reason("OTHR", self._unaffirmed() or "a deliverer had not affirmed it")
            case IsoReason.LATE if row.processing is Processing.REJECTED:
                return _Reason("LATE", f"only {row.legs_there} of its {row.leg_count} legs arrived in time")
            case IsoReason.SBLO:
                return _Reason("SBLO", f"{rule or 'a regulatory order'} stops it")
            case IsoReason.NARR:
                obstacle = obstacle_of(self._read.books, self._principal)
                whose = f" for {self._read.owner_text(obstacle.owner)}" if obstacle and obstacle.owner else ""
                return _Reason("OTHR", f"a rule refuses it{whose}{f': {rule}' if rule else ''}")
            case IsoReason.CANI if row.is_open:
                return _Reason("CANI", f"{self._names(self._who('cancels'))} asked for its cancellation")
            case IsoReason.CANI if row.situation in (Situation.SUPERSEDED, Situation.BOOKED_BY_FIRMS):
                return _Reason("CANI", row.rule)
            case IsoReason.CANI if row.rule == WITHDRAWN:
                return _Reason("CANI", f"its sender withdrew it; {WITHDRAWN}")
            case IsoReason.CANI if row.situation is Situation.REJECTED_BY_PARTICIPANT:
                return _Reason("CANI", "a participant that had not agreed to it rejected it")
            case IsoReason.CANI if count := self._pieces.allocations:
                return _Reason("CANI", f"replaced by {count} allocation{'s' * (count > 1)}")
            case IsoReason.CANI:
                return _Reason("CANI", "its instructing parties cancelled it")
            case IsoReason.CANS:
                what, _, last = rule.partition(": ")
                last = f", the last reason was {_CORRECTED.get(last, last)}" if last else ""
                return _Reason("CANS", f"the ledger cancelled it: {what}{last}")
        return _Reason(str(row.reason), MEANINGS[row.reason])

    def _who(self, stated: str) -> tuple[bytes, ...]:
        """Return the participants whose ``AffirmationRow`` has the flag ``stated`` set."""
        listed = participants_of(self._read.books, self._principal)
        return tuple(account for account, row in listed if getattr(row, stated))

    def _names(self, accounts: Sequence[bytes]) -> str:
        return " and ".join(dict.fromkeys(map(self._read.owner_text, accounts))) or "somebody"

    def _unaffirmed(self) -> str:
        """Return a sentence that names the participants who have not affirmed; empty if all have."""
        listed = participants_of(self._read.books, self._principal)
        missing = [account for account, stated in listed if not stated.affirmed]
        return f"not affirmed by {self._names(missing)}" if missing else ""

    def _lacking(self) -> _Reason:
        """Name the party that was short at the last attempt, and then any other that is short now."""
        row, number = self._row, _leg_of(self._row.rule)
        if number is None or number >= len(self.legs):
            return _Reason(str(row.reason), "something is missing")
        leg = self.legs[number]
        trade = require_instruction(self._read.books, self._principal)
        short = short_of_legs(self._read, self.legs, committed_to(self._read.books, self._principal, trade))
        who = self._read.owner_text(leg.giver)
        liable = [line for line in short if (line.account, line.asset) == (leg.giver, leg.asset)]
        reported = self._lacks_text(liable[0]) if liable else f"{who} lacked {self._read.labels.asset(leg.asset)}"
        if not liable and self._read.scope.may_read(leg.giver, leg.asset):
            reported += ", but now has enough"
        reported += "".join(f"; {self._lacks_text(line)}" for line in short if line not in liable)
        if cause := _without_leg(row.rule):
            reported += f" ({cause})"
        return _Reason(str(row.reason), reported, (leg.giver,))

    def _lacks_text(self, line: ShortLine) -> str:
        return lacks_text(line, self._read.labels.asset(line.asset))

    def _unmatched(self) -> _Reason:
        """Return why an instruction is unmatched: how the counterparty's instruction differs, if there is one."""
        row, books = self._row, self._read.books
        if wait := wait_of(self._read, self._identifier, row):
            return _Reason(wait.code, wait.sentence)
        if not row.counterparty:
            return _Reason("OTHR", self._unaffirmed())
        if trade := conflicting_trade(books, self._identifier, row):
            if row.situation is Situation.LINK_REFUSED:
                return _Reason("OTHR", f"{LINK_REFUSED} {trade.hex()[:16]}; a correction links it or shows the reason")
            return _Reason("OTHR", f"its terms differ from trade {trade.hex()[:16]}, which its common reference names")
        if row.conflict:
            return _Reason("OTHR", "the trade that it named is cancelled, booked or retired; correct or cancel it")
        with_accounts = self._read.block.has(Gate.PLACE_OF_TRADE)
        mine = statement_of(books, self._identifier, row, with_accounts=with_accounts)
        found, _ = match_index.nearest(books, mine) or nearest(books, mine) or (b"", "")
        if found and self._read.block.has(Gate.TRADES_SETTLE_ONCE):
            found = self._counterparts.find(self._identifier, row, found)
        if found:
            other = require_instruction(books, found)
            theirs = statement_of(books, found, other, with_accounts=with_accounts)
            if field := next((each for each in MATCHING_FIELDS if not mine.agrees(theirs, each.name)), None):
                values = self._values(field.name, self._identifier, row, found, other)
                return _Reason(field.reported_reason, f"{_DIFFERENCES[field.name]}{values}")
        return _Reason("CMIS", f"{self._read.owner_text(row.counterparty)} has neither affirmed it nor instructed it")

    def _values(self, field: str, mine: bytes, row: InstructionRow, theirs: bytes, other: InstructionRow) -> str:
        """Describe the two instructions' values in the field in which they differ, this one's first."""
        if field in ("accounts", "charges"):
            return ""
        if field in ("trade_day", "settle_day"):
            return _against(day_text(getattr(row, field)), day_text(getattr(other, field)))
        if field in ("reference", "calendar"):
            return _against(getattr(row, field) or "none", getattr(other, field) or "none")
        kind = AssetKind.SECURITY if field in ("securities", "quantities") else AssetKind.MONEY
        ours, others = self._of_kind(mine, kind), self._of_kind(theirs, kind)
        if field in ("quantities", "amounts"):
            # Deliverers, receivers and assets agree, so the amounts are in the same order.
            most = min(row.tolerance, other.tolerance) if field == "amounts" else 0
            for one, two in zip(ours, others, strict=True):
                if abs(one.amount - two.amount) > most:
                    if not (self._is_visible(mine, row, one) and self._is_visible(theirs, other, two)):
                        return ""
                    decimals = self._read.decimals(one.asset)
                    return _against(amount_text(one.amount, decimals), amount_text(two.amount, decimals))
        one_text, other_text = _assets_text(self._read, ours), _assets_text(self._read, others)
        if one_text == other_text:
            return f": {one_text} has another deliverer or receiver"
        return _against(one_text, other_text)

    def _is_visible(self, identifier: bytes, row: InstructionRow, leg: LegRow) -> bool:
        return leg in visible_legs(self._read.scope, self._read.books, identifier, row)

    def _of_kind(self, identifier: bytes, kind: AssetKind) -> list[LegRow]:
        """Return the legs in securities or in money, in the order in which they are compared."""
        books = self._read.books
        legs = legs_of(books, identifier)
        numbers = sorted_numbers(legs_by_firm(require_instruction(books, identifier), legs))
        return [legs[at] for at in numbers if require_asset(books, legs[at].asset).kind is kind]


_CORRECTED: Final[Mapping[str, str]] = MappingProxyType({"NMAT": "OTHR", "NARR": "OTHR"})
"""Replacements for the codes that older rules write, which ISO 20022 does not have."""


def _against(mine: str, theirs: str) -> str:
    return f", {mine} against {theirs}"


def _assets_text(read: Reading, legs: Sequence[LegRow]) -> str:
    return " and ".join(dict.fromkeys(read.labels.asset(leg.asset) for leg in legs)) or "none"


def _leg_of(rule: str) -> int | None:
    """Return the leg number with which a rule's name begins, or None."""
    number = rule.removeprefix("leg ").partition(":")[0]
    return int(number) if rule.startswith("leg ") and number.isdecimal() else None


def _without_leg(rule: str) -> str:
    """Return a rule's name without the number of the leg that broke it."""
    return rule if _leg_of(rule) is None else rule.partition(": ")[2]
