"""A minimal FIX client for conformance tests. Unlike a session, it shows session messages and can skip a number."""

from __future__ import annotations

from collections.abc import Callable, Mapping

import trio

from p2pledger.services.fix.codec import Framer, encode
from p2pledger.services.fix.connection import STREAM_ERRORS
from p2pledger.services.fix.message import Message, Value, format_timestamp
from p2pledger.services.fix.settings import Clock, Settings
from p2pledger.services.fix.standard import standard_dictionary
from p2pledger.services.fix.tags import Tag
from p2pledger.services.venues.checklist import Failed


class Probe:
    """The counterparty of a gateway's session with these ``settings``. Both sequences begin at 1."""

    def __init__(self, stream: trio.abc.Stream, settings: Settings) -> None:
        self._stream, self._settings, self._framer = stream, settings, Framer()
        self._dictionary = settings.dictionary or standard_dictionary(settings.begin_string)
        self.clock = Clock()
        self.next_out = self._next_in = 1

    async def send(self, type: str, body: Mapping[int, Value] | None = None, *, instead_of: int = 0) -> int:
        """Send a message and return its number. ``instead_of`` makes it the possible duplicate of an earlier number."""
        settings, now, number = self._settings, format_timestamp(self.clock.utc_ms()), instead_of or self.next_out
        self.next_out += not instead_of
        stamp = f"34={number}\x0149={settings.target_comp_id}\x0156={settings.sender_comp_id}\x0152={now}\x01"
        header: dict[int, Value] = {Tag.PossDupFlag: True, Tag.OrigSendingTime: now} if instead_of else {}
        try:
            await self._stream.send_all(encode(settings.begin_string, Message(type, body, header), stamp))
        except STREAM_ERRORS:
            raise Failed("the gateway has closed the connection") from None
        return number

    async def expect(self, types: str, is_wanted: Callable[[Message], object] = lambda message: True) -> Message:
        """Return the next wanted message of one of these types. A reject or a Logout that is not wanted fails."""
        while True:
            message = await self._receive()
            if message.type in types.split() and is_wanted(message):
                return message
            if message.header.flag(Tag.PossDupFlag) or message.header.flag(Tag.PossResend):
                continue
            if message.type == "1":
                await self.send("0", {Tag.TestReqID: message.get(Tag.TestReqID)})
            elif message.type in ("3", "j", "5"):
                what = "logged out" if message.type == "5" else "rejected a message"
                raise Failed(f"the gateway {what}: {message.get(Tag.Text, 'no reason given')}")

    async def _receive(self) -> Message:
        while (frame := self._framer.next()) is None:
            try:
                data = await self._stream.receive_some()
            except STREAM_ERRORS:
                data = b""
            if not data:
                raise Failed("the gateway has closed the connection")
            self._framer.feed(data)
        if not isinstance(frame, bytes):
            raise Failed("the gateway sent bytes that are not a FIX message")
        message, fault = self._dictionary.read(frame)
        expected, is_duplicate = self._next_in, message.header.flag(Tag.PossDupFlag)
        self._next_in += not is_duplicate
        if fault is not None:
            advice = "Add what is missing to the session's dictionary"
            raise Failed(f"the gateway's message {message.type} breaks the dictionary: {fault.text}", advice)
        if message.sequence_number != expected and not is_duplicate:
            raise Failed(f"message {message.sequence_number} came instead of {expected}")
        return message
