"""The rules of channels.

A name belongs to its owner, so nobody can take another party's. Only the owner's writers append, so nobody else can
spoil a channel. Each party has a bounded number of rows, and a row does not grow with its entries.

A transaction has one entry at most. Otherwise two entries, perhaps of different channels, could claim the same payment.

Replicas can drop a repeated entry, but cannot undo its payment. So the ledger remembers the idempotency keys of paid
entries. They outlive the channel, so that its owner cannot make a repeat pay again by reopening it.

The core appends entries too (``native/market/channels.c``): keep both in sync.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions import permissions
from p2pledger.market.conditions.parties import party_named
from p2pledger.market.conditions.retired import use_identifier
from p2pledger.market.features.channels.rows import ChannelRow, hash_after, record_of
from p2pledger.market.rule import BlockContext, Refused, Rule, require_account
from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.hashing import ZERO_HASH
from p2pledger.primitives.market.channels import IDEMPOTENT_COMMAND_TAG, AppendEntry, CloseChannel, OpenChannel
from p2pledger.primitives.names import object_id
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.schema.schemas import Operation

MAX_CHANNELS: Final = 64
"""The limit on one party's channels."""


def _key_of(operation: OpenChannel | AppendEntry | CloseChannel) -> bytes:
    if "\0" in operation.channel:  # Keys are padded with zero bytes.
        raise Refused(Reason.BAD_CHANNEL, "the name has a zero byte")
    return ChannelRow.key(operation.owner, operation.channel.encode())


class OpenChannelRule:
    """Opens a channel, or replaces its members.

    who may     a party, by its own account
    signed by   owner
    needs       writers and readers that exist; for a new channel, fewer than 64 channels of the party
    changes     a new channel without entries, or the writers and readers of the open one
    refuses     not_permitted, unknown_party, bad_channel, unknown_account
    """

    def must_sign(self, books: Books, operation: OpenChannel) -> Iterator[bytes]:
        yield operation.owner

    def execute(self, books: Books, operation: OpenChannel, block: BlockContext) -> None:
        permissions.require(books, block, operation.owner, operation.code)
        if party_named(books, operation.owner) is None:
            raise Refused(Reason.UNKNOWN_PARTY)
        key = _key_of(operation)
        for account in (*operation.writers, *operation.readers):
            require_account(books, account)
        row = books.row(ChannelRow, key)
        if row is None and sum(1 for _ in books.rows(ChannelRow, ChannelRow.prefix(operation.owner))) >= MAX_CHANNELS:
            raise Refused(Reason.BAD_CHANNEL, f"a party has at most {MAX_CHANNELS} channels")
        row = row or ChannelRow((), (), block.height)
        books.put(ChannelRow, key, replace(row, writers=operation.writers, readers=operation.readers))


class AppendEntryRule:
    """Appends an entry.

    who may     the channel's owner and its writers
    signed by   by
    needs       an open channel; no other entry in the transaction; beside a transfer, no idempotency key that has paid
    changes     the channel's count and running hash; a key beside a transfer is kept for the duplicate window
    refuses     not_permitted, bad_channel, unknown_channel, identifier_used
    """

    def must_sign(self, books: Books, operation: AppendEntry) -> Iterator[bytes]:
        yield operation.by

    def execute(self, books: Books, operation: AppendEntry, block: BlockContext) -> None:
        permissions.require(books, block, operation.by, operation.code)
        signed = books.signed  # A view that tries operations has no transaction.
        transaction, operations = (signed.id, signed.transaction.operations) if signed else (ZERO_HASH, ())
        if sum(isinstance(each, AppendEntry) for each in operations) > 1:
            raise Refused(Reason.BAD_CHANNEL, "a transaction has at most one entry")
        key = _key_of(operation)
        row = books.row(ChannelRow, key)
        # One refusal for both, so that strangers cannot probe for names in a closed network.
        if row is None or operation.by not in (operation.owner, *row.writers):
            raise Refused(Reason.UNKNOWN_CHANNEL)
        if operation.header.startswith(IDEMPOTENT_COMMAND_TAG) and any(
            isinstance(each, Transfer) for each in operations
        ):
            subject = operation.owner + operation.channel.encode() + b"\0" + operation.header
            use_identifier(books, block, object_id(operation.code, operation.by, subject))
        record = record_of(operation, block.height, block.time_ms, transaction, operations)
        if row.last_height != block.height:
            row = replace(row, last_height=block.height, previous_height=row.last_height)
        books.put(ChannelRow, key, replace(row, count=row.count + 1, running_hash=hash_after(row.running_hash, record)))


class CloseChannelRule:
    """Deletes a channel. Its name is free again.

    who may     the channel's owner
    signed by   owner
    needs       an open channel
    changes     the channel is deleted
    refuses     not_permitted, bad_channel, unknown_channel
    """

    def must_sign(self, books: Books, operation: CloseChannel) -> Iterator[bytes]:
        yield operation.owner

    def execute(self, books: Books, operation: CloseChannel, block: BlockContext) -> None:
        permissions.require(books, block, operation.owner, operation.code)
        if books.row(ChannelRow, key := _key_of(operation)) is None:
            raise Refused(Reason.UNKNOWN_CHANNEL)
        books.put(ChannelRow, key, None)


RULES: Final[Mapping[type[Operation], Rule[Any]]] = {
    OpenChannel: OpenChannelRule(),
    AppendEntry: AppendEntryRule(),
    CloseChannel: CloseChannelRule(),
}
