"""Compares a draft with the bookings of its signers, and refuses a deal that may repeat one of them."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from itertools import product
from typing import Final

from p2pledger.client.api.client import Client
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.primitives.chain.transactions import Transfer, decode_operation
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.drafts import ExecuteDraft, StampDraft, encode_operations, without_stamp
from p2pledger.primitives.reasons import ALREADY_BOOKED_HINT, Reason, reason_message
from p2pledger.primitives.responses.bookings import BookingWarning
from p2pledger.primitives.responses.keys import DraftLine
from p2pledger.primitives.schema.salts import digest_of
from p2pledger.primitives.schema.schemas import Operation, operation_name
from p2pledger.primitives.text.display import escape_invisible

_MAX_QUERIED_OPERATIONS: Final = 256
_SEPARATE_HINT: Final = "If it is a further deal, say so with --separate or separate=True"


async def report_bookings(
    client: Client, operations: Sequence[Operation], signers: Iterable[bytes], warn: Callable[[str], None]
) -> list[BookingWarning]:
    """Report and return the warnings for the signers whose bookings this client may read."""
    found: list[BookingWarning] = []
    for signer, batch in product(signers, encode_deals(operations)):
        try:
            found += (await client.booking_warnings(signer, batch)).statement.lines
        except RequestFailed as error:
            if error.code not in ("not_entitled", "unknown_account"):
                raise
    for sentence in dict.fromkeys(each.sentence for each in found if each.sentence):
        warn(escape_invisible(sentence))
    return found


def encode_deals(operations: Sequence[Operation]) -> list[tuple[bytes, ...]]:
    """Return the operations for each query of ``booking_warnings``. A long draft needs one query for each deal."""
    groups: defaultdict[bytes, list[Operation]] = defaultdict(list)
    for each in operations:
        deal = getattr(each, "instruction", b"") or getattr(each, "id", b"")
        groups[deal if len(operations) > _MAX_QUERIED_OPERATIONS else b""].append(each)
    return [encode_operations(each[:_MAX_QUERIED_OPERATIONS]) for each in groups.values() if _may_have_deal(each)]


def _may_have_deal(operations: Sequence[Operation]) -> bool:
    names = {operation_name(type(each)) for each in operations}
    return names >= {"instruct", "affirm"} or not names.isdisjoint(("open_repo", "agree_contract"))


def require_new_in_file(operations: Sequence[Operation], warnings: Iterable[BookingWarning]) -> None:
    """Raise InvalidInput ``already_booked`` if a draft file equals another deal, or resembles a signer's booking."""
    is_posted = any(isinstance(each, ExecuteDraft) for each in operations)  # The ledger compares its bookings.
    for each in warnings:
        if each.is_unattributed or (each.equal and not is_posted):
            raise _already_booked(each, ALREADY_BOOKED_HINT)
        if each.sentence:
            raise _may_be_booked(each)


async def require_no_rival(client: Client, operations: Sequence[Operation], signer: bytes) -> None:
    """Raise InvalidInput ``already_booked`` if another party's draft resembles a booking of the signer's firm."""
    for each in await report_bookings(client, operations, [signer], lambda sentence: None):
        if each.sentence:
            raise _may_be_booked(each)


async def require_no_unattributed(client: Client, operations: Sequence[Operation], account: bytes) -> None:
    """Raise InvalidInput ``already_booked`` for an equal deal that the ledger would miss, as one from a file."""
    for each in await report_bookings(client, operations, [account], lambda sentence: None):
        if each.is_unattributed:
            raise _already_booked(
                each, "Decline this draft if it is posted. A party to a further deal posts it with --separate"
            )


def require_no_equal_posting(operations: Sequence[Operation], own: Iterable[DraftLine]) -> None:
    """Raise InvalidInput ``already_booked`` if a draft may be one of its poster's open drafts, prepared again.

    Different idempotency keys tell two drafts apart. Deals are left to the bookings, which count equal ones.
    """
    if encode_deals(operations):
        return
    identity = _identity(operations)
    for line in own:
        if line.operations and _identity([decode_operation(bytes.fromhex(x)) for x in line.operations]) == identity:
            what, (_, key) = f"the equal draft {line.id.hex()} is still open", identity
            if key:
                hint = "Make a further draft with its own idempotency key (--once)"
                raise InvalidInput(what, why="only one of them can settle", hint=hint, code="already_booked")
            raise InvalidInput(what, why="both could settle", hint=_SEPARATE_HINT, code="already_booked")


def may_cross(operations: Sequence[Operation]) -> bool:
    """Return whether another party's equal draft would move the units again.

    The bookings compare other deals, and an operation on an existing record, such as a cancellation, counts once.
    """
    return any(isinstance(each, Transfer) for each in operations)


def require_no_crossed_posting(operations: Sequence[Operation], poster: bytes, lines: Iterable[DraftLine]) -> None:
    """Raise InvalidInput ``already_booked`` if another account has an open draft of the same operations."""
    if what := describe_crossed_posting(operations, poster, lines):
        hint = f"Decline one of the two, and sign the other. {_SEPARATE_HINT}"
        raise InvalidInput(what, why="both could settle", hint=hint, code="already_booked")


def describe_crossed_posting(operations: Sequence[Operation], poster: bytes, lines: Iterable[DraftLine]) -> str:
    """Return a sentence that names another account's open draft of the same operations, or "".

    Two firms that both draft their trade would otherwise settle it twice. Their keys tell nothing apart, since each
    chooses its own. But an equal key lets only one of the drafts settle.
    """
    digest, key = _identity(operations)
    crossed = {}
    for line in lines:
        if line.operations and line.by != poster:
            other = [decode_operation(bytes.fromhex(each)) for each in line.operations]
            other_digest, other_key = _identity(other)
            is_same_draft = isinstance(other[-1], StampDraft) and other[-1] == operations[-1]
            if other_digest == digest and not is_same_draft:
                crossed[line.id] = other_key
    if crossed and not (key and key in crossed.values()):
        return f"the equal draft {min(crossed).hex()} of another party is still open"
    return ""


def _identity(operations: Sequence[Operation]) -> tuple[bytes, bytes]:
    """Return a draft's digest without its salts and date, and its idempotency key."""
    stamp = operations[-1]
    return digest_of(without_stamp(operations)), stamp.idempotency_key if isinstance(stamp, StampDraft) else b""


def _already_booked(warning: BookingWarning, hint: str) -> InvalidInput:
    what = reason_message(Reason.ALREADY_BOOKED).rstrip(".")
    return InvalidInput(what, why=warning.equal, hint=hint, code="already_booked")


def _may_be_booked(warning: BookingWarning) -> InvalidInput:
    why = escape_invisible(". ".join(filter(None, (warning.equal, warning.sentence))))
    return InvalidInput("the deal may be booked already", why=why, hint=_SEPARATE_HINT, code="already_booked")
