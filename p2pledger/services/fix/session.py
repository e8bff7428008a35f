"""The FIX session protocol, for FIX 4.4 and FIXT.1.1 and in both roles, as a state machine without I/O.

A ``Session`` outlives its connections. The owner of a connection calls ``accept`` or ``initiate``, passes each frame to
``receive``, calls ``tick`` when ``timeout_s`` has passed, syncs the store and writes whatever ``data_to_send`` returns,
and ends with ``disconnected``.

An inbound message is checked in this order:

    garbled                                  ignored
    oversized                                Reject, Logout
    wrong BeginString, no MsgSeqNum          Logout
    wrong CompID, inaccurate SendingTime     Reject, Logout
    over the quota, and it needs an answer   Logout; its number is not counted
    MsgSeqNum too low                        ignored if PossDupFlag is set, else Logout
    MsgSeqNum too high                       queued, and one ResendRequest for the gap
    invalid by the dictionary                Reject

The application then gets each business message once and in order, in the transaction that counts its number.

FIX has no acknowledgements. A message counts as *confirmed* when the counterparty answers a later TestRequest, or
names a later NextExpectedMsgSeqNum. Only confirmed messages are pruned, or dropped by a reset. A Logout confirms
nothing, since it may cross a message; so an acceptor sends a TestRequest before its own, and reads on for the answer.

The application may always send, so that no report is lost. But a counterparty cannot make an acceptor store more than
``quota_bytes``: it must confirm first, which it can do with session messages alone.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from enum import Enum, auto
from heapq import heappop, heappush
from math import inf
from typing import Final

from p2pledger.engine.storage.errors import StorageFailed
from p2pledger.primitives.errors import InvalidInput
from p2pledger.services.fix.codec import MAX_MESSAGE_BYTES, Garbled, Oversized
from p2pledger.services.fix.dictionary import FIXT11
from p2pledger.services.fix.message import (
    ADMIN_TYPES,
    BusinessReason,
    BusinessReject,
    Message,
    Reason,
    Reject,
    Value,
    parse_timestamp,
)
from p2pledger.services.fix.outbound import Outbound
from p2pledger.services.fix.settings import Clock, Settings
from p2pledger.services.fix.shapes import ShapeReader
from p2pledger.services.fix.standard import standard_dictionary
from p2pledger.services.fix.store import Numbers, Store
from p2pledger.services.fix.tags import Tag

LOGON_TIMEOUT_S: Final = 10.0
LOGOUT_TIMEOUT_S: Final = 2.0
MAX_QUEUED_BYTES: Final = 2**20
"""The maximum size of messages that wait for a gap to be filled. Further ones are dropped, and resent later."""
_ENTRY_BYTES: Final = 64
_MAX_NEW_NUMBER: Final = 10**17
"""The highest sequence number that a counterparty may set.

It leaves room to keep counting within the 18 digits of an integer field.
"""
_MAX_HEARTBEAT_S: Final = 86_400
_MIN_MESSAGE_BYTES: Final = 2_048
"""The smallest accepted MaxMessageSize. Only lists, and answers that echo a counterparty's long values, are larger."""
_BESIDE_A_LIST_BYTES: Final = 1_024
_MAX_UNSENT: Final = 64
_MIN_RESET_PAUSE_S: Final = 10.0
"""The minimum time between sequence resets in one connection.

Each reset copies all unconfirmed messages, which blocks other sessions.
"""
_MAX_RESEND_REQUESTS: Final = 3
_MIN_RESEND_WAIT_S: Final = 10.0
_TEST_AFTER: Final = 1.2
_DROP_AFTER: Final = 2.4
"""The number of heartbeat intervals of silence after which a connection is dropped."""
_FIX50SP2: Final = "9"
_UNANSWERED: Final = ADMIN_TYPES - {"1"}
_ONLY_OF_SESSION: Final = ADMIN_TYPES - {"1", "3"}
_OVER_QUOTA: Final = "Too many messages are not confirmed: answer the TestRequest, log on again and resend"

_log: Final = logging.getLogger("p2pledger.fix")


class State(Enum):
    DISCONNECTED = auto()
    LOGON_SENT = auto()
    ACTIVE = auto()
    LOGOUT_SENT = auto()
    CLOSING = auto()
    """The session reads nothing more, and ends the connection when ``data_to_send`` is empty."""


class Application:
    """The business side of sessions. The ``on_`` methods run inside a transaction of the store, and must not block."""

    def on_message(self, session: Session, message: Message) -> None:
        """Handle a valid business message. Its rows and answers are committed together with its sequence number.

        If this raises, they are rolled back, and the counterparty gets a Reject for ``Reject`` and a
        BusinessMessageReject for any other exception.
        """
        raise BusinessReject(BusinessReason.UNSUPPORTED_MESSAGE_TYPE)

    def on_reject(self, session: Session, reject: Message) -> None:
        """Handle the counterparty's refusal of one of our messages: a Reject (3) or a BusinessMessageReject (j)."""
        _log.warning("%s: the counterparty rejected a message: %r", session.name, repr(reject)[:500])

    def find_objection(self, session: Session) -> str:
        """Return why a Logon is refused, as the Text of the Logout; empty to accept it."""
        return ""

    def on_logon(self, session: Session) -> None:
        """Handle a completed logon, after both Logon messages have been exchanged."""

    def on_logout(self, session: Session) -> None:
        """Handle the end of a logged-on session's connection. ``session.close_reason`` says why it ended."""

    def on_gap(self, session: Session) -> None:
        """Handle the counterparty's request for a resend.

        Messages of the settings' ``transient_types`` are not resent, so the counterparty may have missed some.
        """

    def on_reset(self, session: Session) -> bool:
        """Handle a reset of the sequence numbers. Return whether to send the unconfirmed business messages again.

        By default an acceptor resends them, so that no report is lost. An initiator does not, since its orders may be
        stale.
        """
        return not session.is_initiator

    async def ready(self, session: Session) -> None:
        """Wait until the application can take more messages.

        A connection awaits this before each batch of at most 64.
        """


class Session:
    """One session with one counterparty. Applications use ``send``, ``logout`` and the properties."""

    def __init__(self, settings: Settings, store: Store, application: Application, clock: Clock | None = None) -> None:
        self.settings, self.store, self.application = settings, store, application
        self.name = settings.name
        self.dictionary = settings.dictionary or standard_dictionary(settings.begin_string)
        self._reader = ShapeReader(self.dictionary)
        self.state = State.DISCONNECTED
        self.is_initiator = False
        self.close_reason = ""
        """Why the latest connection ended, or is ending."""
        self.wake: Callable[[], None] = lambda: None
        """A callback that the session calls when there may be something to send.

        The owner of the connection sets it.
        """
        self._clock = clock or Clock()
        self._log = store.log(self.name)
        self._out = Outbound(settings, self.dictionary, self._log, self._clock)
        self._forget_connection()

    def _forget_connection(self) -> None:
        self._out.stop()
        self._was_logged_on = self._is_paused = self._is_testing = self._has_peer_left = False
        self._reset_s = -inf
        self._heartbeat_s = self._logon_number = 0
        self._max_sent_bytes = MAX_MESSAGE_BYTES
        self._sent_s = self._received_s = self._probed_s = self._clock.monotonic_s()
        self._state_deadline_s = inf
        self._forget_numbers()

    def _forget_numbers(self) -> None:
        self._queue: list[tuple[int, bytes]] = []
        """A heap of frames that arrived early, by number.

        An empty frame has been handled, and only its number remains to be counted.
        """
        self._queued_bytes = self._highest_seen = self._requested_to = self._requests = self._probe = 0
        self._skip_target, self._gap_deadline_s = 0, inf

    # For applications

    @property
    def is_logged_on(self) -> bool:
        return self.state is State.ACTIVE

    @property
    def next_in(self) -> int:
        return self._log.numbers.next_in

    @property
    def next_out(self) -> int:
        return self._log.numbers.next_out

    @property
    def is_congested(self) -> bool:
        """Whether the counterparty is behind in reading or confirming.

        If so, hold back messages that are not urgent.
        """
        return self._out.unsent > _MAX_UNSENT or self._is_over_quota

    def room_for(self, entry_bytes: int) -> int:
        """Return how many entries of this size one message may have, within the counterparty's MaxMessageSize."""
        return (self._max_sent_bytes - _BESIDE_A_LIST_BYTES) // entry_bytes

    def send(self, message: Message) -> int:
        """Store a business message for sending, as part of the current transaction, and return its MsgSeqNum.

        Without a connection it waits until the counterparty asks for it after its next logon.
        """
        if message.type in _ONLY_OF_SESSION:
            raise InvalidInput(f"only the session sends FIX messages of type {message.type}")
        with self.store.joined():
            number = self._out.store(message)
        self.wake()
        return number

    def logout(self, text: str = "") -> None:
        """Begin an orderly logout, if there is a connection."""
        self._log_out(text, confirm=True)

    def _log_out(self, text: str, *, confirm: bool = False) -> None:
        if self.state is State.ACTIVE:
            with self.store.transaction():
                if confirm and self.settings.confirm_delivery and not self.is_initiator:
                    self._confirm_delivery()
                self._out.last = self._out.store(Message("5", {Tag.Text: text}))
            self.state, self.close_reason = State.LOGOUT_SENT, text or "logged out"
            self._state_deadline_s = self._clock.monotonic_s() + LOGOUT_TIMEOUT_S
            self.wake()
        elif self.state is State.LOGON_SENT:
            self.close(text or "logged out")

    # For the owner of the connection

    def initiate(self) -> None:
        """Begin a connection as the initiator, by sending a Logon."""
        assert self.state is State.DISCONNECTED
        self._forget_connection()
        self.state, self.is_initiator, self.close_reason = State.LOGON_SENT, True, ""
        self._state_deadline_s = self._clock.monotonic_s() + LOGON_TIMEOUT_S
        settings = self.settings
        self._heartbeat_s = settings.heartbeat_s
        with self.store.transaction():
            old = self._out.reset() if settings.reset_on_logon else None
            credentials: dict[int, Value] = {Tag.Username: settings.username, Tag.Password: settings.password}
            self._send_logon(settings.reset_on_logon, settings.send_next_expected, credentials)
            self._carry_over(old)

    def accept(self, raw: bytes) -> None:
        """Begin a connection as the acceptor, with its first frame. The caller has authenticated the sender."""
        assert self.state is State.DISCONNECTED
        self._forget_connection()
        self.state, self.is_initiator, self.close_reason = State.LOGON_SENT, False, ""
        self.receive(raw)

    def receive(self, frame: bytes | Garbled | Oversized) -> None:
        """Handle one result of ``Framer.next``."""
        if self.state in (State.DISCONNECTED, State.CLOSING):
            return
        with self.store.joined():
            if self.state is State.LOGON_SENT:
                self._receive_first(frame)
            elif isinstance(frame, Garbled):
                _log.debug("%s: ignored a garbled message: %s", self.name, frame.why)
            elif isinstance(frame, Oversized):
                self._receive_oversized(frame)
            else:
                self._received_s, self._is_testing = self._clock.monotonic_s(), False
                self._receive(frame)
                if self._queue or self._skip_target or self._highest_seen:  # There has been a gap.
                    self._drain_queue()
        self.wake()

    @property
    def _is_over_quota(self) -> bool:
        return not self.is_initiator and self._log.numbers.stored_bytes > self.settings.quota_bytes

    @property
    def _is_near_quota(self) -> bool:
        quota = self.settings.quota_bytes
        return self.settings.confirm_delivery and quota * 3 // 4 < self._log.numbers.stored_bytes <= quota

    @contextmanager
    def paused(self) -> Iterator[None]:
        """Suspend the check for the counterparty's silence while this side is not reading."""
        self._is_paused = True
        try:
            yield
        finally:
            self._is_paused, self._received_s = False, self._clock.monotonic_s()
            self.wake()

    def _timers(self) -> Iterator[tuple[float, Callable[[], None]]]:
        """Yield each running timer's deadline and action, the most urgent kind first."""
        if self.state is State.LOGON_SENT:
            yield self._state_deadline_s, lambda: self.close("no answer to the Logon")
        elif self.state is State.LOGOUT_SENT:
            yield self._state_deadline_s, lambda: self.close("no answer to the Logout")
        elif self.state is State.ACTIVE:
            if not self._is_paused:
                yield self._gap_deadline_s, self._request_resend
            if not (interval := self._heartbeat_s):
                return
            if self._is_testing and not self._is_paused:
                yield self._received_s + _DROP_AFTER * interval, lambda: self.close("no answer to a TestRequest")
                return
            if not self._is_paused:
                yield self._received_s + _TEST_AFTER * interval, self._test
            if self.settings.confirm_delivery:
                yield self._probed_s + interval, self._confirm_delivery
            yield self._sent_s + interval, lambda: self._send_admin("0", {})

    def timeout_s(self) -> float:
        """Return the seconds until ``tick`` has something to do."""
        return max(0.0, min((deadline for deadline, _ in self._timers()), default=inf) - self._clock.monotonic_s())

    def tick(self) -> None:
        """Act on the most urgent timer that has expired, if any."""
        now_s = self._clock.monotonic_s()
        for deadline_s, action in self._timers():
            if deadline_s <= now_s:
                with self.store.transaction():
                    action()
                return

    def data_to_send(self) -> bytes:
        """Return the next bytes for the connection, about 64 KiB at most. Sync the store before writing them."""
        if self._out.is_up_to_date and not self._is_near_quota:
            return b""
        with self.store.transaction():
            if self._is_near_quota and self.state is State.ACTIVE and self._probe <= self._log.numbers.confirmed:
                self._confirm_delivery()
            data = self._out.take()
        if data:
            self._sent_s = self._clock.monotonic_s()
            if self.state is State.LOGOUT_SENT and self._is_over_quota:  # The TestRequest follows a long backlog.
                self._state_deadline_s = self._sent_s + LOGOUT_TIMEOUT_S
        return data

    def close(self, reason: str) -> None:
        """End the connection without a Logout, after the messages that are already on their way."""
        if self.state not in (State.DISCONNECTED, State.CLOSING):
            self.state, self.close_reason = State.CLOSING, self.close_reason or reason
            if self._out.last is None:
                self._out.last = self.next_out - 1
            self.wake()

    def disconnected(self, reason: str = "the connection was lost") -> None:
        """Tell the session that its connection has ended."""
        was_logged_on = self._was_logged_on
        self.state, self.close_reason = State.DISCONNECTED, self.close_reason or reason
        _log.info("%s: disconnected: %r", self.name, self.close_reason)
        try:
            if was_logged_on:
                with self.store.transaction():
                    self._out.discard_unsent()
        finally:
            self._forget_connection()
        if was_logged_on:
            with self.store.transaction():
                self.application.on_logout(self)

    # Logon

    def _receive_first(self, frame: bytes | Garbled | Oversized) -> None:
        if not isinstance(frame, bytes):
            return self.close("the first message is garbled or too large")
        message, fault = self.dictionary.read(frame)
        if message.type == "5" and self.is_initiator:
            if message.header.get(Tag.MsgSeqNum) == str(self.next_in):
                self._count(self.next_in)
            return self.close(f"the Logon was refused: {message.get(Tag.Text, 'no reason given')}")
        if message.type != "A" or message.header.get(Tag.BeginString) != self.settings.begin_string:
            return self.close("the first message is not a Logon of this FIX version")
        try:
            if fault := fault or self._identity_fault(message):
                raise fault
            self._receive_logon(message)
        except Reject as error:
            self.close(f"the Logon is invalid: {error.text}")
        return None

    def _receive_logon(self, logon: Message) -> None:
        """Handle the first Logon of a connection, or a later one that resets the sequence numbers."""
        number, heartbeat_s = logon.sequence_number, logon.integer(Tag.HeartBtInt)
        expected = logon.integer(Tag.NextExpectedMsgSeqNum) if Tag.NextExpectedMsgSeqNum in logon else None
        is_answer = self.is_initiator and self.state is State.LOGON_SENT
        asks_reset = logon.flag(Tag.ResetSeqNumFlag)
        resets = not is_answer and (asks_reset or self.settings.reset_on_logon)
        next_in = 1 if resets else self.next_in
        next_out = self._logon_number + 1 if is_answer else 1 if resets else self.next_out
        if objection := self.application.find_objection(self):
            return self._fail(objection)
        if logon.integer(Tag.EncryptMethod) != 0:
            return self._fail("EncryptMethod must be 0")
        if not 0 <= heartbeat_s <= _MAX_HEARTBEAT_S:
            return self._fail(f"HeartBtInt must be from 0 to {_MAX_HEARTBEAT_S}")
        if self.settings.begin_string == FIXT11 and logon[Tag.DefaultApplVerID] != _FIX50SP2:
            return self._fail("DefaultApplVerID must be 9 (FIX 5.0 SP2)")
        if Tag.MaxMessageSize in logon and 0 < logon.integer(Tag.MaxMessageSize) < _MIN_MESSAGE_BYTES:
            return self._fail(f"MaxMessageSize must be at least {_MIN_MESSAGE_BYTES}")
        if Tag.NewPassword in logon:
            return self._fail("NewPassword is not supported")
        if logon.flag(Tag.TestMessageIndicator) and not (self.settings.is_test or self.is_initiator):
            return self._fail("TestMessageIndicator is set, but this is not a test session: its messages take effect")
        if self.state is State.ACTIVE:
            if self._clock.monotonic_s() < self._reset_s + _MIN_RESET_PAUSE_S:
                return self._fail("The sequence numbers cannot be reset again so soon")
            self._reset_s = self._clock.monotonic_s()
        if asks_reset and number != 1:
            return self._fail("MsgSeqNum must be 1 with ResetSeqNumFlag")
        if number < next_in:
            return self._fail(f"MsgSeqNum too low, expecting {next_in} but received {number}")
        # With a reset, some engines count the Logon that they are about to receive.
        if expected is not None and not 1 <= expected <= next_out + resets:
            return self._fail(f"NextExpectedMsgSeqNum is {expected}, but the next message is {next_out}")

        old = None
        if resets:
            old, expected = self._out.reset(), expected and 1
            self._forget_numbers()
        if number == next_in:
            self._count(number)
        if not is_answer:
            self._heartbeat_s = heartbeat_s
            self._send_logon(asks_reset, expected is not None, {})
        if Tag.MaxMessageSize in logon and (max_bytes := logon.integer(Tag.MaxMessageSize)) > 0:
            self._max_sent_bytes = min(max_bytes, MAX_MESSAGE_BYTES)
        self.state, self._out.last = State.ACTIVE, None
        self._received_s = self._clock.monotonic_s()
        if expected is not None:
            self._out.doubt(expected)
            self._out.confirm(expected - 1)
            if expected < next_out:
                self._out.resend(expected, self._logon_number)
        if number > next_in:
            self._enqueue(number, b"")
            # Our own NextExpectedMsgSeqNum has asked for the gap, if both sides use the field.
            self._request_resend(
                is_implied=expected is not None and (not is_answer or self.settings.send_next_expected)
            )
        self._carry_over(old)
        if not self._was_logged_on:
            self._was_logged_on = True
            _log.info("%s: logged on", self.name)
            self.application.on_logon(self)
        return None

    def _send_logon(self, resets: bool, states_next: bool, credentials: dict[int, Value]) -> None:
        body: dict[int, Value] = {
            Tag.EncryptMethod: 0,
            Tag.HeartBtInt: self._heartbeat_s,
            Tag.ResetSeqNumFlag: resets or None,
            Tag.NextExpectedMsgSeqNum: self.next_in if states_next else None,
            **credentials,
            Tag.DefaultApplVerID: _FIX50SP2 if self.settings.begin_string == FIXT11 else None,
        }
        self._logon_number = self._out.send_first(Message("A", body))

    def _carry_over(self, old: Numbers | None) -> None:
        if old is not None:
            if self.application.on_reset(self):
                self._out.carry_over(old)
            self._log.prune(0)

    # Sequencing

    def _receive_oversized(self, frame: Oversized) -> None:
        text = f"BodyLength {frame.body_bytes} exceeds the limit of {self.settings.max_message_bytes}"
        if frame.sequence_number == self.next_in:  # Counted, so that the next logon does not ask for it again.
            self._reject(Message(frame.type), frame.sequence_number, Reject(Reason.OTHER, Tag.BodyLength, text))
        self._fail(text)

    def _receive(self, raw: bytes) -> None:
        message, fault = self._reader.read(raw)
        try:
            number = message.sequence_number
        except Reject:
            return self._fail("MsgSeqNum is missing or malformed")
        header = message.header.values
        if header.get(Tag.BeginString) != self.settings.begin_string:
            return self._log_out("Incorrect BeginString")
        if grave := self._identity_fault(message):
            self._reject(message, number, grave)
            return self._log_out(grave.text)
        if self._is_over_quota and message.type not in _UNANSWERED:
            return self.logout(_OVER_QUOTA)
        is_duplicate = header.get(Tag.PossDupFlag) == "Y"
        try:
            if message.type == "4" and not message.flag(Tag.GapFillFlag) and fault is None:
                return self._skip_to(message.integer(Tag.NewSeqNo), self.next_in)
            if message.type == "A" and message.flag(Tag.ResetSeqNumFlag) and fault is None and not is_duplicate:
                return self._receive_logon(message) if self.state is State.ACTIVE else None
            if number == self.next_in:
                self._process(message, fault, number)
            elif number < self.next_in and not is_duplicate:
                self._fail(f"MsgSeqNum too low, expecting {self.next_in} but received {number}")
            elif number < self.next_in:
                self._check_duplicate(message)
            elif message.type == "5" and fault is None:
                self._receive_logout(message)
            elif message.type == "2" and fault is None:
                # Served at once: if both sides waited for their own gap first, neither would be filled.
                self._enqueue(number, b"")
                self._receive_resend_request(message)
            else:
                if message.type == "0" and fault is None and self._is_over_quota:  # That is the cause of the gap.
                    self._receive_heartbeat(message)
                self._enqueue(number, raw)
        except Reject as error:
            self._reject(message, number, error, counts=False)
        return None

    def _identity_fault(self, message: Message) -> Reject | None:
        """Return the fault in the CompIDs or times, which ends the session. Absent fields are left to validation."""
        header, settings = message.header, self.settings
        sender, target = header.get(Tag.SenderCompID), header.get(Tag.TargetCompID)
        if sender not in ("", settings.target_comp_id) or target not in ("", settings.sender_comp_id):
            return Reject(Reason.COMPID_PROBLEM)
        text = header.get(Tag.SendingTime)
        if (sent_ms := parse_timestamp(text)) is None:
            return None
        rounding_ms = 0 if "." in text else 500  # A time in whole seconds stands for any moment of that second.
        if abs(sent_ms + rounding_ms - self._clock.utc_ms()) > settings.max_clock_difference_s * 1_000:
            return Reject(Reason.SENDING_TIME_ACCURACY_PROBLEM)
        if header.flag(Tag.PossDupFlag):
            original_ms = parse_timestamp(header.get(Tag.OrigSendingTime))
            if original_ms is not None and original_ms > sent_ms + 2 * rounding_ms:
                return Reject(Reason.SENDING_TIME_ACCURACY_PROBLEM)
        return None

    @staticmethod
    def _check_duplicate(message: Message) -> None:
        if message.header.flag(Tag.PossDupFlag) and message.type != "4":
            message.header.timestamp_ms(Tag.OrigSendingTime)

    def _count(self, number: int) -> None:
        self._log.expect(number + 1)

    def _skip_to(self, number: int, lowest: int) -> None:
        if number < lowest:
            raise Reject(Reason.VALUE_IS_INCORRECT, None, f"NewSeqNo {number} would lower the sequence number")
        if number > _MAX_NEW_NUMBER:
            raise Reject(Reason.VALUE_IS_INCORRECT, Tag.NewSeqNo)
        self._skip_target = max(self._skip_target, number)

    def _enqueue(self, number: int, raw: bytes) -> None:
        self._highest_seen = max(self._highest_seen, number)
        if self._queued_bytes + len(raw) < MAX_QUEUED_BYTES:
            heappush(self._queue, (number, raw))
            self._queued_bytes += len(raw) + _ENTRY_BYTES

    def _drain_queue(self) -> None:
        """Handle the early messages whose turn has come, including those that a SequenceReset passes over."""
        while self._queue and self._queue[0][0] <= max(self.next_in, self._skip_target):
            if self.state is State.CLOSING:
                return
            number, raw = heappop(self._queue)
            self._queued_bytes -= len(raw) + _ENTRY_BYTES
            if number >= self.next_in:
                self._count(number)
                if raw:
                    self._process(*self.dictionary.read(raw), number)
        if self._skip_target > self.next_in:
            self._count(self._skip_target - 1)
        if self._requested_to and self.next_in > self._requested_to:
            self._requested_to, self._requests, self._gap_deadline_s = 0, 0, inf
        if not self._requested_to and self._highest_seen >= self.next_in and self.state is State.ACTIVE:
            self._request_resend()

    def _request_resend(self, *, is_implied: bool = False) -> None:
        if self._requests >= _MAX_RESEND_REQUESTS:
            return self._fail(f"Message {self.next_in} was not resent")
        self._requested_to, self._requests = self._highest_seen, self._requests + 1
        self._await_resend()
        return None if is_implied else self._send_admin("2", {Tag.BeginSeqNo: self.next_in, Tag.EndSeqNo: 0})

    def _await_resend(self) -> None:
        self._gap_deadline_s = self._clock.monotonic_s() + max(self._heartbeat_s, _MIN_RESEND_WAIT_S)

    # Messages in sequence

    def _process(self, message: Message, fault: Reject | None, number: int) -> None:
        self._count(number)
        if self._requested_to:
            self._requests = 1
            self._await_resend()
        try:
            if fault is not None:
                raise fault
            self._check_duplicate(message)
            if Tag.SecureData in message.header.values:
                raise Reject(Reason.DECRYPTION_PROBLEM, Tag.SecureData)
            match message.type:
                case "0":
                    self._receive_heartbeat(message)
                case "1":
                    self._send_admin("0", {Tag.TestReqID: message[Tag.TestReqID]})
                    if self.state is State.LOGOUT_SENT and self._out.last == self.next_out - 2:
                        self._out.last = self.next_out - 1  # The answer follows our Logout.
                case "2":
                    self._receive_resend_request(message)
                case "4":
                    self._skip_to(message.integer(Tag.NewSeqNo), number + 1)
                case "5":
                    self._receive_logout(message)
                case "A":
                    if not message.header.flag(Tag.PossDupFlag):
                        self._fail("The session is already logged on")
                case _:
                    self._deliver(message)
        except Reject as error:
            self._reject(message, number, error, counts=False)

    def _deliver(self, message: Message) -> None:
        if message.header.get(Tag.ApplVerID, _FIX50SP2) != _FIX50SP2 and message.type != "3":
            raise Reject(Reason.UNSUPPORTED_APPLICATION_VERSION, Tag.ApplVerID)
        is_reject = message.type in ("3", "j")
        last = self._out.last
        try:
            with self.store.transaction():
                (self.application.on_reject if is_reject else self.application.on_message)(self, message)
            return
        except StorageFailed:
            raise
        except Exception as error:
            if self._out.last != last:  # The application logged out, and its Logout was rolled back.
                self._out.last = self._out.store(Message("5", {Tag.Text: self.close_reason}))
            if isinstance(error, Reject):
                raise
            if not isinstance(error, BusinessReject):
                _log.exception("%s: the application failed on message %d", self.name, message.sequence_number)
            refusal = (
                error if isinstance(error, BusinessReject) else BusinessReject(BusinessReason.OTHER, "Internal error")
            )
        if not is_reject:  # Two engines must not reject each other's rejects for ever.
            self._out.store(refusal.answer(message))

    def _receive_heartbeat(self, heartbeat: Message) -> None:
        if self._probe and heartbeat.get(Tag.TestReqID) == f"RECEIVED-{self._probe}":
            self._out.confirm(self._probe)
            if self._has_peer_left:
                self.close(self.close_reason)

    def _receive_resend_request(self, request: Message) -> None:
        first, last = request.integer(Tag.BeginSeqNo), request.integer(Tag.EndSeqNo)
        if first < 1 or (last and last < first):
            raise Reject(Reason.VALUE_IS_INCORRECT, Tag.BeginSeqNo if first < 1 else Tag.EndSeqNo)
        self._probe = 0  # An engine may answer it although earlier messages are missing.
        self._out.doubt(first)
        self._out.resend(first, last)
        self.application.on_gap(self)

    def _receive_logout(self, logout: Message) -> None:
        reason = "the counterparty logged out" + (f": {logout[Tag.Text]}" if Tag.Text in logout else "")
        if self.state is State.ACTIVE:
            self._probe = 0
            self._log_out("", confirm=True)
            self.close_reason, self._has_peer_left = reason, True
            if self._probe:
                return
        self.close(reason)

    # Session messages

    def _send_admin(self, type: str, body: dict[int, Value]) -> None:
        self._out.store(Message(type, body))
        self._sent_s = self._clock.monotonic_s()

    def _test(self) -> None:
        self._is_testing = True
        self._send_admin("1", {Tag.TestReqID: "TEST"})

    def _confirm_delivery(self) -> None:
        self._probed_s = self._clock.monotonic_s()
        if self._out.has_unconfirmed():
            self._probe = self.next_out
            self._send_admin("1", {Tag.TestReqID: f"RECEIVED-{self._probe}"})
        else:
            self._out.confirm(self._log.numbers.written)

    def _reject(self, message: Message, number: int, fault: Reject, *, counts: bool = True) -> None:
        if counts and number == self.next_in:
            self._count(number)
        _log.info("%s: rejected message %d: %r", self.name, number, fault.text)
        if message.type == "3":
            return
        if self._is_over_quota and (counts or message.type in ADMIN_TYPES):  # A queued request still gets its answer.
            self.logout(_OVER_QUOTA)
            return
        reason = fault.reason
        if reason is Reason.UNSUPPORTED_APPLICATION_VERSION and self.settings.begin_string != FIXT11:
            reason = Reason.OTHER
        body: dict[int, Value] = {
            Tag.RefSeqNum: max(number, 0),
            Tag.RefTagID: fault.tag,
            Tag.RefMsgType: message.type,
            Tag.SessionRejectReason: reason,
            Tag.Text: fault.text.replace("\x01", " "),
        }
        self._out.store(Message("3", body, message.reply_header()))

    def _fail(self, text: str) -> None:
        """Send a Logout, and disconnect without waiting for its answer."""
        if self.state is State.LOGON_SENT:
            self._out.send_first(Message("5", {Tag.Text: text}))
        else:
            self._log_out(text)
        self.close(text)
