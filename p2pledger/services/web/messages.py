"""The rejected ISO 20022 messages, which are part of the exceptions queue (docs/integrating/iso-20022.md)."""

from __future__ import annotations

from pathlib import PurePath
from typing import Final

from p2pledger.primitives.deferred import dataclass
from p2pledger.services.iso20022.inbox import exceptions
from p2pledger.services.web.read_context import ReadContext
from p2pledger.services.web.resources import Limit, Offset, Resource, do
from p2pledger.services.web.services import Errand


@dataclass(frozen=True, slots=True)
class MessageLine:
    """An open ISO 20022 message. ``code`` is its rejection reason; empty if it has not been validated yet."""

    number: int
    received_ms: int
    file: str
    account: bytes
    tx_id: str
    code: str
    reason: str


@dataclass(frozen=True, slots=True)
class Messages:
    lines: tuple[MessageLine, ...]
    next: int


async def refused_messages(errand: Errand, after: Offset = 0, limit: Limit = 100) -> Messages:
    """The open messages in the inbox of this node's cluster, the oldest first."""

    def page(context: ReadContext) -> Messages:
        found = exceptions(context.directory.resolve().parent.parent, context.past.genesis.network_id, context.scope)
        lines = [
            MessageLine(
                one.number, one.received_ms, PurePath(one.source).name, one.account, one.tx_id, one.code, one.reason
            )
            for one in found
            if one.number > after
        ]
        return Messages(tuple(lines[:limit]), lines[limit - 1].number if len(lines) > limit else 0)

    return await errand.read_state(page)


RESOURCES: Final[tuple[Resource, ...]] = (do("GET", "/exceptions/messages", refused_messages, "Instructions"),)
