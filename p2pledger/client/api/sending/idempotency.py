"""The client's side of idempotency keys: the digests that identify a call, and the lookup of its first outcome.

A call is signed and sent without a lookup, since only the ledger can order concurrent repeats. The first outcome is
looked up after a refusal, and when a call cannot be built, perhaps because the first one has ended its subject.

Workers of different releases must recognise each other's calls, so the digests must never change.
"""

from __future__ import annotations

import logging
from collections.abc import Collection, Iterable, Mapping, Sequence
from hashlib import sha256
from typing import Any, Final

import trio

from p2pledger.client.api.outcomes import Outcome, created_record_id
from p2pledger.client.api.preparing.expiry import DEADLINE_FIELDS, duration_ms
from p2pledger.client.api.preparing.prefixes import is_full_id
from p2pledger.client.api.reading.shared_reads import ReadRequest, SharedReads
from p2pledger.engine.rpc.staleness import allow_stale
from p2pledger.primitives.chain.idempotency import DIGEST_BYTES, Once, key_digest, require_key
from p2pledger.primitives.chain.transactions import SignedTransaction, Transaction
from p2pledger.primitives.codec import Value, encode
from p2pledger.primitives.conversions import convert_buffer
from p2pledger.primitives.frozen_records import replace
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.idempotency import KeyUse, KeyUses
from p2pledger.primitives.responses.packing import unpack
from p2pledger.primitives.responses.queries import ViewAnswer
from p2pledger.primitives.schema.salts import digest_of
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.amounts import number_text
from p2pledger.primitives.text.dates import DAY_MS, time_text

_LAG_PAUSE_S: Final = 0.05
_SIGNATURE_BYTES: Final = 105
"""An upper bound on what each signature adds to a transaction's body."""


def request_digest(operations: Iterable[tuple[str, Mapping[str, Any]]]) -> bytes:
    """Return a digest of a call as written. The order of its fields and the types of its numbers do not count."""
    return sha256(encode([(name.replace("-", "_"), _canonical(fields)) for name, fields in operations])).digest()


def _canonical(value: object) -> Value:
    if isinstance(value, str):
        return value.encode(errors="surrogatepass")
    if isinstance(value, Mapping):
        return 0, *[(_canonical(x), _canonical(value[x])) for x in sorted(value, key=str) if value[x] is not None]
    value = convert_buffer(value)
    if isinstance(value, bytes):
        return 1, value
    if isinstance(value, Sequence):
        return 2, *map(_canonical, value)
    return _canonical(number_text(value))


def content_digest(operations: Sequence[Operation], written: Iterable[Mapping[str, Any]], known: bytes = b"") -> bytes:
    """Return a digest of operations without their salts, and with each deadline that was written as a duration.

    ``known`` is their ``digest_of``, if the caller has it.
    """
    restored = []
    for operation, fields in zip(operations, written, strict=True):
        texts = [(name, fields[name]) for name in fields.keys() & DEADLINE_FIELDS]
        spans: Any = {name: span_ms for name, text in texts if (span_ms := duration_ms(str(text))) is not None}
        restored.append(replace(operation, **spans) if spans else operation)
    return known if known and restored == operations else digest_of(restored)


def attach_key(
    body: Transaction,
    key: str,
    request: bytes,
    content: bytes,
    *,
    signers: int,
    max_bytes: int,
    times_ms: tuple[int, int] = (0, 0),
) -> Transaction:
    """Return the transaction with an idempotency key, and with the identifiers of its new records if they fit."""
    digests = key_digest(key), (request or content)[:DIGEST_BYTES], content[:DIGEST_BYTES]
    once = Once(*digests, is_strict=True, earliest_ms=times_ms[0], latest_ms=times_ms[1])
    if any(created := [*map(created_record_id, body.operations)]):
        objects = b"".join([bytes.fromhex(each) or bytes(32) for each in created])
        whole = replace(body, once=replace(once, objects=objects))
        if len(whole.encode()) + signers * _SIGNATURE_BYTES <= max_bytes:
            return whole
    return replace(body, once=once)


async def find_outcomes(client: SharedReads, account: bytes, key: str, at_ms: int = 0) -> list[Outcome]:
    """Return an account's successes with an idempotency key that have not expired at ``at_ms``, the earliest first."""
    require_key(key)
    [(_, uses)] = await _read_uses(client, [_query(account, Once(key_digest(key), b"", b"", earliest_ms=at_ms))])
    return [_to_outcome(line, is_repeat=False) for line in uses.lines]


async def find_first_of_call(
    client: SharedReads, key: str, request: bytes, account: bytes, public_keys: Collection[bytes], at_ms: int = 0
) -> Outcome | None:
    """Return the first outcome of a call that cannot be built. ``account`` is its fee payer, or empty if unknown."""
    query = _query(account or bytes(32), Once(key_digest(key), request[:DIGEST_BYTES], b"", earliest_ms=at_ms))
    with allow_stale():  # The state is at least as new as the one in which the call has failed.
        [(_, uses)] = await _read_uses(client, [query])
    return _own_outcome(uses, account, public_keys)


async def is_use_live(client: SharedReads, account: bytes, once: Once, transaction: bytes, at_ms: int) -> bool:
    """Return whether the ledger has a transaction's use of a key, and it has not expired at ``at_ms``."""
    [(_, uses)] = await _read_uses(client, [_query(account, replace(once, earliest_ms=at_ms), transaction)])
    return any(line.transaction == transaction for line in uses.lines)


def describe_old_repeat(key: str, first: Outcome, now_ms: int) -> str:
    """Return the warning for a repeat that is older than a day, or "". It may be a new payment under a reused key."""
    if not (first.ok and 0 < first.time_ms < now_ms - DAY_MS):
        return ""
    return f"nothing new was done: {key} repeats a call of {time_text(first.time_ms)}. Give each payment its own key"


def warn_of_old_repeat(key: str, first: Outcome, now_ms: int) -> None:
    if warning := describe_old_repeat(f"once={key!r}", first, now_ms):
        logging.getLogger("p2pledger").warning("%s", warning)


async def find_first_of_refused(client: SharedReads, refused: Sequence[tuple[bytes, Outcome]]) -> dict[bytes, Outcome]:
    """Return, by id, the first outcomes of the repeats among signed transactions and their refusals."""
    queries, transactions = [], []
    for data, outcome in refused:
        signed = SignedTransaction.decode(data, limit_bytes=len(data))
        if once := signed.transaction.once:
            named = bytes.fromhex(outcome.rule) if is_full_id(outcome.rule) else b""
            if outcome.code == Reason.ALREADY_DONE:  # The block's time may have kept the use alive.
                once = replace(once, earliest_ms=0)
            queries.append(_query(signed.transaction.fee_payer, once, named))
            transactions.append(signed)
    min_height = max([outcome.height for _, outcome in refused], default=0)
    while True:
        with allow_stale():
            answers = await _read_uses(client, queries)
        if all(height >= min_height for height, uses in answers):
            break
        await trio.sleep(_LAG_PAUSE_S)
        await client.fail_over_if_needed()
    pairs = zip(transactions, answers, strict=True)
    return {x.id: first for x, (_, uses) in pairs if (first := _own_outcome(uses, x.transaction.fee_payer, x.signers))}


def _query(account: bytes, once: Once, transaction: bytes = b"") -> ReadRequest:
    arguments = account, once.key, once.request, once.content, transaction
    if once.earliest_ms:
        return "view", ("live_key_uses", (once.earliest_ms, *arguments))
    return "view", ("key_uses", arguments)


async def _read_uses(client: SharedReads, queries: Sequence[ReadRequest]) -> list[tuple[int, KeyUses]]:
    """Return the height and the response of each query."""
    found: list[tuple[int, KeyUses]] = []
    for reply in await client.read_shared(ViewAnswer, queries):
        if isinstance(reply, ViewAnswer):
            found.append((reply.height, unpack(KeyUses, reply.statement)))
        else:
            raise reply
    return found


def _own_outcome(uses: KeyUses, account: bytes, public_keys: Collection[bytes]) -> Outcome | None:
    """Return the first use by this account or by one of these keys. Anybody else may have copied a call's digests."""
    for line in uses.lines:
        if line.account == account or any(key[:DIGEST_BYTES] == line.signer for key in public_keys):
            return _to_outcome(line, is_repeat=True)
    return None


def _to_outcome(line: KeyUse, *, is_repeat: bool) -> Outcome:
    return Outcome(line.transaction, line.height, line.time_ms, 0, 0, objects=line.objects, is_repeat=is_repeat)
