"""Build, check and execute blocks without a network, and use the core's kernels (docs/start/validation.md).

    from p2pledger.validation import Sandbox

    chain = Sandbox(["alice", "bob"], {"EUR@BANK": 1_000})
    result = chain.execute(chain.build([chain.transfer("alice", "bob", "EUR@BANK", 250)]))
    print(result.refused(), result.timings, chain.balance("bob", "EUR@BANK"))

All calls compute in the calling thread. In Trio or asyncio, run a large block in a worker thread.
"""

from p2pledger.primitives.garbage import bulk_import

with bulk_import():
    from p2pledger.core import Flags
    from p2pledger.engine.ledger.receipts import Receipt
    from p2pledger.lab.sandbox import Sandbox
    from p2pledger.oversight.verification.offline_chain import (
        BadBlock,
        BadTransactions,
        BlockResult,
        Chain,
        FullBlock,
        Timings,
    )
    from p2pledger.primitives.chain.blocks import Block
    from p2pledger.primitives.kernels import MerkleProof, MerkleTree, sha256_each, sha512_each, verify_signatures

__all__ = [
    "BadBlock",
    "BadTransactions",
    "Block",
    "BlockResult",
    "Chain",
    "Flags",
    "FullBlock",
    "MerkleProof",
    "MerkleTree",
    "Receipt",
    "Sandbox",
    "Timings",
    "sha256_each",
    "sha512_each",
    "verify_signatures",
]
