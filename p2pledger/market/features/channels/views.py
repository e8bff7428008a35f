"""Reads channels: the list of a party's, and the entries of one as a proved log (``engine/network/proved_logs.py``)."""

from __future__ import annotations

from collections.abc import Sequence

from p2pledger import core
from p2pledger.engine.application import LogHead, NoAnswer
from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.market.features.channels.rows import ChannelRow, name_in, record_of
from p2pledger.market.reading.access import Reading
from p2pledger.market.reading.readers import Reader
from p2pledger.primitives.chain.blocks import Header
from p2pledger.primitives.chain.transactions import SignedTransaction
from p2pledger.primitives.codec import Fields, encode
from p2pledger.primitives.market.channels import AppendEntry, CloseChannel
from p2pledger.primitives.responses.channels import ChannelLine, Channels


def _may_read(reader: Reader, owner: bytes, row: ChannelRow | None) -> bool:
    return reader.may_read_any((owner, *row.writers, *row.readers) if row else (owner,))


def channels(read: Reading, fields: Fields) -> Channels:
    """The channels of a party that the reader may read."""
    owner = fields.binary("owner", 32)
    return Channels(
        tuple(
            ChannelLine(
                name_in(key), row.writers, row.readers, row.opened_height, row.count, row.running_hash, row.last_height
            )
            for key, row in read.books.rows(ChannelRow, ChannelRow.prefix(owner))
            if _may_read(read.scope, owner, row)
        )
    )


def log_head(state: Readable, subject: bytes, reader: Reader) -> LogHead | None:
    """Return the head of a channel's log. ``subject`` is the owner's account followed by the channel's name.

    The channel's members in the reader's state decide access.
    """
    if len(subject) <= 32 or b"\0" in subject[32:]:
        raise NoAnswer("bad_arguments", "a channel must be identified by its owner's account and its name")
    key = ChannelRow.key(subject)
    newest = reader.books.row(ChannelRow, key)
    if not _may_read(reader, subject[:32], newest):
        raise reader.refusal("this channel, if it exists")
    if newest is None:
        raise NoAnswer("unknown_channel", "the party has no channel of this name")
    row = Books(state).row(ChannelRow, key)
    if row is None or row.opened_height != newest.opened_height:  # Its members may not read an earlier channel.
        return None
    marker = encode(subject[:32]) + encode(name_in(key))
    return LogHead(ChannelRow.table, key, marker, row.opened_height, row.previous_height, row.last_height)


def log_entries(head: LogHead, header: Header, batches: Sequence[core.Columns], codes: bytes) -> list[bytes]:
    """Return the records of a channel's entries in a block."""
    records: list[bytes] = []
    channel, index = (head.key[1:33], name_in(head.key)), 0
    for columns in batches:
        for at in range(columns.count) if head.marker in columns.data else ():
            has_failed = any(codes[4 * (index + at) : 4 * (index + at) + 2])
            if has_failed or head.marker not in (data := columns.transaction(at)):
                continue
            signed = SignedTransaction.decode(data, limit_bytes=len(data))
            operations = signed.transaction.operations
            for each in operations:
                if isinstance(each, AppendEntry) and (each.owner, each.channel) == channel:
                    records.append(record_of(each, header.height, header.time_ms, signed.id, operations))
                elif isinstance(each, CloseChannel) and (each.owner, each.channel) == channel:
                    records.clear()  # They belonged to an earlier channel of this name.
        index += columns.count
    return records
