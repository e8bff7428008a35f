"""Reads the unfinished corporate actions of assets, for the checks of announcements, drafts and bids."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.primitives.chain.transactions import decode_operation
from p2pledger.primitives.errors import PeerFault
from p2pledger.primitives.market.actions import AnnounceAction
from p2pledger.primitives.market.reorganisations import AnnounceReorganisation
from p2pledger.primitives.responses.amendments import OpenActionLine, OpenActions
from p2pledger.primitives.responses.packing import unpack
from p2pledger.primitives.responses.queries import ViewAnswer

if TYPE_CHECKING:
    from p2pledger.client.api.reading.shared_reads import SharedReads

Action = AnnounceAction | AnnounceReorganisation


async def fetch_open_actions(
    client: SharedReads, assets: Iterable[bytes], action: bytes = b""
) -> dict[bytes, OpenActions]:
    """Return each asset's unfinished actions, in one request. The answers also give the status of ``action``."""
    listed, found = sorted(set(assets)), {}
    queries = [("view", ("open_actions", (asset, action))) for asset in listed]
    for asset, answer in zip(listed, await client.read_shared(ViewAnswer, queries), strict=True):
        if isinstance(answer, RequestFailed):
            raise answer
        found[asset] = unpack(OpenActions, answer.statement)
    return found


def decode_terms(line: OpenActionLine) -> Action:
    if not isinstance(terms := decode_operation(line.terms), Action):
        raise PeerFault("the node returned another operation as a corporate action", code="malformed")
    return terms
