"""The kernels: hashing, signatures, proofs, the batch scanner and the state tree (docs/reference/core.md).

This module selects the compiled core (C behind Cython) where it was built, and otherwise the reference core (plain
Python: the same names and results, far slower). ``P2PLEDGER_CORE=reference`` forces the reference core, and
``P2PLEDGER_CORE=compiled`` makes a missing compiled core an error. ``P2PLEDGER_LEVEL`` forces a lower CPU level.

``p2pledger.validation`` has a safer interface to the kernels that applications need most.
"""

import os
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING

from nacl.bindings import crypto_sign_open
from nacl.exceptions import BadSignatureError

from p2pledger import _reference
from p2pledger._reference import (
    BranchInUse,
    Buffer,
    Limits,
    MalformedBytes,
    PlainMovement,
    Proof,
    StateReleased,
    Verdict,
    trade_records,
    verify_zip215,
)
from p2pledger._reference.arguments import as_bytes, as_rows
from p2pledger._reference.evm import opcodes, trace_program
from p2pledger._reference.evm import values as evm
from p2pledger._reference.proofs import range_statement
from p2pledger._reference.records import ALL_VERSIONS, CURRENT_ROWS, NEWEST_VERSIONS, POSTING, pack_record
from p2pledger._reference.values import GROUP_ORDER, PROOF_DOMAIN, Flags, ProofKind, StateUnreadable
from p2pledger._reference.verify import verify_columns_by

CHOICES = ("", "compiled", "reference")

_choice = os.environ.get("P2PLEDGER_CORE", "")
if _choice not in CHOICES:
    raise ImportError(f"P2PLEDGER_CORE must be one of {', '.join(CHOICES[1:])} or unset, not {_choice!r}")

__all__ = [
    "Branch",
    "BranchInUse",
    "Columns",
    "Flags",
    "Limits",
    "MalformedBytes",
    "StateReleased",
    "Transcript",
    "Verdict",
    "Version",
    "compiled",
    "decode_value",
    "description",
    "empty_state",
    "encode_batch",
    "encode_value",
    "keccak256",
    "level",
    "levels",
    "merkle_proof",
    "merkle_root",
    "merkle_verify",
    "pow_search",
    "receipts_root",
    "ristretto_valid",
    "run_program",
    "scan_batch",
    "scan_transactions",
    "set_level",
    "sha256_many",
    "sha512_many",
    "state_verify",
    "validate",
    "verify_all",
    "verify_batch",
    "verify_columns",
    "verify_proofs",
    "verify_zip215",
]
"""The names that the manual documents."""

compiled: bool
"""True if the compiled core runs."""

_reason: str


def _verify_batch_by_libsodium(public_keys: Buffer, signatures: Buffer, messages: Sequence[Buffer]) -> bytes:
    """Like ``verify_batch``, using libsodium. Return one flag per signature, 1 if it is valid under ZIP 215.

    libsodium's acceptance implies ZIP 215's: it demands everything that ZIP 215 demands and more (canonical y, no
    small-order points, the equation without the cofactor). Its refusal implies nothing, so a refused signature goes to
    the plain-integer check, and every flag is exact. An honest signature costs about 0.1 ms, a refused one about 1 ms
    more: callers bound n (max_batch_signatures for a batch), and with it the work of one call.
    """
    keys, both, signed = _reference.check_batch_arguments(public_keys, signatures, messages)
    flags = bytearray(len(signed))
    for i, message in enumerate(signed):
        key, signature = keys[32 * i : 32 * i + 32], both[64 * i : 64 * i + 64]
        try:
            crypto_sign_open(signature + message, key)
            flags[i] = 1
        except BadSignatureError:
            flags[i] = verify_zip215(key, signature, message)
    return bytes(flags)


def _verify_columns_by_libsodium(columns: _reference.Columns) -> Verdict:
    """Verify all signatures of a scanned batch with libsodium, including that of the batch's maker."""
    return verify_columns_by(columns, _verify_batch_by_libsodium)


def _verify_all_by_libsodium(columns: Iterable[_reference.Columns]) -> list[Verdict]:
    """Verify all signatures of several scanned batches with libsodium, and return a verdict for each batch."""
    return [_verify_columns_by_libsodium(item) for item in columns]


def _validate_by_libsodium(data: Buffer, network_id: bytes, limits: Limits) -> tuple[_reference.Columns, Verdict]:
    """Scan a signed batch and verify all its signatures with libsodium. Return its columns and the verdict."""
    columns = _reference.scan_batch(data, network_id, limits)
    return columns, _verify_columns_by_libsodium(columns)


if TYPE_CHECKING:
    # Both implementations have one face; the stub of the compiled one is its written form.
    from p2pledger._core import (
        Accelerated,
        Branch,
        Columns,
        Conversion,
        Layout,
        PageCache,
        Transcript,
        Version,
        batch_digest,
        begin_exact_levels,
        block_events,
        changed_records,
        compiler,
        compress_pages,
        count_records,
        decode_value,
        empty_state,
        encode_batch,
        encode_value,
        end_exact_levels,
        expand_page,
        filter_add,
        filter_has,
        find_record,
        has_shape,
        keccak256,
        level,
        levels,
        merge_records,
        merkle_proof,
        merkle_root,
        merkle_verify,
        merkle_verify_hash,
        posting_records,
        pow_search,
        prove_inner_product,
        read_records,
        receipts,
        receipts_root,
        ristretto_from_edwards,
        ristretto_from_hash,
        ristretto_generators,
        ristretto_log,
        ristretto_multiply,
        ristretto_sum,
        ristretto_to_edwards,
        run_program,
        scan_batch,
        scan_transactions,
        set_level,
        sha256_many,
        sha512_many,
        sort_places,
        split_records,
        state_verify,
        subtree_records,
        validate,
        verify_all,
        verify_columns,
    )
    from p2pledger._core import ristretto_valid as _ristretto_valid
    from p2pledger._core import verify_batch as _verify_batch
    from p2pledger._core import verify_proofs as _verify_proofs
else:
    try:
        if _choice == "reference":
            raise ImportError("P2PLEDGER_CORE=reference")
        from p2pledger import _core as _chosen

        compiled = True
        _reason = ""
    except ImportError as error:
        if _choice == "compiled":
            raise ImportError(f"P2PLEDGER_CORE=compiled, but there is no compiled core: {error}") from error
        _chosen = _reference
        compiled = False
        _reason = str(error)
    try:
        for _method in vars(_reference.Branch):
            if not _method.startswith("_"):
                getattr(_chosen.Branch, _method)
        if compiled:  # Their references are the functions that they accelerate (primitives/accelerators.py).
            Accelerated, Conversion, Layout = _chosen.Accelerated, _chosen.Conversion, _chosen.Layout
        Branch = _chosen.Branch
        Columns = _chosen.Columns
        PageCache = _chosen.PageCache if compiled else None  # The reference core keeps every state in memory.
        Transcript = _chosen.Transcript
        Version = _chosen.Version
        batch_digest = _chosen.batch_digest
        begin_exact_levels = _chosen.begin_exact_levels
        block_events = _chosen.block_events
        changed_records = _chosen.changed_records
        compiler = _chosen.compiler
        compress_pages = _chosen.compress_pages
        count_records = _chosen.count_records
        decode_value = _chosen.decode_value
        empty_state = _chosen.empty_state
        encode_batch = _chosen.encode_batch
        encode_value = _chosen.encode_value
        end_exact_levels = _chosen.end_exact_levels
        expand_page = _chosen.expand_page
        filter_add = _chosen.filter_add
        filter_has = _chosen.filter_has
        find_record = _chosen.find_record
        has_shape = _chosen.has_shape
        keccak256 = _chosen.keccak256
        level = _chosen.level
        levels = _chosen.levels
        merge_records = _chosen.merge_records
        merkle_proof = _chosen.merkle_proof
        merkle_root = _chosen.merkle_root
        merkle_verify = _chosen.merkle_verify
        merkle_verify_hash = _chosen.merkle_verify_hash
        posting_records = _chosen.posting_records
        pow_search = _chosen.pow_search
        prove_inner_product = _chosen.prove_inner_product
        read_records = _chosen.read_records
        receipts = _chosen.receipts
        receipts_root = _chosen.receipts_root
        ristretto_from_edwards = _chosen.ristretto_from_edwards
        ristretto_from_hash = _chosen.ristretto_from_hash
        ristretto_generators = _chosen.ristretto_generators
        ristretto_log = _chosen.ristretto_log
        ristretto_multiply = _chosen.ristretto_multiply
        ristretto_sum = _chosen.ristretto_sum
        ristretto_to_edwards = _chosen.ristretto_to_edwards
        run_program = _chosen.run_program
        scan_batch = _chosen.scan_batch
        scan_transactions = _chosen.scan_transactions
        set_level = _chosen.set_level
        sha256_many = _chosen.sha256_many
        sha512_many = _chosen.sha512_many
        sort_places = _chosen.sort_places
        split_records = _chosen.split_records
        state_verify = _chosen.state_verify
        subtree_records = _chosen.subtree_records
        validate = _chosen.validate if compiled else _validate_by_libsodium
        verify_all = _chosen.verify_all if compiled else _verify_all_by_libsodium
        verify_columns = _chosen.verify_columns if compiled else _verify_columns_by_libsodium
        _ristretto_valid = _chosen.ristretto_valid
        _verify_batch = _chosen.verify_batch if compiled else _verify_batch_by_libsodium
        _verify_proofs = _chosen.verify_proofs
    except AttributeError:
        raise ImportError("the compiled core is older than its sources: rebuild it with `make environment`") from None

    _level = os.environ.get("P2PLEDGER_LEVEL", "")
    if _level and compiled:
        try:
            set_level(_level)
        except ValueError as error:
            raise ImportError(f"P2PLEDGER_LEVEL: {error}") from None


def verify_batch(public_keys: Buffer, signatures: Buffer, messages: Sequence[Buffer]) -> Flags:
    """Verify n Ed25519 signatures under ZIP 215: n x 32 bytes of keys, n x 64 bytes of signatures, and n messages."""
    return Flags(_verify_batch(public_keys, signatures, messages))


def verify_proofs(proofs: Iterable[tuple[int, Buffer]]) -> Flags:
    """Verify pairs of a ``ProofKind`` and its data (docs/internals/proof-kernels.md)."""
    return Flags(_verify_proofs(proofs))


def ristretto_valid(points: Buffer) -> Flags:
    """Check that each 32 bytes encode a point of ristretto255 (RFC 9496)."""
    return Flags(_ristretto_valid(points))


def description() -> str:
    """Return one line that names the core in use, with its CPU level, or with the reason for the reference core."""
    if compiled:
        return f"compiled core, level {level()}"
    return f"REFERENCE CORE in plain Python (same results, far slower): {_reason}"
