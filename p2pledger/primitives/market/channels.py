"""The operations of channels. Rules: ``features/channels/rules.py``; guide: docs/start/replication.md.

A *channel* is a party's named log. The ledger orders its entries and keeps their running hash, but not the entries.
"""

from __future__ import annotations

from typing import Annotated, ClassVar, Final

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.schema import fields as f
from p2pledger.primitives.schema.amendments import ChangedTerms, ReplacedDigest
from p2pledger.primitives.schema.field_types import Account
from p2pledger.primitives.schema.properties import Amends, ArticleTerms, Command, Work
from p2pledger.primitives.schema.schemas import ASCENDING, Operation, within

MAX_NAME_BYTES: Final = 48
MAX_DATA_BYTES: Final = 32_768
MAX_MEMBERS: Final = 32
"""The maximum number of writers of a channel, and separately of its readers."""
IDEMPOTENT_COMMAND_TAG: Final = b"\xf2"
"""The first byte of an entry's header if the header is an idempotency key."""

_Name = Annotated[str, f.Text("channel", 1, MAX_NAME_BYTES)]
_Members = Annotated[tuple[Account, ...], within(0, MAX_MEMBERS), ASCENDING]
_CHANNELS_ARTICLE: Final = ArticleTerms(60, "parties keep channels, and their writers append entries")


@dataclass(frozen=True, slots=True)
class OpenChannel(Operation):
    """Opens a channel for ordered entries, or replaces the writers and readers of an open one."""

    code: ClassVar[int] = 140
    rules_version: ClassVar[int] = 6
    article = _CHANNELS_ARTICLE
    command = Command("party channel open", "Open a channel, or replace its writers and readers.", after="entries")
    amends = Amends(key=("owner", "channel"), lists=("writers", "readers"))

    owner: Account
    """The party that owns the channel. It may always write and read."""
    channel: _Name
    """The channel's name, which is unique among its owner's channels."""
    writers: _Members = ()
    """The other accounts that may append and read entries."""
    readers: _Members = ()
    """The other accounts that may read entries in a closed network. In an open network everybody may read."""
    changed_terms: ChangedTerms = ()
    replaced_digest: ReplacedDigest = b""


@dataclass(frozen=True, slots=True)
class AppendEntry(Operation):
    """Appends an entry to a channel. The entry also records the transfers of its transaction."""

    code: ClassVar[int] = 141
    rules_version: ClassVar[int] = 6
    article = _CHANNELS_ARTICLE
    command = Command("party channel append", "Append an entry to a channel.")
    work = Work(700, per_byte=1)

    by: Account
    """The author: the channel's owner, or one of its writers."""
    owner: Account
    """The party that owns the channel."""
    channel: _Name
    """The channel's name."""
    data: Annotated[bytes, f.Blob("data", 0, MAX_DATA_BYTES)]
    """The entry's content, which the ledger does not interpret."""
    header: Annotated[bytes, f.Blob("header", 0, 64)] = b""
    """Metadata for readers. A header that begins with byte f2 is an idempotency key: a repeat of it is refused if both
    entries come with a transfer, so the author pays only once.
    """


@dataclass(frozen=True, slots=True)
class CloseChannel(Operation):
    """Deletes a channel. Nodes no longer serve its entries, and its replicas stop."""

    code: ClassVar[int] = 142
    rules_version: ClassVar[int] = 6
    article = _CHANNELS_ARTICLE
    command = Command("party channel close", "Delete a channel, and stop its replicas.")
    runs_in_stop = True
    winds_down = True

    owner: Account
    """The party that owns the channel."""
    channel: _Name
    """The channel's name."""


CHANNEL_OPERATIONS: Final[tuple[type[Operation], ...]] = (OpenChannel, AppendEntry, CloseChannel)
