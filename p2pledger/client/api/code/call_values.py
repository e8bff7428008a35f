"""Reads the values that the calls of a final transaction have returned."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Any, Final

import trio

from p2pledger.client.api.client import Client
from p2pledger.client.api.code.application_results import decode_result
from p2pledger.client.api.outcomes import Outcome
from p2pledger.client.api.views.base import Viewed
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.engine.rpc.staleness import allow_stale
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.responses.application_reads import result_claim

type FindKeys = Callable[[], Awaitable[Sequence[Keypair]]]
"""Returns keys of a caller. They are needed only if the session is that of another party, in a closed network."""
_POLL_S: Final = 0.05


async def fetch_call_value(client: Client, outcome: Outcome, find_keys: FindKeys, *, is_keyed: bool) -> Any:
    """Return the value of a successful call. Raises P2PLedgerError ``result_expired`` if the ledger has dropped it."""
    try:
        answer = await _fetch_final(partial(client.application_result, is_keyed=is_keyed), outcome)
    except RequestFailed as error:
        if error.code != "not_entitled":
            raise
        return (await fetch_call_values(client, outcome, find_keys, is_keyed=is_keyed))[0]
    _require_kept(bool(answer.value), answer.kept_from_ms, outcome)
    return decode_result(answer.value)


async def fetch_call_values(
    client: Client, outcome: Outcome, find_keys: FindKeys | None, *, is_keyed: bool
) -> list[Any]:
    """Like ``fetch_call_value``, for all calls of a transaction."""
    fetch = partial(client.application_results, is_keyed=is_keyed)
    try:
        answer = await _fetch_final(fetch, outcome)
    except RequestFailed as error:
        if error.code != "not_entitled" or find_keys is None:
            raise
        key, *_ = await find_keys()
        proof = key.public_key + key.sign(result_claim(outcome.id))
        answer = await _fetch_final(partial(fetch, proof=proof), outcome)
    _require_kept(bool(answer.values), answer.kept_from_ms, outcome)
    return [decode_result(each) for each in answer.values or (b"",)]


async def _fetch_final[T](fetch: Callable[[int, bytes], Awaitable[Viewed[T]]], outcome: Outcome) -> T:
    """Return a view of a transaction from a state that has it."""
    while True:
        with allow_stale():  # A result never changes.
            answer = await fetch(outcome.height, outcome.id)
        if answer.height >= outcome.height:
            return answer.statement
        await trio.sleep(_POLL_S)


def _require_kept(is_found: bool, kept_from_ms: int, outcome: Outcome) -> None:
    if not is_found and outcome.time_ms < kept_from_ms:
        what = f"the call has succeeded at height {outcome.height}, but the ledger no longer has its value"
        raise P2PLedgerError(what, hint="Do not repeat it; read the state with a query", code="result_expired")
