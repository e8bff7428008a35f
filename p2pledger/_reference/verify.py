"""All signatures of scanned columns as one batch (native/crypto/verify.c)."""

from collections.abc import Callable, Iterable

from p2pledger._reference.ed25519 import verify_batch
from p2pledger._reference.scan import Columns, scan_batch
from p2pledger._reference.values import Buffer, Limits, Verdict

BATCH_SIGNATURE_TAG = b"p2pl.bs1"


def verify_columns_by(columns: Columns, verify: Callable[[bytes, bytes, list[bytes]], bytes]) -> Verdict:
    """Verify the columns' signatures with the given batch verifier. The maker's signature comes first."""
    if not isinstance(columns, Columns):
        raise TypeError(f"columns must be Columns, not {type(columns).__name__}")
    maker = [BATCH_SIGNATURE_TAG + columns.digest] if columns.maker else []
    all_flags = verify(
        columns.maker + columns.public_keys, columns.maker_signature + columns.signatures, maker + columns.messages
    )
    signature_flags = all_flags[len(maker) :]
    flags, at = bytearray(), 0
    for i in range(columns.count):
        count = len(columns.signers(i)) // 32
        flags.append(0 not in signature_flags[at : at + count])
        at += count
    return Verdict(0 not in all_flags[: len(maker)], bytes(flags), signature_flags)


def verify_columns(columns: Columns) -> Verdict:
    """Verifies all signatures of scanned columns, the maker's among them, as one batch."""
    return verify_columns_by(columns, verify_batch)


def verify_all(columns: Iterable[Columns]) -> list[Verdict]:
    """Verify all signatures of several scan results, and return a verdict for each."""
    return [verify_columns(item) for item in columns]


def validate(data: Buffer, network_id: bytes, limits: Limits) -> tuple[Columns, Verdict]:
    """Scans a *signed batch* and verifies all its signatures. Raises MalformedBytes; a bad signature is a flag."""
    columns = scan_batch(data, network_id, limits)
    return columns, verify_columns(columns)
