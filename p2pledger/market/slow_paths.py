"""The branches of the rules that the compiled core leaves to Python.

A simple transaction that takes one is *unusual*, and bears a surcharge (``execution/surcharges.py``). The rule only
reports the branch, with ``WorkMeter.note``. Unusual cases that follow from an operation and the state alone are the
predicates of ``features/settlement/unusual.py``.

This list is part of the protocol (docs/reference/protocol/governance.md). To add a branch, to drop one or to port one
to the core takes a gate.
"""

from __future__ import annotations

from enum import Enum, auto


class SlowPath(Enum):
    """A branch of a rule that makes a simple transaction unusual."""

    # Any simple transaction
    WIND_DOWN = auto()
    """A sub-account that may only wind down signs, or pays the fee."""
    PRIVATE_REPEAT = auto()
    """An equal operation has made a record under a private identifier."""
    EX_DATE_CLAIM = auto()
    """A buyer comes to owe its seller a dividend that was ex when they agreed."""

    # Trading orders
    ORDER_ON_COMMITMENT = auto()
    """A venue's order draws on units that the account has committed to the venue."""
    FILL_REFUSED = auto()
    """A rule cancels an order in a match."""
    MATCH_LIMIT = auto()
    """A match exceeds the transaction's effort, or a fill-or-kill order reaches its limit on matches."""
    OWN_UNCROSSING = auto()
    """The transaction has made a book uncross, and then meets a book that uncrosses."""

    # The entry of an instruction
    IMPLIED_COUNTERPARTY = auto()
    """A side names no counterparty."""
    ANSWERING_SIDE = auto()
    """A side names the instruction that it answers."""
    USED_OWN_REFERENCE = auto()
    """An earlier side of the sender's firm may have the same own reference and trade date."""
    OLD_TRADE_DATE = auto()
    """The trade date is before the duplicate window or a reorganisation."""
    DUE_BEFORE_TRADE_KEYS = auto()
    """A side with a common reference was due before the upgrade that brought trade keys."""
    FOREIGN_LEG = auto()
    """An instruction with a counterparty states another party's fee, and the network may be closed."""
    DEFAULTER = auto()
    """The instruction is rejected because it names a defaulter."""
    REPORT_OF_MONEY = auto()
    """A venue's report moves only money."""
    UNAFFIRMED_REPORT = auto()
    """A venue's report that waited unmatched becomes a trade, and still lacks an affirmation."""

    # Matching
    REGISTRATION = auto()
    """The trades of one of the firms are getting new trade keys."""
    LISTED_TRADE = auto()
    """The instruction is compared with a trade or side that is listed under its trade key or its terms."""
    REPORT_IN_DOUBT = auto()
    """A venue's report is held back, because it may repeat the firms' own trade."""
    LONG_SEARCH = auto()
    """The search for a counterpart takes more than ``FREE_SEARCH_STEPS``."""
    COUNTERPART_SKIPPED = auto()
    """A counterpart can no longer trade, or is put in doubt."""
    PAIRING_REFUSED = auto()
    """A rule refuses the pair, so both sides go on waiting."""
    ADDED_CHARGES = auto()
    """The second side of a pair adds charges to the trade."""
    LATE_MATCH = auto()
    """A trade becomes agreed after the cut-off of its settlement date, and after its trade date."""

    # Affirmation and settlement
    OWN_SIDE_CANDIDATE = auto()
    """The affirming firm has waiting sides or earlier affirmations that may be of the same trade."""
    ANSWER_TO_DOUBT = auto()
    """An affirmation says that an unmatched report, or the firm's own side, is a separate trade."""
    COMMITTED_UNITS_GONE = auto()
    """Some of the units that were committed to a trade are no longer there."""
