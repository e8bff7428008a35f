"""The agreed settings of a FIX session, and its clock."""

from __future__ import annotations

import re
import time
from dataclasses import field
from typing import Final

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import BadConfiguration
from p2pledger.services.fix.codec import MAX_MESSAGE_BYTES
from p2pledger.services.fix.dictionary import Dictionary
from p2pledger.services.fix.standard import standard_dictionary

DEFAULT_QUOTA_BYTES: Final = 256 * 2**20


class Clock:
    """The machine's clocks. Tests replace them."""

    def utc_ms(self) -> int:
        return time.time_ns() // 1_000_000

    def monotonic_s(self) -> float:
        return time.monotonic()


@dataclass(frozen=True, slots=True)
class Settings:
    """One session, from our side: ``sender_comp_id`` is ours. Raises BadConfiguration."""

    begin_string: str
    """The session's BeginString: ``FIX44``, or ``FIXT11`` for FIX 5.0 SP2."""
    sender_comp_id: str
    target_comp_id: str
    dictionary: Dictionary | None = None
    """The counterparty's dictionary; by default the built-in one."""
    reset_on_logon: bool = False
    """Whether both sequence numbers restart at each logon. An initiator asks for that with ResetSeqNumFlag."""
    max_message_bytes: int = MAX_MESSAGE_BYTES
    max_clock_difference_s: int = 120
    history: int = 100_000
    """How many confirmed messages stay available for resends. Unconfirmed messages are never deleted."""
    quota_bytes: int = DEFAULT_QUOTA_BYTES
    """The size limit of stored messages, of which confirmed ones take at most half.

    An acceptor takes no requests while it is exceeded.
    """
    confirm_delivery: bool = True
    """Whether to send a TestRequest when business messages have been unconfirmed for a heartbeat interval."""
    is_test: bool = False
    """Whether this is a test session. Its messages have no effect, so a Logon may have TestMessageIndicator."""

    # Only an initiator uses the rest.
    heartbeat_s: int = 30
    username: str = ""
    password: str = field(default="", repr=False)
    send_next_expected: bool = False
    """Whether an initiator sends NextExpectedMsgSeqNum (789) to recover gaps at logon.

    An acceptor uses the field whenever the initiator does.
    """

    transient_types: frozenset[str] = frozenset()
    """The types of business messages that go stale, such as market data.

    Like session messages, they are never resent.
    """

    def __post_init__(self) -> None:
        standard_dictionary(self.begin_string)
        for comp_id in (self.sender_comp_id, self.target_comp_id):
            if not re.fullmatch(r"[ -~]{1,64}", comp_id):
                raise BadConfiguration(f"the CompID {comp_id!r} is not 1 to 64 printable ASCII characters")
        if self.dictionary is not None and self.dictionary.begin_string != self.begin_string:
            raise BadConfiguration(f"the dictionary of session {self.name} is for {self.dictionary.begin_string}")

    @property
    def name(self) -> str:
        """The session's name in the store and in logs, such as ``FIX.4.4:VENUE->CLIENT``."""
        return f"{self.begin_string}:{self.sender_comp_id}->{self.target_comp_id}"
