"""Parses and validates stored messages, and forms the groups in which they are sent.

This needs no ledger, so the gateway does it for the next group while it waits for a block.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from itertools import islice
from typing import Final

import trio

from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.market.instructions import normalise_reference
from p2pledger.services.iso20022.inbox import Inbox
from p2pledger.services.iso20022.incoming import (
    Cancellation,
    Envelope,
    Rejected,
    Request,
    identity_of,
    read_cancellation,
    read_request,
)

type Group = dict[int, Parsed]
"""Messages by number."""
_MAX_TOGETHER: Final = 64
"""The most messages in one submission, whose order a node keeps."""


@dataclass(frozen=True, slots=True)
class Parsed:
    """A message's envelope and terms. A rejection takes the place of each that cannot be read.

    ``tx_id`` and ``account`` are given as far as they are readable, even for an invalid message.
    """

    envelope: Envelope | Rejected
    terms: Request | Cancellation | Rejected
    tx_id: str = ""
    account: str = ""


def parse_message(body: bytes) -> Parsed:
    try:
        envelope = Envelope.open(body)
    except Rejected as error:
        return Parsed(error, error)
    identity = identity_of(envelope.document)
    try:
        envelope.check()
        read = read_cancellation if envelope.is_cancellation else read_request
        return Parsed(envelope, read(envelope.document), *identity)
    except Rejected as error:
        return Parsed(envelope, error, *identity)


class Groups:
    """Splits messages into groups in which none refers to another. One without a TxId, a cancellation, is alone."""

    def __init__(self, inbox: Inbox, numbers: Iterable[int]) -> None:
        self._inbox, self._waiting = inbox, deque(numbers)
        self._parsed: dict[int, Parsed] = {}
        """The waiting messages that have been parsed."""

    def __iter__(self) -> Iterator[Group]:
        while self._waiting:
            yield self._take_group()

    def _take_group(self) -> Group:
        group: Group = {}
        keys: set[tuple[str, str]] = set()
        while self._waiting and len(group) < _MAX_TOGETHER:
            number = self._waiting[0]
            message = self._parse(number)
            key = normalise_reference(message.tx_id), message.account
            if group and (not message.tx_id or key in keys):
                break
            group[number] = self._parsed.pop(self._waiting.popleft())
            keys.add(key)
            if not message.tx_id:
                break
        return group

    def _parse(self, number: int) -> Parsed:
        if number not in self._parsed:
            self._parsed[number] = parse_message(self._inbox.body(number))
        return self._parsed[number]

    async def parse_ahead(self) -> None:
        """Parse the messages that the next group may have, and let other tasks run before each."""
        with suppress(P2PLedgerError):  # It must not interrupt the present group. Taking the next one raises it.
            for number in islice(self._waiting, _MAX_TOGETHER):
                if number not in self._parsed:
                    await trio.lowlevel.checkpoint()
                    self._parse(number)
