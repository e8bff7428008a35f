"""Asks the ledger what would become of rows as sides (the view ``side_answers``). A dry run asks the same."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence

from p2pledger.client.api.client import Client
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.primitives.codec import encode
from p2pledger.primitives.market.instructions import Instruct
from p2pledger.primitives.responses.matching import MAX_ANSWERED_SIDES, SideAnswer


async def fetch_answers(client: Client, sides: Iterable[Instruct]) -> dict[bytes, SideAnswer]:
    """Return the answers to one firm's sides, by identifier. A side that the ledger cannot answer for is left out.

    A query sees its own earlier sides, but not those of another query. So an answer is dropped if it names a trade
    that an earlier query has given to another side. That takes more equal rows than fit into one query.
    """
    answers, taken = dict[bytes, SideAnswer](), set[bytes]()
    for batch in _batches(sides):
        try:
            lines = (await client.side_answers([encode(side.values()) for side in batch])).statement.lines
        except RequestFailed as error:
            if error.code != "not_entitled":
                raise
            continue
        answers.update((line.id, line) for line in lines if line.other not in taken)
        taken.update(line.other for line in lines if line.answer == "counterpart" and line.other)
    return answers


def _batches(sides: Iterable[Instruct]) -> Iterator[Sequence[Instruct]]:
    """Yield the sides of each query. Those that may compete for one trade stay together, in their order."""
    groups: defaultdict[tuple[int, bytes, int], list[Instruct]] = defaultdict(list)
    for side in sides:
        groups[side.trade_day, side.legs[0].asset, side.legs[0].amount].append(side)
    batch: list[Instruct] = []
    for group in groups.values():
        if len(group) > MAX_ANSWERED_SIDES:
            group.sort(key=lambda side: side.legs[-1].amount)
        for start in range(0, len(group), MAX_ANSWERED_SIDES):
            part = group[start : start + MAX_ANSWERED_SIDES]
            if len(batch) + len(part) > MAX_ANSWERED_SIDES:
                yield batch
                batch = []
            batch += part
    if batch:
        yield batch


def doubt_text(trade: bytes) -> str:
    """Explain a side in doubt. ``trade`` is the one that it equals, or empty if that has ended."""
    if not trade:
        return "it may be a trade that has ended. If it is that, cancel the row; otherwise give it a place of trade"
    return f"it may be trade {trade.hex()[:16]}, and waits. Give its place of trade or common reference, and --correct"
