"""Responses to the queries of a client, one record for each kind (docs/reference/protocol/queries.md).

The node builds them (``network/queries.py``) and the client decodes them (``api/reading/queries.py``). Their fields
are the array on the wire. Views have versioned responses of their own, in ``views.py``.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated, Any, Final, Self

from p2pledger.primitives.codec import Fields, Value
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.reasons import MAX_RULE_BYTES
from p2pledger.primitives.schema.field_types import Account, AssetName, Digest, Weight
from p2pledger.primitives.schema.schemas import SchemaRecord, generate_function, reader_of, within
from p2pledger.primitives.text.display import html_of

MAX_BATCHED_QUERIES: Final = 256
"""The maximum number of queries that one ``several`` query may bundle."""
PRIORITY_READS_QUERY: Final = "priority_reads"
"""Another name for ``several``. Only a node that can answer it beside the session's long query knows this name."""
CLOCK_QUERY: Final = "clock"
BLOCK_AGES_QUERY: Final = "block_ages"
MAX_BLOCK_AGES: Final = 1_024
SMALL_VIEWS: Final = (
    "signers",
    "book_terms",
    "trading_order",
    "key_uses",
    "live_key_uses",
    "sub_accounts",
    "application_result",
    "amended_terms",
    "expected_terms",
    "open_actions",
    "side_status",
)
"""The views that a ``several`` query may bundle. Each of them reads only a few rows by key."""

_Name = Annotated[str, within(0, 64)]
_ShortText = Annotated[str, within(0, 32)]
_MessageText = Annotated[str, within(0, 1_024)]
_RuleName = Annotated[str, within(0, MAX_RULE_BYTES)]


class Reply(SchemaRecord):
    """Base class of the answers. ``values`` encodes one for sending, and ``read`` decodes a received one."""

    __slots__ = ()

    @classmethod
    def _generated_names(cls) -> tuple[str, ...]:
        return ("values", "read")

    @classmethod
    def generate_methods(cls) -> Mapping[str, Any]:
        return {"values": generate_function(cls, "lambda self: ({written})"), "read": staticmethod(reader_of(cls))}

    def values(self) -> tuple[Value, ...]:
        """Return the answer as the array that is sent."""
        raise NotImplementedError

    def _repr_html_(self) -> str:
        return html_of(self)

    @classmethod
    def read(cls, fields: Fields) -> Self:
        """Read the fields of the array. Raises PeerFault ``malformed`` unless they match the schema."""
        raise NotImplementedError


@dataclass(frozen=True, slots=True)
class NodeStatus(Reply):
    name: _Name
    final_height: int
    final_block: Digest
    view: int
    state_height: int
    state_root: Digest
    mempool_bytes: int
    held_batches: int
    peers: int
    catching_up: bool
    core: _MessageText
    transactions_final: int
    engine: _ShortText
    profile: _ShortText
    head_height: int
    head: Digest
    head_weight: Weight
    forks: int
    batches_dropped: int
    given_up: int
    questions_refused: int
    offences: int


@dataclass(frozen=True, slots=True)
class CurrentAnswer(Reply):
    """A node's final height. The answer's staleness mark says whether that is also the network's."""

    height: int
    takes_submissions: bool


@dataclass(frozen=True, slots=True)
class ClockAnswer(Reply):
    """A node's final height, and the time and the rules version that it would give to a block now."""

    height: int
    time_ms: int
    rules_version: int


@dataclass(frozen=True, slots=True)
class BlockAgesAnswer(Reply):
    """The heights of a node's last final blocks, ascending, each with the milliseconds for which it has been final."""

    lines: Annotated[tuple[tuple[int, int], ...], within(0, MAX_BLOCK_AGES)]


@dataclass(frozen=True, slots=True)
class HeadAnswer(Reply):
    """The chain that the node follows: its newest executed block, its weight, and the reason for choosing it."""

    height: int
    block: Digest
    weight: Weight
    final_height: int
    final_block: Digest
    reason: _MessageText


@dataclass(frozen=True, slots=True)
class ForkLine(Reply):
    """A chain reorganisation at ``height``: the node replaced ``depth`` blocks up to ``old`` by others up to ``new``.

    It lists up to 512 transactions that left the chain.
    """

    height: int
    old: Digest
    new: Digest
    ancestor: Digest
    reason: _MessageText
    reverted: Annotated[tuple[Digest, ...], within(0, 4_096)]
    depth: int


@dataclass(frozen=True, slots=True)
class ForksAnswer:
    """The node's latest chain reorganisations, newest last.

    Unlike other answers, it is encoded as just the array of its lines.
    """

    lines: tuple[ForkLine, ...]

    def values(self) -> tuple[Value, ...]:
        """Return the answer as the array that is sent."""
        return tuple([line.values() for line in self.lines])


@dataclass(frozen=True, slots=True)
class HoldingLine:
    asset: AssetName
    free: int
    locked: int


@dataclass(frozen=True, slots=True)
class HolderLine:
    account: Account
    free: int
    locked: int


@dataclass(frozen=True, slots=True)
class AssetLine:
    asset: AssetName
    kind: int
    decimals: int
    issuer: Account
    issued: int
    redeemed: int
    name: _MessageText


@dataclass(frozen=True, slots=True)
class HoldingsAnswer(Reply):
    """An account's holdings after the block of ``height``."""

    height: int
    lines: tuple[HoldingLine, ...]


@dataclass(frozen=True, slots=True)
class HoldersAnswer(Reply):
    height: int
    lines: tuple[HolderLine, ...]


@dataclass(frozen=True, slots=True)
class AssetsAnswer(Reply):
    height: int
    lines: tuple[AssetLine, ...]


@dataclass(frozen=True, slots=True)
class PartyAnswer(Reply):
    """A party's account. ``policy`` is [threshold, [[key, weight], ...], version]."""

    height: int
    name: _MessageText
    roles: Annotated[tuple[str, ...], within(0, 64)]
    policy: Annotated[tuple[Value, ...], within(0, 3)]


@dataclass(frozen=True, slots=True)
class BlockAnswer(Reply):
    """An encoded block with its receipts.

    ``finalisation`` is its certificate, and is empty if only a later block has one. ``codes`` has 4 bytes per
    transaction.
    """

    block: bytes
    finalisation: bytes
    codes: bytes


@dataclass(frozen=True, slots=True)
class BatchAnswer(Reply):
    """A signed batch."""

    batch: bytes


@dataclass(frozen=True, slots=True)
class TransactionLine:
    """A transaction of a block, with its ``index`` from 0.

    ``signed`` has its canonical bytes, and is empty if the transaction does not concern the reader.
    """

    index: int
    id: Digest
    code: int
    operation: int
    signed: bytes


@dataclass(frozen=True, slots=True)
class TransactionsAnswer(Reply):
    """A page of one block's transactions. ``next`` starts the next page, and is 0 after the last one."""

    height: int
    time_ms: int
    lines: tuple[TransactionLine, ...]
    next: int


@dataclass(frozen=True, slots=True)
class LogAnswer(Reply):
    """A page of a log, such as a channel's, with the proof of the state row that commits to it. The next page begins in
    block ``next_height``, after that block's first ``next_skip`` entries.

    ``proof`` shows the log's row under the first of the ``headers``, and ``finalisation`` certifies the last of them.
    The node has pruned its blocks below ``first_height``. If no certificate was asked for, ``proof`` is the row itself
    after the block of the only header.
    """

    proof: bytes
    headers: tuple[bytes, ...]
    finalisation: bytes
    first_height: int
    entries: tuple[bytes, ...]
    next_height: int
    next_skip: int


@dataclass(frozen=True, slots=True)
class LookupLine:
    height: int
    code: int
    operation: int
    rule: _RuleName = ""


@dataclass(frozen=True, slots=True)
class LookupAnswer(Reply):
    """One line for each requested transaction; None if the ledger does not remember it."""

    height: int
    lines: tuple[LookupLine | None, ...]


@dataclass(frozen=True, slots=True)
class SimulationAnswer(Reply):
    """The receipt that a transaction would get in a block of ``height`` and ``time_ms``.

    It was simulated on the state of ``state_height`` and ``state_root``.
    """

    code: int
    operation: int
    height: int
    time_ms: int
    state_height: int
    state_root: Digest
    rule: _RuleName = ""
    """The name of the market rule that would refuse the transaction, if any."""


MAX_REHEARSED: Final = 2_048
MAX_REHEARSED_BYTES: Final = 786_432
"""The limits on the transactions of one ``rehearse`` query."""


@dataclass(frozen=True, slots=True)
class RehearsalLine:
    """The receipt that one transaction would get, and the name of the market rule that would refuse it, if any."""

    code: int
    operation: int
    rule: _RuleName


@dataclass(frozen=True, slots=True)
class RehearsalAnswer(Reply):
    """The results that transactions would have, one after the other, on the state of ``height``."""

    height: int
    lines: Annotated[tuple[RehearsalLine, ...], within(0, MAX_REHEARSED)]


@dataclass(frozen=True, slots=True)
class RowAnswer(Reply):
    """A row of the state with its proof.

    ``proof`` leads to the state root in ``block``, and ``finalisation`` proves that block final. The encodings are in
    docs/reference/protocol/README.md.
    """

    height: int
    value: bytes | None
    proof: bytes
    block: bytes
    finalisation: bytes


@dataclass(frozen=True, slots=True)
class ProofsAnswer(Reply):
    """Proofs of several rows under one root, with the header that certifies it and that header's finalisation."""

    height: int
    proofs: tuple[bytes, ...]
    block: bytes
    finalisation: bytes


@dataclass(frozen=True, slots=True)
class RowsAnswer(Reply):
    """The stored (key, row) pairs of a state table, after the block of ``height``."""

    height: int
    lines: tuple[tuple[bytes, bytes], ...]


@dataclass(frozen=True, slots=True)
class SupplyLine:
    """An asset's supply. ``free`` and ``locked`` are sums over all holdings, and ``locks`` over the lock rows."""

    asset: AssetName
    issued: int
    redeemed: int
    free: int
    locked: int
    locks: int


@dataclass(frozen=True, slots=True)
class SupplyAnswer(Reply):
    """A supply check. ``findings`` describes each discrepancy, and should be empty."""

    height: int
    state_root: Digest
    lines: tuple[SupplyLine, ...]
    findings: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class ViewAnswer(Reply):
    """A view's encoded response for the state after the block of ``height``, with that state's root."""

    height: int
    state_root: Digest
    statement: bytes


@dataclass(frozen=True, slots=True)
class SeveralAnswer(Reply):
    """The answers to a bundle of queries, each an encoded ``[code, result]``, all from the same state.

    The last answers are omitted if the response would be too large.
    """

    height: int
    answers: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class IndexAnswer(Reply):
    """The port on which a node's history index listens, on the node's own host.

    The index's certificate proves the node's key.
    """

    port: int
