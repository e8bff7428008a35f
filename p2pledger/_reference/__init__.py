"""The core in plain Python: the reference for tests, and the fallback if the compiled core is missing.

It implements hashing of many messages, the Merkle trees of RFC 9162, the canonical scan of batches, the state tree
with its proofs, the execution of plain transactions, Ed25519 under ZIP 215, and the proofs of confidential
settlement. `_core.pyx` has the same names over C; `core.py` chooses. Everything here follows
docs/reference/protocol/README.md, page by page, as straight as plain Python can say it, and takes no shortcut: where
the two implementations disagree, this one is read first.

It never reads a clock, draws a random number, opens a file, or keeps a global that changes a result.

Its files are named after those of native/. `values.py` and `arguments.py` serve both implementations.
"""

from p2pledger._reference.arguments import check_batch_arguments
from p2pledger._reference.codec import decode_value, encode_value, has_shape
from p2pledger._reference.dispatch import compiler, level, levels, set_level
from p2pledger._reference.ed25519 import verify_batch, verify_zip215
from p2pledger._reference.evm import run_program
from p2pledger._reference.execute import (
    REASON_CANNOT_PAY_FEE,
    REASON_DUPLICATE,
    REASON_EXPIRED,
    REASON_FEE_TOO_LOW,
    REASON_INSUFFICIENT_FREE,
    REASON_INSUFFICIENT_LOCKED,
    REASON_OK,
    REASON_OVERFLOW,
    REASON_SAME_ACCOUNT,
    REASON_TOO_FAR_AHEAD,
    REASON_UNAUTHORISED,
    REASON_UNKNOWN_ACCOUNT,
    REASON_UNKNOWN_ASSET,
    REASON_ZERO_AMOUNT,
    TABLE_ACCOUNTS,
    TABLE_ASSETS,
    TABLE_HOLDINGS,
    TABLE_LOCKS,
    TABLE_NATIVE,
    TABLE_REPLAY,
)
from p2pledger._reference.frames import begin_exact_levels, end_exact_levels
from p2pledger._reference.hashing import pow_search, sha256_many, sha512_many
from p2pledger._reference.keccak import keccak256
from p2pledger._reference.merkle import (
    merkle_proof,
    merkle_root,
    merkle_verify,
    merkle_verify_hash,
    receipts,
    receipts_root,
)
from p2pledger._reference.merlin import Transcript
from p2pledger._reference.proofs import prove_inner_product, verify_proofs
from p2pledger._reference.records import (
    block_events,
    changed_records,
    compress_pages,
    count_records,
    expand_page,
    filter_add,
    filter_has,
    find_record,
    merge_records,
    posting_records,
    read_records,
    sort_places,
    split_records,
    subtree_records,
)
from p2pledger._reference.ristretto import (
    ristretto_from_edwards,
    ristretto_from_hash,
    ristretto_generators,
    ristretto_log,
    ristretto_multiply,
    ristretto_sum,
    ristretto_to_edwards,
    ristretto_valid,
)
from p2pledger._reference.scan import (
    BATCH_TAG,
    TRANSACTION_SIGNATURE_TAG,
    TRANSACTION_TAG,
    Columns,
    batch_digest,
    encode_batch,
    scan_batch,
    scan_transactions,
)
from p2pledger._reference.state import Branch, Version, empty_state
from p2pledger._reference.tree import state_verify
from p2pledger._reference.values import (
    KEY_WIDTH_MAX,
    SCAN_SIZE_MAX,
    TABLES,
    UINT64_MAX,
    VALUE_SIZE_MAX,
    WHOLE_TRANSACTION,
    BranchInUse,
    Buffer,
    Limits,
    MalformedBytes,
    PlainMovement,
    Proof,
    StateReleased,
    Verdict,
)
from p2pledger._reference.verify import BATCH_SIGNATURE_TAG, validate, verify_all, verify_columns
