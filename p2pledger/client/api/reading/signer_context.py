"""Looks up what a signer reads in place of identifiers: records' terms, and the names of securities and colleagues.

All are the node's word.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from p2pledger.client.api.reading.queries import Queries
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.primitives.names import AssetKind
from p2pledger.primitives.responses.signing import MAX_RECORDS, KeyNames, RecordSummaries
from p2pledger.primitives.schema.fields import Reference
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.display import escape_invisible


def referenced_records(operations: Iterable[Operation]) -> Iterator[tuple[bytes, ...]]:
    """Yield the records that operations refer to and that may have a summary, in batches for one query."""
    found = {
        getattr(operation, field.name)
        for operation in operations
        for field in operation.form
        if isinstance(field, Reference) and field.name not in ("instruction", "draft", "approval", "book", "note")
    }
    records = sorted(found - {b""})
    for at in range(0, len(records), MAX_RECORDS):
        yield tuple(records[at : at + MAX_RECORDS])


async def fetch_summaries(client: Queries, operations: Iterable[Operation]) -> dict[bytes, str]:
    summaries: dict[bytes, str] = {}
    for records in referenced_records(operations):
        answer = await client.view(RecordSummaries, "record_summaries", records)
        summaries |= {line.id: line.summary for line in answer.statement.lines}
    return summaries


async def fetch_key_names(client: Queries, account: bytes) -> dict[bytes, str]:
    """Return the names of an account's keys; none if the reader may not know them."""
    try:
        answer = await client.view(KeyNames, "key_names", account)
    except RequestFailed as error:
        if error.code != "not_entitled":
            raise
        return {}
    return {line.key: escape_invisible(line.name) for line in answer.statement.lines}


async def fetch_security_names(client: Queries, assets: Iterable[bytes]) -> dict[bytes, str]:
    """Return the names of those assets that exist and are not money."""
    names: dict[bytes, str] = {}
    for asset in filter(any, assets):
        before = (int.from_bytes(asset) - 1).to_bytes(len(asset))
        lines = (await client.assets(after=before, limit=1)).lines
        names |= {line.asset: line.name for line in lines if line.asset == asset and line.kind != AssetKind.MONEY}
    return names
