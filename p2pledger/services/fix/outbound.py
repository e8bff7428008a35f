"""The sending half of a session: numbering, storing, resending, and the knowledge of what has arrived.

The store is the only queue. A message is numbered and stored when it is sent, whether or not a connection exists, and a
connection reads from the store as fast as its socket allows. A resend is a second range to read, so neither a slow
reader nor a large resend takes memory, and a message whose transaction is rolled back never reaches a socket.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from typing import Final

from p2pledger.services.fix.codec import encode, frame
from p2pledger.services.fix.dictionary import Dictionary
from p2pledger.services.fix.message import ADMIN_TYPES, Message, format_timestamp
from p2pledger.services.fix.settings import Clock, Settings
from p2pledger.services.fix.store import Numbers, SessionLog, StoredMessage
from p2pledger.services.fix.tags import Tag

_CHUNK_BYTES: Final = 65_536
_MAX_RESENDS: Final = 16
_MAX_SCANNED: Final = 4_096
"""The maximum number of stored messages scanned for one chunk of a resend.

It bounds the pause for other connections.
"""
_STALE_MS: Final = 30_000
_GAP_FILLED: Final = ADMIN_TYPES - {"3"}
"""The types that a resend replaces by a gap fill: all session messages but Reject.

They leave the store when their connection ends.
"""
_STAMPED: Final = frozenset({8, 9, 34, 35, 43, 49, 52, 56, 122})
"""The header fields that only the session sets."""
_CARRIED: Final = "+"
"""The prefix that marks the stored type of a message carried over from before a sequence reset.

Its stored frame still has the old number.
"""


class Outbound:
    """The outbound messages of a session. All methods that touch the log need a transaction of the store."""

    def __init__(self, settings: Settings, dictionary: Dictionary, log: SessionLog, clock: Clock) -> None:
        self._settings, self._dictionary, self._log, self._clock = settings, dictionary, log, clock
        self._comp_ids = f"49={settings.sender_comp_id}\x0156={settings.target_comp_id}\x01"
        self._gap_filled = _GAP_FILLED | settings.transient_types
        self._unconfirmable = ADMIN_TYPES | settings.transient_types
        self.stop()

    def stop(self) -> None:
        """Reset the sending state that belongs to the current connection."""
        self._front = b""
        self._resends: deque[tuple[int, int]] = deque()
        self._next = 1
        self.last: int | None = 0
        """The last sequence number that this connection may send; None if it may send every stored message."""

    def _stamp(self, number: int, time_ms: int) -> str:
        return f"34={number}\x01{self._comp_ids}52={format_timestamp(time_ms)}\x01"

    def _encode(self, message: Message, number: int, time_ms: int) -> bytes:
        if message.header.values:
            # PossResend comes first, where ``_frame`` finds it.
            header = {Tag.PossResend.value: message.header.values.get(Tag.PossResend), **message.header.values}
            message = Message(message.type, message, {tag: header[tag] for tag in header if tag not in _STAMPED})
        return encode(self._settings.begin_string, message, self._stamp(number, time_ms), self._dictionary.data_fields)

    def store(self, message: Message) -> int:
        """Number and store a message, and return its number."""
        number, now_ms = self._log.numbers.next_out, self._clock.utc_ms()
        self._log.append(message.type, now_ms, self._encode(message, number, now_ms))
        return number

    def send_first(self, message: Message) -> int:
        """Send a Logon, or the Logout that refuses one, ahead of all stored messages.

        Only its number is stored, because a Logon may hold a password. Earlier messages are sent on request only.
        """
        number = self._log.numbers.next_out
        self._front += self._encode(message, number, self._clock.utc_ms())
        self._log.update(next_out=number + 1)
        self._next, self.last = number + 1, number
        self._resends.clear()
        return number

    def resend(self, first: int, last: int) -> None:
        """Queue a range of sequence numbers for resending; ``last`` is 0 for no end.

        Messages that were never sent are left out, since they follow anyway.
        """
        last = min(last or self._next, self._next - 1)
        if first > last:
            return
        self._resends.append((first, last))
        if len(self._resends) > _MAX_RESENDS:
            firsts, lasts = zip(*self._resends, strict=True)
            self._resends = deque([(min(firsts), max(lasts))])

    @property
    def is_up_to_date(self) -> bool:
        """Whether ``take`` has nothing to return."""
        last = self._log.numbers.next_out - 1 if self.last is None else self.last
        return not (self._front or self._resends) and self._next > last

    @property
    def unsent(self) -> int:
        """The number of stored messages that the connection has not sent yet, not counting resends."""
        return self._log.numbers.next_out - self._next

    def take(self) -> bytes:
        """Return the next bytes for the connection; none if it is up to date."""
        if self._front:
            data, self._front = self._front, b""
            return data
        if self._resends:
            return self._take_resend()
        last = self._log.numbers.next_out - 1 if self.last is None else self.last
        if self._next > last:
            return b""
        chunk, first, now_ms, has_transient = bytearray(), self._next, self._clock.utc_ms(), False
        for stored in self._log.messages(first, last):
            has_transient |= stored.type in self._gap_filled
            # After a long wait, or a correction of the clock, the first SendingTime would be refused as inaccurate.
            raw = self._frame(stored)
            chunk += self._again(raw) if abs(now_ms - stored.time_ms) > _STALE_MS else raw
            if len(chunk) >= _CHUNK_BYTES:
                last = stored.number
                break
        self._next = last + 1
        self._note_written(first, last)
        if has_transient:
            self._log.discard(first, last, self._gap_filled)
        return bytes(chunk)

    def discard_unsent(self) -> None:
        """Delete the unsent session messages and transient messages when a connection ends."""
        self._log.discard(self._next, self._log.numbers.next_out, self._gap_filled)

    def _take_resend(self) -> bytes:
        first, last = self._resends.popleft()
        chunk, position = bytearray(), first
        for count, stored in enumerate(self._log.messages(first, last)):
            if len(chunk) >= _CHUNK_BYTES or count >= _MAX_SCANNED:
                self._resends.appendleft((stored.number, last))
                last = stored.number - 1
                break
            if stored.type not in self._gap_filled:
                chunk += self._gap_fill(position, stored.number) + self._again(self._frame(stored))
                position = stored.number + 1
        self._note_written(first, last)
        return bytes(chunk + self._gap_fill(position, last + 1))

    def _gap_fill(self, first: int, following: int) -> bytes:
        if first == following:
            return b""
        message = Message("4", {Tag.NewSeqNo: following, Tag.GapFillFlag: True})
        return self._again(self._encode(message, first, self._clock.utc_ms()))

    def _again(self, raw: bytes) -> bytes:
        """Mark a stored frame as a possible duplicate. Its other bytes are copied, never parsed and rebuilt."""
        before, _, after = raw[raw.index(b"\x0135=") + 1 : -7].partition(b"\x0152=")
        now = format_timestamp(self._clock.utc_ms()).encode()
        # If the clock was set back, OrigSendingTime must not follow SendingTime, which must be accurate.
        after = min(now, after[: len(now)]) + after[len(now) :]
        return frame(self._settings.begin_string, b"%b\x0143=Y\x0152=%b\x01122=%b" % (before, now, after))

    def _note_written(self, first: int, last: int) -> None:
        written = self._log.numbers.written
        if last > written and (first <= written + 1 or not any(self._business(written + 1, first - 1))):
            self._log.update(written=last)

    def _business(self, first: int, last: int) -> Iterator[StoredMessage]:
        return (each for each in self._log.messages(first, last) if each.type not in self._unconfirmable)

    def has_unconfirmed(self) -> bool:
        """Return whether a business message is not known to have arrived."""
        numbers = self._log.numbers
        return any(self._business(numbers.confirmed + 1, numbers.next_out - 1))

    def confirm(self, last: int) -> None:
        """Record that the counterparty has every message up to ``last``, and prune the history."""
        numbers = self._log.numbers
        if last > numbers.confirmed:
            self._log.update(confirmed=last, written=max(last, numbers.written))
            self._log.prune(last - self._settings.history)
        self._log.shrink(self._settings.quota_bytes // 2)

    def doubt(self, first: int) -> None:
        """Record that the counterparty lacks message ``first``."""
        numbers = self._log.numbers
        self._log.update(confirmed=min(numbers.confirmed, first - 1), written=min(numbers.written, first - 1))

    def reset(self) -> Numbers:
        """Restart both sequence numbers, and return the old ones for ``carry_over``."""
        old = self._log.numbers
        self._log.update(resets=old.resets + 1, next_in=1, next_out=1, written=0, confirmed=0)
        return old

    def carry_over(self, old: Numbers) -> None:
        """Send the business messages that were unconfirmed at a reset again, with PossResend.

        They may be millions, and other sessions wait. So the store copies them, and ``_frame`` renumbers each later.
        """
        self._log.copy_unconfirmed(old, self._unconfirmable, _CARRIED, self._clock.utc_ms())

    def _frame(self, stored: StoredMessage) -> bytes:
        if not stored.type.startswith(_CARRIED):
            return stored.frame
        rest = stored.frame[:-7].partition(b"\x0152=")[2].partition(b"\x01")[2]
        rest = rest.removeprefix(b"97=Y\x01").removeprefix(b"97=N\x01")
        head = f"35={stored.type.removeprefix(_CARRIED)}\x01{self._stamp(stored.number, stored.time_ms)}97=Y\x01"
        return frame(self._settings.begin_string, head.encode("latin-1") + rest)
